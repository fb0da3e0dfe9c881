"""Don't rate an update as routine if another deployment may bring policies to its cluster.

An agent evaluates only the admission policies of its own deployment. But without a Flux or Argo CD
root above both, these are two deployments:

    policies/overlays/prod    has a ClusterPolicy, and isn't affected
    web/overlays/prod         gets a new image

Only a deployment's agent can list its files, so the others are planned again to find policies.
That happens only if it can change the risk, and if some file seems to have a policy.
"""

import re
from collections.abc import Sequence
from pathlib import Path

from foretell.discovery.names import UNNAMED_ENVIRONMENT
from foretell.frozen import replace
from foretell.kubernetes.file_search import read_input
from foretell.model.status.plan_report import PlanReport
from foretell.model.status.rollup import TargetRollup, select_affected
from foretell.planning.change import PlannedChange
from foretell.planning.guessed_targets import remove_unused_defaults
from foretell.planning.planner import Planner
from foretell.planning.risk import is_routine_update
from foretell.system.tree import list_entries

_SOURCE_AGENTS = {"helm", "helmfile", "jsonnet", "kustomize", "manifests"}
"""The types of `SourceAgent`. Others would ignore the request to search, and plan in full."""
_POLICY_HINT = re.compile(rb"kyverno[.-]|constraints\.gatekeeper\.sh")


async def note_other_policies(
    change: PlannedChange, planner: Planner, reports: Sequence[PlanReport]
) -> list[PlanReport]:
    """Return the reports, with `policy-not-evaluated` on each update that a policy may refuse."""
    rated = remove_unused_defaults(change, reports)
    affected = select_affected(rollup for report in rated for rollup in report.targets)
    if len(reports) < 2 or not is_routine_update(affected):
        return list(reports)

    supported = list(filter(_is_supported, reports))
    changed = [
        report for report in supported if any(rollup.has_changes for rollup in report.targets)
    ]
    to_search = [
        replace(change.get_inputs(other.deployment_slug), searches_policies=True)
        for other in supported
        if any(_match_clusters(report, [other]) for report in changed)
    ]
    if not to_search or not await planner.isolation.run(_mentions_policies, change.changes.head):
        return list(reports)

    searched = await planner.for_internal_use().only_affected().plan(to_search)
    enforcing = [
        replace(other, targets=tuple(filter(_may_enforce, other.targets))) for other in searched
    ]

    # The agent writes the note, so that rules and the configured severity apply to it.
    by_slug = {report.deployment_slug: report for report in reports}
    for report in changed:
        if slugs := _match_clusters(report, enforcing):
            inputs = replace(change.get_inputs(report.deployment_slug), enforcing_deployments=slugs)
            (by_slug[report.deployment_slug],) = await planner.plan([inputs])
    return list(by_slug.values())


def _match_clusters(
    report: PlanReport, candidates: Sequence[PlanReport]
) -> dict[tuple[str, str], tuple[str, ...]]:
    """Map the `Target.key` of each changed cluster to the candidates that may share it."""
    # An application has no agent of its own: the agent of its cluster plans it.
    changed = (rollup.target for rollup in report.targets if rollup.has_changes)
    cluster_ids = {target.parent_id or target.id for target in changed}
    others = [other for other in candidates if other.deployment_slug != report.deployment_slug]

    matches = {}
    for rollup in report.targets:
        target = rollup.target
        if target.id not in cluster_ids or _is_in_listed_cluster(rollup):
            continue
        sharing = (other for other in others if _may_share_cluster(rollup, other.targets))
        if slugs := tuple(sorted(other.deployment_slug for other in sharing)):
            matches[target.environment_name, target.resource_identifier] = slugs
    return matches


def _is_in_listed_cluster(rollup: TargetRollup) -> bool:
    """Return whether `discovery.apps` names its cluster, whose paths are then checked together."""
    names = rollup.names
    return bool(names and names.is_listed and names.destination not in ("", UNNAMED_ENVIRONMENT))


def _may_share_cluster(cluster: TargetRollup, others: Sequence[TargetRollup]) -> bool:
    """Compare the resources of an inventory, or the environments of auto-discovered targets."""
    for other in others:
        if cluster.names or other.names:
            if cluster.target.environment_name == other.target.environment_name:
                return True
        elif cluster.target.resource_identifier == other.target.resource_identifier:
            return True
    return False


def _is_supported(report: PlanReport) -> bool:
    types = {agent.invocation.agent.type for rollup in report.targets for agent in rollup.agents}
    return types <= _SOURCE_AGENTS


def _may_enforce(rollup: TargetRollup) -> bool:
    if rollup.has_crashed:
        return True  # a failed search proves nothing
    return any(agent.invocation.evidence.enforces_policies for agent in rollup.agents)


def _mentions_policies(root: Path) -> bool:
    paths = (path for path in list_entries(root, "") if path.endswith((".yaml", ".yml", ".gotmpl")))
    return any(_POLICY_HINT.search(read_input(root, path)) for path in paths)
