"""Regroup a report's changes by application or Terraform stack, for the headline.

A `ChangeGroup` holds targets with equal changes. A headline such as "web 1.0 → 1.1 on dev and prod"
needs the opposite view: one application, with its changes on all targets.
"""

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Literal, NamedTuple

from foretell.model.change import Action, Effect, ResourceChange
from foretell.model.changed_file import ChangedFile
from foretell.model.rollup import TargetRollup
from foretell.model.summary import TargetCategory
from foretell.model.update import Update
from foretell.report.changes.application_names import WORKLOAD_KINDS
from foretell.report.changes.change_groups import ChangeGroup, SharedChange
from foretell.report.changes.destinations import Destinations
from foretell.report.changes.updates import (
    list_chart_updates,
    list_dependency_updates,
    list_image_updates,
)

_DEFINING_KINDS = frozenset({"Application", "ApplicationSet", "HelmRelease", "Kustomization"})
"""Adding or deleting an object of such a kind adds or removes the application of the same name."""


def list_applications(
    groups: Sequence[ChangeGroup], destinations: Destinations, files: Sequence[ChangedFile] = ()
) -> list["ApplicationChange"]:
    """Return the applications that change, those with the most dangerous change first."""
    targets_by_name = defaultdict[str, list[TargetRollup]](list)
    entries_by_name = defaultdict[str, dict[SharedChange, _Entry]](dict)
    changed = [group for group in groups if group.category is TargetCategory.CHANGED]
    # Beside changed objects, a release doesn't count as changed if only its Helm values differ.
    if any(group.changes and not _has_only_other_diffs(group) for group in changed):
        changed = [group for group in changed if not _has_only_other_diffs(group)]

    for group in changed:
        entries = _make_entries(group)
        for rollup in group.targets:
            names = []
            for shared, entry in entries.items():
                name = destinations.namer.name_change(rollup, entry.change)
                entries_by_name[name].setdefault(shared, entry)
                names.append(name)
            if not names:  # it changes, but has no diff
                names.append(destinations.namer.name_target(rollup))
            for name in dict.fromkeys(names):
                targets_by_name[name].append(rollup)

    chart_files = [file for file in files if file.updates]
    return [
        ApplicationChange(
            name,
            targets,
            list(entries_by_name[name].values()),
            chart_files,
            is_whole_target=name in map(destinations.namer.name_target, targets),
        )
        for name, targets in targets_by_name.items()
    ]


def _has_only_other_diffs(group: ChangeGroup) -> bool:
    """Return whether Helm values or inputs change, but no object. A random field is a no-op."""
    changes = [shared.change for shared in group.changes]
    changes = [change for change in changes if change.action is not Action.NO_OP]
    return bool(changes) and not any(change.is_object for change in changes)


class _Entry(NamedTuple):
    """A change is significant unless it only causes others, as a HelmRelease's new values do."""

    change: ResourceChange
    is_significant: bool


