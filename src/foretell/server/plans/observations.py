"""Save information that plans discover about a deployment's targets, for its page and API.

Only a plan reads which revision Argo CD has synced for a target, or which targets a repository
defines in its own files. The saved copies are for display: each plan reads the originals again.
"""

from collections.abc import Iterator, Sequence

from foretell.engine.planned import PlannedTarget
from foretell.model.plan import Plan
from foretell.model.status.plan_report import PlanReport
from foretell.server.store.inventory import ObservedTarget
from foretell.server.store.postgres import Tx


async def save_repository_targets(tx: Tx, plan: Plan, targets: Sequence[PlannedTarget]) -> None:
    """Replace the saved targets with those that exist at the plan's base commit.

    Skips plans that cover only some targets, and webhook plans for a non-default base branch.
    """
    webhook = plan.request.webhook
    # For a plan from the API, both branch names are empty, so it counts as the default branch.
    if plan.request.has_selectors or webhook.base_branch != webhook.default_branch:
        return

    # Omit targets that the pull request adds, and extra copies that use the base's configuration.
    observed = [
        ObservedTarget(
            deployment=planned.deployment,
            environment_id=planned.target.environment.id,
            environment_name=planned.target.environment.name,
            resource_id=planned.target.resource.id,
            resource_name=planned.target.resource.name,
            resource_identifier=planned.target.resource.identifier,
            observed_at=plan.created_at,
        )
        for planned in targets
        if planned.change != "new" and not planned.is_base_config
    ]
    await tx.save_observed_targets(plan.deployment_id, observed)


async def save_observed_versions(tx: Tx, plan: Plan, report: PlanReport) -> None:
    """Save the versions that the plan's agents have read. Each target keeps its newest one."""
    observed = list(_list_observed_versions(plan, report))
    # A retry copies old results, which would get a new time.
    if not observed or plan.request.retry_of:
        return

    # The whole list is replaced, so lock it, or two plans could lose each other's updates. Sort by
    # time, because an older plan can finish after a newer one.
    observed += await tx.list_observed_targets(plan.deployment_id, lock=True)
    observed.sort(key=lambda target: target.observed_at)
    newest = {(target.environment_id, target.resource_id): target for target in observed}
    await tx.save_observed_targets(plan.deployment_id, list(newest.values()))


def _list_observed_versions(plan: Plan, report: PlanReport) -> Iterator[ObservedTarget]:
    for rollup in report.targets:
        target = rollup.target
        for invocation in target.invocations:
            if version := invocation.evidence.observed_version:
                yield ObservedTarget(
                    environment_id=target.environment_id,
                    environment_name=target.environment_name,
                    resource_id=target.resource_id,
                    resource_name=target.resource_name,
                    resource_identifier=target.resource_identifier,
                    observed_at=plan.created_at,
                    version=version,
                )
