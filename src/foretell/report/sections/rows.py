"""The tables and highlights of a report, and what its rules say, for all output formats.

The terminal output, HTML pages, pull request comments, checks and `foretell diff` all use them. To
add a column, add an entry to `TARGET_COLUMNS`, `GROUP_COLUMNS` or `CHANGE_COLUMNS`.
"""

from collections import Counter
from collections.abc import Callable, Hashable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from enum import StrEnum
from typing import Generic, NamedTuple, TypeVar

from foretell.model.impact import (
    PAST_TENSE,
    get_impact,
    rank_by_risk,
)
from foretell.model.result import (
    PLAN_KIND,
    Action,
    Impact,
    ResourceChange,
    Status,
)
from foretell.model.rollup import TargetRollup
from foretell.model.summary import (
    TargetCategory,
    classify_target,
    count_denials,
    describe_changes,
    explain_missing_result,
    format_denial_note,
    format_target_name,
)
from foretell.model.verdict import Denial, VerdictStatus
from foretell.report.changes.change_groups import ChangeGroup, list_shared_changes
from foretell.report.changes.counts import count_artifacts, count_images, list_possible_images
from foretell.report.changes.target_status import describe_inputs, is_partly_unknown
from foretell.report.sections.findings import (
    is_breaking,
    is_failing,
)
from foretell.text.wording import format_count

MAX_NAMES_PER_ROW = 4
"""The maximum number of objects named in one row. The diffs below the table show all."""
MAX_HIGHLIGHTS = 10
MAX_LISTED_TARGETS = 10
"""The maximum number of targets listed for a diff or note. The others are only counted."""
MAX_ROW_MESSAGE_LENGTH = 100
"""The maximum length of a message in a row. The notes show it in full."""

DESTRUCTIVE_ACTIONS = frozenset({Action.DELETE, Action.REPLACE})


# Tables


class Style(StrEnum):
    """How to format a part of a table cell.

    In Markdown, `TEXT` is escaped, `VERBATIM` is written as is, `NAME` is code and `ALERT` is bold.
    A `SENTENCE` is text with code in backticks.
    """

    TEXT = "text"
    VERBATIM = "verbatim"
    NAME = "name"
    ALERT = "alert"
    SENTENCE = "sentence"


class CellPart(NamedTuple):
    """A piece of a cell; `note` follows in parentheses."""

    text: str
    style: Style = Style.TEXT
    note: str = ""

    def __str__(self) -> str:
        return f"{self.text} ({self.note})" if self.note else self.text


class Cell(NamedTuple):
    """A table cell of comma-separated parts.

    `status` sets the cell's color. It's a target's category or a change's action, such as `delete`.
    """

    parts: Sequence[CellPart]
    status: str = ""


R = TypeVar("R")


@dataclass(frozen=True, slots=True)
class Column(Generic[R]):
    """A column of a table and the function that builds its cells."""

    title: str
    cell: Callable[[R], Cell]


def _make_target_details_cell(rollup: TargetRollup) -> Cell:
    """Return a cell that names the target's changed objects, or says why it has no result."""
    changes = list_notable_changes(rollup)
    # The Changes column doesn't count no-ops, so show their tags, such as `moved from x`.
    parts = [
        CellPart(
            change.short_title,
            Style.NAME,
            ", ".join(change.tags if change.action is Action.NO_OP else change.hook_phases),
        )
        for change in changes
    ]
    parts = [*limit_parts(parts, MAX_NAMES_PER_ROW), *_list_alerts(rollup)]
    if is_partly_unknown(rollup):
        parts.append(CellPart("partly unknown"))
    if rollup.target.change:
        parts.append(CellPart(f"{rollup.target.change} target"))
    message = explain_missing_result(rollup).partition("\n")[0] or describe_inputs(rollup)
    if not parts and message:
        parts = [CellPart(_shorten_message(message))]
    return Cell(parts)


def _list_alerts(rollup: TargetRollup) -> list[CellPart]:
    count = count_violations(rollup)
    texts = (
        "will fail" if is_failing(rollup) else "",
        "breaks" if is_breaking(rollup) else "",
        format_count(count, "violation") if count else "",
    )
    return [CellPart(text, Style.ALERT) for text in texts if text]


def _shorten_message(message: str) -> str:
    if len(message) <= MAX_ROW_MESSAGE_LENGTH:
        return message
    return f"{message[: MAX_ROW_MESSAGE_LENGTH - 1].rstrip()}…"


TARGET_COLUMNS: tuple[Column[TargetRollup], ...] = (
    Column("Environment", lambda rollup: Cell([CellPart(rollup.target.environment_name)])),
    Column("Resource", lambda rollup: Cell([CellPart(rollup.target.resource_name)])),
    Column(
        "Changes",
        lambda rollup: Cell(
            [CellPart(describe_changes(rollup), Style.VERBATIM)], classify_target(rollup)
        ),
    ),
    Column("Details", _make_target_details_cell),
)
"""The columns of the table that has a row for each target."""


