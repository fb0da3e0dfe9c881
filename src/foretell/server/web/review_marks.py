"""Load and save a person's "Reviewed" marks on the change groups of a plan.

A mark must not cover anything that the person hasn't seen. So it's stored as one digest for each
target of its group, which includes the pull request and the real names of the changed objects. A
group is reviewed if the digests of all its targets are stored:

    marked in one push      ConfigMap sandbox/flags on dev and staging
    still reviewed          ConfigMap sandbox/flags on dev
    not reviewed            ConfigMap sandbox/flags on dev, staging and prod
    not reviewed            ConfigMap payments/flags on dev and staging

Earlier versions stored only the group's `review_digest`, which has no pull request, targets or
namespaces. Such a mark counts only for plans that already existed when it was set.
"""

import asyncio
from collections.abc import Iterable
from itertools import chain

from foretell.frozen import Frozen
from foretell.model.digest import digest
from foretell.model.plan import Plan
from foretell.report.html.plan_view import PlanView
from foretell.server.store.postgres import Store, Tx


class ReviewMarks(Frozen):
    """The marks of one person on one plan. A group is identified by its `review_digest`."""

    store: Store
    plan: Plan
    view: PlanView
    person: str

    async def list_reviewed(self) -> set[str]:
        """Return the groups that are marked."""
        by_group = await self._digest_targets(self.view.reviewable_digests)
        digests = [*by_group, *chain.from_iterable(by_group.values())]
        async with self.store.begin() as tx:
            times = await tx.get_review_times(self.plan.deployment_id, self.person, digests)

        reviewed = set()
        for group, targets in by_group.items():
            has_earlier_mark = group in times and self.plan.created_at <= times[group]
            if has_earlier_mark or all(target in times for target in targets):
                reviewed.add(group)
        return reviewed

    async def save(self, group: str, *, is_reviewed: bool) -> None:
        """Set or remove the mark of a group."""
        targets = (await self._digest_targets([group]))[group]
        async with self.store.begin() as tx:
            if is_reviewed:
                await tx.insert_reviews(self.plan.deployment_id, self.person, targets)
            else:
                await tx.delete_reviews(self.plan.deployment_id, self.person, [group, *targets])

    async def _digest_targets(self, groups: Iterable[str]) -> dict[str, list[str]]:
        """Return the digests under which the mark of each group is stored."""
        async with self.store.begin() as tx:
            scope = await _find_scope(tx, self.plan)

        def digest_group(group: str) -> list[str]:
            return [digest("review3", scope, target) for target in self.view.target_digests[group]]

        return await asyncio.to_thread(lambda: {group: digest_group(group) for group in groups})


async def _find_scope(tx: Tx, plan: Plan) -> str:
    """Return the plan's pull request. Without one, only a plan and its retries share marks."""
    ref = plan.request.github
    if ref and ref.pr_number is not None:
        return f"{ref.owner}/{ref.repo}#{ref.pr_number}".lower()

    while plan.request.retry_of and (original := await tx.get_plan(plan.request.retry_of)):
        plan = original
    return plan.request.retry_of or plan.id
