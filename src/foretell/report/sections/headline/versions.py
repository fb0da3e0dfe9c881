"""The headlines for a new chart or image version.

    cert-manager v1.21.0 → v1.21.1 on prod
    traefik 40.0.0 → 41.0.0 on prod, with other changes
    web goes to 2.0.1 on dev and prod                         (the old versions differ)
    db changes on prod, with other changes also on staging    (only staging gets the version)

A version bump looks harmless, so the headline must not hide anything else behind it. It names only
the destinations that get the version, and mentions other changes.
"""

from collections.abc import Mapping, Sequence

from foretell.model.change import ResourceChange
from foretell.model.impact import MINOR_RANK, rank_by_risk
from foretell.model.rollup import TargetRollup
from foretell.model.update import Update
from foretell.model.versions import NewVersions, is_checksum
from foretell.report.changes.applications import ApplicationChange
from foretell.report.changes.quoting import quote_name
from foretell.report.changes.sentences import format_versions, is_named_by
from foretell.report.changes.updates import find_new_versions, list_other_fields
from foretell.report.sections.headline.context import (
    HeadlineContext,
    Occurrence,
    describe_other_changes,
    list_changed_elsewhere,
    make_subject,
    rank_destination,
)
from foretell.report.sections.headline.model import Headline


def describe_new_version(context: HeadlineContext) -> Headline | None:
    """Return a headline if all updated applications go to the same version, and otherwise None."""
    updates = {
        application: _choose_main_update(application)
        for application in context.applications
        if application.charts or application.images
    }
    if len({update.new for update in updates.values()}) != 1:
        return None

    updated_targets = [
        rollup
        for application, update in updates.items()
        for rollup in application.list_targets_with(update)
    ]
    changes = [
        change
        for application in context.applications
        for change in application.changes
        if change.is_object
    ]
    versions = find_new_versions(changes)
    changed_elsewhere = list_changed_elsewhere(context, updated_targets)

    # A configuration change on prod matters more than a new version on staging.
    updated_stage = max(map(rank_destination, updated_targets))
    if occurrences := _find_changes_after_stage(updated_stage, changed_elsewhere, versions):
        headline = context.write_clause(occurrences, "changes", plural="change")
        named_targets = [occurrence.rollup for occurrence in occurrences]
        return context.add_ending(headline, describe_other_changes(context, named_targets))

    headline = context.add_destination(_format_updates(updates, updated_targets), updated_targets)
    has_other_changes = (
        any(_changes_more_than_versions(change, versions) for change in changes)
        or bool(changed_elsewhere)
        or any(_has_other_version(application, update) for application, update in updates.items())
    )
    ending = describe_other_changes(context, updated_targets) if has_other_changes else ""
    return context.add_ending(headline, ending)


def _choose_main_update(application: ApplicationChange) -> Update:
    """Prefer a major upgrade, then a chart, and then an update named after the application."""

    def rank(update: Update) -> tuple[bool, ...]:
        return update.is_major, update in application.charts, is_named_by(update, application.name)

    return max((*application.charts, *application.images), key=rank)


def _format_updates(
    updates: Mapping[ApplicationChange, Update], targets: Sequence[TargetRollup]
) -> Headline:
    """Return "web 1.0 → 1.1", or "web goes to 1.1" if the old versions differ."""
    first_application, update = next(iter(updates.items()))
    subject = make_subject((application.name for application in updates), targets)
    has_one_name = all(other.name == update.name for other in updates.values())

    prefix = subject.text
    if update.changes_repository:
        prefix += ": image"
    elif has_one_name and (subject.is_plural or not is_named_by(update, first_application.name)):
        prefix += f": {quote_name(update.name)}"  # "shop: redis 7.2 → 7.4"

    if len(_collect_old_versions(updates)) > 1:
        verb = "goes" if has_one_name else "go"
        return Headline(f"{prefix} {verb} to {quote_name(update.new)}")
    return Headline(f"{prefix} {format_versions(update)}", new_value=update.new)


def _collect_old_versions(updates: Mapping[ApplicationChange, Update]) -> set[str]:
    """Return the versions that the new one replaces, in all destinations. `v1.0` equals `1.0`."""
    old_versions = set[str]()
    for application, update in updates.items():
        peers = application.charts if update in application.charts else application.images
        old_versions.update(peer.bare_old for peer in peers if peer.new == update.new)
    return old_versions


def _find_changes_after_stage(
    stage: int, targets: Sequence[TargetRollup], versions: NewVersions
) -> list[Occurrence]:
    """Return the significant changes of the targets that are closer to production than `stage`."""
    later_targets = [rollup for rollup in targets if rank_destination(rollup) > stage]
    return [
        Occurrence(rollup, change)
        for rollup in later_targets
        for change in rollup.resources
        if rank_by_risk(change) < MINOR_RANK and _changes_more_than_versions(change, versions)
    ]


def _changes_more_than_versions(change: ResourceChange, versions: NewVersions) -> bool:
    if not change.is_object_update or change.immutable_fields:
        return True

    # A checksum is attributed to the new version only if something else in the object changes too.
    if all(map(is_checksum, change.fields)):
        return True
    return any(not is_checksum(field) for field in list_other_fields(change, versions))


def _has_other_version(application: ApplicationChange, update: Update) -> bool:
    """Return whether there is a second new version. Images count only if no chart is updated."""
    if application.charts:
        return any(other.new != update.new for other in application.charts)
    # "shop 1.0 → 1.1" covers the images `shop-api` and `shop-web`, but not `redis`.
    images = application.images
    are_own = all(is_named_by(image, application.name) for image in images)
    return any(
        image.new != update.new or not (are_own or image.name == update.name) for image in images
    )
