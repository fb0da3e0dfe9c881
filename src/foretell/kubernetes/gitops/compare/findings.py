"""Add findings (predicted failures and risks) to the diffs of a target's applications.

Applications are compared one by one, but checked together for each cluster, because their objects
refer to each other. For example, `infra` may delete a ConfigMap that a Deployment of `web` mounts.
"""

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace

from foretell.engine.agent.interface import AgentTools
from foretell.kubernetes.diff.identity import KubeObject
from foretell.kubernetes.findings.cluster import ClusterInput, ComparedApplication
from foretell.kubernetes.findings.collect import collect_findings
from foretell.kubernetes.findings.projects import APPLICATION, PROJECT
from foretell.kubernetes.gitops.compare.applications import ApplicationObjects
from foretell.kubernetes.gitops.compare.cluster_diff import ClusterDiff
from foretell.kubernetes.gitops.compare.target import ComparedTarget
from foretell.kubernetes.gitops.pairs import SourcePairs, list_objects
from foretell.kubernetes.sources.objects import OWN_CLUSTER
from foretell.model.result import Done


async def add_findings(
    outcomes: Mapping[str, Done],
    cluster_diffs: Sequence[ClusterDiff],
    *,
    unaffected: Iterable[ApplicationObjects],
    target: ComparedTarget,
    pairs: SourcePairs,
    tools: AgentTools,
) -> dict[str, Done]:
    """Return the outcomes by application name, each with the findings that its changes cause.

    Args:
        unaffected: The applications that weren't compared. The checks look up objects in them.
    """
    compared_by_cluster = defaultdict[str, list[ComparedApplication]](list)
    for diff in cluster_diffs:
        compared_by_cluster[diff.cluster].append(diff.findings_input)

    unaffected_by_cluster = defaultdict[str, list[KubeObject]](list)
    for application in unaffected:
        for obj in application.latest.objects:
            unaffected_by_cluster[obj.cluster].append(obj.value)

    # Only affected sources count, so that `--all`, which renders the others too, finds the same.
    lacks_objects = any(pair.head and pair.head.lacks_objects for pair in pairs.affected)
    fully_rendered = {
        render.source.deployed_by for render in pairs.head if not render.lacks_objects
    }
    argo_objects = [
        obj.value
        for obj in list_objects(pairs.head)
        if obj.identity.group_kind in (APPLICATION, PROJECT)
    ]

    outcomes = dict(outcomes)
    for cluster, compared in compared_by_cluster.items():
        lacks_related_sources = cluster in pairs.skipped_related_sources
        kube_version = target.config.kube_version if cluster == OWN_CLUSTER else None
        cluster_input = ClusterInput(
            compared,
            target.context.compare,
            unaffected_by_cluster[cluster],
            has_render_problems=lacks_objects or lacks_related_sources,
            lacks_related_sources=lacks_related_sources,
            kube_version=kube_version or "",
            placeholders=target.placeholders,
            rendered_deployers=fully_rendered,
            argo_objects=argo_objects,
        )
        review = await collect_findings(cluster_input, tools.isolation, tools.api_servers)

        for name in {application.name for application in compared}:
            main_result, *other_results = outcomes[name].results
            results = review.add_to(main_result, name), *other_results
            outcomes[name] = replace(outcomes[name], results=results)
    return outcomes
