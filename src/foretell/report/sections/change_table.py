"""The "Change / Where" table of a commit's report, with a row for each distinct change.

    Change                                            Where
    Deployment `web` gets a new image: 1.8.2 → 1.9.0  staging and production
    Service `web` and Ingress `web` are added         production

A row's sentence has subjects (the objects) and a *predicate* ("are added"). Objects share a row if
they have the same predicate in the same *scopes*: the same clusters, or the same Terraform stacks.
"""

from collections import defaultdict
from collections.abc import Sequence
from operator import itemgetter
from typing import NamedTuple

from foretell.model.results.impact import is_destructive
from foretell.model.status.rollup import TargetRollup
from foretell.model.status.summary import TargetCategory
from foretell.report.changes.change_groups import ChangeGroup
from foretell.report.changes.destinations import Destinations
from foretell.report.changes.sentences import Predicate, format_sentence
from foretell.report.sections.cells import Cell, CellPart, Column, Style
from foretell.report.sections.deletions import is_deleted_or_kept
from foretell.report.sections.effects import is_state_only
from foretell.report.sections.findings import DiffLink


class ChangeAndDestination(NamedTuple):
    """A row of the table: one distinct change, and all destinations that get it."""

    sentence: str
    where: str
    targets: Sequence[TargetRollup]
    link: DiffLink


CHANGE_AND_DESTINATION_COLUMNS: tuple[Column[ChangeAndDestination], ...] = (
    Column("Change", lambda row: Cell([CellPart(row.sentence, Style.SENTENCE)])),
    Column("Where", lambda row: Cell([CellPart(row.where, Style.SENTENCE)])),
)


def list_distinct_changes(
    groups: Sequence[ChangeGroup], destinations: Destinations
) -> list[ChangeAndDestination]:
    """Return the rows: the most dangerous first, and then those with the most targets."""
    pairs_by_predicate = defaultdict[Predicate, list[tuple[str, TargetRollup]]](list)
    ranks: dict[Predicate, float] = {}  # lower is more dangerous
    titles = {}
    for group in groups:
        if group.category in (TargetCategory.UNCHANGED, TargetCategory.ERRORED):
            continue
        for shared, fact in group.facts:
            change = shared.change
            has_alert = (
                is_deleted_or_kept(change) or is_destructive(change) or is_state_only(change)
            )
            if has_alert or not change.is_object:
                continue
            ranks[fact.predicate] = min(fact.rank, ranks.get(fact.predicate, fact.rank))
            for rollup in group.targets:
                copy = shared.variants[rollup.target.id]
                name = destinations.name_object(copy.change)
                pairs_by_predicate[fact.predicate].append((name, rollup))
                titles[destinations.make_pattern(name, rollup), rollup.target.id] = copy.title

    rows = []
    for predicate, pairs in pairs_by_predicate.items():
        for names, targets in destinations.group_by_scopes(pairs):
            first = destinations.make_pattern(names[0], targets[0]), targets[0].target.id
            row = ChangeAndDestination(
                sentence=format_sentence(names, predicate),
                where=destinations.describe_scopes(targets),
                targets=targets,
                link=DiffLink(targets[0].target.id, titles[first]),
            )
            rows.append((ranks[predicate], -len(targets), row))
    return [row for _, _, row in sorted(rows, key=itemgetter(0, 1))]
