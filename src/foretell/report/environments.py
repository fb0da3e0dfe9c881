"""The content of `foretell versions` and `foretell compare`, for all formats."""

import re
from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property, partial
from typing import Any

from foretell.frozen import replace
from foretell.model.environments import (
    EnvironmentComparison,
    UnpairedObjects,
    VersionRow,
    VersionTable,
)
from foretell.report.comparison import list_object_diffs
from foretell.report.diffs.diff_groups import DiffGroup
from foretell.report.document.encoding import make_change_document
from foretell.report.sections.cells import Cell, CellPart, Column, FoldedList, Style
from foretell.text.wording import format_count, join_names

IN_GIT_NOTE = "These are the versions in git. A cluster may run others."
_MARKS = {True: "differs", False: "same", None: "unknown"}
_STATUSES = {True: "changed", False: "", None: "unknown"}
_LONG_DIGEST = re.compile(r"(@sha256:[0-9a-f]{12})[0-9a-f]{52}")
_MAX_LISTED_OBJECTS = 10


def list_version_columns(table: VersionTable, *, has_marks: bool) -> list[Column[VersionRow]]:
    """Return the columns, of which each environment has one."""
    columns: list[Column[VersionRow]] = [
        Column("Application", lambda row: Cell([CellPart(row.application)])),
        Column("Chart or image", _make_name_cell),
        *(Column(name, partial(_make_version_cell, name)) for name in table.environments),
    ]
    return [*columns, Column("Versions", _make_mark_cell)] if has_marks else columns


def _make_name_cell(row: VersionRow) -> Cell:
    return Cell([CellPart(row.name, Style.NAME, "chart" if row.kind == "chart" else "")])


def _make_version_cell(environment: str, row: VersionRow) -> Cell:
    parts = [
        CellPart(_LONG_DIGEST.sub(r"\1", version), Style.NAME, ", ".join(clusters))
        for version, clusters in row.versions.get(environment, ())
    ]
    if environment in row.unknown_in:
        parts.append(CellPart("?"))
    return Cell(parts, _STATUSES[row.differs])


def _make_mark_cell(row: VersionRow) -> Cell:
    style = Style.ALERT if row.differs else Style.VERBATIM
    return Cell([CellPart(_MARKS[row.differs], style)], _STATUSES[row.differs])


def list_problems(table: VersionTable) -> FoldedList:
    """Return a line for each reason why something can't be rendered."""
    environments = defaultdict[tuple[str, str], list[str]](list)
    for environment, application, message in table.problems:
        environments[application, message].append(environment)
    lines = [
        f"{application} on {join_names(names)}: {message}"
        for (application, message), names in sorted(environments.items())
    ]
    return FoldedList("Can't be rendered", lines)


def make_versions_document(table: VersionTable) -> dict[str, Any]:
    return {
        "source": "git",
        "environments": table.environments,
        "versions": list(map(_make_row_document, table.rows)),
        "problems": [problem._asdict() for problem in table.problems],
    }


def _make_row_document(row: VersionRow) -> dict[str, Any]:
    return {
        "application": row.application,
        "kind": row.kind,
        "name": row.name,
        "environments": {
            name: [one._asdict() for one in versions] for name, versions in row.versions.items()
        },
        "unknownIn": row.unknown_in,
        "differs": row.differs,
    }


@dataclass(frozen=True)
class ComparisonLayout:
    """The sections of `foretell compare`, in their order."""

    comparison: EnvironmentComparison

    @property
    def headline(self) -> str:
        comparison = self.comparison
        subject = " and ".join(comparison.versions.environments)
        if comparison.has_differences:
            ending = ". More is unknown" if comparison.versions.problems else ""
            return f"{subject} differ: {', '.join(self._count_differences())}{ending}"
        if comparison.has_differences is None:
            return f"Unknown whether {subject} differ: not everything can be compared"
        return f"{subject} are equal" + (" apart from their names" if comparison.hidden else "")

    def _count_differences(self) -> Iterator[str]:
        comparison = self.comparison
        if count := sum(row.differs is True for row in comparison.versions.rows):
            yield format_count(count, "version")
        if count := sum(len(group.objects) for group in comparison.one_sided):
            yield f"{format_count(count, 'object')} on one side"
        if count := len(comparison.changes):
            yield f"{format_count(count, 'object')} on both"
        if comparison.uneven:
            yield "some clusters"

    @property
    def version_columns(self) -> list[Column[VersionRow]]:
        return list_version_columns(self.comparison.versions, has_marks=False)

    @property
    def lists(self) -> list[FoldedList]:
        """The lists between the versions and the diffs. None is empty."""
        comparison = self.comparison
        lists = []
        for name in comparison.versions.environments:
            groups = (group for group in comparison.one_sided if group.environment == name)
            lists.append(FoldedList(f"Only in {name}", list(map(_describe_objects, groups))))

        uncertain = [
            f"{one.environment} has {_describe_objects(one)}" for one in comparison.uncertain
        ]
        lists += (
            FoldedList("Clusters that differ from each other", list(self._describe_uneven())),
            list_problems(comparison.versions),
            FoldedList("Not compared, because the other side is incomplete", uncertain),
            FoldedList(
                "Not compared, because the values are random or set elsewhere",
                comparison.unknown_values,
            ),
            FoldedList("Assumptions", comparison.assumptions),
        )
        return [one for one in lists if one.items]

    def _describe_uneven(self) -> Iterator[str]:
        applications = defaultdict[tuple[str, str, Sequence[str]], list[str]](list)
        for environment, application, shown, others in self.comparison.uneven:
            applications[environment, shown, others].append(application)
        for (environment, shown, clusters), names in sorted(applications.items()):
            yield (
                f"{environment}/{shown} stands for {environment}, but differs from "
                f"{join_names(clusters)} in {join_names(sorted(names), _MAX_LISTED_OBJECTS)}"
            )

    @cached_property
    def diffs(self) -> list[DiffGroup]:
        groups = list_object_diffs(self.comparison.changes)
        return [replace(one, title=one.title.replace(" modified", "", 1)) for one in groups]

    @property
    def legend(self) -> str:
        first, second = self.comparison.versions.environments
        return f"In the diffs, - is {first} and + is {second}." if self.comparison.changes else ""

    @property
    def hidden_note(self) -> str:
        count = self.comparison.hidden
        differences = format_count(count, "difference")
        return f"Hid {differences} in only the name. --show-names shows them." if count else ""

    def make_document(self, *, full: bool) -> dict[str, Any]:
        """Return the JSON document. With `full`, each change includes `before` and `after`."""
        comparison = self.comparison
        return {
            "hasDifferences": comparison.has_differences,
            **make_versions_document(comparison.versions),
            "onlyInOne": list(map(_make_unpaired_document, comparison.one_sided)),
            "notCompared": list(map(_make_unpaired_document, comparison.uncertain)),
            "unevenClusters": [one._asdict() for one in comparison.uneven],
            "changes": [make_change_document(one, full=full) for one in comparison.changes],
            "unknownValues": comparison.unknown_values,
            "hidden": comparison.hidden,
            "assumptions": comparison.assumptions,
        }


def _describe_objects(group: UnpairedObjects) -> str:
    if group.is_whole and len(group.objects) > 1:
        return f"{group.application}, with {format_count(len(group.objects), 'object')}"
    return f"{group.application}: {join_names(group.objects, _MAX_LISTED_OBJECTS)}"


def _make_unpaired_document(group: UnpairedObjects) -> dict[str, Any]:
    fields = group._asdict()
    fields["isWholeApplication"] = fields.pop("is_whole")
    return fields