def list_target_columns(targets: Iterable[TargetRollup]) -> tuple[Column[TargetRollup], ...]:
    """Return `TARGET_COLUMNS`, after a column for the deployment if the targets name theirs."""
    if not any(rollup.deployment for rollup in targets):
        return TARGET_COLUMNS
    return (Column("Deployment", lambda row: Cell([CellPart(row.deployment)])), *TARGET_COLUMNS)


def _make_group_details_cell(group: ChangeGroup) -> Cell:
    """Return a cell with the change group's title and its number of violations."""
    # Without changes or a message, the title would only repeat the Changes column.
    first = group.targets[0]
    has_title = (
        group.category is TargetCategory.CHANGED
        or explain_missing_result(first)
        or describe_inputs(first)
    )
    title = [CellPart(group.title, Style.SENTENCE)] if has_title else []
    return Cell([*title, *_list_alerts(first)])


def _make_group_targets_cell(group: ChangeGroup) -> Cell:
    first, *others = group.targets
    return Cell(
        [CellPart(format_target_name(first), note=f"and {len(others)} more" if others else "")]
    )


GROUP_COLUMNS: tuple[Column[ChangeGroup], ...] = (
    Column("Targets", _make_group_targets_cell),
    Column(
        "Changes",
        lambda group: Cell(
            [CellPart(describe_changes(group.targets[0]), Style.VERBATIM)], group.category
        ),
    ),
    Column("Details", _make_group_details_cell),
)
"""The columns of the table that has a row for each change group."""


class ChangeRow(NamedTuple):
    """A row of the table of changed objects. `name` is unique in the report.

    `other_count` is the number of other objects with a similar change that share this table row.
    `action`, such as `update, import`, is shown instead of the phrase from `describe_action`.
    `anchor` links to the change's diff.
    """

    name: str
    change: ResourceChange
    other_count: int = 0
    action: str = ""
    anchor: str = ""


def _make_notes_cell(row: ChangeRow) -> Cell:
    """Return a cell with the change's summary, and the tags that no other column shows."""
    change = row.change
    is_suppressed = change.is_suppressed and change.action is not Action.NO_OP
    tags = replace(change, is_kept=False, is_suppressed=is_suppressed).tags
    return Cell([CellPart(note) for note in (change.summary, *tags) if note])


def _make_name_cell(row: ChangeRow) -> Cell:
    note = f"and {row.other_count} more" if row.other_count else ""
    return Cell([CellPart(row.name, Style.NAME, note)])


CHANGE_COLUMNS: tuple[Column[ChangeRow], ...] = (
    Column("Object", _make_name_cell),
    Column(
        "Change",
        lambda item: Cell(
            [CellPart(item.action or describe_action(item.change))],
            "kept" if item.change.is_kept or not item.change.is_applied else item.change.action,
        ),
    ),
    Column(
        "Lines",
        lambda item: Cell(
            [CellPart(f"+{item.change.additions} -{item.change.deletions}", Style.VERBATIM)]
        ),
    ),
    Column("Notes", _make_notes_cell),
)
"""The table of a report on one target: a row for each object."""


def format_change_heading(row: ChangeRow) -> str:
    """Return a row on one line: `Deployment/shop/web: modified (labels)`."""
    notes = ", ".join(part.text for part in _make_notes_cell(row).parts)
    return f"{row.name}: {describe_action(row.change)}" + (f" ({notes})" if notes else "")


def describe_action(change: ResourceChange) -> str:
    """Return the action as a phrase, such as `deleted`."""
    if change.action is Action.DELETE and change.is_kept:
        return "removed, kept in the cluster"
    if change.action is Action.DELETE and not change.is_applied:
        return "removed"
    if change.action is Action.NO_OP and change.result_kind == PLAN_KIND:
        return "removed from state, object is kept" if change.is_forgotten else "other change"
    if change.action is Action.NO_OP:
        return "only suppressed changes" if change.is_suppressed else "no change"
    return PAST_TENSE[change.action]


def count_violations(rollup: TargetRollup) -> int:
    """Return the number of denials for a target, without those that stand for findings."""
    return sum(count_denials(verdict) for verdict in rollup.verdicts if not verdict.is_finding)


def list_notable_changes(rollup: TargetRollup) -> list[ResourceChange]:
    """Return the changes to list in a target's table row, the most dangerous first.

    Changes such as Terraform outputs and moves are listed only if no object changes. Return [] for
    an errored target, because its row shows the error message instead.
    """
    if rollup.status is Status.ERRORED and rollup.message:
        return []
    object_changes = [
        change
        for change in rollup.resources
        if change.action is not Action.NO_OP or change.is_forgotten
    ]
    if object_changes or not rollup.has_changes:
        return sorted(object_changes, key=rank_by_risk)
    return [change for change in rollup.resources if change.diff]


def make_change_rows(changes: Iterable[ResourceChange]) -> list[ChangeRow]:
    """Return a uniquely named table row for each change, the most dangerous first."""
    ordered = sorted(changes, key=rank_by_risk)
    title_counts = Counter(change.title for change in ordered)
    rows = []
    for change in ordered:
        name = change.title
        if title_counts[name] > 1:
            name += f" ({', '.join(change.hook_phases) or change.api_version})"
        rows.append(ChangeRow(name, change))
    return rows


