"""Merge two commits as GitHub or GitLab would, without writing to their repository.

A shallow clone lacks the history that git needs for a merge. So this module creates stand-ins with
the same files as the real commits, and merges those:

    merge_base ──┬── tip ───┬── result
                 └── head ──┘

The new commits go into a separate repository in the cache, which borrows the original's objects.
"""

import hashlib
import os
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

from foretell.errors import AgentRejected
from foretell.system.git.command import make_repository_with_alternates, run_git
from foretell.system.isolation.scratch import make_staging_dir
from foretell.system.output import tail
from foretell.text.wording import join_names

_FIXED_AUTHOR: Final = {
    f"GIT_{role}_{field}": value
    for role in ("AUTHOR", "COMMITTER")
    for field, value in (("NAME", "Foretell"), ("EMAIL", "foretell@invalid"), ("DATE", "@0 +0000"))
}
"""With these, each worker computes the same commit id."""


class MergeFailed(AgentRejected):
    """Two commits have a conflict, or git is too old to merge them."""


class MergeCommit(NamedTuple):
    """The result of a merge, and the repository in the cache that contains it."""

    repository: Path
    sha: str


async def merge_commits(
    cache_root: Path, repository: Path, *, merge_base: str, tip: str, head: str
) -> MergeCommit:
    """Merge `head` into `tip`. The commits are full ids. Raises MergeFailed for a conflict."""
    merge_repository = await _open_merge_repository(cache_root, repository, head)

    new_base = await _commit_files(merge_repository, merge_base)
    new_tip = await _commit_files(merge_repository, tip, parents=(new_base,))
    new_head = await _commit_files(merge_repository, head, parents=(new_base,))

    merged_tree = await _merge_trees(merge_repository, new_tip, new_head)
    sha = await _commit_files(merge_repository, merged_tree, parents=(new_tip, new_head))
    return MergeCommit(merge_repository, sha)


async def _open_merge_repository(cache_root: Path, repository: Path, sha: str) -> Path:
    """Return the repository for merges, and create it if needed. `sha` is any full commit id."""
    objects_dir = await _run_git(repository, "rev-parse", "--git-path", "objects")
    name = hashlib.sha256(os.fsencode(repository.resolve())).hexdigest()[:32]
    path = cache_root / "mirrors" / f"{name}-merges.git"

    # If the repository exists already, renaming fails and the existing one is kept.
    with make_staging_dir(path.parent) as staging_dir, suppress(OSError):
        make_repository_with_alternates(staging_dir / "git", repository / objects_dir, sha)
        (staging_dir / "git").rename(path)
    os.utime(path)  # marks it as recently used
    return path


async def _commit_files(repository: Path, source: str, parents: tuple[str, ...] = ()) -> str:
    """Create a commit with the files of `source`, a commit or a tree, and return its id."""
    options = (f"-p{parent}" for parent in parents)
    return await _run_git(repository, "commit-tree", "-m", "Merge", *options, f"{source}^{{tree}}")


async def _merge_trees(repository: Path, tip: str, head: str) -> str:
    """Return the id of the merged tree. Raises MergeFailed."""
    options = ("--write-tree", "--name-only", "--no-messages", "-z")
    completed = await run_git("-C", str(repository), "merge-tree", *options, tip, head, env={})
    tree, *conflicts = os.fsdecode(completed.stdout).rstrip("\0").split("\0")
    if completed.returncode != 0:
        reason = f"conflicts in {join_names(conflicts)}" if conflicts else "it needs git 2.38"
        raise MergeFailed(
            f"cannot compute the merge with the target branch: {reason}. Merge the target branch "
            "into the pull request, or rebase it"
        )
    return tree


async def _run_git(repository: Path, *arguments: str) -> str:
    completed = await run_git("-C", str(repository), *arguments, env=_FIXED_AUTHOR)
    if completed.returncode != 0:
        raise AgentRejected(f"git {arguments[0]} failed: {tail(completed.stderr)}")
    return os.fsdecode(completed.stdout).removesuffix("\n")
