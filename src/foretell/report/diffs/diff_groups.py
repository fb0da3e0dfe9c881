"""Choose the diffs of a report: each distinct change once, the most dangerous first.

The input already merges equal changes of one object across targets. This module also merges across
objects:

1. Rank each change, and remove the hunks that only repeat a new version.
2. Group the objects that change in the same way.
3. Show the first diff of each group, with a note: "The same in 4 other objects: Service/api, …".
   It keeps only the lines that all of those objects have, on all of their targets.

A lower rank is more dangerous. Deletions rank below `DENIAL_RANK`, the rank of a policy denial.
Changes to CRD schemas, hooks and labels are *minor*: they rank at `MINOR_RANK` or above.
"""

import re
from collections import Counter
from collections.abc import Container, Hashable, Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property

from foretell.frozen import Frozen
from foretell.model.results.change import NON_DETERMINISTIC, Action, Impact, ResourceChange
from foretell.model.results.change_summary import PAST_TENSE, describe_outliers
from foretell.model.results.images import list_image_changes
from foretell.model.results.impact import DENIAL_RANK, MINOR_RANK, get_impact, rank_by_risk
from foretell.model.status.rollup import is_blocked
from foretell.model.status.summary import TargetCategory
from foretell.model.status.summary_text import format_target_name
from foretell.report.changes.change_groups import ChangeGroup, SharedChange, list_shared_changes
from foretell.report.changes.updates import find_new_versions
from foretell.report.diffs.versions import (
    CollapsedChange,
    collapse_version_bumps,
    describe_version_bumps,
)
from foretell.text.diff.common import VARIES, keep_common_lines
from foretell.text.diff.hunks import Patch
from foretell.text.wording import format_count

_MAX_UNMERGED_DIFFS = 3
"""Up to this many objects with the same change each get their own diff. More share one diff."""
_MAX_SCHEMA_LINES = 30
"""If several CRDs have a diff with more lines, only the first is shown. They can be megabytes."""
_MAX_LISTED_NAMES = 10
_UNKNOWN = "(known after apply)"
_NESTED_CONTEXT = re.compile(r" {9,}+(?!# \()")
"""Matches plan lines indented past a resource's attributes, except "# (2 unchanged ...)"."""
_CONTAINER = re.compile(r"\bspec\.[\w.]{0,60}?containers\[[\w-]+\]")
"""Matches `spec.template.spec.containers[web]`. The bound only limits the matching time."""
_MAX_OUTLIER_CANDIDATES = 200
"""Only this many diffs are searched for objects that change more than their group."""


class DiffGroup(Frozen):
    """One diff of a report, which may represent several objects and targets.

    Attributes:
        title: The heading, such as `StatefulSet/payments/ledger replaced`.
        note: A summary of the omitted objects and lines.
        ranks: The rank of each hunk. The last rank applies to all remaining hunks.
        is_collapsed: Whether the diff is shown only on request.
        is_helm_values: Whether it's a diff of Helm values whose effect the objects' diffs show.
        changes: All changes that the diff represents. It shows the first.
        similarity: How the other objects resemble the first, such as "The same".
        others: In a commit's report, sentences that name all of them.
    """

    title: str
    patch: Patch
    note: str = ""
    target_names: tuple[str, ...] = ()
    ranks: tuple[float, ...] = (0,)
    is_collapsed: bool = False
    is_helm_values: bool = False
    changes: tuple[SharedChange, ...] = ()
    similarity: str = ""
    others: tuple[str, ...] = ()

    @property
    def diff(self) -> str:
        return str(self.patch)


@dataclass(frozen=True)
class _RankedChange:
    """One object's change, both in full and without the hunks that only repeat a new version."""

    shared: SharedChange
    full_change: ResourceChange
    without_bumps: CollapsedChange
    target_names: tuple[str, ...]
    rank: float
    needs_namespace: bool

    @property
    def name(self) -> str:
        return self.full_change.title if self.needs_namespace else self.full_change.short_title

    @cached_property
    def field_keys(self) -> tuple[str, ...]:
        """A key per changed field. The same edit in containers `web` and `api` has equal keys."""
        change = self.without_bumps.change
        if not change.fields:
            return (change.content_key,)

        keys = []
        for field in change.fields:
            path_in_container = _CONTAINER.sub("", field.path)
            keys.append(change.make_field_key(field).replace(field.path, path_in_container, 1))
        return tuple(keys)

    @cached_property
    def changed_lines(self) -> tuple[str, ...]:
        return self.without_bumps.change.changed_lines

    @cached_property
    def changed_paths(self) -> set[str]:
        return {field.path for field in self.without_bumps.change.fields}


