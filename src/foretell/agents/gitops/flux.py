"""Translate Flux's Kustomizations and HelmReleases: https://fluxcd.io/flux/components/."""

import posixpath
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from hashlib import sha256
from typing import Any

from foretell.agents.gitops.fields import Fields
from foretell.agents.gitops.objects import Object
from foretell.agents.gitops.parts import (
    DeploySpec,
    Folder,
    Location,
    NotRenderable,
    Release,
    RemoteChart,
    Variables,
)
from foretell.agents.gitops.releases import parse_parameter

_BOOTSTRAP = "flux-system"
"""The name of the GitRepository that `flux bootstrap` creates for the repository itself."""
_MAX_RELEASE_NAME = 53


def can_be_referenced(candidate: Object) -> bool:
    """Return whether it's a source or a ConfigMap. Secrets aren't read: charts could leak them."""
    return candidate.kind == "ConfigMap" or candidate.group.startswith("source.")


@dataclass(frozen=True, slots=True)
class _References:
    """Finds the objects that an object in `namespace` refers to."""

    objects: Sequence[Object]
    namespace: str

    def find(self, reference: Fields) -> Fields:
        kind, name = reference.text("kind"), reference.text("name")
        namespace = reference.text("namespace") or self.namespace
        for candidate in self.objects:
            if (candidate.kind, candidate.namespace, candidate.name) == (kind, namespace, name):
                return candidate.parse()
        if (kind, name) == ("GitRepository", _BOOTSTRAP):
            return Fields({})
        reason = "Secrets aren't read" if kind == "Secret" else "the planned files don't have it"
        raise NotRenderable(f"it needs {kind}/{namespace}/{name}, and {reason}")

    def locate(self, reference: Fields, path: str) -> Location:
        kind, path = reference.text("kind"), posixpath.normpath(path.lstrip("/"))
        if kind == "ExternalArtifact":
            return self._locate_in_artifact(reference, path)
        if kind != "GitRepository":
            raise NotRenderable(f"its files come from a source of kind {kind}, not from git")
        spec = self.find(reference).map("spec")
        spec.reject_unsupported("include")
        ref = spec.map("ref")
        ref.reject_unsupported("semver")
        tag = ref.text("tag") and f"refs/tags/{ref.text('tag')}"
        revision = ref.text("commit") or ref.text("name") or tag or ref.text("branch")
        return Location(path, spec.text("url"), revision)

    def _locate_in_artifact(self, reference: Fields, path: str) -> Location:
        name, namespace = reference.text("name"), reference.text("namespace") or self.namespace
        for generator in self.objects:
            if (generator.kind, generator.namespace) != ("ArtifactGenerator", namespace):
                continue
            spec = generator.parse().map("spec")
            sources = {f"@{source.text('alias')}": source for source in spec.maps("sources")}
            for artifact in spec.maps("artifacts"):
                alias, _, folder = _find_copied_folder(artifact, path).partition("/")
                source = sources.get(alias, Fields({}))
                if artifact.text("name") == name and source.text("kind") == "GitRepository":
                    return replace(self, namespace=namespace).locate(source, folder + path)
        raise NotRenderable(f"ExternalArtifact {name} isn't a plain copy of folders in git")


def _find_copied_folder(artifact: Fields, path: str) -> str:
    """Return `@alias/folder/` if the artifact has `path` and that folder's layout, else ""."""
    folders, has_path = set(), False
    for copy in artifact.maps("copy"):
        origin, target = copy.text("from"), copy.text("to").removeprefix("@artifact/")
        if copy.pick("exclude", "strategy") or not origin.endswith(f"/{target}**"):
            return ""
        folders.add(origin.removesuffix(f"{target}**"))
        has_path = has_path or f"{path}/".startswith(target)
    return folders.pop() if has_path and len(folders) == 1 else ""


def read_kustomization(owner: Object, objects: Sequence[Object]) -> DeploySpec:
    """Return what a Kustomization deploys. `objects` are those that it may refer to."""
    spec, references = owner.parse().map("spec"), _References(objects, owner.namespace)
    spec.reject_unsupported("patchesStrategicMerge", "patchesJson6902")
    overrides = spec.pick("patches", "images", "components", "namePrefix", "nameSuffix")
    if namespace := spec.text("targetNamespace"):
        overrides["namespace"] = namespace
    folder = Folder(references.locate(spec.map("sourceRef"), spec.text("path")), overrides)
    variables, unknown = _read_variables(spec.map("postBuild"), references)
    return replace(_make_deploy_spec(folder, spec, namespace), variables=variables, unknown=unknown)


