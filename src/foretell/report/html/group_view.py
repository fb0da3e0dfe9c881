"""Build the view model of the dialog that shows diffs on a plan's page.

A change group's dialog shows the diffs of one of its targets. It shows one kind of result at a
time, such as `manifest` or Helm `values`. Here, "kind" never means a Kubernetes kind.

The templates `plan/group.html` and, in `server/web/`, `plan/dialog.html` read these attributes.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import NamedTuple

from foretell.model.change import ResourceChange
from foretell.model.impact import DENIAL_RANK, MINOR_RANK, rank_by_risk
from foretell.model.rollup import aggregate_has_changes
from foretell.model.summary import LineCounts
from foretell.model.versions import NewVersions
from foretell.report.changes.change_groups import SharedChange
from foretell.report.changes.sentences import format_predicate, list_facts, name_object
from foretell.report.changes.updates import find_new_versions
from foretell.report.diffs.hunks import list_hunks, sort_hunks
from foretell.report.diffs.versions import (
    CollapsedChange,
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


class GroupView:
    """The dialog for one target.

    Attributes:
        kinds: The totals for each kind of result.
        kind: The selected kind, or "" if the target has no results.
        objects: All of the target's changed objects.
        diffs: The changed objects of the selected kind.
    """

    def __init__(self, plan: TargetsView, target: TargetRow, query: Query) -> None:
        self.target = target
        self.kinds = {kind: _summarize_result_kind(target, kind) for kind in target.kinds}
        self.objects = list_objects(plan, target)
        for view in self.objects:
            # `Query.link` escapes invisible characters, so compare the escaped names.
            view.is_selected = escape_invisible(view.change.title) == query.object

        self.kind = self._choose_kind(query)
        self.diffs = [view for view in self.objects if view.kind == self.kind]
        _limit_preloading(self.diffs)

    def _choose_kind(self, query: Query) -> str:
        """Prefer the requested kind, then the selected object's, then the first object's."""
        for kind in self.kinds:
            if escape_invisible(kind) == query.kind:
                return kind
        for view in self.objects:
            if view.is_selected:
                return view.kind
        if self.objects:
            return self.objects[0].kind
        return next(iter(self.kinds), "")


class KindSummary(NamedTuple):
    """The totals of a target's results of one kind.

    Attributes:
        has_changes: None if unknown.
        other_diff: A difference that doesn't count as a change, such as an Argo CD Application
            that only gets a new revision.
    """

    lines: LineCounts
    has_changes: bool | None
    other_diff: str


class Hunks(NamedTuple):
    """An object's diff, split into visible and collapsed hunks.

    Attributes:
        collapsed: Hunks by their caption, such as "2 other lines only swap 1.0.0 for 1.1.0."
        bumps_if_version_only: The old and new versions. Empty if anything else changes.
    """

    visible: str
    collapsed: dict[str, str]
    bumps_if_version_only: list[VersionBump]


@dataclass
class ObjectView:
    """The diff of one object on one target.

    Attributes:
        shared_change: The change across all targets that get it.
        change: This target's copy, whose namespace and context lines may differ from the others.
        versions: The image and chart updates of the whole plan.
        is_preloaded: If False, the dialog shows a link in place of the diff.
    """

    shared_change: SharedChange
    change: ResourceChange
    kind: str
    versions: NewVersions
    is_selected: bool = False
    is_preloaded: bool = True

    @cached_property
    def hunks(self) -> Hunks:
        """The diff, with version-only hunks collapsed unless the change is dangerous."""
        if not list_hunks(self.change) or not self.change.is_object_update:
            return Hunks(self.change.diff, collapsed={}, bumps_if_version_only=[])

        if rank_by_risk(self.change) <= DENIAL_RANK:  # at least as dangerous as a policy denial
            shortened = CollapsedChange.in_full(self.change)
        else:
            shortened = collapse_version_bumps(self.change, self.versions)
        visible_diff, _ = sort_hunks(shortened.change)

        collapsed = {}
        if shortened.removed_hunks:
            caption = " ".join(describe_version_bumps(shortened.collapsed_lines))
            collapsed[caption] = shortened.removed_hunks

        bumps = []
        if shortened.changes_only_versions:
            bumps = list(shortened.shown_lines + shortened.collapsed_lines)
        return Hunks(visible_diff, collapsed, bumps)

    @cached_property
    def description(self) -> str:
        """The change in words, as in the table of changes, but without the object's name."""
        facts = list_facts(self.change, name_object(self.change), find_new_versions([self.change]))
        return ", and ".join(format_predicate(fact.predicate) for fact in facts)

    @property
    def is_minor(self) -> bool:
        """Whether only versions, labels, hooks or schemas change."""
        return rank_by_risk(self.change) >= MINOR_RANK or bool(self.hunks.bumps_if_version_only)


def find_inline_diff(plan: TargetsView) -> GroupView | None:
    """Return the view of the plan's only change group, if its diffs are short enough to inline."""
    changed = [row for row in plan.groups if DisplayStatus.CHANGED in row.statuses]
    if plan.is_computing or len(changed) != 1:
        return None

    (row,) = changed
    line_count = sum(entry.change.diff.count("\n") for entry in row.group.changes)
    if not 0 < line_count <= MAX_INLINE_LINES:
        return None
    return GroupView(plan, row.targets[0], Query())


def list_objects(plan: TargetsView, target: TargetRow) -> list[ObjectView]:
    """Return a target's diffs, minor ones last."""
    objects = []
    for shared_change in target.group_row.group.changes:
        change, kind = shared_change.variants[target.id]
        objects.append(ObjectView(shared_change, change, get_kind_label(kind), plan.versions))
    return sorted(objects, key=lambda view: view.is_minor)


def _limit_preloading(views: Sequence[ObjectView]) -> None:
    """Clear `is_preloaded` on the diffs that don't fit in `MAX_PRELOADED_LINES`."""
    lines_left = MAX_PRELOADED_LINES
    for view in views[1:]:
        line_count = view.change.diff.count("\n")
        if line_count <= lines_left:
            lines_left -= line_count
        elif not view.is_selected:
            view.is_preloaded = False


def _summarize_result_kind(target: TargetRow, kind: str) -> KindSummary:
    results = [result for result in target.rollup.results if get_kind_label(result.kind) == kind]
    has_changes = aggregate_has_changes(result.has_changes for result in results)
    diffs = [result.diff or "" for result in results if result.is_only_information]
    return KindSummary(sum_lines(results), has_changes, "".join(filter(has_hunks, diffs)))