@dataclass(frozen=True, eq=False)
class ApplicationChange:
    """The changes of one application on all targets.

    Attributes:
        entries: Each distinct change once. The first group with a change sets its significance.
        chart_files: The commit's Chart.yaml and kustomization files that set new chart versions.
        is_whole_target: False if it's one of several applications in a target.
    """

    name: str
    targets: list[TargetRollup]
    entries: Sequence[_Entry]
    chart_files: Sequence[ChangedFile]
    is_whole_target: bool

    @property
    def changes(self) -> list[ResourceChange]:
        return [entry.change for entry in self.entries]

    @property
    def significant_changes(self) -> list[ResourceChange]:
        return [entry.change for entry in self.entries if entry.is_significant]

    @cached_property
    def charts(self) -> list[Update]:
        """The chart updates, one for each pair of old and new version."""
        # The first name wins. Significant changes go first, to prefer the chart's name in a
        # `helm.sh/chart` label to the name of the HelmRelease or Application.
        updates: list[Update] = []
        for rollup in self.targets:
            updates += list_dependency_updates(rollup, self.chart_files)
        for entry in sorted(self.entries, key=lambda entry: not entry.is_significant):
            updates += list_chart_updates(entry.change)

        by_versions: dict[tuple[str, str], Update] = {}
        for update in updates:
            by_versions.setdefault((update.bare_old, update.bare_new), update)
        return list(by_versions.values())

    @cached_property
    def images(self) -> list[Update]:
        updates = (update for change in self.changes for update in list_image_updates(change))
        return list(dict.fromkeys(updates))

    def list_targets_with(self, update: Update) -> list[TargetRollup]:
        """Return the targets that get `update`, which is one of `charts` or `images`."""
        is_chart = update in self.charts
        targets = [
            rollup for rollup in self.targets if _gets_update(rollup, update, is_chart=is_chart)
        ]
        if targets:
            return targets

        # The version of a dependency may not appear in any object.
        dependents = [
            rollup
            for rollup in self.targets
            if update in list_dependency_updates(rollup, self.chart_files)
        ]
        return dependents or self.targets

    @property
    def is_added(self) -> bool:
        """Whether the application is new on all targets where it changes."""
        return self._has_overall_effect(Effect.CREATED, target_change="new")

    @property
    def needs_pruning(self) -> bool:
        """Whether some of its objects are deleted only if the deployment prunes."""
        return any(entry.change.needs_pruning for entry in self.entries)

    @property
    def is_removed(self) -> bool:
        """Whether the application is deleted on all targets where it changes."""
        return self._has_overall_effect(Effect.DELETED, target_change="removed")

    def _has_overall_effect(
        self, effect: Effect, *, target_change: Literal["new", "removed"]
    ) -> bool:
        """Return whether `effect` applies to the whole application, not just to some objects."""
        objects = [change for change in self.changes if change.is_object]
        # Kept objects don't count, because Helm keeps the CRDs of a release that is removed.
        effects = {change.effect for change in objects} - {Effect.KEPT, Effect.NONE}
        keeps_running = any(change.is_kept and change.kind in WORKLOAD_KINDS for change in objects)
        if effects != {effect} or keeps_running:
            return False

        if all(rollup.target.change == target_change for rollup in self.targets):
            return True

        kinds = {
            change.kind for change in objects if (change.effect, change.name) == (effect, self.name)
        }
        if kinds & _DEFINING_KINDS:
            return True
        return not kinds.isdisjoint(WORKLOAD_KINDS) and (
            effect is Effect.CREATED or self._leaves_nothing
        )

    @property
    def _leaves_nothing(self) -> bool:
        """Whether its deployer, its namespace or its directory has no objects left."""
        workloads = {change.key.short for change in self.changes if change.kind in WORKLOAD_KINDS}
        for rollup in self.targets:  # equal deletions can leave different objects behind
            deleted = [change for change in rollup.resources if change.effect is Effect.DELETED]
            namespaces = {change.name for change in deleted if change.kind == "Namespace"}
            for change in deleted:
                is_last = (
                    change.leaves_nothing
                    or change.namespace in namespaces
                    or (self.name in change.emptied_directories and not self.is_whole_target)
                )
                if change.key.short in workloads and (change.successor or not is_last):
                    return False
        return True


def _make_entries(group: ChangeGroup) -> dict[SharedChange, _Entry]:
    """Return the group's changed objects, or else its other diffs, such as Helm values."""
    significant = set(group.significant_changes)
    objects = [shared for shared in group.changes if shared.change.is_object]
    return {
        shared: _Entry(shared.change, is_significant=shared in significant)
        for shared in objects or group.significant_changes
    }


def _gets_update(rollup: TargetRollup, update: Update, *, is_chart: bool) -> bool:
    """Return whether an object of the target moves to the update's new version."""
    for change in rollup.resources:
        candidates = [image for image in list_image_updates(change) if image.name == update.name]
        if is_chart:
            # A HelmRelease and a label can have different names for the same chart.
            candidates += list_chart_updates(change)
        if any(candidate.bare_new == update.bare_new for candidate in candidates):
            return True
    return False
