"""Choose, check out and read two revisions that the user trusts, for a local plan.

The inventory and the charts are read at both revisions, so a plan also shows added and removed
targets. Policies are read from the base revision, and the head revision can only add to them.
Otherwise, a change could remove the rule that denies it. A pull request is evaluated more strictly:
see `pull_request.py`.
"""

import asyncio
import os
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path

from foretell.discovery.revisions import (
    RepositoryOrigin,
    RepositoryRevision,
    RevisionInventories,
    differ_in_more_than_stacks,
    read_inventories,
)
from foretell.engine.local import find_installed_agents
from foretell.errors import AgentRejected, InvalidRequest
from foretell.inventory.load import load_inventory
from foretell.inventory.load.schema import DEFAULT_FILE
from foretell.inventory.locator import InventoryLocator
from foretell.model.commit import CommitReport
from foretell.model.context import Checkout
from foretell.planning.approvers import check_approvers, list_weakenings
from foretell.planning.change import PlannedChange
from foretell.system.checkout_provider import CheckoutProvider
from foretell.system.git import Checkouts
from foretell.system.git.changes import (
    find_branch,
    find_default_branch,
    find_merge_base,
    get_outdated_branch_warning,
    is_uncommitted,
    read_origin_url,
)
from foretell.system.git.checkouts import RevisionNotFound
from foretell.system.settings.agents import make_agent_settings
from foretell.system.settings.schema import Settings
from foretell.system.tree import WORKTREE, find_work_tree


@dataclass(frozen=True, slots=True)
class LocalCheckout:
    """A directory with the repository's files at one revision."""

    revision: str
    directory: Path
    checkout: Checkout


async def read_local_change(
    start: Path,
    file: Path | None,
    revisions: tuple[str, str],
    settings: Settings,
    tell: Callable[[str], None],
) -> PlannedChange:
    """Check out the base and the head of `revisions`, and read or discover their inventories.

    `start` is a directory of the repository, and `file` the inventory, if it isn't the default. An
    empty base stands for the merge base with the default branch. `tell` gets what is compared, and
    warnings. Raises ForetellError if something can't be read.
    """
    checkouts = Checkouts(settings.cache_dir / "checkouts")
    root, locator = locate_inventory(file, start)
    base_name, description = revisions[0], revisions[0]
    if not base_name:
        base_name, description = await _find_branch_point(checkouts, root, locator, revisions[1])
    base, head, branch_warning, origin = await asyncio.gather(
        _check_out(checkouts, root, base_name),
        _check_out(checkouts, root, revisions[1]),
        get_outdated_branch_warning(root, base_name, revisions[1]),
        read_origin(root),
    )
    subject = "your files" if head.revision == WORKTREE else head.revision
    tell(f"Comparing {subject} with {description}")
    if branch_warning:
        tell(f"warning: {branch_warning}")

    locator = locator.narrow(base.directory, head.directory, root)
    current = locator.find(base.directory)
    # If neither revision has the inventory, it isn't committed yet, or git ignores it.
    head_root = head.directory if current or locator.find(head.directory) else root
    proposed = locator.find(head_root)
    if file and current is None and proposed is None:
        raise make_missing_inventory_error(file)
    for warning in locator.list_warnings(head_root):
        tell(f"warning: {warning}")

    paths = locator.list_paths(head_root, base.directory)
    is_edited = (
        head.revision == WORKTREE and bool(current) and await is_uncommitted(root, Path(paths[0]))
    )
    inventories = read_inventories(
        RepositoryRevision(base.revision, base.directory, current),
        RepositoryRevision(head.revision, head.directory, proposed),
        origin,
        agents=find_installed_agents(settings),
        uses_head_settings=is_edited,
    )
    for note in inventories.notes:
        tell(note)
    _review_approvers(inventories, tell)

    provider = CheckoutProvider(make_agent_settings(settings, trusted=True))
    changes = await provider.compare(base.checkout, head.checkout)
    discovery = (inventories.head if is_edited else inventories.base).packed_discovery
    return PlannedChange(
        base=base.checkout,
        head=head.checkout,
        changes=changes,
        inventory_paths=paths,
        workspace=inventories.head.workspace,
        all_inputs=inventories.make_plan_inputs(base.checkout, head.checkout, changes),
        policies=inventories.merge_policies(),
        ambiguities=inventories.ambiguities,
        origin=origin,
        packed_discovery=discovery.without_overrides(),
        compare=inventories.base.compare,
        assumptions=inventories.assumptions,
        is_discovered=inventories.is_discovered,
        proposals=inventories.proposals,
        guessed_defaults=inventories.guessed_defaults,
    )


def _review_approvers(inventories: RevisionInventories, tell: Callable[[str], None]) -> None:
    base = inventories.base
    head = inventories.head
    # The head's stacks may have been discovered with the base's settings.
    if not differ_in_more_than_stacks(base.discovery, head.discovery):
        check_approvers(head.approvers, head)

    for weakening in list_weakenings(base.approvers, head.approvers, inventories):
        tell(f"warning: {weakening}")


def name_version(report: CommitReport, tag: str) -> CommitReport:
    """Return the report under this tag, without the pull request that its agents were told."""
    plans = tuple(replace(plan, tag=tag, github=None) for plan in report.plans)
    return replace(report, tag=tag, plans=plans)


def locate_inventory(file: Path | None, start: Path = Path()) -> tuple[Path, InventoryLocator]:
    """Return the repository's work tree, and the paths in it at which to look for the inventory.

    The default is `foretell.yaml` in the directory `start`, or else at the top of the repository.
    A relative `file` starts there too.
    """
    path = (start / file).resolve() if file else start.resolve() / DEFAULT_FILE
    root = find_work_tree(path if file else path.parent)
    # Keep the path as it was typed. A link in the work tree must not choose the base's inventory.
    shell_directory = Path(os.environ.get("PWD", "."))
    directory = shell_directory if shell_directory.resolve() == Path.cwd() else Path.cwd()
    typed = Path(os.path.abspath(directory / start / (file or DEFAULT_FILE)))
    top = next((item for item in (*reversed(typed.parents), typed) if item.resolve() == root), None)
    relative_path = typed.relative_to(top) if top else path.relative_to(root)
    if file:
        return root, InventoryLocator((relative_path,))
    return root, InventoryLocator((relative_path, Path(DEFAULT_FILE)))


async def read_origin(root: Path) -> RepositoryOrigin:
    """Return what git knows about the repository's remote."""
    url, branch = await asyncio.gather(read_origin_url(root), find_branch(root, "origin/HEAD"))
    return RepositoryOrigin(url, branch, root.name)


def make_missing_inventory_error(file: Path) -> InvalidRequest:
    """Return the error for a `--file` that doesn't exist."""
    return InvalidRequest(
        f"no inventory at {file}: write one with `foretell init`, or leave out --file"
    )


async def _find_branch_point(
    checkouts: Checkouts, root: Path, locator: InventoryLocator, head: str
) -> tuple[str, str]:
    """Return the commit at which `head` left the default branch, and its name for people.

    Without a default branch, uncommitted changes are compared with HEAD. Raises ForetellError.
    """
    configured_branch = None
    with suppress(InvalidRequest):  # it's optional, and problems are reported later
        if inventory := locator.find(root):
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
        directory = await checkouts.copy_worktree(root)
        return LocalCheckout(revision, directory, Checkout(str(directory), ""))
    sha = await _resolve(checkouts, root, revision)
    version = revision if await _is_tag(checkouts, root, revision, sha) else sha
    return LocalCheckout(
        revision, await checkouts.check_out(root, sha), Checkout(str(root), version)
    )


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
