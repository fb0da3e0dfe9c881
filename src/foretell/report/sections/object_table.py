"""The table of one target's changed objects, as in `foretell diff`.

    Object               Change    Lines   Notes
    Deployment/shop/web  modified  +1 -1   replicas 2 → 3

A column that you add to `CHANGE_COLUMNS` appears in the terminal, in Markdown and in HTML.
"""

from collections import Counter
from collections.abc import Hashable, Iterable, Sequence
from typing import NamedTuple

from foretell.frozen import replace
from foretell.model.results.change import Action, Impact, ResourceChange
from foretell.model.results.change_summary import PAST_TENSE
from foretell.model.results.impact import get_impact, rank_by_risk
from foretell.model.results.result import PLAN_KIND
from foretell.report.sections.cells import Cell, CellPart, Column, Style

DESTRUCTIVE_ACTIONS = frozenset({Action.DELETE, Action.REPLACE})
_MAX_UNMERGED_ROWS = 9
"""If more objects than this change in the same way, they share one row."""
_MINOR_SUMMARIES = {
    Impact.SCHEMA: "only schemas",
    Impact.HOOK: "tests and hooks",
    Impact.METADATA: "only labels and annotations",
}


class ChangeRow(NamedTuple):
    """A row of the table of changed objects.

    Attributes:
        name: The object's title, made unique within the report.
        other_count: The number of other objects that were merged into this row.
        action: Overrides the phrase from `describe_action`, as in `update, import`.
        anchor: The link target of the change's diff.
    """

    name: str
    change: ResourceChange
    other_count: int = 0
    action: str = ""
    anchor: str = ""


def list_table_rows(changes: Iterable[ResourceChange]) -> list[ChangeRow]:
    """Return the rows, the most dangerous first. Many similar updates are merged into one row."""
    rows_by_key: dict[Hashable, list[ChangeRow]] = {}
    for row in make_change_rows(changes):
        rows_by_key.setdefault(_make_merge_key(row), []).append(row)

    rows = []
    for similar_rows in rows_by_key.values():
        if len(similar_rows) > _MAX_UNMERGED_ROWS:
            rows.append(_merge_rows(similar_rows))
        else:
            rows.extend(similar_rows)
    return rows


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


def _make_merge_key(row: ChangeRow) -> Hashable:
    """Return a key that is equal for rows that may be merged. Only updates are merged."""
    change = row.change
    if change.action is not Action.MODIFY:
        return row.name  # unique, so the row stays separate

    impact = get_impact(change)
    if impact in _MINOR_SUMMARIES:  # minor updates are merged even if their diffs differ
        return impact, change.is_applied
    return change.kind, change.tags, change.content_key


def _merge_rows(rows: Sequence[ChangeRow]) -> ChangeRow:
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
    return ChangeRow(first.name, change, other_count=len(rows) - 1)


def format_change_heading(row: ChangeRow) -> str:
    """Return a row on one line: `Deployment/shop/web: modified (labels)`."""
    notes = ", ".join(part.text for part in _make_notes_cell(row).parts)
    return f"{row.name}: {describe_action(row.change)}" + (f" ({notes})" if notes else "")


def describe_action(change: ResourceChange) -> str:
    """Return the action as a phrase, such as `deleted`. Special cases precede the plain action."""
    if change.action is Action.DELETE and change.is_kept:
        return "removed, kept in the cluster"
    if change.action is Action.DELETE and not change.is_applied:
        return "removed"
    if change.action is Action.NO_OP and change.result_kind == PLAN_KIND:  # Terraform
        return "removed from state, object is kept" if change.is_forgotten else "other change"
    if change.action is Action.NO_OP:
        return "only suppressed changes" if change.is_suppressed else "no change"
    return PAST_TENSE[change.action]


def _make_name_cell(row: ChangeRow) -> Cell:
    note = f"and {row.other_count} more" if row.other_count else ""
    return Cell([CellPart(row.name, Style.NAME, note)])


def _make_action_cell(row: ChangeRow) -> Cell:
    change = row.change
    status = "kept" if change.is_kept or not change.is_applied else change.action
    return Cell([CellPart(row.action or describe_action(change))], status)


def _make_lines_cell(row: ChangeRow) -> Cell:
    return Cell([CellPart(f"+{row.change.additions} -{row.change.deletions}", Style.VERBATIM)])


def _make_notes_cell(row: ChangeRow) -> Cell:
    """Return a cell with the change's summary, and the tags that no other column shows."""
    change = row.change
    # `tags` is computed from the flags. Clear those that `describe_action` already covers.
    is_suppressed = change.is_suppressed and change.action is not Action.NO_OP
    tags = replace(change, is_kept=False, is_suppressed=is_suppressed).tags
    return Cell([CellPart(note) for note in (change.summary, *tags) if note])


CHANGE_COLUMNS: tuple[Column[ChangeRow], ...] = (
    Column("Object", _make_name_cell),
    Column("Change", _make_action_cell),
    Column("Lines", _make_lines_cell),
    Column("Notes", _make_notes_cell),
)
