"""Save the facts about a deployment's targets that only a plan can read, for its page and API.

These are the revisions that Argo CD has synced, and the targets in a repository's own inventory.
They are only displayed: each plan reads them again.
"""

from collections.abc import Iterator, Sequence

from foretell.engine.store.interface import Tx
from foretell.engine.store.rows import ObservedTarget, PlannedTarget
from foretell.model.plan import Plan
from foretell.model.summary import PlanReport


async def save_repository_targets(tx: Tx, plan: Plan, targets: Sequence[PlannedTarget]) -> None:
    """Save the targets of the plan's base, unless the plan covers only some.

    The webhook's plans count only for the default branch. Other plans don't record which that is.
    """
    webhook = plan.request.webhook
    if plan.request.has_selectors or webhook.base_branch != webhook.default_branch:
        return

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
