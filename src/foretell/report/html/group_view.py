"""Build the view model of the dialog that shows one target's diffs on a plan's page."""

from dataclasses import dataclass
from functools import cached_property
from typing import NamedTuple

from foretell.model.impact import DENIAL_RANK, MINOR_RANK, rank_by_risk
from foretell.model.result import ResourceChange
from foretell.model.rollup import aggregate_has_changes
from foretell.model.summary import LineCounts
from foretell.model.versions import NewVersions
from foretell.report.changes.change_groups import SharedChange
from foretell.report.changes.sentences import format_predicate, list_facts, name_object
from foretell.report.changes.updates import find_new_versions
from foretell.report.diffs.hunks import list_hunks, sort_hunks
from foretell.report.diffs.versions import (
    VersionBump,
    collapse_version_bumps,
    describe_version_bumps,
)
from foretell.report.html.plan_rows import TargetRow, get_kind_label, sum_lines
from foretell.report.html.plan_view import TargetsView
from foretell.report.html.query import Query
from foretell.report.sections.headline.model import DisplayStatus
from foretell.text.diff.hunks import has_hunks
from foretell.text.invisible import escape_invisible

MAX_PRELOADED_LINES = 5_000
"""How many diff lines the dialog includes when it opens. Diffs that don't fit load on demand.

The diffs of the first object and of the selected object are always included.
"""
MAX_INLINE_LINES = 60
"""The longest diff that a plan's page shows without the dialog."""


class Hunks(NamedTuple):
    """An object's diff, split into visible and collapsed hunks.

    `collapsed` maps a caption, such as "2 other lines only swap 1.0.0 for 1.1.0.", to its hunks.
    `bumps_if_version_only` has the old and new versions, or is empty if anything else changes.
    """

    visible: str
    collapsed: dict[str, str]
    bumps_if_version_only: list[VersionBump]


class KindSummary(NamedTuple):
    """The totals of a target's results of one kind, such as `manifest` or `values`.

    `other_diff` shows a difference that doesn't count as a change.
    """

    lines: LineCounts
    has_changes: bool | None
    other_diff: str


@dataclass
class ObjectView:
    """The diff of one object on one target.

    If `is_preloaded` is False, the dialog shows a link in place of the diff.
    """

    shared_change: SharedChange
    change: ResourceChange
    kind: str
    versions: NewVersions
    is_selected: bool = False
    is_preloaded: bool = True

    @cached_property
    def hunks(self) -> Hunks:
        """Collapse the hunks that only bump versions."""
        change = self.change
        hunks = list_hunks(change)
        if not hunks or not change.is_object_update:
            return Hunks(change.diff, {}, [])
        is_dangerous = rank_by_risk(change) <= DENIAL_RANK
        result = collapse_version_bumps(change, None if is_dangerous else self.versions)
        visible = {hunk.text for hunk in list_hunks(result.change)}
        collapsed = {}
        if bump_hunks := [hunk.text for hunk in hunks if hunk.text not in visible]:
            caption = " ".join(describe_version_bumps(result.collapsed_lines))
            collapsed[caption] = "".join(bump_hunks)
        bumps = (
            list(result.shown_lines + result.collapsed_lines)
            if result.changes_only_versions
            else []
        )
        diff, _ = sort_hunks(result.change)
        return Hunks(diff, collapsed, bumps)

    @cached_property
    def description(self) -> str:
        """What happens to the object, as the table says it."""
        facts = list_facts(self.change, name_object(self.change), find_new_versions([self.change]))
        return ", and ".join(format_predicate(fact.predicate) for fact in facts)

    @property
    def is_minor(self) -> bool:
        """Whether only versions, labels, hooks or schemas change."""
        return rank_by_risk(self.change) >= MINOR_RANK or bool(self.hunks.bumps_if_version_only)


class GroupView:
    """The dialog for one target. It shows one kind of result at a time, such as `manifest`.

    `objects` has all the target's changes. `diffs` has only the changes of the selected `kind`.
    """

    def __init__(self, plan: TargetsView, target: TargetRow, query: Query) -> None:
        self.target = target
        self.kinds = {kind: _summarize_result_kind(target, kind) for kind in target.kinds}
        self.objects = list_objects(plan, target)
        for diff in self.objects:
            diff.is_selected = escape_invisible(diff.change.title) == query.object
        preferred_kinds = (
            *(kind for kind in self.kinds if escape_invisible(kind) == query.kind),
            *(diff.kind for diff in self.objects if diff.is_selected),
            *(diff.kind for diff in self.objects),
            *self.kinds,
        )
        self.kind = next(iter(preferred_kinds), "")
        self.diffs = [diff for diff in self.objects if diff.kind == self.kind]
        lines_left = MAX_PRELOADED_LINES
        for diff in self.diffs[1:]:
            line_count = diff.change.diff.count("\n")
            diff.is_preloaded = diff.is_selected or line_count <= lines_left
            if line_count <= lines_left:
                lines_left -= line_count


def find_inline_diff(plan: TargetsView) -> GroupView | None:
    """Return the view of the plan's only change group, if its diffs are short enough to inline."""
    changed = [row for row in plan.groups if DisplayStatus.CHANGED in row.statuses]
    if plan.is_computing or len(changed) != 1:
        return None

    (group,) = changed
    line_count = sum(entry.change.diff.count("\n") for entry in group.group.changes)
    if not 0 < line_count <= MAX_INLINE_LINES:
        return None
    return GroupView(plan, group.targets[0], Query())


def _summarize_result_kind(target: TargetRow, kind: str) -> KindSummary:
    """Return the line counts of a target's results of one kind, and whether they have changes."""
    results = [result for result in target.rollup.results if get_kind_label(result.kind) == kind]
    has_changes = aggregate_has_changes(result.has_changes for result in results)
    diffs = [result.diff or "" for result in results if result.is_only_information]
    return KindSummary(sum_lines(results), has_changes, "".join(filter(has_hunks, diffs)))


def list_objects(plan: TargetsView, target: TargetRow) -> list[ObjectView]:
    """Return a target's diffs, minor ones last."""
    group, rollup = target.group_row.group, target.rollup
    # Take each change's kind from its result, because agents may leave `change.result_kind` empty.
    kinds = {id(change): result.kind for result in rollup.results for change in result.resources}
    objects = []
    for shared_change in group.changes:
        variants = zip(shared_change.targets, shared_change.variants, strict=True)
        change = next(variant for other_rollup, variant in variants if other_rollup is rollup)
        kind = get_kind_label(kinds.get(id(change), change.result_kind))
        objects.append(ObjectView(shared_change, change, kind, plan.versions))
    return sorted(objects, key=lambda diff: diff.is_minor)
