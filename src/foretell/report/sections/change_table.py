"""The "Change / Where" table of a commit's report, with a row for each distinct change.

    Change                                            Where
    Deployment `web` gets the image 1.8.2 → 1.9.0     8 of 9 clusters
    Service `web` and Ingress `web` are added         production (4)

A row's sentence has subjects (the objects) and a *predicate* ("are added"). Objects share a row if
they have the same predicate in the same *scopes*: the same clusters, or the same Terraform stacks.
"""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from foretell.model.impact import is_destructive
from foretell.model.plan import TargetId
from foretell.model.rollup import TargetRollup
from foretell.model.summary import TargetCategory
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
    subjects: list[str] = field(default_factory=list)


def list_distinct_changes(
    groups: Sequence[ChangeGroup], destinations: Destinations
) -> list[ChangeAndDestination]:
    """Return the rows: the most dangerous first, and then those with the most targets."""
    targets_by_fact = defaultdict[tuple[str, Predicate], list[TargetRollup]](list)
    links: dict[tuple[str, Predicate], DiffLink] = {}
    ranks: dict[Predicate, float] = {}  # lower is more dangerous
    for group in groups:
        if group.category is not TargetCategory.CHANGED:
            continue
        target_id = group.targets[0].target.id
        for shared, fact in group.facts:
            if is_deleted_or_kept(shared.change) or is_destructive(shared.change):
                continue  # the alerts report these
            targets_by_fact[fact.subject, fact.predicate] += group.targets
            link = DiffLink(target_id, shared.variants[target_id].change.title)
            links.setdefault((fact.subject, fact.predicate), link)
            ranks[fact.predicate] = min(fact.rank, ranks.get(fact.predicate, fact.rank))

    drafts: dict[tuple[Predicate, Scopes], _RowDraft] = {}
    for (subject, predicate), targets in targets_by_fact.items():
        scopes = destinations.list_scopes(targets)
        link = links[subject, predicate]
        draft = drafts.setdefault((predicate, scopes), _RowDraft(predicate, link))
        draft.targets.update((rollup.target.id, rollup) for rollup in targets)
        draft.subjects.append(subject)

    ordered = sorted(drafts.values(), key=lambda row: (ranks[row.predicate], -len(row.targets)))
    return [
        ChangeAndDestination(
            sentence=format_sentence(row.subjects, row.predicate),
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