def group_diffs(
    change_groups: Sequence[ChangeGroup],
    *,
    is_brief: bool = False,
    omitted: Container[SharedChange] = (),
) -> list[DiffGroup]:
    """Return each distinct change once, the most dangerous first.

    Args:
        is_brief: Merge more, for the report of a commit: even two objects share a diff, and they
            may be on different targets. The caller then names the other objects.
        omitted: Changes that get no diff.
    """
    entries = list(_rank_changes(change_groups, omitted))
    groups = _group_similar_changes(entries, is_brief=is_brief)

    ambiguous_titles = _find_ambiguous_titles(entries)
    ungrouped = [group[0] for group in groups[:_MAX_OUTLIER_CANDIDATES] if len(group) == 1]
    return [
        _make_group(
            group,
            _format_title(group[0].full_change, ambiguous_titles),
            ungrouped,
            is_brief=is_brief,
        )
        for group in groups
    ]


def _rank_changes(
    groups: Sequence[ChangeGroup], omitted: Container[SharedChange]
) -> Iterator[_RankedChange]:
    with_diffs = [shared for shared in list_shared_changes(groups) if shared.change.diff]
    versions = find_new_versions(shared.change for shared in with_diffs)
    unblocked_changes = set[SharedChange]()
    for group in groups:
        if group.category is TargetCategory.CHANGED and not is_blocked(group.targets[0]):
            unblocked_changes.update(group.changes)

    ambiguous_keys = groups[0].ambiguous_keys if groups else frozenset()
    for shared in with_diffs:
        if shared in omitted:
            continue

        change = shared.common_change
        rank = rank_by_risk(change)
        # Dangerous changes and Terraform's plan text are shown in full.
        if not change.is_object_update or rank <= DENIAL_RANK or change.plan_text:
            without_bumps = CollapsedChange.in_full(change)
        else:
            without_bumps = collapse_version_bumps(change, versions)

        # If some targets pass, a change that only blocked targets get probably caused the denial.
        may_cause_denial = shared not in unblocked_changes and is_blocked(shared.targets[0])
        if may_cause_denial and unblocked_changes and rank < MINOR_RANK:
            rank = min(rank, DENIAL_RANK)

        target_names = tuple(map(format_target_name, shared.targets))
        yield _RankedChange(
            shared,
            change,
            without_bumps,
            target_names=target_names,
            rank=rank,
            needs_namespace=change.key.short in ambiguous_keys,
        )


def _group_similar_changes(
    entries: Sequence[_RankedChange], *, is_brief: bool
) -> list[list[_RankedChange]]:
    """Return the changes that each diff represents, in the order of the report."""
    entries_by_key: dict[Hashable, list[_RankedChange]] = {}
    for entry in entries:
        entries_by_key.setdefault(_make_group_key(entry, is_brief=is_brief), []).append(entry)

    groups = []
    for similar in sorted(entries_by_key.values(), key=_rank_group):
        changes_only_metadata = get_impact(similar[0].full_change) is Impact.METADATA
        if is_brief or changes_only_metadata or len(similar) > _MAX_UNMERGED_DIFFS:
            groups.append(similar)
        else:
            groups.extend([entry] for entry in similar)
    return groups


def _rank_group(entries: Sequence[_RankedChange]) -> tuple[float, bool]:
    """Return a sort key: by risk, and at equal risk, large groups last."""
    return entries[0].rank, len(entries) > _MAX_UNMERGED_DIFFS


