"""Choose the diffs of a report: each distinct change once, ranked, with repetition collapsed."""

import re
from collections import Counter
from collections.abc import Container, Hashable, Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property

from foretell.model.impact import (
    DENIAL_RANK,
    MINOR_RANK,
    PAST_TENSE,
    describe_outliers,
    get_impact,
    list_image_changes,
    rank_by_risk,
)
from foretell.model.result import Action, Impact, ResourceChange
from foretell.model.summary import TargetCategory, format_target_name
from foretell.report.changes.change_groups import ChangeGroup, SharedChange, list_shared_changes
from foretell.report.changes.target_status import is_blocked
from foretell.report.changes.updates import find_new_versions
from foretell.report.diffs.hunks import sort_hunks
from foretell.report.diffs.versions import (
    CollapsedChange,
    collapse_version_bumps,
    describe_version_bumps,
)
from foretell.text.diff.hunks import has_hunks
from foretell.text.wording import format_count

_MAX_UNMERGED_DIFFS = 3
"""Up to this many objects with the same change each get their own diff. More share one diff.

If the change affects only metadata, such as labels, the objects always share one diff.
"""
_MAX_SCHEMA_LINES = 30
"""If several CRDs have a diff with more lines, only the first is shown. They can be megabytes."""
_MAX_LISTED_NAMES = 10
_UNKNOWN = "(known after apply)"
_CONTAINER = re.compile(r"\bspec\.[\w.]{0,60}?containers\[[\w-]+\]")
_MAX_OUTLIER_CANDIDATES = 200
"""Only this many diffs are searched for objects that change more than their group."""


@dataclass(frozen=True, slots=True)
class DiffGroup:
    """One diff of a report, and the names of the targets that get it.

    `title` describes the change: `StatefulSet/payments/ledger replaced`. `note` summarizes the
    omitted parts. `ranks` has the risk rank of each hunk (lower is more dangerous); the last rank
    applies to all remaining hunks. Collapsed diffs are shown only on request. `is_helm_values`
    marks a diff of Helm values, which is collapsed because the objects' diffs show its effect.
    `changes` are all those that the diff stands for.
    """

    title: str
    diff: str
    target_names: tuple[str, ...]
    note: str = ""
    ranks: tuple[float, ...] = (0,)
    is_collapsed: bool = False
    is_helm_values: bool = False
    changes: tuple[SharedChange, ...] = ()


@dataclass(frozen=True)
class _RankedChange:
    """The change of one object, with the targets that get it and its risk rank.

    `collapsed` is the change without repeated version bumps. A lower `rank` is more dangerous.
    """

    original: SharedChange
    collapsed: CollapsedChange
    target_names: tuple[str, ...]
    rank: float

    @property
    def change(self) -> ResourceChange:
        return self.original.change

    @cached_property
    def content_key(self) -> tuple[str, ...]:
        """The changed fields, without the names of containers."""
        change = self.collapsed.change
        return tuple(
            change.make_field_key(field).replace(field.path, _CONTAINER.sub("", field.path), 1)
            for field in change.fields
        ) or (change.content_key,)

    @cached_property
    def changed_paths(self) -> set[str]:
        return {field.path for field in self.collapsed.change.fields}


