"""Translate Flux's Kustomizations and HelmReleases: https://fluxcd.io/flux/components/."""

import posixpath
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, Self

from foretell.kubernetes.diff.releases import CrdPolicy
from foretell.kubernetes.flux.owner import read_crd_policies, read_release_name
from foretell.kubernetes.sources.fields import Fields
from foretell.kubernetes.sources.objects import RenderedObject
from foretell.kubernetes.sources.releases import parse_set_value
from foretell.kubernetes.sources.specs import (
    DeploySpec,
    Folder,
    GitPath,
    NotRenderable,
    Release,
    RemoteChart,
    Variables,
)
from foretell.text.nested import find_maps, find_strings, get_field, get_map

_BOOTSTRAP_REPOSITORY = "flux-system"
"""The name of the GitRepository that `flux bootstrap` creates for the repository itself."""
_REFERENCED_KINDS = ("ConfigMap", "Secret", "Repository", "HelmChart")
_FIELDS_WITHOUT_REFERENCES = ("values", "patches", "postRenderers", "healthChecks", "dependsOn")


def can_be_referenced(candidate: RenderedObject) -> bool:
    """Return whether references in Flux objects, such as `valuesFrom`, may resolve to this object.

    True for Flux sources and ConfigMaps. Secrets are excluded, because a chart could print them.
    """
    return candidate.kind == "ConfigMap" or candidate.group.startswith("source.")


@dataclass(frozen=True, slots=True)
class Reference:
    """An object as a Flux object in `cluster` names it."""

    cluster: str
    kind: str
    namespace: str
    name: str

    @classmethod
    def to(cls, item: RenderedObject) -> Self:
        """Return the reference to an object."""
        return cls(item.cluster, item.kind, item.namespace, item.name)


def list_references(
    owners: Sequence[RenderedObject], objects: Sequence[RenderedObject]
) -> list[list[Reference]]:
    """Return for each owner the objects that it names, directly or through a HelmChart.

    Accepts any spec. `objects` are those that the owners may refer to.
    """
    charts = {
        Reference.to(item): _list_references(item) for item in objects if item.kind == "HelmChart"
    }
    return [
        [item for reference in references for item in (reference, *charts.get(reference, ()))]
        for references in map(_list_references, owners)
    ]


def _list_references(owner: RenderedObject) -> list[Reference]:
    references = []
    for entry in find_maps(owner.parse().value.get("spec"), _FIELDS_WITHOUT_REFERENCES):
        kind, name = str(entry.get("kind")), str(entry.get("name"))
        is_bootstrap = (kind, name) == ("GitRepository", _BOOTSTRAP_REPOSITORY)
        if kind.endswith(_REFERENCED_KINDS) and not is_bootstrap:
            namespace = str(entry.get("namespace") or owner.namespace)
            references.append(Reference(owner.cluster, kind, namespace, name))
    return references


def list_paths(owner: RenderedObject) -> list[GitPath]:
    """Return the paths in git that a Kustomization or HelmRelease names. Accepts any spec.

    They may be in any repository, so "." is left out.
    """
    spec = get_map(owner.parse().value, "spec")
    spec = get_map(spec, "chart", "spec") or spec
    if get_field(spec, "sourceRef", "kind") not in ("GitRepository", "ExternalArtifact"):
        return []
    names = list(find_strings([spec.get(key) for key in ("path", "chart", "valuesFiles")]))
    names += (f"{spec.get('path', '')}/{name}" for name in find_strings(spec.get("components")))
    paths = {posixpath.normpath(name.lstrip("/")) for name in names}
    return [GitPath(path) for path in sorted(paths - {"."})]


