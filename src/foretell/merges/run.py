"""Apply the unfinished pull requests of a branch, and report on each of them."""

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from secrets import token_hex
from typing import Final, TypeVar

from foretell.errors import ForetellError
from foretell.forges.comment import CommentWriter
from foretell.forges.pipeline import RepositoryClient, retry_request
from foretell.merges.approvals import make_code
from foretell.merges.comments import WaitingPlan, format_plan_comment, format_progress_comment
from foretell.merges.finder import Merge
from foretell.merges.records import ApplyRecord, FailedApply
from foretell.merges.schedule import (
    ShownPlan,
    StackProgress,
    StackState,
    find_obstacles,
    list_reachable,
    merge_graphs,
    order_by_rank,
    sort_stacks,
)
from foretell.merges.stacks import MergedTarget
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
    concurrency: int = 1
    _reporting: asyncio.Lock = field(default_factory=asyncio.Lock)
    _outcomes: dict[str, StackProgress] = field(default_factory=dict)
    _waiting: dict[str, WaitingPlan] = field(default_factory=dict)
    _comment_ids: dict[int, int | None] = field(default_factory=dict)
    _open_applies: dict[str, str] = field(default_factory=dict)
    _failed_applies: dict[str, FailedApply] = field(default_factory=dict)
    _started: dict[str, PlanDigests] = field(default_factory=dict)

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
        await self._start_reports()
        slots, tasks = asyncio.Semaphore(self.concurrency), dict[str, asyncio.Task[None]]()

        async def process_in_turn(name: str) -> None:
            for earlier in list_reachable([name], graph) & tasks.keys():
                await tasks[earlier]
            async with slots:
                obstacles = find_obstacles(name, graph, self._outcomes)
                if not self.stopping.is_set():
                    await self._process(name, owners[name], obstacles)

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
                self._failed_applies |= _select_targets(progress.failed_applies, merge)
        # If the job dies here, nothing may be lost. A report says that all older pull requests have
        # theirs, and one that takes over a stack has to record its open apply first.
        for merge in sorted(reversed(self.merges), key=lambda m: bool(m.discussion.progress)):
            for name in merge.finished:
                await self._discard_approvals(name, merge)
            await self._report(merge)

    def _list_outcomes(self, merge: Merge) -> dict[str, StackProgress]:
        return {**merge.finished, **_select_targets(self._outcomes, merge)}

    async def _process(self, name: str, merge: Merge, obstacles: Sequence[str]) -> None:
        permit = self._make_permit(name, merge)
        if person := merge.approvals.skipped.get(name):
            outcome = StackProgress(StackState.SKIPPED, f"by {person}")
        # A destroy doesn't depend on the order, so all of them can be approved at once.
        elif obstacles and (permit.approved or permit.begun or not merge.is_removed(name)):
            outcome = StackProgress(StackState.HELD, f"for {join_names(obstacles, 3)}")
        else:
            outcome = await self._apply(name, merge, permit)
        if outcome.is_finished and name not in self._started:
            await self._discard_approvals(name, merge)
        self._outcomes[name] = outcome
        self.log(f"{name}: {outcome.state}{': ' if outcome.detail else ''}{outcome.detail}")
        if outcome.state is StackState.APPLIED:
            await self._try_to_report(merge)

    def _make_permit(self, name: str, merge: Merge) -> ApplyPermit:
        approvals = merge.approvals.select(name, is_removed=merge.is_removed(name))
        receipts, progress = merge.receipts[name], merge.discussion.progress
        failed = progress.failed_applies.get(name) if progress else None
        unused = [item.plan for item in approvals if item.receipts == receipts]
        plans = {FailedApply(item.plan.approval, receipts): item.plan for item in approvals}
        begun = plans.get(failed) if failed else None
        cut_off = self._open_applies.get(name, "")
        return ApplyPermit(unused, begun, cut_off, partial(self._announce, name, merge))

    async def _apply(self, name: str, merge: Merge, permit: ApplyPermit) -> StackProgress:
        target, receipts, cut_off = merge.targets[name], merge.receipts[name], permit.cut_off_apply
        result = await self.apply_stack(target, permit)
        if isinstance(result, StackProgress):
            if result.is_finished or result.is_state_saved:
                self._open_applies[name] = "" if result.is_finished else cut_off
            if result.is_state_saved and name in self._started:
                self._failed_applies[name] = FailedApply(self._started[name].approval, receipts + 1)
            return result
        reason = merge.approvals.explain_refusal(name, receipts, is_removed=target.is_removed)
        other = merge.overtaken_by.get(name)
        if other and not receipts and merge.approvals.differs_only_in_files(name, result.digests):
            reason = (
                f"its changes are the reviewed ones, but pull request {other} changed its files"
            )
        reason = _CUT_OFF if cut_off else reason
        self.log(f"\n{name}\n{result.text}")
        self._waiting[name] = WaitingPlan(name, receipts, reason, result)
        return StackProgress(
            StackState.NEEDS_APPROVAL, f"{reason} (plan {make_code(name, result.digests)})"
        )

    async def _announce(self, name: str, merge: Merge, plan: PlanDigests) -> None:
        """Record that an apply starts, so that the next run knows if this one is killed."""
        await self._use_up_approvals(name, merge)  # if this fails, nothing is applied
        self._started[name] = plan
        self._outcomes[name] = StackProgress(StackState.RUNNING)
        self._open_applies[name] = token_hex(4)
        await self._try_to_report(merge)

    async def _discard_approvals(self, name: str, merge: Merge) -> None:
        """Use up approvals that weren't needed, so that deleting the report can't revive them."""
        permit = self._make_permit(name, merge)
        if permit.begun or any(plan != _NO_CHANGES for plan in permit.approved):
            await self._use_up_approvals(name, merge)

    async def _use_up_approvals(self, name: str, merge: Merge) -> None:
        receipt = merge.signer.make_receipt(name, merge.receipts[name])
        commit = merge.discussion.pull.commit
        await retry_request(partial(self.client.history.add_receipt, commit, receipt))

    async def _report(self, merge: Merge) -> None:
        number, outcomes = merge.discussion.pull.number, self._list_outcomes(merge)
        marker = f"<!-- foretell apply {digest('apply1', merge.signer.scope)[-32:]} -->"
        finished = {name: outcome for name, outcome in outcomes.items() if outcome.is_finished}
        record = ApplyRecord(
            finished,
            len(finished) == len(outcomes),
            _select_targets(self._open_applies, merge),
            _select_targets(self._failed_applies, merge),
        )

        def format_body(limit: int) -> str:
            text = format_progress_comment(
                outcomes, record, self.client.job_url, limit - MARKER_LENGTH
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
        for name, waiting in _select_targets(self._waiting, merge).items():
            if not merge.approvals.is_pending(name, waiting.plan.digests, waiting.receipts):
                body = format_plan_comment(
                    waiting, merge.signer, self.client.job_url, COMMENT_LIMIT
                )
                await retry_request(partial(comments.create, body))


def _select_targets(by_stack: Mapping[str, T], merge: Merge) -> dict[str, T]:
    """Return the entries for the stacks that are left in a pull request, without empty ones."""
    return {name: value for name, value in by_stack.items() if value and name in merge.targets}
