"""Write the alerts for objects that are deleted, replaced, orphaned, stopped or can't be updated.

Objects share a line if the same thing happens to them on the same clusters:

    Deletes on prod: Namespace `wiki`, with everything in it
    Deletes on prod and staging: Service `web` and ConfigMap `web`

These lines state what happens to an object. Only a finding claims that data is lost.
"""

from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from foretell.model.finding import Check, Severity
from foretell.model.results.change import IF_PRUNED, Action, Effect, ResourceChange
from foretell.model.results.impact import is_destructive, rank_by_risk, scales_to_zero
from foretell.model.status.rollup import TargetRollup
from foretell.report.changes.destinations import Destinations
from foretell.report.changes.quoting import format_code
from foretell.report.changes.sentences import Verb, name_or_count
from foretell.report.changes.target_status import (
    IF_IT_IS_DEPLOYED,
    is_standalone,
    list_unexplained_refusals,
)
from foretell.report.sections.findings import DiffLink, FindingLine
from foretell.report.sections.headline_model import Clause, DisplayStatus
from foretell.text.wording import join_with_and

_CASCADES = {
    "Namespace": Verb(", with everything in it", ", with everything in them"),
    "CustomResourceDefinition": Verb(", with all objects of its kind", ", with all their objects"),
}
_IS_REFUSED = " can't be updated in place"


class _Fate(NamedTuple):
    """An alert without its objects. `condition` precedes their names, and `predicate` follows."""

    severity: Severity
    label: str
    predicate: Verb
    note: str = ""
    condition: str = ""


def list_deletion_lines(
    targets: Sequence[TargetRollup], destinations: Destinations
) -> Iterator[FindingLine]:
    """Yield the alerts, the most dangerous first."""
    pairs_by_fate = defaultdict[_Fate, list[tuple[str, TargetRollup]]](list)
    kinds_by_fate = defaultdict[_Fate, set[str]](set)
    titles = {}
    for rollup in targets:
        for change, fate in _list_fates(rollup):
            name = destinations.name_object(change)
            pairs_by_fate[fate].append((name, rollup))
            kinds_by_fate[fate].add(change.kind)
            titles[destinations.make_pattern(name, rollup), rollup.target.id] = change.title

    for fate, pairs in pairs_by_fate.items():
        for names, affected in destinations.group_by_scopes(pairs):
            first = destinations.make_pattern(names[0], affected[0]), affected[0].target.id
            link = DiffLink(affected[0].target.id, titles[first])
            line = FindingLine(fate.severity, fate.label, fate.condition, fate.note, link=link)
            predicate = fate.predicate.plural if names[1:] else fate.predicate.singular
            if predicate.startswith(_IS_REFUSED):
                subject = name_or_count(names, kinds_by_fate[fate])
                line = line._replace(claim=Clause(subject + _IS_REFUSED, DisplayStatus.IMMUTABLE))
            line = line.with_names(": ", names, predicate)
            yield line.at(affected, destinations.locate_object(affected))


def is_deleted_or_kept(change: ResourceChange) -> bool:
    """Return whether an object is deleted, or is left in place but no longer managed."""
    return change.effect in (Effect.DELETED, Effect.KEPT)


def is_routine_deletion(change: ResourceChange) -> bool:
    """Return whether releases routinely replace the object. A Job can't be updated."""
    return change.kind == "Job"


def _list_fates(rollup: TargetRollup) -> Iterator[tuple[ResourceChange, _Fate]]:
    """Yield the changes that need an alert, unless a finding about lost data reports them."""
    # Rare kinds come first: if the list is cut, 1,000 ConfigMaps must not hide one NetworkPolicy.
    kind_counts = Counter(change.kind for change in rollup.resources)
    changes = sorted(rollup.resources, key=lambda one: (rank_by_risk(one), kind_counts[one.kind]))
    refused = list_unexplained_refusals(rollup)
    lost = {finding.object for finding in rollup.findings if finding.check == Check.LOST_DATA}
    condition = IF_IT_IS_DEPLOYED if is_standalone(rollup) else ""

    for change in changes:
        note = ", ".join(filter(None, (change.reason, *change.notes)))
        is_renamed_by_hash = change.key_without_hash != change.key  # shown as one modified object
        if change in refused:
            fields = join_with_and(list(map(format_code, change.immutable_fields)))
            text = f"{_IS_REFUSED}, because of {fields}"
            yield change, _Fate(Severity.BREAKS, "Warning", Verb(text, text))
        elif scales_to_zero(change):
            predicate = Verb(" is scaled to 0", " are scaled to 0")
            yield change, _Fate(Severity.BREAKS, "Downtime", predicate)
        elif change.effect is Effect.KEPT and not is_renamed_by_hash:
            predicate = Verb(" stays, but is no longer managed", " stay, but are no longer managed")
            yield change, _Fate(Severity.NOTE, "Note", predicate, note)
        elif is_destructive(change) and change.title not in lost:
            severity = Severity.NOTE if is_routine_deletion(change) else Severity.BREAKS
            label = "Replaces" if change.action is Action.REPLACE else "Deletes"
            if_pruned = f", {IF_PRUNED}" if change.needs_pruning else ""
            endings = (cascade + if_pruned for cascade in _CASCADES.get(change.kind, ("", "")))
            yield change, _Fate(severity, label, Verb(*endings), note, condition)
