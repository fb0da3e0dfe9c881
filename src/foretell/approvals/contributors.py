"""Find the people whose commits are in a pull request, and who therefore can't approve it.

The button "Update branch" also puts a reviewer's name on commits, but adds no work of theirs:

    with a merge    They're the author of a merge commit that has no edits of its own.
    with a rebase   They're the committer of commits that were written before their new base.

Forges identify people by the email addresses in a commit, which anyone can choose. So this stops
people from approving their own work, but not from hiding it.
"""

from collections.abc import Sequence
from pathlib import Path

from foretell.model.pull_request_history import PullRequestCommit
from foretell.system.git.changes import merge_has_edits, read_commit_time


async def find_contributors(commits: Sequence[PullRequestCommit], clone: Path) -> frozenset[str]:
    """Return the accounts that have written or amended one of a pull request's commits."""
    rebaser = await _find_rebaser(commits, clone)

    people: set[str | None] = set()
    for commit in commits:
        is_merge = len(commit.parents) > 1
        if is_merge and not await merge_has_edits(clone, commit.sha):
            continue
        people.add(commit.author)
        if commit.committer != rebaser:
            people.add(commit.committer)
    return frozenset(person for person in people if person)


async def _find_rebaser(commits: Sequence[PullRequestCommit], clone: Path) -> str | None:
    """Return the committer of the first commit, if the dates suggest that they rebased it.

    Only a rebase gives a commit a parent that is newer than its author date. If the clone lacks
    that parent, a rebase is assumed.
    """
    shas = {commit.sha for commit in commits}
    for commit in commits:
        if len(commit.parents) == 1 and commit.parents[0] not in shas:
            base_time = await read_commit_time(clone, commit.parents[0])
            if base_time is None or base_time >= commit.authored_at:
                return commit.committer
    return None
