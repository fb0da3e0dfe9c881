"""Read a branch's recent pull requests, and Foretell's comments on them.

Both jobs know only the pull requests within this *window*.
"""

import asyncio
from collections.abc import Callable, Sequence
from functools import partial
from typing import Final

from foretell.approvals.discussion import Discussion
from foretell.approvals.records import RecordSigner
from foretell.forges.history import BranchTip, MergeHistory
from foretell.forges.pipeline import retry_request
from foretell.frozen import Frozen
from foretell.model.pull_request_history import MergedPullRequest

MAX_COMMITS: Final = 100_000
_WINDOW: Final = 30
"""A run stops looking back after this many pull requests in a row that have no recorded work left.

It also reads this many of the most recently updated ones, however long ago they were merged.
"""


class Window(Frozen):
    """The pull requests that were merged up to `tip`. In both lists, the last merged comes first.

    Attributes:
        pulls: Also has some that are too old for `discussions`.
    """

    tip: BranchTip
    pulls: Sequence[MergedPullRequest]
    discussions: Sequence[Discussion]

    def list_since_first_record(self) -> Sequence[Discussion]:
        """Return the `discussions` without those from before Foretell's first comment."""
        positions = (i + 1 for i, one in enumerate(self.discussions) if one.has_records)
        return self.discussions[: max(positions, default=0)]


async def read_window(
    history: MergeHistory,
    tip: BranchTip,
    commits: Sequence[str],
    make_signer: Callable[[int], RecordSigner],
) -> Window:
    """Read the pull requests that were merged as one of `commits`, the history of the tip.

    The window follows the order of the merges, so that comments on old pull requests can't push a
    new one out of it. Raises ForetellError.
    """

    async def read(pull: MergedPullRequest) -> Discussion:
        comments = await retry_request(partial(history.list_comments, pull.number))
        return Discussion.read(pull, comments, make_signer(pull.number), tip.branch)

    by_last_update = await retry_request(partial(history.list_merged, tip.branch))
    pulls = _sort_by_merge(by_last_update, commits)

    discussions: list[Discussion] = []
    end = _WINDOW
    while batch := pulls[len(discussions) : end]:
        discussions += await asyncio.gather(*map(read, batch))
        for position, discussion in enumerate(discussions, 1):
            if discussion.has_records and not discussion.is_complete:
                end = position + _WINDOW

    older = (pull for pull in pulls[end:] if pull in by_last_update[:_WINDOW])
    return Window(tip, pulls, [*discussions, *await asyncio.gather(*map(read, older))])


def _sort_by_merge(
    merged: Sequence[MergedPullRequest], commits: Sequence[str]
) -> list[MergedPullRequest]:
    """Return the pull requests that were merged as one of `commits`, the last merged first."""
    positions = {commit: position for position, commit in enumerate(commits)}
    pulls = [pull for pull in merged if pull.commit in positions]
    # Two can have the same commit, because merging one also merges those whose commits it contains.
    return sorted(pulls, key=lambda pull: (positions[pull.commit], -pull.number))