def group_diffs(
    change_groups: Sequence[ChangeGroup],
    *,
    is_brief: bool = False,
    omitted: Container[SharedChange] = (),
) -> list[DiffGroup]:
    """Return each distinct change once, the most dangerous first.

    Objects that change in the same way on the same targets share one diff. With `is_brief`, even
    two objects with the same change do, on whichever targets. `omitted` changes get no diff.
    """
    entries_by_key: dict[Hashable, list[_RankedChange]] = {}
    api_versions: dict[str, set[str]] = {}
    for entry in _rank_changes(change_groups, omitted):
        key: Hashable = (entry.target_names, entry.rank, _make_similarity_key(entry))
        if is_brief and entry.change.plan_text and entry.change.is_object_update:
            key = entry.rank, entry.change.tags, _list_planned_lines(entry.change)
        elif is_brief and entry.rank < MINOR_RANK and entry.change.is_object_update:
            key = (entry.rank, entry.change.tags, entry.content_key) if entry.change.fields else key
        entries_by_key.setdefault(key, []).append(entry)
        api_versions.setdefault(entry.change.title, set()).add(entry.change.api_version)
    groups: list[list[_RankedChange]] = []
    for entries in sorted(entries_by_key.values(), key=_rank_group):
        changes_only_metadata = get_impact(entries[0].change) is Impact.METADATA
        share_one_diff = is_brief or changes_only_metadata or len(entries) > _MAX_UNMERGED_DIFFS
        groups += [entries] if share_one_diff else [[entry] for entry in entries]
    ambiguous_titles = {title for title, versions in api_versions.items() if len(versions) > 1}
    ungrouped = [entries[0] for entries in groups[:_MAX_OUTLIER_CANDIDATES] if len(entries) == 1]
    return [
        _make_group(entries, _format_title(entries[0].original, ambiguous_titles), ungrouped)
        for entries in groups
    ]


def _list_planned_lines(change: ResourceChange) -> tuple[str, ...]:
    """Return the changed lines of a Terraform update. Only equal updates share a diff.

    An old value doesn't count if the new one isn't known yet.
    """
    lines = (line for line in change.plan_text.splitlines()[1:] if not line.startswith(" "))
    return tuple(line.partition(" = ")[0] if line.endswith(_UNKNOWN) else line for line in lines)


def _rank_group(entries: Sequence[_RankedChange]) -> tuple[float, bool]:
    """Return a sort key: by risk, and at equal risk, large groups last."""
    return entries[0].rank, len(entries) > _MAX_UNMERGED_DIFFS


def _rank_changes(
    groups: Sequence[ChangeGroup], omitted: Container[SharedChange]
) -> Iterator[_RankedChange]:
    """Yield each distinct change with its risk rank, and repeated version bumps collapsed."""
    originals = [original for original in list_shared_changes(groups) if original.change.diff]
    versions = find_new_versions(original.change for original in originals)
    unblocked_changes = {
        original
        for group in groups
        if group.category is TargetCategory.CHANGED and not is_blocked(group.targets[0])
        for original in group.changes
    }
    for original in (original for original in originals if original not in omitted):
        change = original.change
        rank = rank_by_risk(change)
        can_collapse = change.is_object_update and rank > DENIAL_RANK and not change.plan_text
        collapsed = collapse_version_bumps(change, versions if can_collapse else None)
        # A change that only blocked targets get is probably the reason for the denial.
        may_cause_denial = original not in unblocked_changes and is_blocked(original.targets[0])
        if may_cause_denial and unblocked_changes and rank < MINOR_RANK:
            rank = min(rank, DENIAL_RANK)
        yield _RankedChange(
            original, collapsed, tuple(map(format_target_name, original.targets)), rank
        )


def _make_similarity_key(entry: _RankedChange) -> Hashable:
    """Return a key that is equal for objects that change in the same way."""
    change, collapsed = entry.change, entry.collapsed
    impact = get_impact(change)
    if not change.is_object_update or not has_hunks(change.diff):
        return entry.original  # unique, so it is never grouped
    if collapsed.changes_only_versions:
        is_minor = entry.rank >= MINOR_RANK and not any(list_image_changes(change))
        return change.tags, frozenset(() if is_minor else collapsed.shown_lines)
    if impact is Impact.SCHEMA and change.diff.count("\n") > _MAX_SCHEMA_LINES:
        return change.tags, impact
    if impact is Impact.METADATA:
        return change.tags, entry.content_key
    return change.tags, change.kind, collapsed.change.content_key


