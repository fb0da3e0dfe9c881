"""Find the merged pull requests that aren't applied yet, and what is approved for them.

CI systems cancel, repeat and reorder jobs. So a run always applies the files of the branch's tip,
for all recent pull requests that are unfinished. An old job can't undo a newer one, and a job that
was canceled leaves its pull request to the next.

The newest pull request that affects a stack *claims* it, and only its approvals count for it:

    #12 (newest)   changes db        applies db, with the changes of both
    #11            changes db, app   applies app, and skips db

If nobody approved the older change, a review of the newer one isn't enough (see `unapproved`).

A *record* is the signed part of one of Foretell's comments, such as the plans from before the merge
or the progress of the apply (see `discussion`). This module only reads. `run` applies the result.
"""

import asyncio
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from functools import partial
from typing import Final

from foretell.approvals.decisions import Approvals
from foretell.approvals.discussion import Discussion, find_overtakers, select_unfinished
from foretell.approvals.reader import MergeReader
from foretell.approvals.records import FailedApply, RecordSigner
from foretell.approvals.schedule import (
    Graph,
    StackProgress,
    format_stack_name,
)
from foretell.approvals.skips import list_skipped
from foretell.approvals.stacks import ComparedStacks, MergedRepository, MergedTarget
from foretell.approvals.unapproved import find_unapproved_changes
from foretell.errors import InvalidRequest
from foretell.forges.history import BranchTip, MergeHistory
from foretell.forges.pipeline import retry_request
from foretell.frozen import Frozen, replace
from foretell.model.pull_request_history import MergedPullRequest
from foretell.system.git.changes import find_merge_base, is_shallow, list_ancestors

_WINDOW: Final = 30
"""A run stops looking back after this many pull requests in a row that have no recorded work left.

It also reads this many of the most recently updated ones, however long ago they were merged.
"""
_MAX_COMMITS: Final = 100_000


class Merge(Frozen):
    """An unfinished pull request. The keys of all mappings are stack names.

    Attributes:
        receipts: How often each stack's approvals had been used up when the run started.
        targets: The stacks that are left to apply.
        finished: The stacks that an earlier run has finished, or that have to be skipped.
        to_destroy: The stacks that it asks to destroy, including the finished ones.
        graph: The dependencies between the stacks at the branch's tip.
        ranks: The position of each stack's environment in the order of environments. Includes the
            stacks that a newer pull request has claimed.
        overtaken_by: Another pull request that applied the stack after this one was planned.
    """

    discussion: Discussion
    signer: RecordSigner
    approvals: Approvals
    receipts: Mapping[str, int]
    targets: Mapping[str, MergedTarget]
    finished: Mapping[str, StackProgress]
    to_destroy: frozenset[str]
    graph: Graph
    ranks: Mapping[str, int]
    overtaken_by: Mapping[str, int]

    def format_name(self, name: str) -> str:
        """Return a stack's name for comments and logs."""
        return format_stack_name(name, self.signer.repository)

    def find_failed_apply(self, name: str) -> FailedApply | None:
        """Return a stack's failed apply, unless a later run has used the stack's approvals."""
        failed = self.discussion.failed_applies.get(name)
        return failed if failed and failed.receipts == self.receipts[name] else None

    def is_removed(self, name: str) -> bool:
        """Return whether a stack is left to be destroyed."""
        return name in self.targets and self.targets[name].is_removed


class _UnrecordedPulls(Frozen):
    """Pull requests without a record. Most change no stack, so comparing each would be wasteful.

    Attributes:
        pulls: Never includes the last merged pull request.
        stacks: The stacks that any of them may affect, and that no plan record lists.
    """

    pulls: Collection[MergedPullRequest] = ()
    stacks: frozenset[str] = frozenset()

    def rules_out(self, pull: MergedPullRequest, claims: Mapping[str, int]) -> bool:
        """Return whether `pull` is one of them, and newer ones have claimed all the `stacks`."""
        return pull in self.pulls and self.stacks <= claims.keys()


