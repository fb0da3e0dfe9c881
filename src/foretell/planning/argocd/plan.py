"""Plan the Argo CD Applications that a commit affects.

The engine plans inventories, so this builds two in memory: one of the live Applications, and one of
the Applications after the commit. Each source directory becomes a *deployment*, whose targets are
the Applications that render it.
"""

from collections.abc import Sequence

from foretell.engine.local import TrustedFiles, open_runner
from foretell.engine.planned import PlanInputs
from foretell.errors import InvalidRequest
from foretell.inventory.load import LoadedInventory, parse_inventory
from foretell.kubernetes.argocd.application import ApplicationSummary
from foretell.kubernetes.argocd.inventory import BASE_BRANCH, build_inventory
from foretell.model.commit import CommitReport
from foretell.model.inventory import Deployment, Inventory
from foretell.model.plan import PlanRequest
from foretell.planning.argocd.change import ArgoChange
from foretell.planning.planner import Planner, ProgressCallback
from foretell.system.settings import Settings
from foretell.text.yaml import dump


async def plan_argo_change(
    change: ArgoChange,
    settings: Settings,
    progress: ProgressCallback,
    *,
    only_deployment: str = "",
    context_lines: int | None = None,
) -> CommitReport:
    """Return a report with one plan for each deployment, sorted by slug.

    Args:
        context_lines: The number of unchanged lines around each change, or None for the default.

    Raises:
        InvalidRequest: The change doesn't affect `only_deployment`, or its effect on that
            deployment is unknown because an app of apps or ApplicationSet can't be rendered.
    """
    if only_deployment and change.assumptions:
        # Each assumption has the error of such a parent. The parent may define Applications of
        # this deployment, although the targets that would show its error belong to other ones.
        errors = dict.fromkeys(assumption.detail for assumption in change.assumptions.values())
        raise InvalidRequest("; ".join(errors))

    current = _make_inventory(change, change.current)
    proposed = _make_inventory(change, change.proposed)
    all_inputs = []
    for deployment in _select_deployments(current.inventory, proposed.inventory, only_deployment):
        is_removed = deployment not in proposed.inventory.deployments
        inputs = PlanInputs(
            deployment=deployment,
            inventory=Inventory() if is_removed else proposed.inventory,
            base=current.inventory,
            assumptions=change.assumptions,
        )
        all_inputs.append(inputs)

    sha = change.commit.commit
    if not all_inputs:
        return CommitReport(sha, ())

    request = PlanRequest(tag=sha, metadata={BASE_BRANCH: change.commit.branch})
    async with open_runner(settings, TrustedFiles(), has_rules=False) as runner:
        # Pipelines are often killed, so delete the temporary Applications of earlier runs.
        await runner.sweep(proposed.inventory.agents)
        planner = Planner(runner, proposed.workspace, request, policies=(), progress=progress)
        plans = await planner.plan(all_inputs)
    return CommitReport(sha, planner.with_context_lines(plans, context_lines))


def _make_inventory(
    change: ArgoChange, applications: Sequence[ApplicationSummary]
) -> LoadedInventory:
    document = build_inventory(
        applications,
        server=change.server.url,
        repository=change.commit.repository,
        ca_file=change.server.ca_file,
    )
    return parse_inventory({"argo-cd.yaml": dump(document)})


def _select_deployments(current: Inventory, proposed: Inventory, slug: str) -> list[Deployment]:
    """Return the deployment `slug`, or all if `slug` is "". Includes removed deployments."""
    # The proposed definition comes last, so it replaces the current one.
    by_slug = {
        deployment.slug: deployment for deployment in (*current.deployments, *proposed.deployments)
    }
    if not slug:
        return [by_slug[name] for name in sorted(by_slug)]

    if slug not in by_slug:
        affected = ", ".join(sorted(by_slug)) or "none"
        raise InvalidRequest(f"the change doesn't affect deployment {slug!r}. Affected: {affected}")
    return [by_slug[slug]]
