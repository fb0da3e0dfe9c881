"""The results of `foretell versions` and `foretell compare`. All their texts are masked."""

from collections.abc import Mapping, Sequence
from typing import Literal, NamedTuple

from foretell.frozen import Frozen
from foretell.model.results.change import ResourceChange


class EnvironmentProblem(NamedTuple):
    """The reason why some objects of an application can't be rendered."""

    environment: str
    application: str
    message: str


class ListedVersion(NamedTuple):
    """A version in one environment. `clusters` is empty if they all have it."""

    version: str
    clusters: tuple[str, ...] = ()


class VersionRow(Frozen):
    """One image or chart of an application.

    Attributes:
        versions: By environment. One that doesn't have it is left out.
        unknown_in: The environments that may have other versions too.
        differs: None if the known versions are equal, but others are unknown.
    """

    application: str
    kind: Literal["chart", "image"]
    name: str
    versions: Mapping[str, Sequence[ListedVersion]]
    unknown_in: Sequence[str]
    differs: bool | None


class VersionTable(Frozen):
    """The versions in some environments or clusters.

    Attributes:
        has_errors: A problem is a mistake in the files, and not a limit of Foretell.
    """

    environments: Sequence[str]
    rows: Sequence[VersionRow]
    problems: Sequence[EnvironmentProblem]
    has_errors: bool


class UnpairedObjects(NamedTuple):
    """Objects of an application for which the other side has no counterpart.

    Attributes:
        objects: Their titles.
        is_whole: The other side doesn't have the application.
    """

    environment: str
    application: str
    objects: tuple[str, ...]
    is_whole: bool


class UnevenApplication(NamedTuple):
    """An application that differs between the clusters of its environment.

    Attributes:
        shown: The cluster that stands for the environment.
        others: The clusters that have other objects, or none.
    """

    environment: str
    application: str
    shown: str
    others: tuple[str, ...]


class EnvironmentComparison(Frozen):
    """The differences between two environments or clusters.

    Attributes:
        versions: Has both names, the problems, and only the rows that may differ.
        one_sided: The objects that only one side has.
        uncertain: Those that may be among the other side's objects that can't be rendered.
        changes: The paired objects that differ, from the first side to the second.
        unknown_values: A line for each object or application with values that no render shows.
        hidden: The number of values that differ only in the name of the environment.
        assumptions: The guesses and placeholders that the renders rest on.
    """

    versions: VersionTable
    one_sided: Sequence[UnpairedObjects]
    uncertain: Sequence[UnpairedObjects]
    uneven: Sequence[UnevenApplication]
    changes: tuple[ResourceChange, ...]
    unknown_values: Sequence[str]
    hidden: int
    assumptions: Sequence[str]

    @property
    def has_differences(self) -> bool | None:
        """None if there are none among the objects that could be rendered."""
        rows = self.versions.rows
        if self.one_sided or self.uneven or self.changes or any(row.differs for row in rows):
            return True
        return None if rows or self.versions.problems or self.unknown_values else False