_MAX_UNMERGED_ROWS = 9
"""If more objects than this change in the same way, they share one row."""
_MINOR_SUMMARIES = {
    Impact.SCHEMA: "only schemas",
    Impact.HOOK: "tests and hooks",
    Impact.METADATA: "only labels and annotations",
}


def list_table_rows(changes: Iterable[ResourceChange]) -> list[ChangeRow]:
    """Return the rows of the table of objects, the most dangerous first.

    If more than `_MAX_UNMERGED_ROWS` objects get the same update, they share one row. Updates with
    a minor impact (schema, hook or metadata) are grouped by impact, even if their diffs differ.
    """
    groups: dict[Hashable, list[ChangeRow]] = {}
    for row in make_change_rows(changes):
        change, impact = row.change, get_impact(row.change)
        key: Hashable = row.name
        if change.action is Action.MODIFY and impact in _MINOR_SUMMARIES:
            key = (impact, change.is_applied)
        elif change.action is Action.MODIFY:
            key = (change.kind, change.tags, change.content_key)
        groups.setdefault(key, []).append(row)
    return [
        row
        for rows in groups.values()
        for row in (rows if len(rows) <= _MAX_UNMERGED_ROWS else [_merge_rows(rows)])
    ]


def _merge_rows(rows: Sequence[ChangeRow]) -> ChangeRow:
    """Return one row for similar changes, with the first one's name and the total line counts."""
    first = rows[0]
    minor_summary = _MINOR_SUMMARIES.get(get_impact(first.change))
    change = replace(
        first.change,
        additions=sum(row.change.additions for row in rows),
        deletions=sum(row.change.deletions for row in rows),
        summary=minor_summary or first.change.summary,
    )
    if minor_summary:  # the other objects may have other tags
        change = replace(change, notes=(), hook_phases=(), is_suppressed=False)
    return ChangeRow(first.name, change, len(rows) - 1)


# Highlights


def list_highlights(
    groups: Sequence[ChangeGroup], charts: Counter[str] | None = None
) -> dict[str, list[CellPart]]:
    """Return the replaced objects and the new images for the top of a report, by list title.

    `charts`, from `count_charts`, and the OCI artifacts follow the images.
    """
    replaced = (
        CellPart(change.title, Style.NAME, ", ".join(change.tags))
        for change in sorted(
            (item.change for item in list_shared_changes(groups)), key=rank_by_risk
        )
        if change.action is Action.REPLACE
    )
    has_one_target = sum(len(group.targets) for group in groups) == 1

    def list_versions(counts: Counter[str]) -> list[CellPart]:
        return [
            CellPart(text, Style.NAME, "" if has_one_target else format_count(count, "target"))
            for text, count in counts.most_common()
        ]

    images = count_images(groups)
    possible_images = [
        CellPart(image, Style.NAME, "in a changed input")
        for image in list_possible_images(groups)
        if image not in images
    ]
    lists = {
        "Replaced": list(dict.fromkeys(replaced)),
        "Images": [*list_versions(images), *possible_images],
        "Charts": list_versions(charts or Counter()),
        "OCI artifacts": [] if charts is None else list_versions(count_artifacts(groups)),
    }
    return {title: limit_parts(parts, MAX_HIGHLIGHTS) for title, parts in lists.items() if parts}


def limit_parts(parts: list[CellPart], limit: int) -> list[CellPart]:
    """Return the first `limit` parts, and one that counts the others."""
    omitted = len(parts) - limit
    return (
        [*parts[:limit], CellPart(f"and {omitted} more", Style.VERBATIM)] if omitted > 0 else parts
    )


# What rules say


class RuleNote(NamedTuple):
    """What the rule `subject` says. `severity` is `denied`, `errored` or `warning`."""

    subject: str
    message: str
    severity: str


def find_denials(rollup: TargetRollup) -> Iterator[RuleNote]:
    """Yield each reason for which a rule denies the target."""
    for verdict in rollup.verdicts:
        if verdict.status is VerdictStatus.DENIED and not verdict.is_finding:
            note = format_denial_note(verdict)
            suffix = f" ({note})" if note else ""
            severity = "denied" if verdict.blocks else "warning"
            for denial in verdict.denials or (Denial("no reason given"),):
                yield RuleNote(verdict.rule, denial.message + suffix, severity)


def find_errored_rules(rollup: TargetRollup) -> Iterator[RuleNote]:
    """Yield the rules that failed to evaluate."""
    for verdict in rollup.verdicts:
        if verdict.status is VerdictStatus.ERRORED:
            yield RuleNote(verdict.rule, verdict.message, "errored")


def find_warnings(rollup: TargetRollup) -> Iterator[RuleNote]:
    """Yield the warnings of rules."""
    for verdict in rollup.verdicts:
        for warning in verdict.warnings:
            yield RuleNote(verdict.rule, warning, "warning")