def _read_variables(
    post_build: Fields, references: _References
) -> tuple[Variables | None, tuple[str, ...]]:
    layers, unknown = [], []
    for reference in post_build.maps("substituteFrom"):
        try:
            layers.append(references.find(reference).map("data"))
        except NotRenderable as error:
            unknown.append(error.message)
    layers.append(post_build.map("substitute"))
    values = {name: layer.text(name) for layer in layers for name in layer.value}
    return Variables(values, is_complete=not unknown) if values else None, tuple(unknown)


def read_helm_release(owner: Object, objects: Sequence[Object]) -> DeploySpec:
    """Return what a HelmRelease deploys. `objects` are those that it may refer to."""
    spec, references = owner.parse().map("spec"), _References(objects, owner.namespace)
    chart, files = _read_chart(spec, references)
    values = [_read_values(reference, references) for reference in spec.maps("valuesFrom")]
    # Flux sets values with a targetPath last, over the inline values.
    paths = [reference for reference in spec.maps("valuesFrom") if "targetPath" in reference]
    values += [spec.map("values").value, *(_read_values(path, references) for path in paths)]
    post_renderers = [entry.map("kustomize") for entry in spec.maps("postRenderers")]
    for post_renderer in post_renderers:
        post_renderer.reject_unsupported("patchesStrategicMerge", "patchesJson6902")
    target = spec.text("targetNamespace")
    name = spec.text("releaseName") or (f"{target}-{owner.name}" if target else owner.name)
    if len(name) > _MAX_RELEASE_NAME:
        name = f"{name[:40]}-{sha256(name.encode()).hexdigest()[:12]}"
    release = Release(
        chart=chart,
        name=name,
        namespace=target or owner.namespace,
        values=(*files, *values),
        ignores_missing_files=spec.map("chart").map("spec").flag("ignoreMissingValuesFiles"),
        includes_crds=spec.map("install").text("crds") != "Skip",
        post_renderers=tuple(post_renderer.value for post_renderer in post_renderers),
    )
    return _make_deploy_spec(release, spec, release.namespace)


def _read_chart(
    spec: Fields, references: _References
) -> tuple[Location | RemoteChart, list[Location]]:
    """Return the chart and its values files."""
    chart = spec.map("chart").map("spec")
    if "chartRef" in spec:
        reference = spec.map("chartRef")
        chart = references.find(reference).map("spec")
        references = _References(
            references.objects, reference.text("namespace") or references.namespace
        )
        if reference.text("kind") == "OCIRepository":
            ref, (url, _, name) = chart.map("ref"), chart.text("url").rpartition("/")
            ref.reject_unsupported("semverFilter")
            version = ref.text("digest") or ref.text("semver") or ref.text("tag") or "latest"
            return RemoteChart(url, name, version), []
    source = chart.map("sourceRef")
    chart.reject_unsupported("valuesFile")
    if source.text("kind") == "HelmRepository":
        chart.reject_unsupported("valuesFiles")
        url = references.find(source).map("spec").text("url")
        return RemoteChart(url, chart.text("chart"), chart.text("version")), []
    location = references.locate(source, chart.text("chart"))
    files = [references.locate(source, file) for file in chart.texts("valuesFiles")]
    if files and references.locate(source, f"{chart.text('chart')}/values.yaml") not in files:
        raise NotRenderable("valuesFiles without the chart's own values.yaml aren't supported")
    return location, files


def _read_values(reference: Fields, references: _References) -> Mapping[str, Any]:
    data, key = references.find(reference).map("data"), reference.text("valuesKey") or "values.yaml"
    source = f"ConfigMap {reference.text('name')}"
    if key not in data:
        raise NotRenderable(f"{source} has no key {key}")
    if path := reference.text("targetPath"):
        return parse_parameter(path, data.text(key))
    return Fields.parse(data.text(key), f"{key} of {source}").value


def _make_deploy_spec(part: Folder | Release, spec: Fields, namespace: str) -> DeploySpec:
    kubeconfig = spec.map("kubeConfig")
    names = (kubeconfig.map(key).text("name") for key in ("secretRef", "configMapRef"))
    metadata = spec.map("commonMetadata").pick("labels", "annotations")
    return DeploySpec((part,), namespace or "default", "".join(names), metadata=metadata)
