"""Translate Argo CD's Applications (its docs, "Application Specification Reference")."""

import posixpath
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any

from foretell.agents.gitops.fields import Fields
from foretell.agents.gitops.kustomization import parse_image
from foretell.agents.gitops.objects import Object
from foretell.agents.gitops.parts import (
    ApplicationSet,
    DeploySpec,
    Folder,
    Location,
    NotRenderable,
    Part,
    Release,
    RemoteChart,
)
from foretell.agents.gitops.releases import parse_parameter

_OWN_CLUSTER = ("https://kubernetes.default.svc", "in-cluster")
_MAX_GENERATORS = 200
"""Limits a loop that runs in the worker, without the limits of a child process."""


def read_application_set(owner: Object, objects: Sequence[Object]) -> DeploySpec:
    """Return what an ApplicationSet deploys: Applications in its own namespace."""
    spec = owner.parse().map("spec")
    count = sum(1 + len(item.map("matrix").maps("generators")) for item in spec.maps("generators"))
    if count > _MAX_GENERATORS:
        raise NotRenderable(f"it has more than {_MAX_GENERATORS} generators. Split it")
    return DeploySpec((ApplicationSet(spec.value),), owner.namespace)


def read_application(owner: Object, objects: Sequence[Object]) -> DeploySpec:
    """Return what an Application deploys."""
    spec = owner.parse().map("spec")
    spec.reject_unsupported("sourceHydrator")
    sources, destination = spec.maps("sources") or [spec.map("source")], spec.map("destination")
    namespace = destination.text("namespace") or "default"
    cluster = destination.text("name") or destination.text("server").rstrip("/")
    refs = {f"${source.text('ref')}": _locate(source) for source in sources if "ref" in source}
    parts = tuple(
        _read_source(source, _read_release(source, owner.name, namespace, refs))
        for source in sources
        if "ref" not in source or source.pick("path", "chart")
    )
    return DeploySpec(parts, namespace, "" if cluster in _OWN_CLUSTER else cluster)


def _locate(source: Fields) -> Location:
    if not source.text("repoURL"):
        raise NotRenderable(f"{source.prefix}repoURL is missing")
    path = posixpath.normpath(source.text("path"))
    return Location(path, source.text("repoURL"), source.text("targetRevision"))


def _read_source(source: Fields, release: Release) -> Part:
    if "plugin" in source:
        raise NotRenderable("only Argo CD can run its plug-in")
    if any(variable in str(source.value) for variable in ("$ARGOCD_", "${ARGOCD_")):
        raise NotRenderable("only Argo CD knows the variables of its build environment")
    if isinstance(release.chart, RemoteChart):
        return release
    directory = source.map("directory")
    return Folder(
        _locate(source),
        overrides=_read_overrides(source.map("kustomize")),
        needs_chart=bool(source.pick("helm")),
        is_directory=bool(directory.pick("recurse", "include", "exclude")),
        recurse=directory.flag("recurse"),
        include=_expand_braces(directory.text("include")),
        exclude=_expand_braces(directory.text("exclude")),
        release=release,
    )


def _expand_braces(pattern: str) -> tuple[str, ...]:
    """Return `a.yaml` and `b.yaml` for `{a,b}.yaml`."""
    if pattern.count("{") > 1:
        raise NotRenderable("patterns with several pairs of braces aren't supported")
    prefix, _, remainder = pattern.partition("{")
    choices, _, suffix = remainder.partition("}")
    return tuple(prefix + choice + suffix for choice in choices.split(",") if pattern)


def _read_overrides(kustomize: Fields) -> dict[str, Any]:
    kustomize.reject_unsupported("kubeVersion", "apiVersions")
    overrides = kustomize.pick(
        "namePrefix", "nameSuffix", "namespace", "commonAnnotations", "patches", "components"
    )
    if images := kustomize.texts("images"):
        overrides["images"] = list(map(parse_image, images))
    if replicas := kustomize.maps("replicas"):
        overrides["replicas"] = [
            {**entry.value, **parse_parameter("count", str(entry.value.get("count")))}
            for entry in replicas
        ]
    if labels := kustomize.map("commonLabels").value:
        if kustomize.flag("labelWithoutSelector"):
            in_templates = kustomize.flag("labelIncludeTemplates")
            overrides["labels"] = [{"pairs": labels, "includeTemplates": in_templates}]
        else:
            overrides["commonLabels"] = labels
    return overrides


def _read_release(
    source: Fields, name: str, namespace: str, refs: Mapping[str, Location]
) -> Release:
    helm, location = source.map("helm"), _locate(source)
    helm.reject_unsupported("fileParameters")
    chart: Location | RemoteChart = location
    files = helm.texts("valueFiles")
    if source.text("chart"):
        url = location.url if "://" in location.url else f"oci://{location.url}"
        chart = RemoteChart(url, source.text("chart"), location.revision)
    elif location.url.startswith("oci://"):
        if location.path != ".":
            raise NotRenderable("of OCI artifacts, only charts are supported")
        registry, _, chart_name = location.url.rpartition("/")
        chart = RemoteChart(registry, chart_name, location.revision)
    if isinstance(chart, RemoteChart) and files[:1] == ["values.yaml"]:
        files = files[1:]  # the chart's defaults, which apply anyway
    inline = helm.map("valuesObject").value or Fields.parse(helm.text("values"), "values").value
    parameters = (
        parse_parameter(entry.text("name"), entry.text("value"), is_text=entry.flag("forceString"))
        for entry in helm.maps("parameters")
    )
    return Release(
        chart=chart,
        name=helm.text("releaseName") or name,
        namespace=helm.text("namespace") or namespace,
        values=(*(_locate_values(file, chart, refs) for file in files), inline, *parameters),
        ignores_missing_files=helm.flag("ignoreMissingValueFiles"),
        includes_crds=not helm.flag("skipCrds"),
        capabilities=helm.pick("kubeVersion", "apiVersions"),
    )


def _locate_values(
    file: str, chart: Location | RemoteChart, refs: Mapping[str, Location]
) -> Location:
    if "://" in file or set(file) & set("*?["):
        raise NotRenderable("addresses and patterns in valueFiles aren't supported")
    ref, _, path = file.partition("/")
    if ref in refs:
        return replace(refs[ref], path=path)
    if isinstance(chart, RemoteChart):
        raise NotRenderable(f"values file {file} is inside a packed chart")
    return replace(chart, path=posixpath.join(chart.path, file).lstrip("/"))
