"""Create the demo's repository: a chart, a Terraform stack and an inventory at two revisions.

`files/before` is the first revision, and `files/after` has the files that the second one changes.
The stack is optional, so its files and its part of the inventory are in `files/terraform`.
"""

import shutil
from importlib.resources import as_file, files
from pathlib import Path
from typing import Final

from foretell.errors import InvalidRequest
from foretell.frozen import Frozen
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


class DemoRepository(Frozen):
    """The demo's git repository, with the full commit ids of its two releases.

    `base` has the tag `BASE_TAG`. `head` has the tag `HEAD_TAG`, and is the tip of `main`.
    """

    path: Path
    base: str
    head: str


async def make_repository(directory: Path, *, with_terraform: bool = False) -> DemoRepository:
    """Write the repository to `directory`, which must be empty or missing.

    The second release changes the image on all targets, except one whose image tag is pinned. It
    also adds an autoscaler in production, which a rule denies, and renames a port there that the
    Service needs. In staging, it changes an immutable field. With Terraform, it also resizes the
    database.

    Raises InvalidRequest if git fails or the directory isn't empty.
    """
    if directory.exists() and any(directory.iterdir()):
        raise InvalidRequest(f"{directory} is not empty: use a new directory")

    with as_file(files("foretell.cli.demo") / "files") as content:
        _copy_files(content / "before", directory)
        if with_terraform:
            _copy_files(content / "terraform/before", directory)
            _extend_inventory(directory / "foretell.yaml", content / "terraform/inventory.yaml")
        await _run_git(directory, "init", "--quiet", "--initial-branch=main")
        base = await _commit_release(directory, BASE_TAG)

        _copy_files(content / "after", directory)
        if with_terraform:
            _copy_files(content / "terraform/after", directory)
    head = await _commit_release(directory, HEAD_TAG)
    return DemoRepository(directory, base, head)


def _copy_files(source: Path, destination: Path) -> None:
    # Don't copy modification times. Git would miss an edit that keeps a file's size and time.
    shutil.copytree(source, destination, copy_function=shutil.copyfile, dirs_exist_ok=True)


def _extend_inventory(inventory: Path, additions: Path) -> None:
    """Add the `discovery` settings in `additions` to those of the inventory.

    Edits the text, to keep the comments for readers of `foretell demo --keep`.
    """
    inventory.write_text(inventory.read_text().replace("discovery:\n", additions.read_text()))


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
