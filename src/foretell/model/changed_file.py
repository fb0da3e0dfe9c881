"""The changed files of a commit."""

from collections.abc import Iterable
from dataclasses import dataclass
from enum import StrEnum

from foretell.model.plan import TargetId


class Coverage(StrEnum):
    """Whether a plan covers a changed file."""

    PLANNED = "planned"
    """A target reads the file."""
    CONFIGURATION = "configuration"
    """The file is part of the inventory, or has a rule."""
    NOT_COVERED = "not-covered"
    """The file looks like deployment input, but no plan shows its effect."""
    OTHER_DEPLOYMENT = "other-deployment"
    """The file may belong to a deployment that the user didn't select."""
    NO_INPUT = "no-input"
    """The file is documentation, source code, other configuration, or excluded on purpose."""


@dataclass(frozen=True, slots=True)
class ChangedFile:
    """A file that differs between the revisions. `path` is relative to the repository's root.

    `targets` are the targets that read a planned file. `note` says why a file isn't planned.
    For a planned file, it describes a change that no object shows.
    `charts` are the new versions of the charts that a planned file depends on. `blocks` means that
    a mandatory rule may apply to a file that isn't covered, so the check fails.
    """

    path: str
    coverage: Coverage
    targets: tuple[TargetId, ...] = ()
    note: str = ""
    charts: tuple[str, ...] = ()
    is_unread: bool = False
    """Whether it may be deployment input that no target reads, not even one that is turned off."""
    input_type: str = ""
    """What an unread file seems to be, such as "Helm"."""
    is_only_input: bool = False
    """Whether the plans of Kubernetes targets show its whole change.

    They don't if it's also the inventory or the settings of another tool, or if it's a program.
    """
    may_have_objects: bool = False
    """Whether it can hold Kubernetes objects that no rule sees."""
    blocks: bool = False
    finding_lines: tuple[tuple[str, str, int], ...] = ()
    """The object, the field and the line in this file of each finding that is annotated here."""
    causes: tuple[tuple[str, int], ...] = ()
    """The message of each finding that a line of this file caused, and that line."""


def find_causes(files: Iterable[ChangedFile]) -> dict[str, list[tuple[str, int]]]:
    """Map the message of a finding to the files and lines that caused it."""
    causes: dict[str, list[tuple[str, int]]] = {}
    for file in files:
        for message, line in file.causes:
            causes.setdefault(message, []).append((file.path, line))
    return causes
