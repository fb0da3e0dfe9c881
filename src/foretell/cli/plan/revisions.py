"""Choose, check out and read the two revisions of a local plan."""

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

import typer

from foretell.cli.repository import locate_inventory, read_origin
from foretell.discovery.revisions import (
    RepositoryOrigin,
    RepositoryRevision,
    RevisionInventories,
    choose_inventory_path,
    find_inventory,
    read_inventories,
)
from foretell.engine.agent.interface import Agents
from foretell.errors import AgentRejected, InvalidRequest
from foretell.inventory.load import load_inventory
from foretell.model.context import Source
from foretell.system.git import Checkouts
from foretell.system.git.changes import (
    find_default_branch,
    find_merge_base,
    get_outdated_branch_warning,
    is_uncommitted,
)
from foretell.system.git.checkouts import RevisionNotFound
from foretell.system.tree import WORKTREE
from foretell.text.invisible import escape_invisible


@dataclass(frozen=True, slots=True)
class LocalCheckout:
    """A folder with the repository's files at one revision."""

    revision: str
    folder: Path
    source: Source


@dataclass(frozen=True, slots=True)
class LocalRevisions:
    """What a local plan compares. `inventory_path` is relative to `root`, and may not exist."""

    root: Path
    inventory_path: Path
    base: LocalCheckout
    head: LocalCheckout
    inventories: RevisionInventories
    origin: RepositoryOrigin


async def read_revisions(
    checkouts: Checkouts, file: Path | None, revisions: tuple[str, str], agents: Agents
) -> LocalRevisions:
    """Check out the base and the head of `revisions`, and read or discover their inventories.

    An empty base stands for the merge base with the default branch. Prints warnings about the
    inventory and the revisions. Raises ForetellError if something can't be read.
    """
    root, paths = locate_inventory(file)
    base_name, description = revisions[0], revisions[0]
    if not base_name:
        base_name, description = await _find_branch_point(checkouts, root, paths, revisions[1])
    base, head, branch_warning, origin = await asyncio.gather(
        _check_out(checkouts, root, base_name),
        _check_out(checkouts, root, revisions[1]),
        get_outdated_branch_warning(root, base_name, revisions[1]),
        read_origin(root),
    )
    subject = "your files" if head.revision == WORKTREE else head.revision
    typer.echo(escape_invisible(f"Comparing {subject} with {description}"), err=True)
    if branch_warning:
        typer.echo(f"warning: {branch_warning}", err=True)
    # The base comes first, so that a change can't escape its policies with another inventory.
    path = choose_inventory_path(paths, base.folder, head.folder, root)
    current, proposed = find_inventory(base.folder, path), find_inventory(head.folder, path)
    if current is None and proposed is None:
        # The inventory isn't committed yet, or git ignores it.
        proposed = find_inventory(root, path)
    if file and current is None and proposed is None:
        raise make_missing_inventory_error(file)
    is_edited = head.revision == WORKTREE and bool(current) and await is_uncommitted(root, path)
    inventories = read_inventories(
        RepositoryRevision(base.revision, base.folder, current),
        RepositoryRevision(head.revision, head.folder, proposed),
        origin,
        agents=agents,
        uses_head_settings=is_edited,
    )
    for note in inventories.notes:
        typer.echo(escape_invisible(note), err=True)
    return LocalRevisions(root, path, base, head, inventories, origin)


def make_missing_inventory_error(file: Path) -> InvalidRequest:
    """Return the error for a `--file` that doesn't exist."""
    return InvalidRequest(
        f"no inventory at {file}: write one with `foretell init`, or leave out --file"
    )


async def _find_branch_point(
    checkouts: Checkouts, root: Path, inventory_paths: Sequence[Path], head: str
) -> tuple[str, str]:
    """Return the commit at which `head` left the default branch, and its name for people.

    Without a default branch, uncommitted changes are compared with HEAD. Raises ForetellError.
    """
    configured_branch = None
    with suppress(InvalidRequest):  # it's optional, and problems are reported later
        inventory = root / choose_inventory_path(inventory_paths, root)
        configured_branch = load_inventory([inventory]).discovery.branch
    tip = "HEAD" if head == WORKTREE else head
    branch = await find_default_branch(root, configured_branch)
    if branch and (merge_base := await find_merge_base(root, branch, tip)):
        return merge_base[:12], f"{merge_base[:12]}, the merge base with {branch}"
    await _resolve(checkouts, root, tip)  # raises if there is no such commit
    may_use_head = not (branch or configured_branch) and head == WORKTREE
    if may_use_head and await is_uncommitted(root, Path()):
        return "HEAD", "HEAD, because this clone has no default branch. To choose, pass --base"
    if not branch:
        raise InvalidRequest(
            f"cannot find the default branch ({configured_branch or 'origin/HEAD, main or master'})"
            " in this clone: fetch it, or pass the revision to compare with as --base"
        )
    raise InvalidRequest(
        f"{tip} and {branch} have no common commit in this clone: if it's shallow, run `git fetch "
        "--unshallow`. Otherwise, pass the revision to compare with as --base"
    )


async def _check_out(checkouts: Checkouts, root: Path, revision: str) -> LocalCheckout:
    if revision == WORKTREE:
        folder = await checkouts.copy_worktree(root)
        return LocalCheckout(revision, folder, Source(str(folder), ""))
    sha = await _resolve(checkouts, root, revision)
    version = revision if await _is_tag(checkouts, root, revision, sha) else sha
    return LocalCheckout(revision, await checkouts.check_out(root, sha), Source(str(root), version))


async def _resolve(checkouts: Checkouts, root: Path, revision: str) -> str:
    try:
        return await checkouts.resolve(root, revision)
    except RevisionNotFound as error:
        hint = "check the name with `git branch --all`, or run `git fetch`"
        if (root / ".git" / "shallow").exists():
            hint = "this clone is shallow, so run `git fetch --unshallow`"
        raise AgentRejected(f"{error.message}: {hint}") from None


async def _is_tag(checkouts: Checkouts, root: Path, revision: str, sha: str) -> bool:
    """Return whether `revision` is a git tag. If so, templates get its name as `version.tag`."""
    if revision == "HEAD":
        return False
    try:
        return await checkouts.resolve(root, f"refs/tags/{revision}") == sha
    except AgentRejected:
        return False
