"""Find the environments to which an Argo CD hub deploys an application.

A hub is one target, but its Applications go to several clusters. Each of those can name its
environment in `clusters`, and policies and reports then use that in place of the hub's:

    clusters:
      - {name: eu-1, server: "https://eu-1.example.com", environment: prod}
"""

from collections import defaultdict
from collections.abc import Mapping, Sequence
from itertools import chain

from foretell.kubernetes.findings.checks.projects import APPLICATION
from foretell.kubernetes.source_agents import argo
from foretell.kubernetes.source_agents.compare.applications import (
    NO_APPLICATION,
    ApplicationObjects,
)
from foretell.kubernetes.source_agents.compare.target import ComparedTarget
from foretell.kubernetes.sources.config import ClusterConfig
from foretell.kubernetes.sources.objects import OWN_CLUSTER, RenderedObject
from foretell.kubernetes.sources.specs import ArgoCluster
from foretell.model.diagnostic import is_unknown
from foretell.model.inputs.exports import ExportFile, list_cluster_names, select_exports
from foretell.model.results.evidence import TARGET_ENVIRONMENT
from foretell.text.nested import get_map


def index_environments(
    configured: Sequence[ClusterConfig], registered: Sequence[ArgoCluster]
) -> dict[str, list[str]]:
    """Map each name and URL of a cluster to its environments.

    A URL has the environments of all its entries, so that a second name can't escape a policy.

    Args:
        registered: The clusters of Argo CD's cluster Secrets, which may be such names.
    """
    by_server = defaultdict[str, list[str]](list)
    for entry in configured:
        if entry.environment:
            by_server[_normalize(entry.server)].append(entry.environment)

    environments = dict(by_server)
    clusters: list[ClusterConfig | ArgoCluster] = [*configured, *registered]
    for cluster in clusters:
        if names := by_server.get(_normalize(cluster.server)):
            environments[cluster.name] = [*environments.get(cluster.name, ()), *names]
    return environments


def _normalize(server: str) -> str:
    url = server.rstrip("/")
    return OWN_CLUSTER if argo.Destination(name="", server=url, namespace="").is_in_cluster else url


def list_environments(
    application: ApplicationObjects, environments: Mapping[str, Sequence[str]]
) -> tuple[str, ...]:
    """Return the environments of an application in both revisions, starting with the head's.

    Args:
        environments: The result of `index_environments`.
    """
    names = [TARGET_ENVIRONMENT] if application.name == NO_APPLICATION else []
    clusters = _list_clusters(application)
    for cluster in clusters:
        names += environments.get(cluster, [TARGET_ENVIRONMENT])

    # The hub's unknown objects may be Applications for any cluster.
    is_in_hub = application.name == NO_APPLICATION or OWN_CLUSTER in clusters
    if is_in_hub and is_unknown(application.diagnostics):
        names += sorted(chain(*environments.values()))
    return tuple(dict.fromkeys(names))


def name_cluster(application: ApplicationObjects, configured: Sequence[ClusterConfig]) -> str:
    """Return the name of an application's cluster if its environment has others too, or ""."""
    destinations = _list_clusters(application)[:1]
    for entry in configured:
        if entry.environment and not {entry.name, _normalize(entry.server)}.isdisjoint(
            destinations
        ):
            servers = {
                other.server for other in configured if other.environment == entry.environment
            }
            return entry.name if len(servers) > 1 else ""
    return ""


def find_exports(target: ComparedTarget, cluster: str) -> Sequence[ExportFile]:
    """Return the exports of the target's own cluster, or of one that its hub deploys to."""
    for entry in target.side.gitops.clusters:
        is_named = entry.environment or cluster != OWN_CLUSTER
        if is_named and cluster in (entry.name, _normalize(entry.server)):
            names = list_cluster_names(entry.environment or "", entry.name)
            return select_exports(target.request.exports, names)
    return target.request.own_exports if cluster == OWN_CLUSTER else ()


def _list_clusters(application: ApplicationObjects) -> list[str]:
    clusters = []
    for revision in reversed(list(application.revisions)):
        clusters += sorted(set(map(_find_destination, revision.objects)))
    return clusters


def _find_destination(obj: RenderedObject) -> str:
    """Return the cluster of an object, or for an Application, the cluster that it deploys to."""
    if obj.identity.group_kind != APPLICATION:
        return obj.cluster
    destination = argo.ApplicationSpec(get_map(obj.value, "spec")).destination
    return obj.cluster if destination.is_in_cluster else destination.cluster
