"""Decide whether an earlier pull request's change of a stack is gone again.

It's *undone* once every file, setting and pin that it changed is as before. Moving an added file
has the same effect on its path, so the plan of the pull request that did so must confirm it.

It's *overtaken* once a later plan leaves alone every object that its base would change, as after a
revert among other edits, or an apply by hand.
"""

from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass

from foretell.approvals.earlier import StackEdit
from foretell.approvals.reader import MergeReader
from foretell.errors import ForetellError
from foretell.frozen import Frozen
from foretell.model.inputs.context import Checkout
from foretell.system.git.changes import find_merge_base
from foretell.terraform.cli_agent.version import StackVersion, list_settings
from foretell.terraform.plan.parts import PIN_PATH, PlanParts


class PlannedMerge(Frozen):
    """A pull request that changes the stack, and its plan's `parts` for the commit `plan_base`."""

    base: str
    merged: Checkout
    plan_base: str
    parts: PlanParts | None


@dataclass(frozen=True)
class RevertReader:
    """Reads the changes of one stack. Its methods raise ForetellError.

    Attributes:
        now, version: The files and the stack that are about to be applied.
        merges: The pull requests since its last apply, the oldest first.
    """

    reader: MergeReader
    now: Checkout
    version: StackVersion | None
    merges: Sequence[PlannedMerge]

    async def is_undone(self, edit: StackEdit, version: StackVersion | None) -> bool:
        """Return whether an edit is undone. `version` is the stack just after it."""
        if version is None or self.version is None or version.directory != self.version.directory:
            return False

        settings_now = self.version.settings
        before = list_settings(edit.target.context.current) if edit.target else {}
        after = list_settings(edit.target.context.proposed) if edit.target else {}
        keys = [key for key in before.keys() | after.keys() if before.get(key) != after.get(key)]
        if any(before.get(key) != settings_now.get(key) for key in keys):
            return False

        repository = self.reader.repository
        pull = edit.discussion.pull
        base = await self.reader.find_base(pull)
        merged = repository.locate(pull.commit)
        old_files = await self._read_files(version, repository.locate(base))
        new_files = await self._read_files(version, merged)
        if old_files and old_files.get(PIN_PATH) != new_files.get(PIN_PATH):
            if old_files.get(PIN_PATH) != self.version.pin:
                return False
            keys.append(PIN_PATH)

        paths = await self.reader.list_changed(base, merged)
        own_paths = paths & {*old_files, *new_files}
        if own_paths or keys:  # otherwise, it reaches the stack through an upstream
            paths = own_paths
        if not (paths or keys) or paths & await self.reader.list_changed(base, self.now):
            return False
        return not await self._is_moved(merged, paths)

    async def is_overtaken(self, commit: str) -> bool:
        """Return whether the change that was merged as `commit` is overtaken."""
        root = self.reader.repository.root
        bases = (one.plan_base for one in self.merges if one.parts and one.parts.leaves_base_alone)
        return commit in [await find_merge_base(root, commit, base) for base in bases]

    async def _is_moved(self, merged: Checkout, paths: Collection[str]) -> bool:
        """Return whether the last edit of the paths has kept their changes in its plan."""
        first = next((one for one in self.merges if one.merged == merged), None)
        for last in reversed(self.merges):
            if last is first:
                break
            changed = await self.reader.list_changed(last.base, last.merged)
            if changed.isdisjoint(paths):
                continue

            kept = set(last.parts.pending if last.parts else ())
            if first and first.parts:
                return not kept.isdisjoint(first.parts.own)
            # Without its own plan, only the plans of the other changes can rule it out.
            return bool(kept.difference(*(one.parts.own for one in self.merges if one.parts)))
        return False

    async def _read_files(self, version: StackVersion, checkout: Checkout) -> Mapping[str, str]:
        with suppress(ForetellError):  # the stack isn't there yet
            return await self.reader.repository.read_files(checkout, version)
        return {}
