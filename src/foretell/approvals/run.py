"""Apply the unfinished pull requests of a branch, and report on each of them."""

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from secrets import token_hex
from typing import Final, TypeVar

from foretell.approvals.comments import (
    WaitingPlan,
    format_plan_comment,
    format_progress_comment,
    group_plans,
    make_code,
    shorten_error,
)
from foretell.approvals.finder import Merge
from foretell.approvals.records import ApplyRecord, Approval, FailedApply, shrink_progress
from foretell.approvals.resume import ApplyJob
from foretell.approvals.schedule import (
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
from foretell.errors import ForetellError
from foretell.forges.comment import CommentWriter
from foretell.forges.pipeline import RepositoryClient, retry_request
from foretell.model.digest import digest
from foretell.report.markdown.comment import COMMENT_LIMIT, MARKER_LENGTH
from foretell.terraform.execution.approved import ApplyPermit
from foretell.terraform.plan.fingerprint import PlanDigests, digest_plan
from foretell.terraform.plan.hash import EMPTY_HASH
from foretell.text.wording import join_names

T = TypeVar("T")
ApplyStack = Callable[[MergedTarget, ApplyPermit], Awaitable[StackProgress | ShownPlan]]
"""Plans a stack, and applies it if the permit covers that. Doesn't raise."""
_CUT_OFF: Final = (
    "an earlier apply was cut off. If it created resources of this plan, import them and run the "
    "job again"
)
_NO_CHANGES: Final = digest_plan(EMPTY_HASH, None)


@dataclass(slots=True)
class ApplyRun:
    """One run for `merges`, newest first, which don't share a stack.

    Up to `concurrency` stacks run at once. Once `stopping` is set, no stack starts.
    """

    client: RepositoryClient
    merges: Sequence[Merge]
    apply_stack: ApplyStack
    log: Callable[[str], None]
    stopping: asyncio.Event
    job: ApplyJob
    concurrency: int = 1
    _reporting: asyncio.Lock = field(default_factory=asyncio.Lock)
    _outcomes: dict[str, StackProgress] = field(default_factory=dict)
    _waiting: dict[str, WaitingPlan] = field(default_factory=dict)
    _comment_ids: dict[int, int | None] = field(default_factory=dict)
    _open_applies: dict[str, str] = field(default_factory=dict)
    _failed_applies: dict[str, FailedApply] = field(default_factory=dict)
    _started: dict[str, PlanDigests] = field(default_factory=dict)
    """The approved plan of each apply that this run has started."""
    _canceled: set[str] = field(default_factory=set)
    _keeping_outputs: set[str] = field(default_factory=set)
    """The stacks that aren't applied yet, but whose plans change no output."""

    async def execute(self) -> dict[int, Mapping[str, StackProgress]]:
        """Return the outcome of each stack, by pull request.

        Raises ForetellError if the forge fails. No apply starts without its receipt.
        """
        owners = {name: merge for merge in self.merges for name in merge.targets}
        graph = merge_graphs([merge.graph for merge in self.merges])
        for merge in self.merges:
            ranks = {name: rank for name, rank in merge.ranks.items() if name in owners}
            graph = merge_graphs([graph, order_by_rank(graph, ranks)])
        order = [name for name in sort_stacks(graph) if name in owners]
        self._outcomes = dict.fromkeys(order, StackProgress(StackState.PENDING))
        self._canceled = {name for name in order if owners[name].approvals.canceled_by}
        await self._start_reports()
        slots, tasks = asyncio.Semaphore(self.concurrency), dict[str, asyncio.Task[None]]()

        async def process_in_turn(name: str) -> None:
            for earlier in list_reachable([name], graph) & tasks.keys():
                await tasks[earlier]
            async with slots:
                blocking_stacks = find_blocking_stacks(name, graph, self._outcomes)
                canceled = sorted(self._canceled & list_reachable([name], graph))
                if canceled and name not in self._canceled:
                    await self._revoke_approvals(name, owners[name], canceled)
                elif not self.stopping.is_set():
                    await self._process(name, owners[name], blocking_stacks)

        tasks.update({name: asyncio.create_task(process_in_turn(name)) for name in order})
        # An error mustn't cancel the other stacks, which would cut off their applies.
        await asyncio.gather(*tasks.values(), return_exceptions=True)
        for task in tasks.values():
            task.result()
        for merge in self.merges:
            await self._post_plans(merge)
            await self._report(merge)
        return {merge.discussion.pull.number: self._list_outcomes(merge) for merge in self.merges}

    async def _start_reports(self) -> None:
        for merge in reversed(self.merges):
            if progress := merge.discussion.progress:
                self._open_applies |= progress.open_applies
                self._failed_applies |= _select_targets(merge.discussion.failed_applies, merge)
        # If the job dies here, nothing may be lost. A report says that all older pull requests have
        # theirs, and one that takes over a stack has to record its open apply first.
        for merge in sorted(reversed(self.merges), key=lambda m: bool(m.discussion.progress)):
            for name in merge.finished:
                await self._discard_approvals(name, merge)
            await self._report(merge)

    def _list_outcomes(self, merge: Merge) -> dict[str, StackProgress]:
        return {**merge.finished, **_select_targets(self._outcomes, merge)}

    async def _revoke_approvals(self, name: str, merge: Merge, canceled: Sequence[str]) -> None:
        """Hold a stack that comes after the `canceled` stacks of another pull request.

        Those count as finished from now on. So without this, canceling a failed fix for staging
        would release the original change to production.
        """
        await self._discard_approvals(name, merge)
        labels = join_names([merge.format_name(other) for other in canceled])
        detail = f"for a new approval, because the apply of {labels} was canceled"
        self._outcomes[name] = StackProgress(StackState.HELD, detail)

    async def _decide(
        self, name: str, merge: Merge, blocking_stacks: Sequence[str]
    ) -> StackProgress:
        """Skip, hold or apply a stack. `blocking_stacks` are the unfinished stacks before it."""
        if person := merge.approvals.canceled_by or merge.approvals.skipped.get(name):
            return StackProgress(StackState.SKIPPED, f"by {person}")

        permit = self._make_permit(name, merge)
        failed = merge.find_failed_apply(name)
        # A failed apply has used up the earlier approvals, so any in the permit are newer than it.
        if (
            failed
            and not permit.approved
            and not self.job.may_resume(failed, merge.discussion.pull)
        ):
            return StackProgress(StackState.FAILED_EARLIER, failed.error)

        # A destroy doesn't depend on the order, so all of them can be approved at once.
        is_unapproved_destroy = merge.is_removed(name) and not (permit.approved or permit.begun)
        if not blocking_stacks or is_unapproved_destroy:
            return await self._apply(name, merge, permit)

        labels = [merge.format_name(other) for other in blocking_stacks]
        held = StackProgress(StackState.HELD, f"for {join_names(labels)}")
        return await self._plan_ahead(name, merge, permit, blocking_stacks) or held

    async def _process(self, name: str, merge: Merge, blocking_stacks: Sequence[str]) -> None:
        outcome = await self._decide(name, merge, blocking_stacks)
        if outcome.is_finished and name not in self._started:
            await self._discard_approvals(name, merge)
        self._outcomes[name] = outcome
        detail = f": {outcome.detail}" if outcome.detail else ""
        plan = f" (plan {outcome.plan})" if outcome.plan else ""
        self.log(f"{merge.format_name(name)}: {outcome.state}{detail}{plan}")
        if outcome.state is StackState.APPLIED:
            await self._try_to_report(merge)

    def _make_permit(self, name: str, merge: Merge) -> ApplyPermit:
        approvals = merge.approvals.select(name, is_removed=merge.is_removed(name))
        receipts = merge.receipts[name]
        unused = [item.plan for item in approvals if item.receipts == receipts]
        cut_off = self._open_applies.get(name, "")
        permit = ApplyPermit(unused, None, cut_off, partial(self._announce, name, merge))

        failed = merge.find_failed_apply(name)
        if failed and self.job.may_resume(failed, merge.discussion.pull):
            plans = {item.plan.approval: item.plan for item in approvals}
            permit = replace(
                permit, begun=plans.get(failed.approval), begun_patterns=failed.patterns
            )

        record = merge.discussion.head_record
        if record and (denials := merge.approvals.overridden.get(name)):
            plan = record.stacks[name]
            permit = replace(permit, overridden_plan=plan, overridden_denials=denials)
        return permit

    async def _apply(self, name: str, merge: Merge, permit: ApplyPermit) -> StackProgress:
        result = await self.apply_stack(merge.targets[name], permit)
        if isinstance(result, ShownPlan):
            if not result.changes_outputs:
                self._keeping_outputs.add(name)
            return self._ask_for_approval(name, merge, permit, result)
        if result.is_finished or result.is_state_saved:
            self._open_applies[name] = "" if result.is_finished else permit.cut_off_apply
        if result.is_state_saved and name in self._started:
            self._failed_applies[name] = FailedApply(
                approval=self._started[name].approval,
                receipts=merge.receipts[name] + 1,
                patterns=result.remaining,
                job_id=self.job.id,
                job_url=self.client.job_url,
                report_id=self._comment_ids[merge.discussion.pull.number],
                error=shorten_error(result.detail),
            )
        return replace(result, plan=self._outcomes[name].plan)

    async def _plan_ahead(
        self, name: str, merge: Merge, permit: ApplyPermit, blocking_stacks: Sequence[str]
    ) -> StackProgress | None:
        """Ask to approve a stack along with those that it waits for. Nothing is applied.

        Returns None if it needs no approval, or if its plan may change once those are applied.
        For the stacks after it, this also notes whether it keeps its outputs.
        """
        states = {self._outcomes[other].state for other in blocking_stacks}
        if permit.begun or states != {StackState.NEEDS_APPROVAL}:
            return None
        upstreams = list_reachable([name], merge.graph) & self._outcomes.keys()
        has_final_inputs = all(
            self._outcomes[other].is_finished or other in self._keeping_outputs
            for other in upstreams
        )
        result = await self.apply_stack(merge.targets[name], replace(permit, approved=()))
        if isinstance(result, StackProgress):
            if has_final_inputs and result.state is StackState.UP_TO_DATE:
                self._keeping_outputs.add(name)
            return None

        # The plan before the merge had the upstreams' new outputs.
        record, approval = merge.discussion.head_record, result.digests.approval
        expected = record.stacks.get(name) if record else None
        if not (has_final_inputs or (expected and expected.approval == approval)):
            return None
        if not result.changes_outputs:
            self._keeping_outputs.add(name)
        if any(plan.approval == approval for plan in permit.approved):
            return None
        return self._ask_for_approval(name, merge, permit, result)

    def _ask_for_approval(
        self, name: str, merge: Merge, permit: ApplyPermit, plan: ShownPlan
    ) -> StackProgress:
        receipts, is_removed = merge.receipts[name], merge.is_removed(name)
        needed = Approval(name, plan.digests, receipts)
        reasons = merge.approvals.list_shortfalls(needed, is_removed=is_removed)
        if not merge.approvals.list_people(needed, is_removed=is_removed):
            reasons.insert(0, _explain_missing_approval(name, merge, permit, plan.digests))
        reason = "; ".join(reasons)

        self.log(f"\n{merge.format_name(name)}\n{plan.text}")
        waiting = WaitingPlan(
            name, receipts, reason, plan, is_removed=is_removed, repository=merge.signer.repository
        )
        self._waiting[name] = waiting
        return StackProgress(StackState.NEEDS_APPROVAL, reason, plan=waiting.code)

    async def _announce(self, name: str, merge: Merge, plan: PlanDigests) -> None:
        """Record that an apply starts, so that the next run knows if this one is killed."""
        await self._use_up_approvals(name, merge)  # if this fails, nothing is applied
        self._started[name] = plan
        is_posted = any(item.plan == plan for item in merge.approvals.confirmed)
        label = make_code(name, plan) if is_posted else "as reviewed"
        self._outcomes[name] = StackProgress(StackState.RUNNING, plan=label)
        self._open_applies[name] = token_hex(4)
        await self._try_to_report(merge)

    async def _discard_approvals(self, name: str, merge: Merge) -> None:
        """Use up approvals that weren't needed, so that deleting the report can't revive them."""
        permit = self._make_permit(name, merge)
        if merge.find_failed_apply(name) or any(plan != _NO_CHANGES for plan in permit.approved):
            await self._use_up_approvals(name, merge)

    async def _use_up_approvals(self, name: str, merge: Merge) -> None:
        receipt = merge.signer.make_receipt(name, merge.receipts[name])
        commit = merge.discussion.pull.commit
        await retry_request(partial(self.client.history.add_receipt, commit, receipt))

    async def _report(self, merge: Merge) -> None:
        number, outcomes = merge.discussion.pull.number, self._list_outcomes(merge)
        marker = f"<!-- foretell apply {digest('apply1', merge.signer.scope)[-32:]} -->"
        finished = {name: outcome for name, outcome in outcomes.items() if outcome.is_finished}
        progress = ApplyRecord(
            finished,
            len(finished) == len(outcomes),
            _select_targets(self._open_applies, merge),
            _select_targets(self._failed_applies, merge),
        )

        def format_body(limit: int) -> str:
            record = shrink_progress(progress, limit // 2)
            text = format_progress_comment(
                outcomes,
                record,
                self.client.job_url,
                limit - MARKER_LENGTH,
                repository=merge.signer.repository,
            )
            return merge.signer.attach(record, f"{marker}\n{text}")

        writer = CommentWriter(self.client.get_comments(number), marker)
        write = partial(writer.write, self._comment_ids.get(number), format_body)
        self._comment_ids[number] = await retry_request(write)

    async def _try_to_report(self, merge: Merge) -> None:
        """Report the progress. An outage of the forge shouldn't leave an apply half done."""
        try:
            async with self._reporting:  # an older report mustn't overwrite a newer one
                await self._report(merge)
        except ForetellError as error:
            self.log(f"warning: cannot update the comment: {error.message}")

    async def _post_plans(self, merge: Merge) -> None:
        comments = self.client.get_comments(merge.discussion.pull.number)
        waiting = _select_targets(self._waiting, merge)
        in_order = [waiting[name] for name in self._outcomes if name in waiting]
        for plans in group_plans(in_order, COMMENT_LIMIT):
            if not merge.approvals.is_pending(plan.approval for plan in plans):
                body = format_plan_comment(plans, merge.signer, self.client.job_url, COMMENT_LIMIT)
                await retry_request(partial(comments.create, body))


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
    other = merge.overtaken_by.get(name)
    if other and not receipts and merge.approvals.differs_only_in_files(name, plan):
        return f"its changes are the reviewed ones, but pull request {other} changed its files"
    needed = Approval(name, plan, receipts)
    return merge.approvals.explain_refusal(needed, is_removed=merge.is_removed(name))


def _select_targets(by_stack: Mapping[str, T], merge: Merge) -> dict[str, T]:
    """Return the entries for the stacks that are left in a pull request, without empty ones."""
    return {name: value for name, value in by_stack.items() if value and name in merge.targets}
