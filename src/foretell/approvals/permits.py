"""Apply one stack only with a plan that people have approved, and use each approval at most once.

An `ApplyPermit` lists a stack's approved plans. `apply_stack` plans the stack again, and applies
that plan only if the permit covers it.

A *receipt* on the merge commit uses up all of a stack's current approvals (see `records`). So this
order matters:

1. `permit` selects the approvals that were given at the stack's current number of receipts.
2. `_announce` adds the next receipt. If the forge fails here, nothing is applied.
3. `_announce` reports the apply as *open*. If the job is killed, the next run finds that entry, and
   requires a new approval, because resources may exist that aren't in the state.
4. Terraform applies the plan, and `_record_result` closes the entry if the state was saved.

The only exception is the uncompleted rest of a failed apply, if a person requests it (see
`resume`).
"""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from functools import cached_property, partial
from secrets import token_hex

from foretell.approvals.comments import make_code, shorten_error
from foretell.approvals.finder import Merge
from foretell.approvals.records import NO_CHANGES, FailedApply
from foretell.approvals.reporter import ApplyReporter
from foretell.approvals.resume import ApplyJob
from foretell.approvals.schedule import ShownPlan, StackProgress, StackState
from foretell.approvals.stacks import MergedTarget
from foretell.forges.history import MergeHistory
from foretell.forges.pipeline import retry_request
from foretell.frozen import replace
from foretell.terraform.execution.apply_inputs import ApplyPermit
from foretell.terraform.plan.fingerprint import PlanDigests

ApplyStack = Callable[[MergedTarget, ApplyPermit], Awaitable[StackProgress | ShownPlan]]
"""Plans a stack, and applies it if the permit covers that. Doesn't raise.

Returns a `ShownPlan` if the plan needs an approval.
"""


@dataclass
class GuardedStack:
    """One stack of a merged pull request, for one call of `apply` or `plan`."""

    name: str
    merge: Merge
    job: ApplyJob
    _reporter: ApplyReporter
    _apply_stack: ApplyStack
    _started_plan: PlanDigests | None = field(default=None, init=False)

    @property
    def is_removed(self) -> bool:
        return self.merge.is_removed(self.name)

    @property
    def has_started(self) -> bool:
        """Whether `apply` has used up the approvals, and has let Terraform apply a plan."""
        return self._started_plan is not None

    @cached_property
    def permit(self) -> ApplyPermit:
        """All that may be applied to the stack. No other code grants a permission."""
        name = self.name
        merge = self.merge
        permit = ApplyPermit(
            approved=_list_unused_plans(name, merge),
            begun=None,
            cut_off_apply=self._reporter.state.open_applies.get(name, ""),
            announce=self._announce,
        )

        # The approval of a failed apply is used up. To resume it, it must otherwise still be valid.
        failed = merge.find_failed_apply(name)
        if failed and self.may_resume(failed):
            approvals = merge.approvals.select(name)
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

    def may_resume(self, failed: FailedApply) -> bool:
        return self.job.may_resume(failed, self.merge.discussion.pull)

    async def plan(self) -> StackProgress | ShownPlan:
        """Plan the stack with a permit that covers no plan, so that nothing is applied."""
        empty_permit = replace(self.permit, approved=(), begun=None)
        return await self._apply_stack(self.merge.targets[self.name], empty_permit)

    async def apply(self) -> StackProgress | ShownPlan:
        """Apply the stack if the permit covers its plan. Otherwise, return that plan."""
        result = await self._apply_stack(self.merge.targets[self.name], self.permit)
        if isinstance(result, ShownPlan):
            return result

        self._record_result(result)
        return replace(result, plan=self._label_started_plan())

    async def _announce(self, plan: PlanDigests) -> None:
        """Record that an apply starts. `apply_stack` calls this just before Terraform applies."""
        await _add_receipt(self.name, self.merge, self._reporter.client.history)
        self._started_plan = plan

        state = self._reporter.state
        running = StackProgress(StackState.RUNNING, plan=self._label_started_plan())
        state.outcomes[self.name] = running
        state.open_applies[self.name] = token_hex(4)
        await self._reporter.try_to_report(self.merge)

    def _label_started_plan(self) -> str:
        """Return the text for the report's column "Plan"."""
        plan = self._started_plan
        if plan is None:
            return ""
        is_posted = any(
            approval.plan == plan for approval in self.merge.approvals.approved_by_reaction
        )
        return make_code(self.name, plan) if is_posted else "as reviewed"

    def _record_result(self, result: StackProgress) -> None:
        """Close the open apply if the state is complete, and record a resumable failure."""
        name = self.name
        state = self._reporter.state
        if result.is_finished:
            state.open_applies.pop(name, None)
        elif result.is_state_saved:
            if self.permit.cut_off_apply:  # that earlier apply's resources may still be missing
                state.open_applies[name] = self.permit.cut_off_apply
            else:
                state.open_applies.pop(name, None)

        if result.is_state_saved and self._started_plan is not None:
            state.failed_applies[name] = FailedApply(
                approval=self._started_plan.approval,
                receipts=self.merge.receipts[name] + 1,  # including that of `_announce`
                patterns=result.remaining,
                job_id=self.job.id,
                job_url=self._reporter.client.job_url,
                report_id=self._reporter.get_report_id(self.merge),
                error=shorten_error(result.detail),
            )


async def discard_approvals(name: str, merge: Merge, history: MergeHistory) -> None:
    """Use up approvals that weren't needed, so that deleting the report can't revive them."""
    has_unused = any(plan != NO_CHANGES for plan in _list_unused_plans(name, merge))
    if has_unused or merge.find_failed_apply(name):
        await _add_receipt(name, merge, history)


def _list_unused_plans(name: str, merge: Merge) -> list[PlanDigests]:
    """Return a stack's approved plans whose approval no earlier run has used up."""
    approvals = merge.approvals.select(name)
    return [approval.plan for approval in approvals if approval.receipts == merge.receipts[name]]


async def _add_receipt(name: str, merge: Merge, history: MergeHistory) -> None:
    receipt = merge.signer.make_receipt(name, merge.receipts[name])
    await retry_request(partial(history.add_receipt, merge.discussion.pull.commit, receipt))
