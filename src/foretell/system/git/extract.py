"""Write the files of an untrusted commit to a directory.

A checkout in the commit's own repository would be unsafe: its config and attributes could make git
run arbitrary programs. So the checkout uses a temporary repository that only shares the objects.
The size is checked before any file is written, and the directory appears only when it's complete.
"""

import asyncio
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from foretell.errors import AgentRejected
from foretell.system.git.command import make_repository_with_alternates, run_git
from foretell.system.isolation.scratch import make_staging_dir
from foretell.system.output import tail
from foretell.system.tree import publish_read_only

# A small repository can expand to a huge checkout (a "git bomb"), so limit its bytes and files.
MAX_TREE_BYTES: Final = 1024**3
MAX_FILES: Final = 200_000
_MAX_DEPTH: Final = 200
"""Python 3.11 can't walk or delete about 1,000 nested directories."""


async def extract_commit(
    objects_dir: Path, sha: str, directory: Path, *, repository_name: str, env: Mapping[str, str]
) -> None:
    """Create the read-only `directory`. Raises AgentRejected if the commit is missing or too large.

    Args:
        objects_dir: The git object directory that has the commit, such as `.git/objects`.
        repository_name: Only for messages.
    """
    with make_staging_dir(directory.parent) as staging_dir:
        git_dir = staging_dir / "git"
        content = staging_dir / "tree"
        make_repository_with_alternates(git_dir, objects_dir, sha)
        content.mkdir()

        listing = await run_git(f"--git-dir={git_dir}", "ls-tree", "-r", "-l", "-z", sha, env=env)
        if listing.returncode != 0:
            raise AgentRejected(f"revision {sha} not found in {repository_name}")
        commit_name = f"commit {sha} of {repository_name}"
        _check_tree_listing(listing.stdout, commit_name)

        location = (f"--git-dir={git_dir}", f"--work-tree={content}")
        for command in (("read-tree", sha), ("checkout-index", "--all", "--quiet")):
            completed = await run_git(*location, *command, env=env)
            if completed.returncode != 0:
                raise AgentRejected(f"cannot check out {commit_name}: {tail(completed.stderr)}")

        await asyncio.to_thread(publish_read_only, content, directory)


def _check_tree_listing(listing: bytes, commit_name: str) -> None:
    """Raise AgentRejected if a commit is too deep, incomplete or too large to check out.

    `listing` is the output of `git ls-tree -r -l -z`, with entries `MODE TYPE ID SIZE<TAB>PATH`.
    SIZE is `-` for a submodule, and `BAD` for a file whose content the clone lacks.
    """
    entries = listing.split(b"\0")
    if any(entry.count(b"/") > _MAX_DEPTH for entry in entries):
        raise AgentRejected(f"{commit_name} nests directories deeper than {_MAX_DEPTH} levels")

    sizes = [entry.split(maxsplit=4)[3] for entry in entries if entry]
    if b"BAD" in sizes:
        path = entries[sizes.index(b"BAD")].partition(b"\t")[2].decode(errors="replace")
        raise AgentRejected(
            f"cannot check out {commit_name}: the clone lacks the content of {path}. "
            "Clone it again, without `--filter`"
        )

    total_bytes = sum(int(size) for size in sizes if size != b"-")
    if len(sizes) > MAX_FILES or total_bytes > MAX_TREE_BYTES:
        raise AgentRejected(
            f"{commit_name} is too large: it has {len(sizes):,} files with {total_bytes:,} bytes, "
            f"and the limit is {MAX_FILES:,} files with {MAX_TREE_BYTES:,} bytes"
        )
