"""Validate an Argo CD Application or ApplicationSet, and list its sources and its destination.

This module reads only the object itself (the `deployer`). `source.py` and
`application_sets/generate.py` read the repository later. AgentRejected means that Argo CD would
refuse the object too, and NotRenderable that Foretell can't render it. The classes of `spec.py`
accept a field of any type, so this module checks the types before it uses them.

The `read_*` functions ignore `objects`: they share their signature with the Flux readers in
`source_agents/readers.py`. Go functions that are named below are in util/argo/argo.go (Argo CD
3.5.13).
"""

import re
from collections.abc import Mapping, Sequence
from typing import Any

from foretell.errors import AgentRejected, NotRenderable
from foretell.kubernetes.argocd import allow_lists
from foretell.kubernetes.argocd.application import GENERATE_PATHS
from foretell.kubernetes.argocd.application_sets.clusters import has_cluster_generator
from foretell.kubernetes.argocd.application_sets.policies import read_set_policies
from foretell.kubernetes.argocd.source import TOOLS
from foretell.kubernetes.argocd.spec import (
    ApplicationSource,
    ApplicationSpec,
    Destination,
    SourceType,
    widen_glob,
)
from foretell.kubernetes.helm.version_ranges import is_range
from foretell.kubernetes.sources.fields import Fields
from foretell.kubernetes.sources.objects import RenderedObject
from foretell.kubernetes.sources.problems import RenderProblem
from foretell.kubernetes.sources.specs import (
    ApplicationSet,
    ArgoSource,
    DeploySpec,
    GitPath,
    RemoteChart,
)
from foretell.reasons import Reason

_DEPLOYERS_CLUSTER = ""
_REPOSITORY_ROOT = ""
_REF = re.compile(r"[\w-]+", re.ASCII)


def read_application_set(deployer: RenderedObject, objects: Sequence[RenderedObject]) -> DeploySpec:
    """Return the ApplicationSet as a source that renders Applications into its own namespace."""
    spec = deployer.fields.get_map("spec")
    problems = allow_lists.describe_undeclared(allow_lists.APPLICATION_SET.check(spec))
    if read_set_policies(deployer.value).preserved:
        reason = "spec.preservedFields keeps labels and annotations that only the cluster knows"
        problems.append(RenderProblem(reason, Reason.CLUSTER_DATA, lacks_objects=False))
    source = ApplicationSet(spec.value, uses_clusters=has_cluster_generator(spec))
    return DeploySpec((source,), deployer.namespace, problems=tuple(problems))


def read_application(deployer: RenderedObject, objects: Sequence[RenderedObject]) -> DeploySpec:
    """Return an Application's sources to render. With a `sourceHydrator`, that is `drySource`."""
    spec = deployer.fields.get_map("spec")
    undeclared = allow_lists.APPLICATION.check(spec)
    undeclared += allow_lists.SOURCE.check(spec.get_map("sourceHydrator").get_map("drySource"))

    sources = _read_sources(spec)
    destination = _read_destination(spec)
    project = ApplicationSpec(spec.value).project
    refs = _read_refs(sources)

    sources_to_render = tuple(
        ArgoSource(
            location=_read_location(source, prefix),
            options=_read_options(source),
            prefix=prefix,
            application=deployer.name,
            application_namespace=deployer.namespace,
            project=project,
            namespace=destination.namespace,
            refs=refs,
            watched_paths=_list_watched_paths(deployer, source),
        )
        for prefix, source in sources.items()
        if source.declared_type is not SourceType.REF
    )
    return DeploySpec(
        sources_to_render,
        namespace=destination.namespace or "default",
        cluster=_DEPLOYERS_CLUSTER if destination.is_in_cluster else destination.cluster,
        problems=tuple(allow_lists.describe_undeclared(undeclared)),
    )


def _read_sources(spec: Fields) -> dict[str, ApplicationSource]:
    """Return the sources by their prefix in error messages, such as `spec.sources[0].`."""
    sources = spec.get_maps("sources") or [spec.get_map("source")]
    if ApplicationSpec(spec.value).is_hydrated:
        sources = [spec.get_map("sourceHydrator").get_map("drySource")]
    for source in sources:
        _require_strings(source, "repoURL", "path", "chart", "ref", "targetRevision")
    return {source.prefix: ApplicationSource(source.value) for source in sources}


