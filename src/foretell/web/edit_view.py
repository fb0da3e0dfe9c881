"""Build the view model of the dialog: one target's kinds, objects and folded hunks."""

from collections.abc import Set
from dataclasses import dataclass, replace
from functools import cached_property
from typing import NamedTuple

from foretell.domain.diff import remove_context, split_hunks
from foretell.domain.edits import SharedChange
from foretell.domain.impact import DENIAL_RANK, MINOR_RANK, rank_by_risk, sort_hunks
from foretell.domain.result import Action, ResourceChange
from foretell.domain.rollup import aggregate_has_changes
from foretell.domain.summary import LineCounts
from foretell.domain.versions import VersionBump, collapse_version_bumps, describe_version_bumps
from foretell.formats.invisible import escape_invisible
from foretell.formats.report import format_count
from foretell.web.plan_view import PlanView, Query, TargetRow, get_kind_label, sum_lines

MAX_PRELOADED_LINES = 5_000
"""Diffs above this total load on demand. The first and the selected object always load."""


class Hunks(NamedTuple):
    """The hunks of an object: the visible ones, and the folded ones by caption.

    `only_swaps` has the swapped versions if nothing else changes.
    """

    visible: str
    collapsed: dict[str, str]
    only_swaps: list[VersionBump]


class KindOption(NamedTuple):
    """The totals of one kind."""

    lines: LineCounts
    has_changes: bool | None


@dataclass
class ObjectDiff:
    """A change as one target gets it. `is_special`: it isn't part of the common edit."""

    shared: SharedChange
    change: ResourceChange
    kind: str
    is_special: bool
    swaps: Set[VersionBump]
    is_selected: bool = False
    is_loaded: bool = True

    @cached_property
    def hunks(self) -> Hunks:
        """Fold the hunks that the common edit has too, and those that only swap versions."""
        change = self.change
        header, hunks = split_hunks(change.diff)
        if not hunks or not change.kind or change.action is not Action.MODIFY:
            return Hunks(change.diff, {}, [])
        differing = set(map(remove_context, split_hunks(self.shared.difference.diff)[1]))
        special = dict.fromkeys(
            [hunk for hunk in hunks if remove_context(hunk) in differing] or hunks
        )
        can_fold = rank_by_risk(change) > DENIAL_RANK
        folded = collapse_version_bumps(
            header + "".join(special), self.swaps if can_fold else frozenset()
        )
        visible = set(split_hunks(folded.diff)[1])
        swapped = [hunk for hunk in special if hunk not in visible]
        common = [hunk for hunk in hunks if hunk not in special]
        collapsed = {
            " ".join(describe_version_bumps(folded.collapsed_lines)): swapped,
            f"{format_count(len(common), 'more hunk')} shared with the common edit.": common,
        }
        has_only_bumps = folded.has_only_bumps and not common
        return Hunks(
            sort_hunks(replace(change, diff=folded.diff)),
            {caption: "".join(part) for caption, part in collapsed.items() if part},
            [*(folded.shown_lines + folded.collapsed_lines)] if has_only_bumps else [],
        )

    @property
    def is_minor(self) -> bool:
        """Whether only versions, labels, hooks or schemas change."""
        return rank_by_risk(self.change) >= MINOR_RANK or bool(self.hunks.only_swaps)


class EditView:
    """The dialog for one target. `objects` are those of all kinds, `diffs` those of `kind`."""

    def __init__(self, plan: PlanView, target: TargetRow, query: Query) -> None:
        self.target = target
        self.kinds = {kind: _summarize_result_kind(target, kind) for kind in target.kinds}
        self.objects = [
            *list_objects(plan, target, is_special=True),
            *list_objects(plan, target, is_special=False),
        ]
        for item in self.objects:
            item.is_selected = escape_invisible(item.change.title) == query.object
        candidates = (
            *(kind for kind in self.kinds if escape_invisible(kind) == query.kind),
            *(item.kind for item in self.objects if item.is_selected),
            *(item.kind for item in self.objects),
            *self.kinds,
        )
        self.kind = next(iter(candidates), "")
        self.diffs = [item for item in self.objects if item.kind == self.kind]
        remaining = MAX_PRELOADED_LINES
        for item in self.diffs[1:]:
            lines = item.change.diff.count("\n")
            item.is_loaded = item.is_selected or lines <= remaining
            remaining -= lines if lines <= remaining else 0


def _summarize_result_kind(target: TargetRow, kind: str) -> KindOption:
    """Return the line counts of a target's results of one kind, and whether they have changes."""
    results = [result for result in target.rollup.results if get_kind_label(result.kind) == kind]
    return KindOption(
        sum_lines(results), aggregate_has_changes(result.has_changes for result in results)
    )


def list_objects(plan: PlanView, target: TargetRow, *, is_special: bool) -> list[ObjectDiff]:
    """Return the special or the common changes of a target, the minor ones last."""
    edit, rollup = target.edit_row.edit, target.rollup
    # An agent doesn't have to set `result_kind`.
    kinds = {id(change): result.kind for result in rollup.results for change in result.resources}
    objects = []
    for shared in edit.specific if is_special else edit.common:
        variants = zip(shared.targets, shared.variants, strict=True)
        change = next(variant for row, variant in variants if row is rollup)
        kind = get_kind_label(kinds.get(id(change), change.result_kind))
        objects.append(ObjectDiff(shared, change, kind, is_special, plan.swaps))
    return sorted(objects, key=lambda item: item.is_minor)
