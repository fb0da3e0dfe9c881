"""Apply the stacks of merged pull requests, each only with a plan that people have approved.

For each stack, the run builds an `ApplyPermit` that lists the approved plans. `apply_stack` then
plans the stack again. If the permit doesn't cover the new plan, that plan is posted for approval.

An approval is used at most once. A *receipt* on the merge commit uses up all of a stack's current
approvals (see `records`). So this order matters:

1. `_make_permit` selects the approvals that were given at the stack's current number of receipts.
2. `_announce` adds the next receipt. If the forge fails here, nothing is applied.
3. `_announce` reports the apply as *open*. If the job is killed, the next run finds that entry, and
   requires a new approval, because resources may exist that aren't in the state.
4. Terraform applies the plan, and `_record_result` closes the entry if the state was saved.

The only exception is the uncompleted rest of a failed apply, if a person requests it (see
`resume`).
"""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from secrets import token_hex
from typing import Final

from foretell.approvals.comments import WaitingPlan, make_code, shorten_error
from foretell.approvals.finder import Merge
from foretell.approvals.records import NO_CHANGES, Approval, FailedApply
from foretell.approvals.reporter import ApplyReporter, RunState
from foretell.approvals.resume import ApplyJob
from foretell.approvals.schedule import (
    Graph,
    ShownPlan,
    StackProgress,
    StackState,
    find_blocking_stacks,
    list_reachable,
    merge_graphs,
    order_by_rank,
    sort_stacks,
)
from foretell.approvals.stacks import MergedTarget
from foretell.forges.pipeline import RepositoryClient, retry_request
from foretell.terraform.execution.apply_inputs import ApplyPermit
from foretell.terraform.plan.fingerprint import PlanDigests
from foretell.text.wording import join_names

ApplyStack = Callable[[MergedTarget, ApplyPermit], Awaitable[StackProgress | ShownPlan]]
"""Plans a stack, and applies it if the permit covers that. Doesn't raise.

Returns a `ShownPlan` if the plan needs an approval.
"""
_CUT_OFF: Final = (
    "an earlier apply was cut off. If it created resources of this plan, import them and run the "
    "job again"
)


