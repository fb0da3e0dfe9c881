"""Write about the effects without a diff: restarts, version labels, and edits of a state."""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence

from foretell.model.change import Effect, ResourceChange
from foretell.model.finding import Check, Severity
from foretell.model.images import list_image_changes
from foretell.model.invocation import Status
from foretell.model.result import PLAN_KIND
from foretell.model.rollup import TargetRollup
from foretell.report.changes.change_groups import SharedChange
from foretell.report.changes.destinations import Destinations, NameGroup
from foretell.report.sections.findings import DiffLink, FindingLine, is_restart


def list_restarts(
    targets: Sequence[TargetRollup], destinations: Destinations, *, skip_obvious: bool
) -> list[NameGroup]:
    """Return the workloads that restart. A target with an error may not deploy, so it has none.

    Args:
        skip_obvious: Leave out those with a new image, or with an alert about their downtime.
    """
    pairs = []
    for rollup in targets:
        if rollup.status is Status.ERRORED:
            continue

        obvious = set[str]()
        if skip_obvious:
            obvious = {one.title for one in rollup.resources if any(list_image_changes(one))}
            obvious |= {one.object for one in rollup.findings if one.check == Check.DOWNTIME}
        for finding in filter(is_restart, rollup.findings):
            if finding.about and finding.object not in obvious:
                pairs.append((destinations.identify(finding.about).styled, rollup))
    pairs.sort(key=lambda pair: not pair[0].startswith("StatefulSet"))  # a long list is cut
    return destinations.group_by_scopes(pairs)


def list_restart_lines(
    targets: Sequence[TargetRollup], destinations: Destinations
) -> Iterator[FindingLine]:
    """Yield the restarts as notes, for the reports that have no sentences."""
    for names, affected in list_restarts(targets, destinations, skip_obvious=False):
        line = FindingLine(Severity.NOTE, "Restarts", "").with_names(": ", names)
        yield line.at(affected, destinations.locate(affected))


def is_state_only(change: ResourceChange) -> bool:
    """Return whether Terraform only imports or moves a resource."""
    return change.result_kind == PLAN_KIND and change.effect is Effect.NONE and not change.diff


def list_state_lines(
    targets: Sequence[TargetRollup], destinations: Destinations
) -> Iterator[FindingLine]:
    """Yield a note for each of those changes, because it has no diff."""
    pairs_by_note = defaultdict[str, list[tuple[str, TargetRollup]]](list)
    for rollup in targets:
        for change in filter(is_state_only, rollup.resources):
            pairs_by_note[", ".join(change.tags)].append((destinations.name_object(change), rollup))

    for note, pairs in pairs_by_note.items():
        for names, affected in destinations.group_by_scopes(pairs):
            line = FindingLine(
                Severity.NOTE, "Note", "", note, link=DiffLink(affected[0].target.id)
            )
            line = line.with_names(": only the state changes for ", names)
            yield line.at(affected, destinations.locate_object(affected))


def list_relabeled(changes: Iterable[SharedChange], destinations: Destinations) -> list[NameGroup]:
    """Return the objects of these changes."""
    return destinations.group_by_scopes(
        (destinations.name_object(shared.variants[rollup.target.id].change), rollup)
        for shared in changes
        for rollup in shared.targets
    )