@dataclass(frozen=True, slots=True)
class _ReferenceResolver:
    """Finds the objects that an object in `namespace` refers to."""

    objects: Sequence[RenderedObject]
    namespace: str

    def find(self, reference: Fields) -> Fields:
        kind, name = reference.get_str("kind"), reference.get_str("name")
        namespace = reference.get_str("namespace") or self.namespace
        for candidate in self.objects:
            if (candidate.kind, candidate.namespace, candidate.name) == (kind, namespace, name):
                return candidate.parse()
        if (kind, name) == ("GitRepository", _BOOTSTRAP_REPOSITORY):
            # `flux bootstrap` creates this source. Without a URL, it means the planned repository.
            return Fields({})
        reason = (
            "Secrets aren't read" if kind == "Secret" else "none of the planned files defines it"
        )
        raise NotRenderable(f"it needs {kind}/{namespace}/{name}, and {reason}")

    def resolve_path(self, reference: Fields, path: str) -> GitPath:
        """Return the repository, revision and path for a `path` in a Flux `sourceRef`."""
        kind, path = reference.get_str("kind"), posixpath.normpath(path.lstrip("/"))
        if "${" in path:
            raise NotRenderable(f"its path {path} has a variable that isn't substituted")
        if kind == "ExternalArtifact":
            return self._resolve_artifact_path(reference, path)
        if kind != "GitRepository":
            raise NotRenderable(f"its files come from a source of kind {kind}, not from git")
        spec = self.find(reference).get_map("spec")
        spec.reject_unsupported("include")
        ref = spec.get_map("ref")
        ref.reject_unsupported("semver")
        tag = f"refs/tags/{ref.get_str('tag')}" if ref.get_str("tag") else ""
        revision = ref.get_str("commit") or ref.get_str("name") or tag or ref.get_str("branch")
        return GitPath(path, spec.get_str("url"), revision)

    def _resolve_artifact_path(self, reference: Fields, path: str) -> GitPath:
        name = reference.get_str("name")
        namespace = reference.get_str("namespace") or self.namespace
        for generator in self.objects:
            if (generator.kind, generator.namespace) != ("ArtifactGenerator", namespace):
                continue
            spec = generator.parse().get_map("spec")
            sources = {f"@{source.get_str('alias')}": source for source in spec.get_maps("sources")}
            for artifact in spec.get_maps("artifacts"):
                alias, _, folder = _find_copied_folder(artifact, path).partition("/")
                source = sources.get(alias, Fields({}))
                if artifact.get_str("name") == name and source.get_str("kind") == "GitRepository":
                    return replace(self, namespace=namespace).resolve_path(source, folder + path)
        raise NotRenderable(f"ExternalArtifact {name} isn't a plain copy of folders in git")


def _find_copied_folder(artifact: Fields, path: str) -> str:
    """Return the source `@alias/folder/` from which a Flux ArtifactGenerator copies `path`.

    For example, if the artifact copies `@repo/apps/base/**` to `@artifact/base/`, the result for
    the path `base/web` is `@repo/apps/`. Return "" unless all `copy` entries have this form, all
    copy from the same folder, and one of them includes `path`.
    """
    folders, has_path = set(), False
    for copy in artifact.get_maps("copy"):
        origin, target = copy.get_str("from"), copy.get_str("to").removeprefix("@artifact/")
        if copy.pick("exclude", "strategy") or not origin.endswith(f"/{target}**"):
            return ""
        folders.add(origin.removesuffix(f"{target}**"))
        has_path = has_path or f"{path}/".startswith(target)
    return folders.pop() if has_path and len(folders) == 1 else ""


def read_kustomization(owner: RenderedObject, objects: Sequence[RenderedObject]) -> DeploySpec:
    """Return what a Kustomization deploys. `objects` are those that it may refer to."""
    spec = owner.parse().get_map("spec")
    resolver = _ReferenceResolver(objects, owner.namespace)
    spec.reject_unsupported("patchesStrategicMerge", "patchesJson6902")
    overrides = spec.pick("patches", "images", "components", "namePrefix", "nameSuffix")
    if namespace := spec.get_str("targetNamespace"):
        overrides["namespace"] = namespace
    folder = Folder(
        resolver.resolve_path(spec.get_map("sourceRef"), spec.get_str("path")), overrides
    )
    variables, variable_errors = _read_variables(spec.get_map("postBuild"), resolver)
    return replace(
        _make_deploy_spec(folder, spec, namespace),
        variables=variables,
        variable_errors=variable_errors,
    )


def _read_variables(
    post_build: Fields, resolver: _ReferenceResolver
) -> tuple[Variables | None, tuple[str, ...]]:
    """Return the variables of a Flux `postBuild`, and an error for each unreadable source."""
    layers, variable_errors = [], []
    for reference in post_build.get_maps("substituteFrom"):
        try:
            layers.append(resolver.find(reference).get_map("data"))
        except NotRenderable as error:
            variable_errors.append(error.message)
    layers.append(post_build.get_map("substitute"))
    values = {name: layer.get_str(name) for layer in layers for name in layer.value}
    variables = Variables(values, is_complete=not variable_errors) if values else None
    return variables, tuple(variable_errors)


