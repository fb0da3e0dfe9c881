"""Build the view model of a plan's page, and filter and sort its tables.

The page has three views of the same results:

- Targets: a row for each target.
- Groups: a row for each change group.
- Objects: a row for each changed object, across all targets.

The server caches a completed plan's view for all users, so request state is passed in as a `Query`
and never stored. The templates in `templates/` and `server/web/templates/` receive the view as
`plan`. mypy doesn't check them, so search both directories before you rename an attribute.
"""

from collections import Counter
from collections.abc import Container, Iterable, Sequence
from functools import cached_property
from typing import NamedTuple

from foretell.model.plan import PlanStatus
from foretell.model.results.change import ResourceChange
from foretell.model.results.impact import rank_by_risk
from foretell.model.results.version_fields import NewVersions
from foretell.model.status.commit_report import CommitReport
from foretell.model.status.plan_report import PlanReport
from foretell.model.status.rollup import TargetRollup, select_affected
from foretell.model.status.summary import TargetCategory
from foretell.model.status.summary_text import format_target_names, list_unique_name_parts
from foretell.model.status.target_selector import build_selector
from foretell.report.changes.change_groups import (
    MANY_TARGETS,
    SharedChange,
    digest_reviewed_targets,
    group_by_changes,
    list_shared_changes,
)
from foretell.report.changes.updates import find_new_versions
from foretell.report.html.plan_rows import NEW, GroupRow, ObjectRow, TargetRow, Variant
from foretell.report.html.query import Query
from foretell.report.layout import ReportLayout
from foretell.report.sections.headline_model import DisplayStatus
from foretell.report.sections.object_table import describe_action
from foretell.text.stages import rank_rollout

_MAX_TARGETS_IN_MAP = 2000
_COMPLETE_CATEGORIES = (TargetCategory.CHANGED, TargetCategory.UNCHANGED)
_CATEGORY_ORDER = (
    TargetCategory.CHANGED,
    TargetCategory.ERRORED,
    TargetCategory.UNKNOWN,
    TargetCategory.COMPUTING,
    TargetCategory.UNSUPPORTED,
    TargetCategory.UNCHANGED,
)


class TargetsView:
    """The tables of a plan, for both the web UI and HTML files.

    Attributes:
        targets: The rows by target id, in rollout order, such as staging before production.
        group_count: The number of groups that have changes.
        count_by_filter: The number of targets that match each value of `Query.show`.
        has_map: Whether to show the overview with one status icon per target.
    """

    def __init__(self, report: CommitReport, new_ids: Container[str] = ()) -> None:
        """`new_ids` are the targets whose result has changed since the previous push."""
        self.layout = ReportLayout(report)
        self.is_computing = report.is_computing
        self.headline = self.layout.headline

        targets = sorted(
            report.targets, key=lambda rollup: rank_rollout(rollup.target.environment_name)
        )
        # Every target has a row while the plan runs. Afterwards, only the affected ones do.
        shown = targets if self.is_computing else select_affected(targets)
        groups = group_by_changes(shown, destinations=self.layout.destinations)
        self._changes = list_shared_changes(groups)
        self.groups = sorted(map(GroupRow, groups), key=_rank_section)
        self.targets = _make_target_rows(targets, self.groups, new_ids)

        rows = self.targets.values()
        self.group_count = sum(group.category is TargetCategory.CHANGED for group in groups)
        self.count_by_filter = Counter(name for row in rows for name in row.filters)
        self.count_by_environment = Counter(row.environment for row in rows)
        self.has_map = 1 < len(rows) <= _MAX_TARGETS_IN_MAP

    @cached_property
    def versions(self) -> NewVersions:
        """The old and new versions of the images and charts that this plan updates."""
        return find_new_versions(shared_change.change for shared_change in self._changes)

    @cached_property
    def object_count(self) -> int:
        """The number of rows in the Objects view if no filter is set."""
        return len({_make_object_key(shared_change.change) for shared_change in self._changes})

    @cached_property
    def incomplete_count(self) -> int:
        """The number of targets that may have more changes than the page shows."""
        return sum(
            len(row.targets)
            for row in self.groups
            if row.group.key.is_partly_unknown or row.group.category not in _COMPLETE_CATEGORIES
        )

    @cached_property
    def count_by_view(self) -> dict[str, int | None]:
        """The number next to each view's name, or None where it could be taken for "no changes"."""
        counts = {
            "groups": self.group_count,
            "targets": len(self.targets),
            "objects": self.object_count,
        }
        return {
            view: None if self.is_computing or (self.incomplete_count and not count) else count
            for view, count in counts.items()
        }

    def offers_filter(self, name: str) -> bool:
        """Return whether to list a value of `Query.show`. Any status can appear while computing."""
        return bool(self.count_by_filter[name]) or (self.is_computing and name != NEW)

    @cached_property
    def run_urls(self) -> set[str]:
        """The only URLs that become links where a note mentions them."""
        return {url for row in self.targets.values() for url in row.run_urls}

    def choose_view(self, query: Query) -> str:
        """Return the requested view. The default is `groups` for many targets, otherwise `targets`.

        A computing plan always defaults to `targets`, because only that view updates live.
        """
        if query.view in ("groups", "targets", "objects"):
            return query.view
        return "groups" if len(self.targets) > MANY_TARGETS and not self.is_computing else "targets"

    def select_targets(self, query: Query) -> list[TargetRow]:
        """Return the matching targets, the worst first. While computing, in rollout order."""
        rows = [row for row in self.targets.values() if row.matches(query)]
        if self.is_computing:
            return rows
        ranks = {row: (row.statuses[0].rank, row.group.rank) for row in self.groups}
        return sorted(rows, key=lambda row: ranks[row.group_row])

    def select_first_targets(self, query: Query) -> list[TargetRow]:
        """Return the first matching target of each change group, in the groups' order."""
        first_targets: dict[GroupRow, TargetRow] = {}
        for target in self.select_targets(query):
            first_targets.setdefault(target.group_row, target)
        return [first_targets[group] for group in self.groups if group in first_targets]

    def select_objects(self, query: Query) -> list[ObjectRow]:
        """Return the matching objects of the matching targets, the most dangerous first."""
        objects: dict[_ObjectKey, ObjectRow] = {}
        # A target counts once, even if it has the same object in several namespaces.
        targets_by_object: dict[_ObjectKey, set[TargetRow]] = {}
        for shared_change in sorted(self._changes, key=lambda shared: rank_by_risk(shared.change)):
            change_by_target = self._match_targets(shared_change, query)
            if not change_by_target:
                continue

            key = _make_object_key(shared_change.change)
            if key not in objects:
                objects[key] = ObjectRow(shared_change.change, Counter(), variants=[])
            first_target, first_change = next(iter(change_by_target.items()))
            objects[key].variants.append(Variant(first_target, first_change, len(change_by_target)))
            targets_by_object.setdefault(key, set()).update(change_by_target)

        for key, targets in targets_by_object.items():
            objects[key].count_by_environment.update(target.environment for target in targets)
        return list(objects.values())

    def _match_targets(
        self, shared_change: SharedChange, query: Query
    ) -> dict[TargetRow, ResourceChange]:
        """Return the change's targets that match the query, each with its copy of the change."""
        changes = {}
        for id, (change, _, _) in shared_change.variants.items():
            search_text = f"{change.short_title} {shared_change.change.short_title}".casefold()
            if self.targets[id].matches(query, search_text):
                changes[self.targets[id]] = change
        return changes