@dataclass(frozen=True)
class MergeFinder:
    """Reads the pull requests up to the branch's `tip`.

    Attributes:
        make_signer: Returns the signer for a pull request number.
        cutoff: An approval from before this time has expired.
        deployment: The slug of the only deployment that this job applies, or "" for all.
    """

    history: MergeHistory
    repository: MergedRepository
    tip: BranchTip
    make_signer: Callable[[int], RecordSigner]
    cutoff: datetime
    log: Callable[[str], None]
    deployment: str = ""

    async def find(self) -> list[Merge]:
        """Return the unfinished pull requests, newest first. Raises ForetellError."""
        commits = await self._list_branch_commits()
        by_last_update = await self._list_merged()
        pulls = _sort_by_merge(by_last_update, commits)
        discussions = await self._read_discussions(pulls, set(by_last_update[:_WINDOW]))
        reader = MergeReader(self.history, self.repository, self.tip.commit, pulls, self.log)

        unfinished = select_unfinished(discussions)
        unrecorded = await self._summarize_unrecorded(reader, unfinished)

        merges: list[Merge] = []
        claims: dict[str, int] = {}  # pull request numbers, by stack
        for discussion in discussions:
            pull = discussion.pull
            merge = None
            if discussion in unfinished and not unrecorded.rules_out(pull, claims):
                merge = await self._read_merge(reader, discussion, claims, discussions)
            elif discussion.has_skipped_plan and any(newer.to_destroy for newer in merges):
                # It may have kept a stack that reads one of those, so `run` has to see it.
                merge = await self._read_merge(reader, discussion, claims, discussions)
                merge = merge if merge and merge.to_destroy else None
            if merge:
                merges.append(merge)

            for name in _list_claimed(discussion, merge):
                claims.setdefault(name, pull.number)
        return merges

    async def _list_branch_commits(self) -> Sequence[str]:
        """Return the history of the tip, newest first.

        Raises:
            InvalidRequest: The clone lacks that history, or the job runs on an unmerged commit.
        """
        root = self.repository.root
        tip = self.tip
        has_tip = await find_merge_base(root, tip.commit, tip.commit)
        if await is_shallow(root, tip.commit if has_tip else "HEAD"):
            raise InvalidRequest(
                "the clone is shallow: set `fetch-depth: 0` for actions/checkout, or "
                "`GIT_DEPTH: 0` on GitLab"
            )

        if not has_tip:
            raise InvalidRequest(
                f"{tip.branch} is now at {tip.commit[:12]}, which this clone doesn't have. The job "
                "of that commit applies everything, or you can run this job again"
            )

        commits = await list_ancestors(root, tip.commit, _MAX_COMMITS)
        job_commit = (await list_ancestors(root, "HEAD", 1))[0]
        if job_commit not in commits:
            raise InvalidRequest(
                f"this job's commit isn't on {tip.branch}: run it there, or name its --branch"
            )
        return commits

    async def _list_merged(self) -> Sequence[MergedPullRequest]:
        """Return the branch's merged pull requests, the most recently updated first."""
        merged = await retry_request(partial(self.history.list_merged, self.tip.branch))
        if all(pull.commit != self.tip.commit for pull in merged):
            self.log(
                f"Commit {self.tip.commit[:12]} has no pull request, so its changes aren't applied."
            )
        return merged

    async def _read_discussions(
        self, pulls: Sequence[MergedPullRequest], last_updated: Collection[MergedPullRequest]
    ) -> list[Discussion]:
        """Read the comments of the pull requests within `_WINDOW`. `pulls` are newest first.

        The window follows the order of the merges, so that comments on old pull requests can't
        push a new one out of it. The `last_updated` ones are read in addition.
        """
        discussions: list[Discussion] = []
        end = _WINDOW
        while batch := pulls[len(discussions) : end]:
            discussions += await asyncio.gather(*map(self._read_discussion, batch))
            for position, discussion in enumerate(discussions, 1):
                if discussion.has_records and not discussion.is_complete:
                    end = position + _WINDOW

        older = (pull for pull in pulls[end:] if pull in last_updated)
        return [*discussions, *await asyncio.gather(*map(self._read_discussion, older))]

    async def _read_discussion(self, pull: MergedPullRequest) -> Discussion:
        comments = await retry_request(partial(self.history.list_comments, pull.number))
        return Discussion.read(pull, comments, self.make_signer(pull.number), self.tip.branch)

    async def _summarize_unrecorded(
        self, reader: MergeReader, unfinished: Sequence[Discussion]
    ) -> _UnrecordedPulls:
        """Compare the oldest unrecorded pull request's base with the tip, to cover all of them."""
        unrecorded = [
            discussion.pull
            for discussion in unfinished
            if discussion.pull != reader.pulls[0] and not discussion.has_records
        ]
        if not unrecorded:
            return _UnrecordedPulls()

        base = await reader.find_base(unrecorded[-1])
        try:
            compared = await self.repository.compare(base, self.tip.commit)
        except InvalidRequest:
            return _UnrecordedPulls()  # rules nothing out

        names = self._select_affected(compared, listed=())
        for discussion in unfinished:
            if record := discussion.head_record:
                names.difference_update(record.stacks)
        return _UnrecordedPulls(unrecorded, frozenset(names))

    def _select_affected(self, stacks: ComparedStacks, listed: Collection[str]) -> set[str]:
        """Return the `list_affected` stacks of the deployments that this job applies."""
        prefix = f"{self.deployment} / " if self.deployment else ""
        return {name for name in stacks.list_affected(listed) if name.startswith(prefix)}

    async def _read_merge(
        self,
        reader: MergeReader,
        discussion: Discussion,
        claims: Mapping[str, int],
        discussions: Sequence[Discussion],
    ) -> Merge | None:
        """Return a pull request's stacks and approvals, or None if it affects no stack."""
        pull = discussion.pull
        base = await reader.find_base(pull)
        # The merged commit determines which stacks are affected, and the tip what is applied.
        at_merge = await self._compare(base, pull.commit)
        record = discussion.head_record
        names = self._select_affected(at_merge, listed=record.stacks if record else ())
        if not names:
            return None

        to_destroy = frozenset(name for name, target in at_merge.targets.items() if target.destroys)
        at_tip = at_merge
        if pull.commit != self.tip.commit:
            directories = {at_merge.targets[name].directory for name in to_destroy}
            at_tip = await self._compare(base, self.tip.commit, deleted=directories)

        finished = list_skipped(names, at_merge=at_merge, at_tip=at_tip, claims=claims)
        if discussion.progress:
            finished.update(discussion.progress.finished)
        targets = {name: at_tip.targets[name] for name in names - finished.keys()}

        unapproved = await find_unapproved_changes(reader, discussion, discussions, targets)
        approvals = await reader.read_approvals(discussion, targets, unapproved, self.cutoff)
        for name, target in targets.items():
            if unapproved[name].may_take_over or (record and name in record.shared_states):
                targets[name] = replace(target, may_take_over=True)

        signer = self.make_signer(pull.number)
        receipts = await retry_request(partial(self.history.list_receipts, pull.commit))
        counts = {name: signer.count_receipts(name, receipts) for name in names | finished.keys()}
        ranks = {
            name: target.rank
            for name, target in at_tip.targets.items()
            if name in names and target.rank is not None and not target.is_removed
        }
        return Merge(
            discussion=discussion,
            signer=signer,
            approvals=approvals,
            receipts=counts,
            targets=targets,
            finished=finished,
            to_destroy=to_destroy,
            graph=at_tip.order,
            ranks=ranks,
            overtaken_by=find_overtakers(discussion, discussions),
        )

    async def _compare(self, base: str, head: str, deleted: Collection[str] = ()) -> ComparedStacks:
        """Compare two commits. If an inventory is invalid, return the tip's stacks as unchanged.

        Otherwise, an invalid inventory would block all applies even after it has been repaired.
        """
        try:
            return await self.repository.compare(base, head, deleted)
        except InvalidRequest as error:
            stacks = await self.repository.compare(self.tip.commit, self.tip.commit)
            self.log(f"warning: applying only the stacks that a plan listed: {error.message}")
            return stacks


def _sort_by_merge(
    merged: Sequence[MergedPullRequest], commits: Sequence[str]
) -> list[MergedPullRequest]:
    """Return the pull requests that were merged as one of `commits`, the last merged first."""
    positions = {commit: position for position, commit in enumerate(commits)}
    pulls = [pull for pull in merged if pull.commit in positions]
    # Two can have the same commit, because merging one also merges those whose commits it contains.
    return sorted(pulls, key=lambda pull: (positions[pull.commit], -pull.number))


def _list_claimed(discussion: Discussion, merge: Merge | None) -> list[str]:
    """Return the stacks that a pull request has finished, or has yet to apply."""
    finished = discussion.progress.finished if discussion.progress else {}
    if merge:
        finished = merge.finished
    claimed = (name for name, outcome in finished.items() if outcome.is_claimed)
    return [*claimed, *(merge.targets if merge else ())]