@dataclass(slots=True)
class ApplyRun:
    """One run of the apply job.

    Attributes:
        merges: The unfinished pull requests, newest first. No two have the same target.
        stopping: Once this is set, no further stack starts.
        concurrency: How many stacks may run at once.
    """

    client: RepositoryClient
    merges: Sequence[Merge]
    apply_stack: ApplyStack
    log: Callable[[str], None]
    stopping: asyncio.Event
    job: ApplyJob
    concurrency: int = 1
    _state: RunState = field(default_factory=RunState)
    _reporter: ApplyReporter = field(init=False)
    _started: dict[str, PlanDigests] = field(default_factory=dict)
    """By stack: the approved plan whose apply this run has started."""
    _keeping_outputs: set[str] = field(default_factory=set)
    """The stacks that aren't applied yet, but whose plans change no output."""

    def __post_init__(self) -> None:
        self._reporter = ApplyReporter(self.client, self._state, self.log)

    async def execute(self) -> dict[int, Mapping[str, StackProgress]]:
        """Return the outcome of each stack, by pull request number.

        Raises:
            ForetellError: The forge fails, or the stacks depend on each other in a cycle.
        """
        merge_by_stack = {name: merge for merge in self.merges for name in merge.targets}
        graph = _combine_graphs(self.merges, merge_by_stack.keys())
        in_order = {
            name: merge_by_stack[name] for name in sort_stacks(graph) if name in merge_by_stack
        }
        self._state.outcomes = dict.fromkeys(in_order, StackProgress(StackState.PENDING))
        self._state.restore(self.merges)

        await self._start_reports()
        await self._process_all(in_order, graph)

        for merge in self.merges:
            await self._reporter.post_plans(merge)
            await self._reporter.report(merge)
        return {
            merge.discussion.pull.number: self._state.list_outcomes(merge) for merge in self.merges
        }

    async def _start_reports(self) -> None:
        """Write all reports, in an order that loses nothing if the job is killed in between."""
        # Oldest first, because later runs ignore a pull request without records once a newer one
        # has a report. New reports first, because a pull request that takes over a stack must
        # record the stack's open apply before the older report drops it.
        oldest_first = self.merges[::-1]
        without_report = [merge for merge in oldest_first if not merge.discussion.progress]
        with_report = [merge for merge in oldest_first if merge.discussion.progress]
        for merge in (*without_report, *with_report):
            for name in merge.finished:
                await self._discard_approvals(name, merge)
            await self._reporter.report(merge)

    async def _process_all(self, merge_by_stack: Mapping[str, Merge], graph: Graph) -> None:
        """Process the stacks concurrently, each after those that come before it in `graph`."""
        canceled = {name for name, merge in merge_by_stack.items() if merge.approvals.canceled_by}
        slots = asyncio.Semaphore(self.concurrency)
        tasks: dict[str, asyncio.Task[None]] = {}

        async def process_in_turn(name: str, merge: Merge) -> None:
            predecessors = list_reachable([name], graph)
            for predecessor in predecessors & tasks.keys():
                await tasks[predecessor]

            async with slots:
                canceled_predecessors = sorted(canceled & predecessors)
                if canceled_predecessors and name not in canceled:
                    await self._hold_after_cancellation(name, merge, canceled_predecessors)
                elif not self.stopping.is_set():
                    blocking_stacks = find_blocking_stacks(name, graph, self._state.outcomes)
                    await self._process(name, merge, blocking_stacks)

        for name, merge in merge_by_stack.items():
            tasks[name] = asyncio.create_task(process_in_turn(name, merge))

        # Raise an error only after all tasks have ended. Canceling them would cut off applies.
        await asyncio.gather(*tasks.values(), return_exceptions=True)
        for task in tasks.values():
            task.result()

    async def _hold_after_cancellation(
        self, name: str, merge: Merge, canceled: Sequence[str]
    ) -> None:
        """Revoke the approvals of a stack that comes after another pull request's `canceled` ones.

        Canceled stacks count as finished. So without this, canceling a failed fix for staging
        would release the original change to production.
        """
        await self._discard_approvals(name, merge)
        labels = join_names([merge.format_name(other) for other in canceled])
        detail = f"for a new approval, because the apply of {labels} was canceled"
        self._state.outcomes[name] = StackProgress(StackState.HELD, detail)

    async def _process(self, name: str, merge: Merge, blocking_stacks: Sequence[str]) -> None:
        """Handle one stack, and record its outcome. `blocking_stacks` must be finished first."""
        outcome = await self._skip_hold_or_apply(name, merge, blocking_stacks)
        if outcome.is_finished and name not in self._started:
            await self._discard_approvals(name, merge)
        self._state.outcomes[name] = outcome

        detail = f": {outcome.detail}" if outcome.detail else ""
        plan = f" (plan {outcome.plan})" if outcome.plan else ""
        self.log(f"{merge.format_name(name)}: {outcome.state}{detail}{plan}")
        if outcome.state is StackState.APPLIED:
            await self._reporter.try_to_report(merge)

    async def _skip_hold_or_apply(
        self, name: str, merge: Merge, blocking_stacks: Sequence[str]
    ) -> StackProgress:
        skipped_by = merge.approvals.canceled_by or merge.approvals.skipped.get(name)
        if skipped_by:
            return StackProgress(StackState.SKIPPED, f"by {skipped_by}")

        permit = self._make_permit(name, merge)
        failed = merge.find_failed_apply(name)
        # A failed apply has used up the earlier approvals, so any in the permit are newer than it.
        if (
            failed
            and not permit.approved
            and not self.job.may_resume(failed, merge.discussion.pull)
        ):
            return StackProgress(StackState.FAILED_EARLIER, failed.error)

        # Without an approval, `_apply` only plans. The plan of a destroy doesn't depend on the
        # order, so all destroys can be posted and approved at once.
        is_unapproved_destroy = merge.is_removed(name) and not (permit.approved or permit.begun)
        if not blocking_stacks or is_unapproved_destroy:
            return await self._apply(name, merge, permit)

        if plan := await self._plan_ahead(name, merge, permit, blocking_stacks):
            return self._ask_for_approval(name, merge, permit, plan)
        labels = [merge.format_name(other) for other in blocking_stacks]
        return StackProgress(StackState.HELD, f"for {join_names(labels)}")

    def _make_permit(self, name: str, merge: Merge) -> ApplyPermit:
        """Return all that may be applied to a stack. No other code grants a permission."""
        approvals = merge.approvals.select(name, is_removed=merge.is_removed(name))
        receipts = merge.receipts[name]
        permit = ApplyPermit(
            approved=[approval.plan for approval in approvals if approval.receipts == receipts],
            begun=None,
            cut_off_apply=self._state.open_applies.get(name, ""),
            announce=partial(self._announce, name, merge),
        )

        # The approval of a failed apply is used up. To resume it, it must otherwise still be valid.
        failed = merge.find_failed_apply(name)
        if failed and self.job.may_resume(failed, merge.discussion.pull):
            plans_by_digest = {approval.plan.approval: approval.plan for approval in approvals}
            failed_plan = plans_by_digest.get(failed.approval)
            permit = replace(permit, begun=failed_plan, begun_patterns=failed.patterns)

        # An override lifts a policy's denial only for the plan that it was given for.
        record = merge.discussion.head_record
        denials = merge.approvals.overridden.get(name)
        if record and denials:
            plan = record.stacks[name]
            permit = replace(permit, overridden_plan=plan, overridden_denials=denials)
        return permit

    async def _apply(self, name: str, merge: Merge, permit: ApplyPermit) -> StackProgress:
        """Apply a stack if the permit covers its plan. Otherwise, ask for an approval."""
        result = await self.apply_stack(merge.targets[name], permit)
        if isinstance(result, ShownPlan):
            if not result.changes_outputs:
                self._keeping_outputs.add(name)
            return self._ask_for_approval(name, merge, permit, result)

        self._record_result(name, merge, permit, result)
        plan_label = self._state.outcomes[name].plan  # set by `_announce`, if the apply started
        return replace(result, plan=plan_label)

    async def _announce(self, name: str, merge: Merge, plan: PlanDigests) -> None:
        """Record that an apply starts. `apply_stack` calls this just before Terraform applies."""
        await self._add_receipt(name, merge)  # if this raises, nothing is applied
        self._started[name] = plan

        is_posted = any(approval.plan == plan for approval in merge.approvals.confirmed)
        label = make_code(name, plan) if is_posted else "as reviewed"
        self._state.outcomes[name] = StackProgress(StackState.RUNNING, plan=label)
        self._state.open_applies[name] = token_hex(4)
        await self._reporter.try_to_report(merge)

    def _record_result(
        self, name: str, merge: Merge, permit: ApplyPermit, result: StackProgress
    ) -> None:
        """Close a stack's open apply if its state is complete, and record a resumable failure."""
        if result.is_finished:
            self._state.open_applies.pop(name, None)
        elif result.is_state_saved:
            if permit.cut_off_apply:  # the resources of that earlier apply may still be missing
                self._state.open_applies[name] = permit.cut_off_apply
            else:
                self._state.open_applies.pop(name, None)

        if result.is_state_saved and name in self._started:
            self._state.failed_applies[name] = FailedApply(
                approval=self._started[name].approval,
                receipts=merge.receipts[name] + 1,  # including that of `_announce`
                patterns=result.remaining,
                job_id=self.job.id,
                job_url=self.client.job_url,
                report_id=self._reporter.get_report_id(merge),
                error=shorten_error(result.detail),
            )

    async def _plan_ahead(
        self, name: str, merge: Merge, permit: ApplyPermit, blocking_stacks: Sequence[str]
    ) -> ShownPlan | None:
        """Plan a stack that waits for unapproved ones, so that one reaction can approve them all.

        For the stacks after it, this also updates `_keeping_outputs`.

        Returns:
            The plan to post. None if the stack needs no approval, or if its plan may still change
            when the stacks before it are applied.
        """
        outcomes = self._state.outcomes
        blocking_states = {outcomes[other].state for other in blocking_stacks}
        if permit.begun or blocking_states != {StackState.NEEDS_APPROVAL}:
            return None

        upstreams = list_reachable([name], merge.graph) & outcomes.keys()
        has_final_inputs = all(
            outcomes[upstream].is_finished or upstream in self._keeping_outputs
            for upstream in upstreams
        )
        # With neither `approved` nor `begun` plans, nothing can be applied.
        result = await self.apply_stack(merge.targets[name], replace(permit, approved=()))
        if isinstance(result, StackProgress):
            if has_final_inputs and result.state is StackState.UP_TO_DATE:
                self._keeping_outputs.add(name)
            return None

        # The plan before the merge already used the upstreams' new outputs. If this one is the
        # same, applying the upstreams won't change it.
        record = merge.discussion.head_record
        before_merge = record.stacks.get(name) if record else None
        is_as_before = before_merge is not None and before_merge.approval == result.digests.approval
        if not (has_final_inputs or is_as_before):
            return None

        if not result.changes_outputs:
            self._keeping_outputs.add(name)
        is_approved = any(plan.approval == result.digests.approval for plan in permit.approved)
        return None if is_approved else result

    def _ask_for_approval(
        self, name: str, merge: Merge, permit: ApplyPermit, plan: ShownPlan
    ) -> StackProgress:
        """Log a plan, and queue it to be posted at the end of the run."""
        receipts = merge.receipts[name]
        is_removed = merge.is_removed(name)
        needed = Approval(name, plan.digests, receipts)
        reasons = merge.approvals.list_shortfalls(needed, is_removed=is_removed)
        if not merge.approvals.list_people(needed, is_removed=is_removed):
            reasons.insert(0, _explain_missing_approval(name, merge, permit, plan.digests))
        reason = "; ".join(reasons)

        self.log(f"\n{merge.format_name(name)}\n{plan.text}")
        waiting = WaitingPlan(
            name, receipts, reason, plan, is_removed=is_removed, repository=merge.signer.repository
        )
        self._state.waiting[name] = waiting
        return StackProgress(StackState.NEEDS_APPROVAL, reason, plan=waiting.code)

    async def _discard_approvals(self, name: str, merge: Merge) -> None:
        """Use up approvals that weren't needed, so that deleting the report can't revive them."""
        permit = self._make_permit(name, merge)
        if merge.find_failed_apply(name) or any(plan != NO_CHANGES for plan in permit.approved):
            await self._add_receipt(name, merge)

    async def _add_receipt(self, name: str, merge: Merge) -> None:
        """Use up all current approvals of a stack."""
        receipt = merge.signer.make_receipt(name, merge.receipts[name])
        commit = merge.discussion.pull.commit
        await retry_request(partial(self.client.history.add_receipt, commit, receipt))


def _combine_graphs(merges: Sequence[Merge], targets: Collection[str]) -> Graph:
    """Return the order of all stacks: by their dependencies, and by environment in each merge."""
    graph = merge_graphs([merge.graph for merge in merges])
    for merge in merges:
        ranks = {name: rank for name, rank in merge.ranks.items() if name in targets}
        graph = merge_graphs([graph, order_by_rank(graph, ranks)])
    return graph


def _explain_missing_approval(
    name: str, merge: Merge, permit: ApplyPermit, plan: PlanDigests
) -> str:
    """Return why no earlier approval covers a stack's current plan."""
    if permit.cut_off_apply:
        return _CUT_OFF
    if permit.begun and not permit.begun_patterns:
        return "it's unknown which changes the failed apply has completed"
    if permit.begun:
        return "its plan has other changes than those that the failed apply didn't complete"

    receipts = merge.receipts[name]
    overtaker = merge.overtaken_by.get(name)
    if overtaker and not receipts and merge.approvals.differs_only_in_files(name, plan):
        return f"its changes are the reviewed ones, but pull request {overtaker} changed its files"

    needed = Approval(name, plan, receipts)
    return merge.approvals.explain_refusal(needed, is_removed=merge.is_removed(name))
