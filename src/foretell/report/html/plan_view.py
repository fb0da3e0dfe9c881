"""Build the view model of a plan: rows of change groups, targets and objects, and their filters."""

from collections import Counter
from collections.abc import Callable, Container, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from typing import NamedTuple
from urllib.parse import urlencode

from foretell.model.commit import CommitReport
from foretell.model.impact import is_destructive, rank_by_risk, scales_to_zero
from foretell.model.plan import PlanStatus
from foretell.model.result import KindChanges, ResourceChange
from foretell.model.rollup import TargetRollup
from foretell.model.summary import (
    LineCounts,
    PlanReport,
    TargetCategory,
    build_selector,
    format_target_names,
)
from foretell.model.versions import NewVersions
from foretell.report.changes.change_groups import (
    MANY_TARGETS,
    UNDEPLOYED,
    ChangeGroup,
    group_by_changes,
    list_shared_changes,
)
from foretell.report.changes.destinations import Destinations
from foretell.report.changes.target_status import is_blocked
from foretell.report.changes.updates import find_new_versions
from foretell.report.layout import ReportLayout
from foretell.report.sections.alerts import list_alerts
from foretell.report.sections.cells import Cell
from foretell.report.sections.findings import FindingLine, changes_immutable_field, is_breaking
from foretell.report.sections.headline.model import DisplayStatus
from foretell.report.sections.object_table import ChangeRow, describe_action
from foretell.report.sections.preexisting import list_preexisting_facts
from foretell.text.invisible import escape_invisible
from foretell.text.stages import rank_rollout

_MAX_TARGETS_IN_MAP = 2000
NEW = "new"
"""The filter for targets whose result has changed since the pull request's previous push."""


class Query(NamedTuple):
    """The query string of a plan's page.

    - `show` filters the targets. It's a status, such as `blocked`, or `new`.
    - `q` is the search text.
    - `group` is a target's id. The dialog opens with that target's change group.
    - `object` is the title of the change that is selected in the dialog.
    - `layout` is `split` for side-by-side diffs, and "" for unified diffs.
    - `page` is the number of the page of a long table.
    """

    view: str = ""
    show: str = ""
    environment: str = ""
    q: str = ""
    group: str = ""
    kind: str = ""
    object: str = ""
    layout: str = ""
    page: str = ""

    @classmethod
    def parse(cls, parameters: Mapping[str, str]) -> "Query":
        """Return the query. Unknown parameters are ignored."""
        return cls(*(parameters.get(name, "") for name in cls._fields))

    def link(self, **params: str) -> str:
        """Return a relative link to this page, with `params` set in the query string.

        The link keeps the view and the filters. It closes the dialog, unless `params` has `group`.
        """
        values = self._asdict() | {"group": "", "kind": "", "object": ""} | params
        if params.keys() & {"view", "show", "environment", "q"}:
            values["page"] = ""
        pairs = [(name, escape_invisible(value)) for name, value in values.items() if value]
        return f"?{urlencode(pairs, safe='/')}"


@dataclass(eq=False)
class GroupRow:
    """A change group and the rows of its targets."""

    group: ChangeGroup
    targets: list["TargetRow"] = field(default_factory=list)

    @property
    def title(self) -> str:
        """What happens to its targets, with code in backticks."""
        first = self.group.targets[0]
        if first.is_undeployed and first.has_changes:
            return f"{UNDEPLOYED}: {self.group.title}"
        return self.group.title

    @cached_property
    def statuses(self) -> list[DisplayStatus]:
        """All statuses that apply, such as blocked or changed, the worst first."""
        target = self.group.targets[0]
        if target.is_undeployed and target.has_changes:
            return [DisplayStatus.UNDEPLOYED]

        has_status = {
            DisplayStatus.BLOCKED: is_blocked(target),
            DisplayStatus.DELETES: is_breaking(target)
            or any(is_destructive(change) or scales_to_zero(change) for change in target.resources),
            DisplayStatus.IMMUTABLE: changes_immutable_field(target),
            DisplayStatus(self.group.category): True,
        }
        return [status for status in DisplayStatus if has_status.get(status)]

    @property
    def count_by_environment(self) -> Counter[str]:
        """The number of its targets in each environment, in rollout order."""
        return Counter(row.environment for row in self.targets)

    @property
    def icon(self) -> DisplayStatus:
        """The CSS class of the icon."""
        return self.statuses[0]

    @cached_property
    def alerts(self) -> list[FindingLine]:
        """The findings, denials, errors and diagnostics of its targets, for the dialog."""
        first = self.group.targets[:1]
        return list_alerts(first, Destinations(first))

    @cached_property
    def preexisting_facts(self) -> list[str]:
        """What would be true of its targets without this change."""
        return list_preexisting_facts(self.group.targets)

    @cached_property
    def search_text(self) -> str:
        """The text to search in: title, objects and rule messages, in lowercase."""
        objects = (entry.change.short_title for entry in self.group.changes)
        return " ".join([self.title, *objects, *map(str, self.alerts)]).casefold()