def _make_group_key(entry: _RankedChange, *, is_brief: bool) -> Hashable:
    """Return a key that is equal for changes that may share a diff.

    Only one diff per key is shown, so a key must cover each value that reviewers need.
    The first matching case wins. Put changes that must never share a diff at the top, and a new
    way to merge before the final `else`, which requires equal kinds and content.
    """
    change = entry.full_change
    if not change.is_object_update:
        return entry.shared  # unique, so an added or deleted object keeps its own diff

    # In a brief report, equal edits share a diff across targets and kinds of objects.
    risk = entry.rank, list_brief_tags(change) if is_brief else change.tags
    if is_brief and change.plan_text:
        return risk, _list_planned_lines(change)
    is_notable = entry.rank < MINOR_RANK or entry.without_bumps.changes_only_versions
    if is_brief and is_notable and change.fields:
        return risk, entry.field_keys, entry.changed_lines

    if not entry.without_bumps.patch.hunks:
        return entry.shared

    impact = get_impact(change)
    content: Hashable
    if entry.without_bumps.changes_only_versions:
        # The versions may differ in a minor change, such as a label, because the note lists them.
        is_minor = entry.rank >= MINOR_RANK and not any(list_image_changes(change))
        content = frozenset(() if is_minor else entry.without_bumps.shown_lines)
    elif impact is Impact.SCHEMA and change.diff.count("\n") > _MAX_SCHEMA_LINES:
        content = impact  # everything may differ, so the note reads "cut for size"
    elif impact is Impact.METADATA:
        # Kinds may differ: one new label on a Service and an Ingress.
        content = entry.field_keys, entry.changed_lines
    else:
        content = change.kind, entry.without_bumps.change.content_key, entry.changed_lines
    return risk, entry.target_names, content


def list_brief_tags(change: ResourceChange) -> tuple[str, ...]:
    """Return the tags that hold for each hunk, and for all clusters of a hub.

    A random field needs no tag, because its line has a placeholder that says so.
    """
    tags = (tag for tag in change.tags if not tag.startswith(f"{NON_DETERMINISTIC}: "))
    return tuple(tag for tag in tags if tag != f"cluster {change.cluster}")


def _list_planned_lines(change: ResourceChange) -> tuple[str, ...]:
    """Return the lines that must match for two Terraform updates to count as the same.

    The resources' own addresses, `id` and `name` may differ. But in a nested block, an unchanged
    `name = "logging"` identifies the setting that changes.
    """
    lines = []
    for line in change.plan_text.splitlines()[1:]:
        is_changed = not line.startswith(" ")
        if is_changed or _NESTED_CONTEXT.match(line):
            # Old values may differ if the new one is known only after the apply.
            lines.append(line.partition(" = ")[0] if line.endswith(_UNKNOWN) else line)
    return tuple(lines)


def _make_group(
    entries: Sequence[_RankedChange],
    title: str,
    ungrouped: Sequence[_RankedChange],
    *,
    is_brief: bool,
) -> DiffGroup:
    """Return the first entry's diff, with a note about the other, similar entries.

    `ungrouped` are the changes that have their own diff. The most dangerous hunks come first.
    """
    first = entries[0]
    change = first.without_bumps.change
    impact = get_impact(change)
    is_helm_values = not change.is_object and impact is Impact.NONE
    is_collapsed = is_helm_values or (impact is Impact.SCHEMA and len(entries) > 1)

    copies = (one for one in entries[1:] if one.changed_lines == first.changed_lines)
    common = keep_common_lines(first.without_bumps.patch, (c.without_bumps.patch for c in copies))
    shown = first.without_bumps._replace(patch=common)
    patch, hunk_ranks = shown.sort_by_risk() if change.is_object else (shown.patch, [])
    if change.plan_text:
        # Terraform names every resource, and the note has room for only a few.
        without_note = () if is_brief else entries[1 + _MAX_LISTED_NAMES :]
        unnamed = dict.fromkeys(entry.full_change.name for entry in without_note)
        plan_text = _keep_common_plan_lines(entries)
        patch = Patch(plan_text + "".join(f"# the same for {name}\n" for name in unnamed))

    are_equal = len({entry.field_keys for entry in entries}) == 1
    others = () if is_brief else _name_others(entries, ungrouped)
    # The first hunk gets the rank of the whole change, and no later hunk may outrank it.
    ranks = (first.rank, *(max(rank, first.rank) for rank in hunk_ranks[1:]))
    return DiffGroup(
        title=f"Helm {title}" if is_helm_values else title,
        patch=patch,
        target_names=tuple(dict.fromkeys(name for entry in entries for name in entry.target_names)),
        note=" ".join([*others, *_format_notes(entries, counts_shown_lines=not is_brief)]),
        ranks=ranks,
        is_collapsed=is_collapsed,
        changes=tuple(entry.shared for entry in entries),
        is_helm_values=is_helm_values,
        similarity="The same" if are_equal else _describe_similarity(entries),
    )


