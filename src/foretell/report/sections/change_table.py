"""The "Change / Where" table of a commit's report, with a row for each distinct change.

    Change                                            Where
    Deployment `web` gets the image 1.8.2 → 1.9.0     8 of 9 clusters
    Service `web` and Ingress `web` are added         production (4)

A row's sentence has subjects (the objects) and a *predicate* ("are added"). Objects share a row if
they have the same predicate in the same *scopes*: the same clusters, or the same Terraform stacks.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from foretell.model.impact import is_destructive
from foretell.model.plan import TargetId
from foretell.model.result import UNRENDERED
from foretell.model.rollup import TargetRollup
from foretell.model.summary import TargetCategory
from foretell.prose import ObjectKey
from foretell.report.changes.change_groups import (
    ChangeGroup,
)
from foretell.report.changes.destinations import Destinations, Scopes
from foretell.report.changes.sentences import (
    Predicate,
    format_sentence,
)
from foretell.report.sections.cells import Cell, CellPart, Column, Style
from foretell.report.sections.deletions import is_deleted_or_kept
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


@dataclass
class _RowDraft:
    predicate: Predicate
    link: DiffLink
    targets: dict[TargetId, TargetRollup] = field(default_factory=dict)
    subjects: dict[str, None] = field(default_factory=dict)


def list_distinct_changes(
    groups: Sequence[ChangeGroup], destinations: Destinations
) -> list[ChangeAndDestination]:
    """Return the rows: the most dangerous first, and then those with the most targets."""
    by_object: dict[tuple[ObjectKey, Predicate], _RowDraft] = {}
    ranks: dict[Predicate, float] = {}  # lower is more dangerous
    for group in groups:
        if group.category is not TargetCategory.CHANGED:
            continue
        for shared, fact in group.facts:
            if is_deleted_or_kept(shared.change) or is_destructive(shared.change):
                continue  # the alerts report these
            if shared.change.result_kind == UNRENDERED:
                continue  # an input file isn't an object, and has a diff
            for rollup in group.targets:
                change = shared.variants[rollup.target.id].change
                key = destinations.generalize(rollup, change.key), fact.predicate
                link = DiffLink(rollup.target.id, change.title)
                draft = by_object.setdefault(key, _RowDraft(fact.predicate, link))
                draft.targets[rollup.target.id] = rollup
                draft.subjects[destinations.name_object(change)] = None
            ranks[fact.predicate] = min(fact.rank, ranks.get(fact.predicate, fact.rank))

    drafts: dict[tuple[Predicate, Scopes], _RowDraft] = {}
    for draft in by_object.values():
        scopes = destinations.list_scopes(draft.targets.values())
        merged = drafts.setdefault((draft.predicate, scopes), draft)
        merged.targets.update(draft.targets)
        merged.subjects.update(draft.subjects)

    ordered = sorted(drafts.values(), key=lambda row: (ranks[row.predicate], -len(row.targets)))
    return [
        ChangeAndDestination(
            sentence=format_sentence(list(row.subjects), row.predicate),
            where=destinations.describe_scopes(list(row.targets.values())),
            targets=list(row.targets.values()),
            link=row.link,
        )
        for row in ordered
    ]


def spell_out_counts(
    target_groups: Iterable[Sequence[TargetRollup]], destinations: Destinations
) -> list[str]:
    """Return a line such as "4 of 9 clusters: a, b, c, d" for each group that is only counted."""
    lines = (line for targets in target_groups for line in destinations.spell_out(targets))
    return list(dict.fromkeys(lines))
