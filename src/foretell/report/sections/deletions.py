"""Write the alerts for objects that are deleted, replaced, orphaned, stopped or can't be updated.

Objects share a line if the same thing happens to them on the same clusters:

    Loses data on prod: Namespace `wiki` is deleted, with everything in it
    Deletes on prod and staging: Service `web` and ConfigMap `web`

Each change first gets a *template*: a `FindingLine` whose `text` is only the part after the
object's name. Equal templates are grouped, and then the clusters and the names are inserted.
"""

from collections import Counter, defaultdict
from collections.abc import Container, Iterator, Sequence, Set
from typing import NamedTuple

from foretell.model.change import IF_PRUNED, Action, Effect, Impact, ResourceChange
from foretell.model.finding import Check, Severity
from foretell.model.impact import get_impact, is_destructive, rank_by_risk, scales_to_zero
from foretell.model.rollup import TargetRollup
from foretell.prose import ObjectKey
from foretell.report.changes.destinations import Destinations
from foretell.report.changes.quoting import format_code
from foretell.report.changes.sentences import join_objects, name_object
from foretell.report.changes.target_status import list_unexplained_refusals
from foretell.report.sections.findings import LOSES_DATA, DiffLink, FindingLine
from foretell.text.wording import join_with_and

_MAX_LIST_LENGTH = 360
_MAX_NAMES_PER_NOTE = 10
_CASCADE_WARNINGS = {
    "Namespace": ", with everything in it",
    "CustomResourceDefinition": ", with all objects of its kind",
}
_KINDS_THAT_MAY_KEEP_DATA = ("StatefulSet", "PersistentVolumeClaim")
"""A StatefulSet's claims outlive it. If a claim's volume is deleted too, a finding reports that."""


class _ObjectAlert(NamedTuple):
    template: FindingLine
    display_name: str
    key: ObjectKey  # distinguishes objects whose display names are shortened to the same text


def list_deletion_lines(
    targets: Sequence[TargetRollup],
    destinations: Destinations,
    removed_applications: Container[str],
) -> Iterator[FindingLine]:
    """Yield the alerts. Plain deletions in `removed_applications` are expected, and get none."""
    copies = defaultdict[tuple[FindingLine, ObjectKey], list[tuple[TargetRollup, _ObjectAlert]]](
        list
    )
    links: dict[_ObjectAlert, DiffLink] = {}
    for rollup in targets:
        for alert, title in _list_object_alerts(rollup, destinations, removed_applications):
            # Each loss of data has its own line, which must have its own destinations.
            is_loss = alert.template.label == LOSES_DATA
            key = alert.key if is_loss else destinations.generalize(rollup, alert.key)
            copies[alert.template, key].append((rollup, alert))
            links.setdefault(alert, DiffLink(rollup.target.id, title))

    alerts_by_line = defaultdict[tuple[FindingLine, str, str], list[_ObjectAlert]](list)
    for (template, _), pairs in copies.items():
        affected = [rollup for rollup, _ in pairs]
        location = destinations.locate_object(affected), destinations.locate(affected)
        alerts_by_line[template, *location] += dict.fromkeys(alert for _, alert in pairs)

    for (template, where, place), alerts in alerts_by_line.items():
        names = [alert.display_name for alert in alerts]
        for first, objects in _join_names_per_line(template, names).items():
            line = template._replace(text=f": {objects}{template.text}", link=links[alerts[first]])
            yield line.at(where, place)


def is_deleted_or_kept(change: ResourceChange) -> bool:
    """Return whether an object is deleted, or is left in place but no longer managed."""
    return change.effect in (Effect.DELETED, Effect.KEPT)


def is_routine_deletion(change: ResourceChange) -> bool:
    """Return whether releases routinely replace the object. A Job can't be updated."""
    return change.kind == "Job"


def loses_data(rollup: TargetRollup, change: ResourceChange) -> bool:
    """Return whether the target deletes or replaces an object together with its data."""
    if not is_destructive(change):
        return False
    if _has_loss_finding(rollup, change):
        return True
    return get_impact(change) is Impact.DATA_LOSS and change.kind not in _KINDS_THAT_MAY_KEEP_DATA


