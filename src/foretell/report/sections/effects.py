"""Write about the edits of a Terraform state, which have no diff."""

from collections import defaultdict
from collections.abc import Iterator, Sequence

from foretell.model.finding import Severity
from foretell.model.results.change import Effect, ResourceChange
from foretell.model.results.result import PLAN_KIND
from foretell.model.status.rollup import TargetRollup
from foretell.report.changes.destinations import Destinations
from foretell.report.sections.findings import DiffLink, FindingLine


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
