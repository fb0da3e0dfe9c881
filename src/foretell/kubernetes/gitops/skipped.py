"""Tell from the words in its inputs whether an unaffected source must be rendered anyway.

See docs/adr/0023-render-only-what-a-commit-can-affect.md.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, TypeVar

from foretell.errors import InvalidRequest
from foretell.kubernetes.diff.effects import DeletedScope
from foretell.kubernetes.flux.references import SECRET_KINDS, FluxReference
from foretell.kubernetes.gitops.follow import Node
from foretell.kubernetes.inputs import Inputs, read_input
from foretell.kubernetes.sources.specs import (
    ArgoSource,
    Release,
    RenderGap,
    ResourceSet,
)
from foretell.model.inventory import CLUSTER_LABEL
from foretell.secrets.names import SecretNames
from foretell.text.yaml import load_documents

_LINKS_TO_FILES = ("repoURL", "ExternalArtifact")
_LINKS_TO_FLUX_SOURCES = ("GitRepository", "HelmChart")
"""A Flux or Argo CD object needs one of these four words to deploy files of a git repository."""
_GROUPS_THAT_DEPLOY_FOLDERS = ("kustomize.toolkit.fluxcd.io", "fluxcd.controlplane.io")
_LINKS_TO_CHARTS = ("sourceRef", "chartRef")
_LINKS_TO_CLUSTERS = (f"{CLUSTER_LABEL} cluster", "clusterCredentials")
"""The label of a cluster Secret, and the value from which Argo CD's own chart makes one."""
_GENERATORS = {"ConfigMap": "configMapGenerator", "Secret": "secretGenerator"}
_MAX_BYTES_SEARCHED_FOR_SECRETS = 100_000
T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class SkippedSource:
    """What is known about a node that isn't rendered. Its objects are in `cluster`."""

    cluster: str
    inputs: Inputs

    def may_define(self, kind: str, namespace: str, name: str) -> bool:
        """Return whether its own inputs have the words to define or refer to such an object."""
        mentions = self.inputs.mentions
        return mentions(name, namespace) and (
            mentions(kind) or (kind in _GENERATORS and mentions(_GENERATORS[kind]))
        )

    def may_pull(self, namespace: str, name: str) -> bool:
        """Return whether it deploys a remote chart that may define an object of this name."""
        mentions = self.inputs.mentions
        return mentions(name, namespace) and (
            self.inputs.has_remote_charts or any(map(mentions, _LINKS_TO_CHARTS))
        )


def may_deploy_files(inputs: Inputs, chart_names: Iterable[str]) -> bool:
    """Return whether a source may have a Flux or Argo CD object that reads this repository.

    A HelmRelease reads only the repository that has its chart, so it must name one of these charts.
    """
    if any(map(inputs.mentions, _LINKS_TO_FILES)):
        return True
    return any(map(inputs.mentions, _LINKS_TO_FLUX_SOURCES)) and (
        inputs.has_remote_charts
        or inputs.has_remote_files
        or any(map(inputs.mentions_api_group, _GROUPS_THAT_DEPLOY_FOLDERS))
        or any(map(inputs.mentions, chart_names))
    )


def may_define_clusters(inputs: Inputs) -> bool:
    """Return whether a source may have a cluster Secret of Argo CD."""
    return any(map(inputs.mentions, _LINKS_TO_CLUSTERS))


def may_generate_secrets(inputs: Inputs) -> bool:
    """Return whether a source may have a `secretGenerator` of Kustomize."""
    return inputs.mentions(_GENERATORS["Secret"])


def select_sources(
    sources: Mapping[str, SkippedSource],
    is_needed: Callable[[SkippedSource, T], bool],
    objects: T,
) -> list[str]:
    """Return the keys of the sources for which `is_needed` is true."""
    return [key for key, source in sources.items() if is_needed(source, objects)]


def may_provide_any(source: SkippedSource, references: Iterable[FluxReference]) -> bool:
    """Return whether the source may define one of the objects."""
    return any(_may_provide(source, reference) for reference in references)


def _may_provide(source: SkippedSource, reference: FluxReference) -> bool:
    kind, namespace, name = reference.kind, reference.namespace, reference.name
    if reference.cluster != source.cluster:
        return False
    if kind == "Secret":
        return any(source.may_define(other, namespace, name) for other in SECRET_KINDS)
    if source.inputs.has_remote_files:
        return True
    if kind == "ConfigMap":
        return source.may_define(kind, namespace, name) or source.may_pull(namespace, name)
    # Every HelmRelease names its source, but only the source itself has this API group.
    return source.may_define(kind, namespace, name) and source.inputs.mentions("source.toolkit")


def is_neighbor(
    source: SkippedSource, changes: Mapping[str, Sequence[tuple[FluxReference, bool]]]
) -> bool:
    """Return whether a skipped source must be rendered to report the changes of other sources.

    `changes` has the changed objects by name, each with whether it's added or removed.
    """
    if may_generate_secrets(source.inputs):
        return True  # only its render tells which secrets to mask
    return any(
        source.may_define(item.kind, item.namespace, name)
        or (is_added_or_removed and source.may_pull(item.namespace, name))
        for name in filter(source.inputs.mentions, changes)
        for item, is_added_or_removed in changes[name]
        if item.cluster == source.cluster
    )


def may_be_in_scope(source: SkippedSource, scopes: Mapping[str, Sequence[DeletedScope]]) -> bool:
    """Return whether its objects may go with a Namespace or CRD. `scopes` are by cluster."""
    return any(
        source.inputs.mentions(*(scope.kind or [scope.namespace]))
        for scope in scopes.get(source.cluster, ())
    )


def mentions_any(source: SkippedSource, word_groups: Iterable[Sequence[str]]) -> bool:
    """Return whether the source has all words of one group."""
    return any(source.inputs.mentions(*words) for words in word_groups)


def list_values(node: Node) -> Iterator[Mapping[str, Any]]:
    """Yield the variables and the inline Helm values of a node."""
    if isinstance(node.spec, RenderGap):
        return
    if node.spec.variables:
        yield node.spec.variables.values
    for source in node.spec.sources:
        if isinstance(source, ArgoSource):
            yield source.options
        elif isinstance(source, ResourceSet):
            yield from source.inputs
        elif isinstance(source, Release):
            yield from (layer for layer in source.values if isinstance(layer, Mapping))


def read_possible_secrets(
    root: Path, paths: Sequence[str], names: SecretNames
) -> dict[str, list[dict[str, Any]]]:
    """Return the maps in each small YAML file that has a word such as `password`."""
    documents = {}
    for path in paths:
        content = read_input(root, path) if path.endswith((".yaml", ".yml", ".json")) else b""
        is_small = 0 < len(content) <= _MAX_BYTES_SEARCHED_FOR_SECRETS
        if is_small and names.may_occur_in(content.decode(errors="replace")):
            with suppress(InvalidRequest):  # a template, for example
                values = (item.value for item in load_documents(content, source=path))
                documents[path] = [value for value in values if isinstance(value, dict)]
    return documents
