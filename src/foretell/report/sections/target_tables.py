"""The tables that list a plan's targets.

`TARGET_COLUMNS` has a row for each target, whose results are combined in a `TargetRollup`. Large
plans use `GROUP_COLUMNS`, with a row for each change group. A column that you add here appears in
every output format that shows the table.
"""

from collections.abc import Container, Sequence
from functools import partial

from foretell.model.invocation import Status
from foretell.model.results.change import Action, ResourceChange
from foretell.model.results.impact import rank_by_risk
from foretell.model.status.rollup import TargetRollup
from foretell.model.status.summary import TargetCategory, classify_target, count_denials
from foretell.model.status.summary_text import (
    describe_changes,
    explain_missing_result,
    format_target_name,
    select_namesakes,
)
from foretell.report.changes.change_groups import ChangeGroup
from foretell.report.changes.target_status import (
    describe_inputs,
    is_breaking,
    is_failing,
    is_partly_unknown,
)
from foretell.report.sections.cells import Cell, CellPart, Column, Style, limit_parts
from foretell.text.wording import fit_text, format_count

_MAX_NAMES_PER_ROW = 4
"""The maximum number of objects named in one row. The diffs below the table show all."""
_MAX_MESSAGE_LENGTH = 120
"""The maximum length of a message in a row. The alerts above the table show more of it."""

# One row for each target


def list_target_columns(targets: Sequence[TargetRollup]) -> tuple[Column[TargetRollup], ...]:
    """Return `TARGET_COLUMNS`, preceded by a Deployment column if any target has a value for it.

    Resources that no column tells apart get their identifier appended.
    """
    namesake_ids = {rollup.target.id for rollup in select_namesakes(targets)}
    resource = Column("Resource", partial(_make_resource_cell, namesake_ids=namesake_ids))
    columns = tuple(resource if one.title == resource.title else one for one in TARGET_COLUMNS)

    if not any(rollup.deployment for rollup in targets):
        return columns
    return (Column("Deployment", lambda row: Cell([CellPart(row.deployment)])), *columns)


def _make_resource_cell(rollup: TargetRollup, namesake_ids: Container[str] = ()) -> Cell:
    target = rollup.target
    suffix = f" ({target.resource_identifier})" if target.id in namesake_ids else ""
    return Cell([CellPart(target.resource_name + suffix)])


def _make_target_changes_cell(rollup: TargetRollup) -> Cell:
    return Cell([CellPart(describe_changes(rollup), Style.VERBATIM)], classify_target(rollup))


def _make_target_details_cell(rollup: TargetRollup) -> Cell:
    objects = [_make_object_part(change) for change in list_notable_changes(rollup)]
    parts = [*limit_parts(objects, _MAX_NAMES_PER_ROW), *_list_problems(rollup)]
    if is_partly_unknown(rollup):
        parts.append(CellPart("partly unknown"))
    if rollup.target.change:  # "new" or "removed"
        parts.append(CellPart(f"{rollup.target.change} target"))

    message = explain_missing_result(rollup) or describe_inputs(rollup)
    if not parts and message:
        parts = [CellPart(fit_text(" ".join(message.split()), _MAX_MESSAGE_LENGTH))]
    return Cell(parts)


TARGET_COLUMNS: tuple[Column[TargetRollup], ...] = (
    Column("Environment", lambda rollup: Cell([CellPart(rollup.target.environment_name)])),
    Column("Resource", _make_resource_cell),
    Column("Changes", _make_target_changes_cell),
    Column("Details", _make_target_details_cell),
)

# One row for each change group


def _make_group_targets_cell(group: ChangeGroup) -> Cell:
    first, *others = group.targets
    note = f"and {len(others)} more" if others else ""
    return Cell([CellPart(format_target_name(first), note=note)])


def _make_group_details_cell(group: ChangeGroup) -> Cell:
    # Without changes or a message, the title would only repeat the Changes column.
    first = group.targets[0]
    has_title = (
        group.category is TargetCategory.CHANGED
        or explain_missing_result(first)
        or describe_inputs(first)
    )
    title = [CellPart(group.title, Style.SENTENCE)] if has_title else []
    return Cell([*title, *_list_problems(first)])


GROUP_COLUMNS: tuple[Column[ChangeGroup], ...] = (
    Column("Targets", _make_group_targets_cell),
    Column("Changes", lambda group: _make_target_changes_cell(group.targets[0])),
    Column("Details", _make_group_details_cell),
)

# The contents of the Details column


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


def _make_object_part(change: ResourceChange) -> CellPart:
    # The Changes column doesn't count no-ops, so show their tags, such as `moved from x`.
    notes = change.tags if change.action is Action.NO_OP else change.hook_phases
    return CellPart(change.short_title, Style.NAME, ", ".join(notes))


def _list_problems(rollup: TargetRollup) -> list[CellPart]:
    problems = []
    if is_failing(rollup):
        problems.append("will fail")
    if is_breaking(rollup):
        problems.append("breaks")
    if count := count_violations(rollup):
        problems.append(format_count(count, "violation"))
    return [CellPart(problem, Style.ALERT) for problem in problems]


def count_violations(rollup: TargetRollup) -> int:
    """Count the denials by policy rules. Findings of the built-in checks don't count."""
    return sum(count_denials(verdict) for verdict in rollup.verdicts if not verdict.is_finding)