class PlanView(TargetsView):
    """A plan in the web UI, which adds review marks and the comparison with the previous push."""

    def __init__(self, report: PlanReport, commit: CommitReport | None = None) -> None:
        """If the plan covers a whole repository, `commit` has its targets split by deployment."""
        super().__init__(commit or CommitReport.from_plan(report), _find_new_target_ids(report))
        self.report = report

    @cached_property
    def _reviewable_groups(self) -> list[GroupRow]:
        groups = self.groups if self.report.status is PlanStatus.COMPLETED else []
        return [row for row in groups if DisplayStatus.CHANGED in row.statuses]

    @cached_property
    def reviewable_digests(self) -> frozenset[str]:
        """The digests of the change groups that can be marked as reviewed."""
        return frozenset(row.group.review_digest for row in self._reviewable_groups)

    @cached_property
    def target_digests(self) -> dict[str, list[str]]:
        """For each of `reviewable_digests`, the digests of what its mark covers on each target."""
        ids = {target.id for row in self._reviewable_groups for target in row.targets}
        # Unlike the rows, the plan's own targets have the slug of their deployment.
        digests = digest_reviewed_targets(
            rollup for rollup in self.report.targets if rollup.target.id in ids
        )
        return {
            row.group.review_digest: [digests[target.id] for target in row.targets]
            for row in self._reviewable_groups
        }

    def build_selector(self, rows: Iterable[TargetRow]) -> str | None:
        """Return a CEL selector for exactly these targets, or None if it would be too long."""
        ids = {row.id for row in rows}
        # If the plan covers only some clusters, naming a whole environment would select too many.
        has_selector = bool(self.report.resource_selector)
        return build_selector(
            self.report.targets, lambda rollup: rollup.target.id in ids, list_resources=has_selector
        )


def _rank_section(row: GroupRow) -> tuple[int, bool]:
    """Return a sort key: by category, and the pull request's own changes before undeployed ones."""
    return _CATEGORY_ORDER.index(row.group.category), row.group.targets[0].is_undeployed


def _find_new_target_ids(report: PlanReport) -> set[str]:
    """Return the targets that are new, or have a different result, since the previous push."""
    if not report.push:
        return set()
    new_names = {*report.push.new, *report.push.altered}
    named_targets = zip(format_target_names(report.targets), report.targets, strict=True)
    return {rollup.target.id for name, rollup in named_targets if name in new_names}


class _ObjectKey(NamedTuple):
    """Identifies a row of the Objects view. It omits the namespace, which can vary by target."""

    short_title: str
    action: str


def _make_object_key(change: ResourceChange) -> _ObjectKey:
    return _ObjectKey(change.short_title, describe_action(change))


def _make_target_rows(
    targets: Sequence[TargetRollup], groups: Sequence[GroupRow], new_ids: Container[str]
) -> dict[str, TargetRow]:
    """Return a row for each target of the groups, by target id. Also add it to its `GroupRow`."""
    group_rows = {rollup.target.id: row for row in groups for rollup in row.group.targets}
    rows: dict[str, TargetRow] = {}
    for rollup, name_parts in zip(targets, list_unique_name_parts(targets), strict=True):
        if group_row := group_rows.get(rollup.target.id):
            row = TargetRow(rollup, name_parts, group_row, is_new=rollup.target.id in new_ids)
            rows[row.id] = row
            group_row.targets.append(row)
    return rows
