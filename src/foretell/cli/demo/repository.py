"""Create the demo's repository: a chart and an inventory at two revisions."""

import shutil
from dataclasses import dataclass
from importlib.resources import as_file, files
from pathlib import Path
from typing import Final

from foretell.errors import InvalidRequest
from foretell.system.git.command import run_git
from foretell.system.output import tail

BASE_TAG: Final = "1.8.2"
HEAD_TAG: Final = "1.9.0"
# Constant, so that the commits always have the same ids.
_GIT_AUTHOR_ENV: Final = {
    f"GIT_{role}_{field}": value
    for role in ("AUTHOR", "COMMITTER")
    for field, value in (
        ("NAME", "Foretell"),
        ("EMAIL", "demo@foretell.invalid"),
        ("DATE", "2026-01-05T09:00:00Z"),
    )
}


@dataclass(frozen=True, slots=True)
class DemoRepository:
    """The demo's git repository, with the full commit ids of its two releases.

    `base` has the tag `BASE_TAG`. `head` has the tag `HEAD_TAG`, and is the tip of `main`.
    """

    path: Path
    base: str
    head: str


async def make_repository(directory: Path) -> DemoRepository:
    """Write the repository to `directory`, which must be empty or missing.

    The second release changes the image on all targets, except one whose image tag is pinned. It
    also adds an autoscaler in production, which a rule denies, and renames a port there that the
    Service needs. In staging, it changes an immutable field. Raises InvalidRequest if git fails
    or the directory isn't empty.
    """
    if directory.exists() and any(directory.iterdir()):
        raise InvalidRequest(f"{directory} is not empty: use a new directory")

    with as_file(files("foretell.cli.demo") / "files") as content:
        shutil.copytree(content / "before", directory, dirs_exist_ok=True)
        await _run_git(directory, "init", "--quiet", "--initial-branch=main")
        base = await _commit_release(directory, BASE_TAG)

        # `after` has only the files that the second release adds or changes.
        shutil.copytree(content / "after", directory, dirs_exist_ok=True)
    head = await _commit_release(directory, HEAD_TAG)
    return DemoRepository(directory, base, head)


async def _commit_release(directory: Path, tag: str) -> str:
    """Commit all files, tag the commit, and return its id."""
    await _run_git(directory, "add", "--all")
    await _run_git(directory, "commit", "--quiet", "--no-gpg-sign", f"--message=Storefront {tag}")
    await _run_git(directory, "tag", "--no-sign", tag)
    return await _run_git(directory, "rev-parse", "HEAD")


async def _run_git(directory: Path, *arguments: str) -> str:
    completed = await run_git("-C", str(directory.absolute()), *arguments, env=_GIT_AUTHOR_ENV)
    if completed.returncode != 0:
        raise InvalidRequest(f"git {arguments[0]} failed in {directory}: {tail(completed.stderr)}")
    return completed.stdout.decode().strip()
