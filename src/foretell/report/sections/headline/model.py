"""The first line of a report, and the status that selects its icon."""

from enum import StrEnum
from typing import NamedTuple


class DisplayStatus(StrEnum):
    """The state of a target or a plan, the worst first. Each has an icon and a filter."""

    BLOCKED = "blocked"
    DELETES = "deletes"
    ERRORED = "errored"
    IMMUTABLE = "immutable"
    UNKNOWN = "unknown"
    COMPUTING = "computing"
    CHANGED = "changed"
    UNDEPLOYED = "undeployed"
    UNSUPPORTED = "unsupported"
    UNCHANGED = "unchanged"

    @property
    def rank(self) -> int:
        """A sort key that puts the worst status first."""
        return list(DisplayStatus).index(self)


class Headline(NamedTuple):
    """The first line of a report.

    The server stores `text` and `status` by position, so they must stay first. The other fields
    record the facts in the text, so that the rest of the report can avoid repeating them.

    Attributes:
        text: A clause without a period. Names that aren't plain words are in backticks.
        destination: The clusters that the text names, such as "dev and prod", if any.
        preposition: The word before `destination`.
        new_value: The version or value after the arrow in "1.0 → 1.1", if there is one.
        names_removal: Whether the text reports the removed applications.
        problem_count: If the text names a problem, how many distinct ones it stands for.
        needs_pruning: Whether the text names a deletion that depends on pruning.
    """

    text: str
    status: DisplayStatus = DisplayStatus.CHANGED
    destination: str = ""
    preposition: str = ""
    new_value: str = ""
    names_removal: bool = False
    problem_count: int = 1
    needs_pruning: bool = False

    def append(self, text: str) -> "Headline":
        """Return the headline with more text at its end."""
        return self._replace(text=self.text + text)

    def with_status(self, status: DisplayStatus) -> "Headline":
        """Return the headline with another icon."""
        return self._replace(status=status)
