"""Choose the change that `foretell init` plans as a first example.

A plan with changes shows best what Foretell does, so the order of preference is:

1. Uncommitted edits of deployed files.
2. The latest commit that edits a deployed file, if all targets existed before it.
3. No change: render all targets, to check that the new inventory works.
"""

from collections.abc import Collection, Sequence
from pathlib import Path

from foretell.discovery.target import DiscoveredTarget, Tool
from foretell.frozen import Frozen
from foretell.system.git.command import run_git


class ExampleChange(Frozen):
    """A revision to compare the work tree with.

    Attributes:
        description: Completes the sentence "Planning ...".
        is_empty: Whether the deployed files are the same as at `base`.
    """

    base: str
    description: str
    is_empty: bool = False


async def choose_example_change(
    root: Path, targets: Sequence[DiscoveredTarget]
) -> ExampleChange | None:
    """Return the change to plan, or None if the repository at `root` has no commit."""
    if not await _read_git(root, "rev-parse", "HEAD"):
        return None

    paths = {path or "." for target in targets for path in (target.path, *target.input_files)}
    pathspecs = list(paths)
    if any(target.tool is not Tool.HELM for target in targets):
        # Kustomizations, Flux and Argo CD can refer to YAML files anywhere in the repository.
        pathspecs += ["*.yaml", "*.yml", ":!.*"]

    if await _read_git(root, "diff", "--name-only", "HEAD", "--", *pathspecs):
        return ExampleChange("HEAD", "your uncommitted changes")

    latest = await _read_git(
        root, "log", "-1", "--first-parent", "--format=%h %s", "--", *pathspecs
    )
    commit_id, _, _subject = latest.partition(" ")
    parent = f"{commit_id}^"
    if await _has_paths(root, parent, paths):
        return ExampleChange(parent, f"the latest change, as an example: {latest}")
    return ExampleChange("HEAD", "unchanged files, to check that they render", is_empty=True)


async def _has_paths(root: Path, revision: str, paths: Collection[str]) -> bool:
    listing = await _read_git(root, "ls-tree", "-r", "-t", "-z", "--name-only", revision)
    return bool(listing) and {".", *listing.split("\0")}.issuperset(paths)


async def _read_git(root: Path, *arguments: str) -> str:
    """Return the output of a git command, or "" if it fails."""
    completed = await run_git("-C", str(root.absolute()), *arguments, env={})
    return "" if completed.returncode else completed.stdout.decode(errors="replace").strip()
