"""Resolve and check out the revisions of a local plan, in the user's clone at `root`."""

from contextlib import suppress
from pathlib import Path

from foretell.errors import AgentRejected, InvalidRequest, RevisionNotFound
from foretell.frozen import Frozen
from foretell.inventory.load import load_inventory
from foretell.inventory.locator import InventoryLocator
from foretell.model.inputs.context import Checkout
from foretell.system.git import Checkouts
from foretell.system.git.changes import find_default_branch, find_merge_base, is_uncommitted
from foretell.system.tree import WORKTREE


class LocalCheckout(Frozen):
    """A directory with the repository's files at one revision.

    Attributes:
        revision: The name that the user gave, or `WORKTREE` for the uncommitted files.
        checkout: The location for renderers such as Helm. Its revision is "" for uncommitted files.
    """

    revision: str
    directory: Path
    checkout: Checkout


class ChosenBase(Frozen):
    """A base revision, and the end of the sentence "Comparing your files with ..."."""

    revision: str
    description: str


async def choose_base(
    checkouts: Checkouts, root: Path, locator: InventoryLocator, head: str
) -> ChosenBase:
    """Return the commit at which `head` left the default branch.

    Without a default branch, uncommitted changes are compared with HEAD.

    Raises:
        ForetellError: The clone lacks `head`, the default branch or their merge base.
    """
    configured_branch = _read_configured_branch(root, locator)
    branch = await find_default_branch(root, configured_branch)
    tip = "HEAD" if head == WORKTREE else head
    if branch and (merge_base := await find_merge_base(root, branch, tip)):
        short_id = merge_base[:12]
        return ChosenBase(short_id, f"{short_id}, the merge base with {branch}")

    await _resolve(checkouts, root, tip)  # raises a clearer error if the head doesn't exist
    if branch:
        raise InvalidRequest(
            f"{tip} and {branch} have no common commit in this clone: if it's shallow, run "
            "`git fetch --unshallow`. Otherwise, pass the revision to compare with as --base"
        )

    if not configured_branch and head == WORKTREE and await is_uncommitted(root, Path()):
        return ChosenBase(
            "HEAD", "HEAD, because this clone has no default branch. To choose, pass --base"
        )
    raise InvalidRequest(
        f"cannot find the default branch ({configured_branch or 'origin/HEAD, main or master'})"
        " in this clone: fetch it, or pass the revision to compare with as --base"
    )


async def check_out_both(
    checkouts: Checkouts, root: Path, base: str, head: str
) -> tuple[LocalCheckout, LocalCheckout]:
    """Like `check_out`, but the two directories share their equal files."""
    first = await check_out(checkouts, root, base)
    similar = None if base == WORKTREE else first.directory
    return first, await check_out(checkouts, root, head, similar)


async def check_out(
    checkouts: Checkouts, root: Path, revision: str, similar: Path | None = None
) -> LocalCheckout:
    """Copy a revision into the cache. Raises AgentRejected if it doesn't exist."""
    if revision == WORKTREE:
        directory = await checkouts.copy_worktree(root, similar)
        return LocalCheckout(revision, directory, Checkout(str(directory), revision=""))

    sha = await _resolve(checkouts, root, revision)
    # A git tag keeps its name, because templates get it as `version.tag`.
    version = revision if await _is_tag(checkouts, root, revision, sha) else sha
    directory = await checkouts.check_out(root, sha, similar)
    return LocalCheckout(revision, directory, Checkout(str(root), version))


def _read_configured_branch(root: Path, locator: InventoryLocator) -> str | None:
    with suppress(InvalidRequest):  # an invalid inventory is reported later
        if inventory := locator.find(root):
            return load_inventory([inventory]).discovery.branch
    return None


async def _resolve(checkouts: Checkouts, root: Path, revision: str) -> str:
    try:
        return await checkouts.resolve(root, revision)
    except RevisionNotFound as error:
        hint = "check the name with `git branch --all`, or run `git fetch`"
        if (root / ".git" / "shallow").exists():
            hint = "this clone is shallow, so run `git fetch --unshallow`"
        raise AgentRejected(f"{error.message}: {hint}") from None


async def _is_tag(checkouts: Checkouts, root: Path, revision: str, sha: str) -> bool:
    if revision == "HEAD":
        return False
    try:
        return await checkouts.resolve(root, f"refs/tags/{revision}") == sha
    except AgentRejected:
        return False
