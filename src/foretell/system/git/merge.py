"""Merge two commits as a forge would, without writing to their repository."""

import hashlib
import os
from contextlib import suppress
from pathlib import Path
from typing import Final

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


async def merge_commits(
    cache_root: Path, repository: Path, merge_base: str, tip: str, head: str
) -> tuple[Path, str]:
    """Return a repository in the cache that has the merge of `head` into `tip`, and its id.

    The commits are full ids. Their history isn't needed. Raises MergeFailed for a conflict.
    """
    objects = await _run_git(repository, "rev-parse", "--git-path", "objects")
    name = hashlib.sha256(os.fsencode(repository.resolve())).hexdigest()[:32]
    merges = cache_root / "mirrors" / f"{name}-merges.git"
    with make_staging_dir(merges.parent) as staging_dir, suppress(OSError):  # if it exists
        make_repository_with_alternates(staging_dir / "git", repository / objects, head)
        (staging_dir / "git").rename(merges)
    os.utime(merges)  # marks it as recently used

    async def commit(tree: str, *parents: str) -> str:
        options = (f"-p{parent}" for parent in parents)
        return await _run_git(merges, "commit-tree", "-m", "Merge", *options, f"{tree}^{{tree}}")

    root = await commit(merge_base)
    sides = [await commit(sha, root) for sha in (tip, head)]
    options = ("--write-tree", "--name-only", "--no-messages", "-z")
    merged = await run_git("-C", str(merges), "merge-tree", *options, *sides, env={})
    tree, *conflicts = os.fsdecode(merged.stdout).rstrip("\0").split("\0")
    if merged.returncode != 0:
        reason = f"conflicts in {join_names(conflicts)}" if conflicts else "it needs git 2.38"
        raise MergeFailed(
            f"cannot compute the merge with the target branch: {reason}. Merge the target branch "
            "into the pull request, or rebase it"
        )
    return merges, await commit(tree, *sides)


async def _run_git(repository: Path, *arguments: str) -> str:
    completed = await run_git("-C", str(repository), *arguments, env=_FIXED_AUTHOR)
    if completed.returncode != 0:
        raise AgentRejected(f"git {arguments[0]} failed: {tail(completed.stderr)}")
    return os.fsdecode(completed.stdout).removesuffix("\n")
