"""Find the merged pull requests that aren't applied yet, and what is approved for them.

A run always applies the files of the branch's tip. So an old job can't undo a newer one, and a job
that was canceled leaves its pull request to the next. A stack belongs to the newest pull request
that affects it.
"""

import asyncio
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from functools import cached_property, partial
from typing import Final

from foretell.approvals.contributors import find_contributors
from foretell.approvals.decisions import (
    Approvals,
    Discussion,
    find_overtakers,
    read_approvals,
    select_unfinished,
)
from foretell.approvals.protection import list_commits_before_merge
from foretell.approvals.records import FailedApply, RecordSigner
from foretell.approvals.requirements import RequirementsReader
from foretell.approvals.schedule import (
    Graph,
    StackProgress,
    StackState,
    format_stack_name,
    list_reachable,
)
from foretell.approvals.stacks import ComparedStacks, MergedRepository, MergedTarget
from foretell.errors import InvalidRequest
from foretell.forges.history import BranchTip, MergeHistory
from foretell.forges.pipeline import retry_request
from foretell.model.pull_request_history import CommentReaction, MergedPullRequest
from foretell.system.git.changes import (
    find_merge_base,
    is_shallow,
    list_ancestors,
    read_parents,
)

_WINDOW: Final = 30
"""How many pull requests a run reads past the oldest unfinished one, and of the last updated."""
_MAX_COMMITS: Final = 100_000


@dataclass(frozen=True, slots=True)
class Merge:
    """An unfinished pull request, with the `targets` that are left and the `finished` ones.

    `receipts` says for each stack how often its approvals were used up.
    """

    discussion: Discussion
    signer: RecordSigner
    approvals: Approvals
    receipts: Mapping[str, int]
    targets: Mapping[str, MergedTarget]
    finished: Mapping[str, StackProgress]
    graph: Graph
    ranks: Mapping[str, int]
    """The positions of the environments of its stacks, also of those that a newer one applies."""
    overtaken_by: Mapping[str, int]
    """By stack: another pull request that was applied after this one was planned."""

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


