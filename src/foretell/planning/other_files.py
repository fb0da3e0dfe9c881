"""Don't warn about the changed files that deploy nothing."""

from collections.abc import Iterable
from dataclasses import replace

from foretell.engine.coverage.inputs import InputType
from foretell.model.commit import ChangedFile, Coverage
from foretell.model.rollup import TargetRollup

_WITHOUT_SIGNS = (InputType.YAML, InputType.ENV, InputType.COMPOSE)
"""Such a file has no objects, isn't named like values, and lies with no tool's files."""


def exempt_other_files(
    files: Iterable[ChangedFile], targets: Iterable[TargetRollup], *, is_discovered: bool
) -> tuple[ChangedFile, ...]:
    """Count as other files those that no target reads, if there is a reason to believe that.

    A file that blocks stays as it is. What a discovered target excludes is only a guess.
    """
    excluded_by: dict[str, str] = {}
    for rollup in targets:
        for use in rollup.uses:
            if use.deployer or not is_discovered:
                excluded_by |= dict.fromkeys(use.excluded_files, use.deployer or "its target")

    def exempt(file: ChangedFile) -> ChangedFile:
        if not file.is_unread or file.blocks:
            return file
        if deployer := excluded_by.get(file.path):
            note = f"it isn't deployed, because {deployer} excludes it"
            return ChangedFile(file.path, Coverage.NO_INPUT, note=note)
        if file.input_type in _WITHOUT_SIGNS:
            # It stays unread, because an assumption may still find a source that reads it.
            return replace(file, coverage=Coverage.NO_INPUT, note="")
        return file

    return tuple(map(exempt, files))