def _read_destination(spec: Fields) -> Destination:
    destination = spec.get_map("destination")
    _require_strings(destination, "name", "server", "namespace")
    if destination.get_str("name") and destination.get_str("server"):
        raise AgentRejected("spec.destination can't have both name and server: remove one")
    return ApplicationSpec(spec.value).destination


def _require_strings(fields: Fields, *keys: str) -> None:
    """Reject other types, as in an unquoted `targetRevision: 1.2`. A field may be absent."""
    for key in keys:
        fields.get_str(key)  # raises AgentRejected for another type


def _read_location(source: ApplicationSource, prefix: str) -> GitPath | RemoteChart:
    """Return the chart or directory. Check the required fields (`validateSourcePermissions`)."""
    url = source.repo_url.strip()
    revision = source.target_revision
    if not url:
        raise NotRenderable(f"{prefix}repoURL is missing")

    if source.chart:
        if not revision:
            raise AgentRejected(f"{prefix}targetRevision is required if the source is a helm chart")
        # Together with `chart`, a registry is written without a scheme: `ghcr.io/shop/charts`.
        return RemoteChart(url if "://" in url else f"oci://{url}", source.chart, revision)

    if url.startswith("oci://"):
        if source.normalized_path:
            raise NotRenderable(f"{prefix}path: OCI artifacts other than charts aren't supported")
        registry, _, name = url.rpartition("/")
        return RemoteChart(registry, name, revision)

    if source.path.startswith("/") or not (source.path or source.ref):
        raise AgentRejected(f"{prefix}path: expected a relative path, or else a chart")
    return GitPath(source.path, url, revision, is_range=_is_version_range(revision))


def _is_version_range(revision: str) -> bool:
    """Return whether Argo CD selects the newest matching tag (`MaxVersion` in util/versions).

    It does so for `1.x` too. But that is a common name of a branch, so it's read as one here.
    """
    return is_range(revision) and any(character in revision for character in "*^~<>= ")


def _read_refs(sources: Mapping[str, ApplicationSource]) -> dict[str, GitPath | RemoteChart]:
    """Return the sources that `valueFiles` can refer to, by `$NAME`.

    Mirrors `GetRefSources`, except that the `ref` of an Application's only source is ignored.
    """
    refs = {}
    for prefix, source in sources.items():
        if source.ref and len(sources) > 1:
            if f"${source.ref}" in refs or not _REF.fullmatch(source.ref):
                raise AgentRejected(
                    f"{prefix}ref: expected a unique name of letters, digits, _ and -"
                )
            refs[f"${source.ref}"] = _read_location(source, prefix)
    return refs


def _read_options(source: ApplicationSource) -> dict[str, Any]:
    """Return the fields `helm`, `kustomize`, `directory` and `plugin` that select a tool.

    Argo CD removes empty options such as `helm: {}`, but not `plugin: {}` (`NormalizeSource`).
    This follows 3.5.13. Up to 3.5.1, they stayed in `spec.sources`, but not in `spec.source`.
    """
    options: dict[str, Any] = {}
    for tool in TOOLS:
        value = source.fields.get(tool)
        if value is not None and (tool == "plugin" or _has_content(value)):
            options[tool] = value
    return options


def _has_content(options: Any) -> bool:
    """Return whether any option is set. `valuesObject` is raw JSON, so even `{}` counts.

    Approximates the options' `IsZero` methods in pkg/apis/application/v1alpha1/types.go.
    """
    if not isinstance(options, dict):
        return bool(options)
    return "valuesObject" in options or any(map(_has_content, options.values()))


def _list_watched_paths(deployer: RenderedObject, source: ApplicationSource) -> tuple[str, ...]:
    """Return the paths in which a change makes Argo CD render the source again.

    That is the whole repository, unless the annotation `manifest-generate-paths` lists paths.
    """
    annotations = deployer.fields.get_map("metadata").get_map("annotations")
    paths = source.resolve_generate_paths(annotations.get_str(GENERATE_PATHS))
    return tuple(map(widen_glob, paths)) if paths else (_REPOSITORY_ROOT,)