@dataclass(eq=False)
class TargetRow:
    """A target on a plan's page.

    `is_new` means that the target's result has changed since the pull request's previous push.
    """

    rollup: TargetRollup
    name: str
    group_row: GroupRow
    is_new: bool

    def __post_init__(self) -> None:
        self.id = self.rollup.target.id
        self.environment = self.rollup.target.environment_name
        # Discovery often gives a deployment, its environment and its resource the same name.
        names = list(dict.fromkeys(self.name.split(" / ")))
        self.name = " / ".join(names)
        self.resource = " / ".join(name for name in names if name != self.environment) or self.name
        self.lines = sum_lines(self.rollup.results)
        self.kinds = list(
            dict.fromkeys(get_kind_label(result.kind) for result in self.rollup.results)
        )
        self.filters = [*self.group_row.statuses, *([NEW] if self.is_new else [])]
        """The values of `Query.show` that match this target."""

    @property
    def seconds(self) -> float:
        """The duration of the target's slowest invocation, or 0 if it's unknown."""
        durations = (
            invocation.seconds or sum(phase.seconds for phase in invocation.evidence.phases)
            for invocation in self.rollup.target.invocations
        )
        return max(durations, default=0)

    @cached_property
    def _searchable_names(self) -> str:
        """The names of the target, and of the policies and rules that ran on it, in lowercase."""
        rules = (f"{verdict.policy} {verdict.rule}" for verdict in self.rollup.verdicts)
        return " ".join([self.name, self.rollup.target.ref, *rules]).casefold()

    def matches(self, query: Query, search_text: str) -> bool:
        """Return whether the target matches the query's filters and search.

        Each search word must occur in `search_text`, or in the name of the target or of one of its
        policies or rules.
        """
        names = self._searchable_names
        return (
            query.show in ("", *self.filters)
            and query.environment in ("", escape_invisible(self.environment))
            and all(word in names or word in search_text for word in query.q.casefold().split())
        )


class Variant(NamedTuple):
    """One way in which an object changes. `target` is the first target that gets this change."""

    target: TargetRow
    change: ResourceChange
    target_count: int


class ObjectRow(NamedTuple):
    """A row of the Objects view: one object across all targets.

    `count_by_environment` counts the targets on which the object changes. `variants` has an entry
    for each distinct change, such as 2 → 3 replicas here and 2 → 5 elsewhere.
    """

    change: ResourceChange
    count_by_environment: Counter[str]
    variants: list[Variant]

    def merge_cells(self, make_cell: Callable[[ChangeRow], Cell]) -> Cell:
        """Return one cell with the distinct values of all variants."""
        cells = [make_cell(ChangeRow(change.title, change)) for _, change, _ in self.variants]
        parts = dict.fromkeys(part for cell in cells for part in cell.parts)
        return Cell(list(parts), cells[0].status)