def _has_loss_finding(rollup: TargetRollup, change: ResourceChange) -> bool:
    return any(
        finding.check == Check.LOST_DATA and finding.object == change.title
        for result in rollup.results
        for finding in result.findings
    )


def _list_object_alerts(
    rollup: TargetRollup, destinations: Destinations, removed_applications: Container[str]
) -> Iterator[tuple[_ObjectAlert, str]]:
    """Yield each alert with the title of its object on this target."""
    # Rare kinds come first: if the list is cut, 1,000 ConfigMaps must not hide one NetworkPolicy.
    kind_counts = Counter(change.kind for change in rollup.resources)
    changes = sorted(
        rollup.resources, key=lambda change: (rank_by_risk(change), kind_counts[change.kind])
    )
    refused = list_unexplained_refusals(rollup)

    # The line names the applications, so only namesakes within one target need their namespace.
    counts = Counter(key.short for key in {change.key for change in changes})
    for change in changes:
        is_expected = is_destructive(change) and (
            destinations.namer.name_change(rollup, change) in removed_applications
        )
        template = _choose_template(
            rollup, change, is_refused=change in refused, is_expected=is_expected
        )
        if template is not None:
            key = change.key if counts[change.key.short] > 1 else change.key.short
            name = name_object(change, with_namespace=bool(key.namespace))
            yield _ObjectAlert(template, name, key), change.title


def _choose_template(
    rollup: TargetRollup, change: ResourceChange, *, is_refused: bool, is_expected: bool
) -> FindingLine | None:
    """Return the alert's template, or None if the change is harmless or a finding reports it.

    The first matching case wins. Cases in which the object survives go above `is_destructive`.

    Args:
        is_refused: Whether the update changes an immutable field.
        is_expected: Whether the object's whole application is removed.
    """
    note = ", ".join(filter(None, (change.reason, *change.notes)))
    if is_refused:
        fields = join_with_and(list(map(format_code, change.immutable_fields)))
        return FindingLine(Severity.BREAKS, "Can't update in place", f", because of {fields}")
    if scales_to_zero(change):
        return FindingLine(Severity.BREAKS, "Scales to 0", text="")
    if change.effect is Effect.KEPT:
        return FindingLine(Severity.NOTE, "Stays, but is no longer managed", text="", note=note)
    if not is_destructive(change) or _has_loss_finding(rollup, change):
        return None

    is_replaced = change.action is Action.REPLACE
    condition = f", {IF_PRUNED}" if change.needs_pruning else ""
    if loses_data(rollup, change):
        verb = "replaced" if is_replaced else "deleted"
        text = f" is {verb}{_CASCADE_WARNINGS.get(change.kind, '')}{condition}"
        severity = Severity.BREAKS if change.needs_pruning else Severity.FAILS
        return FindingLine(severity, LOSES_DATA, text, note)
    if is_expected and not is_replaced:
        return None

    severity = Severity.NOTE if is_routine_deletion(change) else Severity.BREAKS
    return FindingLine(severity, "Replaces" if is_replaced else "Deletes", condition, note)


def _join_names_per_line(template: FindingLine, names: Sequence[str]) -> dict[int, str]:
    """Return the object list of each line, by the index of its first name.

    A note may omit names, but a warning lists them all.
    """
    if template.severity is Severity.NOTE:
        return {0: join_objects(names, _MAX_NAMES_PER_NOTE)}

    # A line that is too long would be cut, and its last objects would be lost.
    fitting_count = _MAX_LIST_LENGTH // (max(map(len, names)) + len(", "))
    is_data_loss = template.label == LOSES_DATA
    size = 1 if is_data_loss else max(fitting_count, 1)
    return {
        start: join_with_and(names[start : start + size]) for start in range(0, len(names), size)
    }


def list_expected_deletions(
    targets: Sequence[TargetRollup], destinations: Destinations, removed_applications: Set[str]
) -> list[str]:
    """Return the objects that get no alert, because their whole application is removed."""
    if not removed_applications:
        return []

    names = []
    for rollup in targets:
        for change in rollup.resources:
            if destinations.namer.name_change(rollup, change) not in removed_applications:
                continue
            if is_destructive(change) and not loses_data(rollup, change):
                names.append(destinations.name_object(change))
    return list(dict.fromkeys(names))