def _make_group(
    entries: Sequence[_RankedChange], title: str, ungrouped: Sequence[_RankedChange]
) -> DiffGroup:
    """Return the first entry's diff, with a note about the other, similar entries.

    `ungrouped` are the changes that have their own diff. The most dangerous hunks come first.
    """
    first = entries[0]
    change = first.collapsed.change
    impact = get_impact(change)
    is_helm_values = not change.is_object and impact is Impact.NONE
    diff, ranks = sort_hunks(change) if change.is_object else (change.diff, [])
    is_collapsed = is_helm_values or (impact is Impact.SCHEMA and len(entries) > 1)
    if change.plan_text:
        # Terraform names every resource, and the note has room for only a few.
        unnamed = dict.fromkeys(entry.change.name for entry in entries[1 + _MAX_LISTED_NAMES :])
        diff = change.plan_text + "".join(f"# the same for {name}\n" for name in unnamed)
    return DiffGroup(
        title=title,
        diff=diff,
        target_names=tuple(dict.fromkeys(name for x in entries for name in x.target_names)),
        note=" ".join(_format_notes(entries, ungrouped)),
        ranks=(first.rank, *(max(rank, first.rank) for rank in ranks[1:])),
        is_collapsed=is_collapsed,
        changes=tuple(entry.original for entry in entries),
        is_helm_values=is_helm_values,
    )


def _format_title(original: SharedChange, ambiguous_titles: set[str]) -> str:
    """Return the heading of a diff. An ambiguous title also gets its API version."""
    change = original.change
    has_one_namespace = all(variant.namespace == change.namespace for variant in original.variants)
    is_made = change.is_applied and not change.is_kept
    parts = (
        change.title if has_one_namespace else change.short_title,
        f"({change.api_version})" if change.title in ambiguous_titles else "",
        PAST_TENSE.get(change.action) if change.is_object and is_made else "",
        f"({', '.join(change.tags)})" if change.tags else "",
        "(context lines from one target)"
        if any(v.diff != change.diff for v in original.variants)
        else "",
    )
    return " ".join(filter(None, parts))


def _format_notes(
    entries: Sequence[_RankedChange], ungrouped: Sequence[_RankedChange]
) -> Iterator[str]:
    """Yield sentences about what a group's diff omits: similar objects, versions and hunks."""
    first, *others = entries
    lines_per_bump = Counter(first.collapsed.collapsed_lines)
    for entry in others:
        lines_per_bump.update(entry.collapsed.collapsed_lines)
        lines_per_bump.update(
            entry.collapsed.shown_lines if entry.collapsed.changes_only_versions else ()
        )
    if others:
        names = ", ".join(entry.change.short_title for entry in others[:_MAX_LISTED_NAMES])
        ending = ", …" if len(others) > _MAX_LISTED_NAMES else "."
        count = format_count(len(others), "other object")
        yield f"{_describe_similarity(entries)} in {count}: {names}{ending}"
        yield from _describe_outliers(first, ungrouped)
    yield from describe_version_bumps(lines_per_bump)


def _describe_outliers(first: _RankedChange, ungrouped: Sequence[_RankedChange]) -> Iterator[str]:
    """Yield a note such as `web also changes timeout.` for the group that starts with `first`.

    The note names objects of the same kind that change the group's fields and other fields too.
    """
    if first.collapsed.changes_only_versions or get_impact(first.change) is Impact.SCHEMA:
        return
    key = first.change.kind, Action.MODIFY, first.target_names
    paths_by_object = {
        entry.change.short_title: entry.changed_paths
        for entry in ungrouped
        if (entry.change.kind, entry.change.action, entry.target_names) == key
    }
    if sentence := describe_outliers(first.changed_paths, paths_by_object):
        yield f"{sentence}."


def _describe_similarity(entries: Sequence[_RankedChange]) -> str:
    """Return the start of a sentence that says what the grouped changes have in common."""
    if entries[0].collapsed.changes_only_versions:
        return "Only versions change"
    keys = {_list_planned_lines(entry.change) or entry.content_key for entry in entries}
    if len(keys) > 1 and get_impact(entries[0].change) is Impact.SCHEMA:
        return "Other schema changes, cut for size,"
    return "The same"