class TargetsView:
    """A page's change groups, targets and objects.

    Unaffected targets lose their table row when a plan ends.

    `new_ids` are the targets whose result has changed since the pull request's previous push.
    """

    def __init__(self, report: CommitReport, new_ids: Container[str] = ()) -> None:
        targets = sorted(
            report.targets, key=lambda rollup: rank_rollout(rollup.target.environment_name)
        )
        self.layout = ReportLayout(report)
        self.is_computing = report.is_computing
        self.headline = self.layout.headline
        if self.is_computing:
            groups = group_by_changes(targets)
        else:
            groups = (*self.layout.groups, *self.layout.undeployed)
        self._changes = list_shared_changes(groups)
        self.groups = sorted(
            map(GroupRow, groups), key=lambda row: _CATEGORY_ORDER.index(row.group.category)
        )
        self.group_count = sum(group.category is TargetCategory.CHANGED for group in groups)
        self.targets = _make_target_rows(targets, self.groups, new_ids)
        rows = self.targets.values()
        self.count_by_filter = Counter(name for row in rows for name in row.filters)
        """The number of targets that match each value of `Query.show`."""
        self.has_map = 1 < len(rows) <= _MAX_TARGETS_IN_MAP
        self.count_by_environment = Counter(row.environment for row in rows)

    @cached_property
    def versions(self) -> NewVersions:
        """The old and new versions of the images and charts that this plan updates."""
        return find_new_versions(shared_change.change for shared_change in self._changes)

    @cached_property
    def object_count(self) -> int:
        """The number of rows in the Objects view if no filter is set."""
        return len({_make_object_key(shared_change.change) for shared_change in self._changes})

    def choose_view(self, query: Query) -> str:
        """Return the requested view. The default is `groups` for many targets, otherwise `targets`.

        A computing plan always defaults to `targets`, because only that view updates live.
        """
        if query.view in ("groups", "targets", "objects"):
            return query.view
        return "groups" if len(self.targets) > MANY_TARGETS and not self.is_computing else "targets"

    def select_targets(self, query: Query) -> list[TargetRow]:
        """Return the matching targets, the worst first. While computing, in rollout order."""
        rows = [
            row for row in self.targets.values() if row.matches(query, row.group_row.search_text)
        ]
        if self.is_computing:
            return rows
        ranks = {row: (row.statuses[0].rank, row.group.rank) for row in self.groups}
        return sorted(rows, key=lambda row: ranks[row.group_row])

    def select_first_targets(self, query: Query) -> list[TargetRow]:
        """Return the first matching target of each change group, in the groups' order."""
        first_target_by_group = {row.group_row: row for row in reversed(self.select_targets(query))}
        return [first_target_by_group[row] for row in self.groups if row in first_target_by_group]

    def select_objects(self, query: Query) -> list[ObjectRow]:
        """Return the matching objects of the matching targets, the most dangerous first."""
        objects: dict[tuple[str, str], ObjectRow] = {}
        targets_by_object: dict[tuple[str, str], set[TargetRow]] = {}
        for shared_change in sorted(self._changes, key=lambda item: rank_by_risk(item.change)):
            key = _make_object_key(shared_change.change)
            search_text = shared_change.change.short_title.casefold()
            rows = (self.targets[rollup.target.id] for rollup in shared_change.targets)
            change_by_target = {
                row: change
                for row, change in zip(rows, shared_change.variants, strict=True)
                if row.matches(query, search_text)
            }
            if change_by_target:
                object_row = objects.setdefault(key, ObjectRow(shared_change.change, Counter(), []))
                first_row, first_change = next(iter(change_by_target.items()))
                object_row.variants.append(Variant(first_row, first_change, len(change_by_target)))
                targets_by_object.setdefault(key, set()).update(change_by_target)
        for key, targets in targets_by_object.items():
            objects[key].count_by_environment.update(target.environment for target in targets)
        return list(objects.values())


class PlanView(TargetsView):
    """Everything on a plan's page that is the same for all users."""

    def __init__(self, report: PlanReport, commit: CommitReport | None = None) -> None:
        """For the plan of a whole repository, `commit` has the same targets by deployment."""
        new_ids = set()
        if report.push:
            new_names = {*report.push.new, *report.push.altered}
            names = format_target_names(report.targets)
            for rollup, name in zip(report.targets, names, strict=True):
                if name in new_names:
                    new_ids.add(rollup.target.id)
        super().__init__(commit or CommitReport.from_plan(report), new_ids)
        self.report = report

    @cached_property
    def reviewable_digests(self) -> frozenset[str]:
        """The digests of the change groups that can be marked as reviewed."""
        groups = self.groups if self.report.status is PlanStatus.COMPLETED else []
        return frozenset(
            row.group.review_digest for row in groups if DisplayStatus.CHANGED in row.statuses
        )

    def build_selector(self, rows: Iterable[TargetRow]) -> str | None:
        """Return a selector for exactly these targets, or None if it would be too long."""
        ids = {row.id for row in rows}
        has_selector = bool(self.report.resource_selector)
        return build_selector(
            self.report.targets, lambda row: row.target.id in ids, list_resources=has_selector
        )


_CATEGORY_ORDER = (
    TargetCategory.CHANGED,
    TargetCategory.ERRORED,
    TargetCategory.UNKNOWN,
    TargetCategory.COMPUTING,
    TargetCategory.UNSUPPORTED,
    TargetCategory.UNCHANGED,
)


def get_kind_label(kind: str) -> str:
    """Return the display name of a result kind. An empty kind is shown as `Manifest`."""
    return kind or "Manifest"


def sum_lines(counts: Sequence[KindChanges | LineCounts]) -> LineCounts:
    """Add up the added and the removed lines."""
    return LineCounts(
        sum(count.additions for count in counts), sum(count.deletions for count in counts)
    )


def _make_object_key(change: ResourceChange) -> tuple[str, str]:
    return change.short_title, describe_action(change)


def _make_target_rows(
    targets: Sequence[TargetRollup], groups: Sequence[GroupRow], new_ids: Container[str]
) -> dict[str, TargetRow]:
    """Return a row for each target of the groups, by target id. Also add it to its `GroupRow`."""
    group_rows = {rollup.target.id: row for row in groups for rollup in row.group.targets}
    rows: dict[str, TargetRow] = {}
    for rollup, name in zip(targets, format_target_names(targets), strict=True):
        if group_row := group_rows.get(rollup.target.id):
            is_new = rollup.target.id in new_ids
            row = rows[rollup.target.id] = TargetRow(rollup, name, group_row, is_new)
            group_row.targets.append(row)
    return rows