@dataclass(frozen=True)
class MergeFinder:
    """Reads the pull requests up to `tip`. `deployment` is a slug, or "" for all deployments.

    An approval from before `cutoff` has expired.
    """

    history: MergeHistory
    repository: MergedRepository
    tip: BranchTip
    make_signer: Callable[[int], RecordSigner]
    cutoff: datetime
    log: Callable[[str], None]
    deployment: str = ""

    @cached_property
    def _requirements(self) -> RequirementsReader:
        return RequirementsReader(self.history, self.repository, self.tip.commit, self.log)

    async def find(self) -> list[Merge]:
        """Return the unfinished pull requests, newest first. Raises ForetellError."""
        pulls, last_updated = await self._list_pull_requests()
        discussions = await self._read_discussions(pulls, last_updated)
        unfinished = select_unfinished(discussions)
        bases = {item.pull: await self._find_base(item, pulls) for item in unfinished}
        # Most pull requests without a record change no stack. One comparison shows that for all.
        older = (item for item in unfinished if item.pull != pulls[0])
        unrecorded = [item.pull for item in older if not item.has_records]
        changed = await self._list_changed(bases[unrecorded[-1]]) if unrecorded else None
        recorded = (item.record.stacks for item in unfinished if item.record)
        changed = changed and changed.difference(*recorded)
        merges, owners = [], dict[str, int]()
        for discussion in discussions:
            pull = discussion.pull
            is_idle = pull in unrecorded and changed is not None and changed <= owners.keys()
            names = [*discussion.progress.finished] if discussion.progress else []
            base = None if is_idle else bases.get(pull)
            if base and (merge := await self._read_merge(discussion, base, owners, discussions)):
                merges.append(merge)
                names += merge.targets
            owners = dict.fromkeys(names, pull.number) | owners
        return merges

    async def _list_pull_requests(self) -> tuple[list[MergedPullRequest], set[MergedPullRequest]]:
        """Return those in the history of the tip, the last merged first, and the last updated."""
        root, tip = self.repository.root, self.tip
        if await is_shallow(root):
            raise InvalidRequest(
                "the clone is shallow: set `fetch-depth: 0` for actions/checkout, or "
                "`GIT_DEPTH: 0` on GitLab"
            )
        if not await find_merge_base(root, tip.commit, tip.commit):
            raise InvalidRequest(
                f"{tip.branch} is now at {tip.commit[:12]}, which this clone doesn't have. The job "
                "of that commit applies everything, or you can run this job again"
            )
        commits = await list_ancestors(root, tip.commit, _MAX_COMMITS)
        if (await list_ancestors(root, "HEAD", 1))[0] not in commits:
            raise InvalidRequest(
                f"this job's commit isn't on {tip.branch}: run it there, or name its --branch"
            )
        merged = await retry_request(partial(self.history.list_merged, tip.branch))
        if all(pull.commit != tip.commit for pull in merged):
            self.log(
                f"Commit {tip.commit[:12]} has no pull request, so its changes aren't applied."
            )
        positions = {commit: position for position, commit in enumerate(commits)}
        # Merging a pull request also merges those whose commits it contains, with the same commit.
        pulls = [pull for pull in merged if pull.commit in positions]
        pulls.sort(key=lambda pull: (positions[pull.commit], -pull.number))
        return pulls, set(merged[:_WINDOW])

    async def _read_discussions(
        self, pulls: Sequence[MergedPullRequest], last_updated: Collection[MergedPullRequest]
    ) -> list[Discussion]:
        """Read in the order of the merges, which no comment changes. A comment only adds one."""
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

    async def _find_base(self, discussion: Discussion, pulls: Sequence[MergedPullRequest]) -> str:
        """Return a commit without the changes. After a rebase, the parent has most of them."""
        parents = await read_parents(self.repository.root, discussion.pull.commit)
        if len(parents) > 1:
            return parents[0]
        older = (pull.commit for pull in pulls[pulls.index(discussion.pull) :])
        previous_merge = next((commit for commit in older if commit != discussion.pull.commit), "")
        known = discussion.record.base if discussion.record else previous_merge
        return known or next(iter(parents), discussion.pull.commit)

    async def _list_changed(self, base: str) -> set[str] | None:
        """Return the stacks that are affected between `base` and the tip, or None if unknown."""
        try:
            return self._select_affected(await self.repository.compare(base, self.tip.commit), ())
        except InvalidRequest:
            return None

    def _select_affected(self, stacks: ComparedStacks, listed: Collection[str]) -> set[str]:
        """Return the job's stacks among those that a record has `listed`, and those that it lacks.

        A record lacks a stack if the plan was made before the branch got that stack.
        """
        unlisted = stacks.changed.difference(listed)
        names = {*listed, *unlisted, *list_reachable(unlisted, stacks.readers)}
        prefix = f"{self.deployment} / " if self.deployment else ""
        return {name for name in names if name.startswith(prefix)}

    async def _read_merge(
        self,
        discussion: Discussion,
        base: str,
        owners: Mapping[str, int],
        discussions: Sequence[Discussion],
    ) -> Merge | None:
        pull = discussion.pull
        stacks = merged = await self._compare(base, self.tip.commit)
        if pull.commit != self.tip.commit:
            merged = await self._compare(base, pull.commit)
        listed = discussion.record.stacks if discussion.record else ()
        if not (names := self._select_affected(merged, listed)):
            return None
        finished = {
            name: StackProgress(StackState.SKIPPED, reason)
            for name in sorted(names)
            if (reason := _explain_skip(name, stacks, owners))
        }
        finished |= discussion.progress.finished if discussion.progress else {}
        targets = {name: stacks.targets[name] for name in names - finished.keys()}

        commits = await retry_request(partial(self.history.list_commits, pull.number))
        contributors = await find_contributors(commits, self.repository.root)
        approvals = await self._read_approvals(discussion, contributors)

        all_pulls = [other.pull for other in discussions]
        before = await list_commits_before_merge(pull, commits, all_pulls, self.repository.root)
        approvals = replace(approvals, requirements=await self._requirements.read(targets, before))

        signer = self.make_signer(pull.number)
        receipts = await retry_request(partial(self.history.list_receipts, pull.commit))
        counts = {name: signer.count_receipts(name, receipts) for name in names | finished.keys()}
        ranks = {
            name: target.rank
            for name, target in stacks.targets.items()
            if name in names and target.rank is not None and not target.is_removed
        }
        others = find_overtakers(discussion, discussions)
        return Merge(
            discussion, signer, approvals, counts, targets, finished, stacks.order, ranks, others
        )

    async def _compare(self, base: str, head: str) -> ComparedStacks:
        """Compare two commits. An inventory that has been repaired mustn't block all applies."""
        try:
            return await self.repository.compare(base, head)
        except InvalidRequest as error:
            stacks = await self.repository.compare(self.tip.commit, self.tip.commit)
            self.log(f"warning: applying only the stacks that a plan listed: {error.message}")
            return stacks

    async def _read_approvals(
        self, discussion: Discussion, contributors: Collection[str]
    ) -> Approvals:
        pull = discussion.pull
        reviews = await retry_request(partial(self.history.list_reviews, pull.number, pull.head))
        reactions: list[CommentReaction] = []
        for comment_id in sorted({*discussion.posted, *discussion.cancelable_comments}):
            request = partial(self.history.list_reactions, pull.number, comment_id)
            reactions += await retry_request(request)
        writers = [
            login
            for login in sorted(discussion.list_candidates([*reviews, *reactions]))
            if await retry_request(partial(self.history.can_write, login, pull.number))
        ]
        return read_approvals(
            discussion,
            reviews,
            reactions,
            writers=writers,
            contributors=contributors,
            cutoff=self.cutoff,
        )


def _explain_skip(name: str, stacks: ComparedStacks, owners: Mapping[str, int]) -> str:
    if name in owners:
        return f"pull request {owners[name]} changes it again, and applies both changes"
    if name in stacks.heirs:
        return f"removed, but {stacks.heirs[name]}"
    return "" if name in stacks.targets else "the inventory doesn't plan it"
