"""Sort the changes of a report by the application or the stack that they belong to."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from functools import cached_property

from foretell.model.commit import ChangedFile
from foretell.model.result import Effect, ResourceChange
from foretell.model.rollup import TargetRollup
from foretell.model.summary import TargetCategory
from foretell.report.changes.change_groups import ChangeGroup
from foretell.report.changes.destinations import Destinations
from foretell.report.changes.updates import (
    Update,
    list_chart_updates,
    list_dependency_updates,
    list_image_updates,
)

_STANDS_FOR_APPLICATION = frozenset(
    {"Application", "ApplicationSet", "HelmRelease", "Kustomization"}
    | {"Deployment", "StatefulSet", "DaemonSet", "Rollout"}
)
"""An application comes and goes with an object of such a kind that has its name."""


@dataclass(eq=False)
class ApplicationChange:
    """What changes in one application, in all destinations.

    `changes` has each distinct change once. `significant_changes` lacks those that only cause
    others.
    """

    name: str
    targets: list[TargetRollup] = field(default_factory=list)
    changes: list[ResourceChange] = field(default_factory=list)
    significant_changes: list[ResourceChange] = field(default_factory=list)
    dependencies: list[Update] = field(default_factory=list)

    @cached_property
    def charts(self) -> list[Update]:
        """Its charts that get another version. Prefer the name in a label to that in a deployer."""
        significant = set(map(id, self.significant_changes))
        changes = sorted(self.changes, key=lambda change: id(change) not in significant)
        labeled = (update for change in changes for update in list_chart_updates(change))
        by_version: dict[tuple[str, str], Update] = {}
        for update in (*self.dependencies, *labeled):
            by_version.setdefault((update.old.lstrip("v"), update.new.lstrip("v")), update)
        return list(by_version.values())

    @cached_property
    def images(self) -> list[Update]:
        """Its images that get another version."""
        return list(dict.fromkeys(x for change in self.changes for x in list_image_updates(change)))

    def list_targets_with(self, update: Update) -> list[TargetRollup]:
        """Return the targets that get one of its `charts` or `images`."""
        found, is_chart = [], update in self.charts
        for rollup in self.targets:
            updates = (
                own
                for change in rollup.resources
                for own in (*list_chart_updates(change), *list_image_updates(change))
            )
            # A deployer and a label can have different names for the same chart.
            namesakes = (x for x in updates if x.name == update.name or is_chart)
            if any(own.new.lstrip("v") == update.new.lstrip("v") for own in namesakes):
                found.append(rollup)
        # The objects needn't show the version of a dependency.
        return found or self.targets

    @property
    def is_added(self) -> bool:
        """Whether it's new in all destinations where it changes."""
        return self._comes_or_goes("new", Effect.CREATED)

    @property
    def is_removed(self) -> bool:
        """Whether it's deleted in all destinations where it changes."""
        return self._comes_or_goes("removed", Effect.DELETED)

    def _comes_or_goes(self, target_change: str, effect: Effect) -> bool:
        objects = [change for change in self.changes if change.is_object]
        effects = {change.effect for change in objects}
        # Helm keeps the CRDs of a release that is removed.
        if effect not in effects or not effects <= {effect, Effect.KEPT, Effect.NONE}:
            return False
        return all(rollup.target.change == target_change for rollup in self.targets) or any(
            change.kind in _STANDS_FOR_APPLICATION and change.name == self.name
            for change in objects
            if change.effect is effect
        )


def list_applications(
    groups: Sequence[ChangeGroup], destinations: Destinations, files: Sequence[ChangedFile] = ()
) -> list[ApplicationChange]:
    """Return the applications that change, those with the most dangerous change first."""
    applications: dict[str, ApplicationChange] = {}
    seen = set[tuple[str, int]]()
    files = [file for file in files if file.charts]
    for group in (group for group in groups if group.category is TargetCategory.CHANGED):
        significant = set(map(id, group.significant_changes))
        objects = [entry.change for entry in group.changes if entry.change.is_object]
        changes: Sequence[ResourceChange | None] = objects or group.significant_changes or [None]
        for rollup in group.targets:
            for change in changes:
                name = destinations.name_application(rollup, change)
                application = applications.setdefault(name, ApplicationChange(name))
                if not application.targets or application.targets[-1] is not rollup:
                    application.targets.append(rollup)
                    application.dependencies += list_dependency_updates(rollup, files)
                if change and (name, id(change)) not in seen:
                    seen.add((name, id(change)))
                    application.changes.append(change)
                    application.significant_changes += [change] if id(change) in significant else []
    return list(applications.values())
