"""Keep the results of an apply run, and post them on the merged pull requests.

Each pull request has one *report*, a comment that is updated as its stacks progress. The report's
signed `ApplyRecord` is how the next run learns which stacks are finished, have failed, or were cut
off. Plans that need an approval get new comments instead, because an edit would void them.
"""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial

from foretell.approvals.comments import (
    WaitingPlan,
    format_plan_comment,
    format_progress_comment,
    group_plans,
    shorten_error,
)
from foretell.approvals.finder import Merge, PendingMerges
from foretell.approvals.promotion import BranchProgress, PullProgress
from foretell.approvals.records import ApplyRecord, FailedApply, shrink_progress
from foretell.approvals.schedule import StackProgress, StackState
from foretell.errors import ForetellError
from foretell.forges.comment import CommentWriter
from foretell.forges.pipeline import RepositoryClient, retry_request
from foretell.model.digest import digest
from foretell.report.markdown.comment import COMMENT_LIMIT, MARKER_LENGTH


@dataclass(slots=True)
class RunState:
    """The results of a run so far. All keys are stack names.

    Attributes:
        outcomes: Has every stack of the run, in the order of the apply.
        waiting: The plans to post for an approval.
        open_applies: See `ApplyRecord`. Includes those of earlier runs.
        failed_applies: Includes those of earlier runs.
        new_receipts: The pull request number and the stack of each receipt of this run.
    """

    outcomes: dict[str, StackProgress] = field(default_factory=dict)
    waiting: dict[str, WaitingPlan] = field(default_factory=dict)
    open_applies: dict[str, str] = field(default_factory=dict)
    failed_applies: dict[str, FailedApply] = field(default_factory=dict)
    new_receipts: set[tuple[int, str]] = field(default_factory=set)

    def restore(self, merges: Sequence[Merge]) -> None:
        """Load the applies of earlier runs from the reports of `merges`, which are newest first."""
        for merge in reversed(merges):
            if progress := merge.discussion.progress:
                # Keep all: a pull request that takes over a stack inherits its open apply.
                self.open_applies |= progress.open_applies
                self.failed_applies |= _select_targets(merge.discussion.failed_applies, merge)

    def list_outcomes(self, merge: Merge) -> dict[str, StackProgress]:
        """Return the outcome of each stack of a pull request, also of those finished earlier."""
        return {**merge.finished, **_select_targets(self.outcomes, merge)}

    def list_failures(self, merge: Merge) -> dict[str, bool]:
        """Return the `ApplyRecord.failures` of a pull request."""
        outcomes = self.list_outcomes(merge)
        failed = (name for name, outcome in outcomes.items() if outcome.has_failed)
        # A failed stack has a plan only if its apply has started.
        failures = {name: bool(outcomes[name].plan) for name in failed}
        for name, has_started in merge.discussion.failures.items():
            failures[name] = has_started or failures.get(name, False)
        return failures

    def _list_errors(self, merge: Merge) -> dict[str, str]:
        """Return the `ApplyRecord.errors` of a pull request."""
        failures = self.list_failures(merge)
        earlier = merge.discussion.errors
        errors = {}
        for name, outcome in self.list_outcomes(merge).items():
            is_planned = outcome.state is StackState.UP_TO_DATE and not failures.get(name)
            has_recovered = is_planned or outcome.state is StackState.APPLIED
            if outcome.has_failed:
                errors[name] = shorten_error(outcome.detail)
            elif name in earlier and not has_recovered:
                errors[name] = earlier[name]
        return errors

    def summarize(self, pending: PendingMerges) -> BranchProgress:
        """Return the progress of all pull requests, with the outcomes of this run."""
        pulls = {
            discussion.pull.number: PullProgress.from_discussion(discussion)
            for discussion in reversed(pending.window.discussions)
        }
        for merge in pending.merges:
            number = merge.discussion.pull.number
            pulls[number] = PullProgress(
                number, self.list_outcomes(merge), self.list_failures(merge)
            )
        unfinished = {name for name, outcome in self.outcomes.items() if not outcome.is_finished}
        return BranchProgress(list(pulls.values()), unfinished)

    def make_record(self, merge: Merge) -> ApplyRecord:
        """Return the record for the report of a pull request."""
        outcomes = self.list_outcomes(merge)
        finished = {name: outcome for name, outcome in outcomes.items() if outcome.is_finished}
        number = merge.discussion.pull.number
        receipts = {
            name: merge.receipts[name] + ((number, name) in self.new_receipts)
            for name in outcomes
            if name not in finished
        }
        return ApplyRecord(
            finished=finished,
            is_complete=len(finished) == len(outcomes),
            open_applies=_select_targets(self.open_applies, merge),
            failed_applies=_select_targets(self.failed_applies, merge),
            failures=self.list_failures(merge),
            receipts={name: count for name, count in receipts.items() if count},
            errors=self._list_errors(merge),
        )


@dataclass(slots=True)
class ApplyReporter:
    """Writes the current `state` to the comments of pull requests."""

    client: RepositoryClient
    state: RunState
    log: Callable[[str], None]
    _report_ids: dict[int, int | None] = field(default_factory=dict)
    """The comment id of each report, by pull request number."""
    _lock: asyncio.Lock = field(default_factory=asyncio.Lock)

    def get_report_id(self, merge: Merge) -> int | None:
        """Return the comment id of a report that `report` has already written."""
        return self._report_ids[merge.discussion.pull.number]

    async def report(self, merge: Merge) -> None:
        """Create or update the report. While stacks are running, use `try_to_report` instead."""
        number = merge.discussion.pull.number
        marker = f"<!-- foretell apply {digest('apply1', merge.signer.scope)[-32:]} -->"
        outcomes = self.state.list_outcomes(merge)
        progress = self.state.make_record(merge)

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
        write = partial(writer.write, self._report_ids.get(number), format_body)
        self._report_ids[number] = await retry_request(write)

    async def try_to_report(self, merge: Merge) -> None:
        """Report the progress. An outage of the forge shouldn't leave an apply half done."""
        try:
            async with self._lock:  # an older report mustn't overwrite a newer one
                await self.report(merge)
        except ForetellError as error:
            self.log(f"warning: cannot update the comment: {error.message}")

    async def post_plans(self, merge: Merge) -> None:
        """Post the plans that need an approval, unless a comment already asks for it."""
        comments = self.client.get_comments(merge.discussion.pull.number)
        waiting = _select_targets(self.state.waiting, merge)
        in_order = [waiting[name] for name in self.state.outcomes if name in waiting]
        for plans in group_plans(in_order, COMMENT_LIMIT):
            if not merge.approvals.is_pending((one.approval for one in plans), merge.format_name):
                body = format_plan_comment(plans, merge.signer, self.client.job_url, COMMENT_LIMIT)
                await retry_request(partial(comments.create, body))


def _select_targets[T](by_stack: Mapping[str, T], merge: Merge) -> dict[str, T]:
    """Return the entries for the stacks that are left in a pull request."""
    return {name: value for name, value in by_stack.items() if name in merge.targets}