def read_helm_release(owner: RenderedObject, objects: Sequence[RenderedObject]) -> DeploySpec:
    """Return what a HelmRelease deploys. `objects` are those that it may refer to."""
    spec = owner.parse().get_map("spec")
    resolver = _ReferenceResolver(objects, owner.namespace)
    chart, files = _read_chart(spec, resolver)
    references = spec.get_maps("valuesFrom")
    values = [_read_values(reference, resolver) for reference in references]
    values.append(spec.get_map("values").value)
    # Flux applies `valuesFrom` entries with a `targetPath` last, so they override inline values.
    values += [_read_values(entry, resolver) for entry in references if "targetPath" in entry]
    post_renderers = [entry.get_map("kustomize") for entry in spec.get_maps("postRenderers")]
    for post_renderer in post_renderers:
        post_renderer.reject_unsupported("patchesStrategicMerge", "patchesJson6902")
    target_namespace = spec.get_str("targetNamespace")
    chart_spec = spec.get_map("chart").get_map("spec")
    deployer = read_crd_policies(spec.value)
    release = Release(
        chart=chart,
        name=read_release_name(owner, spec.value),
        namespace=target_namespace or owner.namespace,
        values=(*files, *values),
        ignores_missing_files=chart_spec.get_bool("ignoreMissingValuesFiles"),
        includes_crds={deployer.install_crds, deployer.upgrade_crds} != {CrdPolicy.SKIP},
        deployer=deployer,
        post_renderers=tuple(post_renderer.value for post_renderer in post_renderers),
    )
    return _make_deploy_spec(release, spec, release.namespace)


def _read_chart(
    spec: Fields, resolver: _ReferenceResolver
) -> tuple[GitPath | RemoteChart, list[GitPath]]:
    """Return the chart and its values files."""
    chart = spec.get_map("chart").get_map("spec")
    if "chartRef" in spec:
        reference = spec.get_map("chartRef")
        chart = resolver.find(reference).get_map("spec")
        resolver = _ReferenceResolver(
            resolver.objects, reference.get_str("namespace") or resolver.namespace
        )
        if reference.get_str("kind") == "OCIRepository":
            url, _, name = chart.get_str("url").rpartition("/")
            ref = chart.get_map("ref")
            ref.reject_unsupported("semverFilter")
            version = (
                ref.get_str("digest") or ref.get_str("semver") or ref.get_str("tag") or "latest"
            )
            return RemoteChart(url, name, version), []
    source = chart.get_map("sourceRef")
    chart.reject_unsupported("valuesFile")
    if source.get_str("kind") == "HelmRepository":
        chart.reject_unsupported("valuesFiles")
        url = resolver.find(source).get_map("spec").get_str("url")
        return RemoteChart(url, chart.get_str("chart"), chart.get_str("version")), []
    location = resolver.resolve_path(source, chart.get_str("chart"))
    files = [resolver.resolve_path(source, file) for file in chart.get_strs("valuesFiles")]
    default_file = f"{chart.get_str('chart')}/values.yaml"
    if files and resolver.resolve_path(source, default_file) not in files:
        raise NotRenderable("valuesFiles without the chart's own values.yaml aren't supported")
    return location, files


def _read_values(reference: Fields, resolver: _ReferenceResolver) -> Mapping[str, Any]:
    data = resolver.find(reference).get_map("data")
    key = reference.get_str("valuesKey") or "values.yaml"
    source = f"ConfigMap {reference.get_str('name')}"
    if key not in data:
        raise NotRenderable(f"{source} has no key {key}")
    if path := reference.get_str("targetPath"):
        return parse_set_value(path, data.get_str(key))
    return Fields.parse(data.get_str(key), f"{key} of {source}").value


def _make_deploy_spec(source: Folder | Release, spec: Fields, namespace: str) -> DeploySpec:
    kubeconfig = spec.get_map("kubeConfig")
    cluster = "".join(
        kubeconfig.get_map(key).get_str("name") for key in ("secretRef", "configMapRef")
    )
    metadata = spec.get_map("commonMetadata").pick("labels", "annotations")
    return DeploySpec((source,), namespace or "default", cluster, metadata=metadata)