def _keep_common_plan_lines(entries: Sequence[_RankedChange]) -> str:
    """Return the first resource's plan without the values that others lack, such as its `id`."""
    changes = (variant.change for entry in entries for variant in entry.shared.variants.values())
    texts = {change.plan_text for change in changes}
    common = set.intersection(*(set(text.splitlines()) for text in texts))

    heading, *lines = entries[0].full_change.plan_text.splitlines()
    shown = [heading]
    for line in lines:
        if line not in common and line.endswith(_UNKNOWN):
            shown.append(f"{line.partition(' = ')[0]} = {VARIES} -> {_UNKNOWN}")
        elif line in common or not line.startswith(" "):
            shown.append(line)
    return "".join(f"{line}\n" for line in shown)


def _find_ambiguous_titles(entries: Sequence[_RankedChange]) -> set[str]:
    api_versions: dict[str, set[str]] = {}
    for entry in entries:
        api_versions.setdefault(entry.full_change.title, set()).add(entry.full_change.api_version)
    return {title for title, versions in api_versions.items() if len(versions) > 1}


def _format_title(change: ResourceChange, ambiguous_titles: set[str]) -> str:
    takes_effect = change.is_applied and not change.is_kept

    parts = [change.title]
    if change.title in ambiguous_titles:
        parts.append(f"({change.api_version})")
    if change.is_object and takes_effect:
        parts.append(PAST_TENSE.get(change.action, ""))
    if change.tags:
        parts.append(f"({', '.join(change.tags)})")
    return " ".join(filter(None, parts))


def _name_others(
    entries: Sequence[_RankedChange], ungrouped: Sequence[_RankedChange]
) -> Iterator[str]:
    """Yield sentences about the objects that a group's diff omits."""
    _, *names = dict.fromkeys(entry.name for entry in entries)
    if names:
        listed = ", ".join(names[:_MAX_LISTED_NAMES])
        ending = ", …" if len(names) > _MAX_LISTED_NAMES else "."
        count = format_count(len(names), "other object")
        yield f"{_describe_similarity(entries)} in {count}: {listed}{ending}"
        yield from _describe_outliers(entries[0], ungrouped)


def _format_notes(entries: Sequence[_RankedChange], *, counts_shown_lines: bool) -> Iterator[str]:
    """Yield sentences about the version bumps that a group's diff omits."""
    first, *others = entries
    lines_per_bump = Counter(first.without_bumps.collapsed_lines)
    for entry in others:
        lines_per_bump.update(entry.without_bumps.collapsed_lines)
        # Its remaining hunks aren't shown either.
        if entry.without_bumps.changes_only_versions and counts_shown_lines:
            lines_per_bump.update(entry.without_bumps.shown_lines)
    yield from describe_version_bumps(lines_per_bump)


def _describe_outliers(first: _RankedChange, ungrouped: Sequence[_RankedChange]) -> Iterator[str]:
    """Yield a note such as `web also changes timeout.` for the group that starts with `first`.

    The note names objects of the same kind that change the group's fields and other fields too.
    """
    if first.without_bumps.changes_only_versions or get_impact(first.full_change) is Impact.SCHEMA:
        return

    key = first.full_change.kind, Action.MODIFY, first.target_names
    paths_by_object = {
        entry.full_change.short_title: entry.changed_paths
        for entry in ungrouped
        if (entry.full_change.kind, entry.full_change.action, entry.target_names) == key
    }
    if sentence := describe_outliers(first.changed_paths, paths_by_object):
        yield f"{sentence}."


def _describe_similarity(entries: Sequence[_RankedChange]) -> str:
    """Return the words that precede "in 4 other objects" in a note."""
    if entries[0].without_bumps.changes_only_versions:
        return "Only versions change"
    keys = {_list_planned_lines(entry.full_change) or entry.field_keys for entry in entries}
    if len(keys) > 1 and get_impact(entries[0].full_change) is Impact.SCHEMA:
        return "Other schema changes, cut for size,"
    return "The same"
