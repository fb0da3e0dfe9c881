"""Group targets with equal changes, so that reviewers read a few edits instead of 200 targets."""

from collections import Counter
from collections.abc import Callable, Hashable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from typing import NamedTuple

from foretell.model import doubt
from foretell.model.commit import ChangedFile
from foretell.model.digest import digest
from foretell.model.finding import Severity
from foretell.model.impact import (
    DENIAL_RANK,
    RANKS,
    assess_fields,
    describe_change,
    get_impact,
    is_destructive,
    list_new_images,
    name_fields,
    rank_by_risk,
)
from foretell.model.places import get_subject
from foretell.model.result import UNRENDERED, VALUES, Action, Impact, ResourceChange, Status
from foretell.model.rollup import TargetRollup
from foretell.model.summary import (
    ChangeKey,
    ChangeKeys,
    TargetCategory,
    classify_target,
    describe_changes,
    describe_unsettled,
    explain_missing_result,
)
from foretell.model.verdict import VerdictStatus
from foretell.reasons import Reason
from foretell.report.charts import list_new_artifacts, list_new_charts
from foretell.report.hunks import keep_hunks, list_hunks
from foretell.report.input_diffs import list_input_changes
from foretell.text.diff.fields import FieldChange
from foretell.text.diff.hunks import Hunk, has_hunks
from foretell.text.wording import abbreviate_hashes, join_names, pluralize

MANY_TARGETS = 20
"""With more targets, reports have a row for each edit instead of each target."""
_MAX_NAME_LIST_LENGTH = 40

_PLACEHOLDERS = ("(sensitive", "***", "(known after apply)")


@dataclass(eq=False)
class SharedChange:
    """One change of an object, and the targets that get it.

    All edits that contain this change refer to the same instance. `variants` has one entry for each
    of `targets`, because the namespace and the diff's context lines may differ between targets.
    `baseline` is the common edit's change of the same object, if it differs from this one.

    A diff that lists no objects, such as one of Helm values, also counts as a change. Its `kind` is
    empty, and its name is the kind of the result, such as `values`.
    """

    key: ChangeKey
    targets: list[TargetRollup] = field(default_factory=list)
    variants: list[ResourceChange] = field(default_factory=list)
    baseline: "SharedChange | None" = None

    @property
    def change(self) -> ResourceChange:
        """Return the change as the first target gets it."""
        return self.variants[0]

    @cached_property
    def digest(self) -> str:
        """Return a digest to recognize the same change in another plan.

        If the diff hides something, such as a secret, two different changes can have the same diff.
        The digest then also includes the hashes of the targets' full content.
        """
        diffs = sorted({(change.namespace, change.diff) for change in self.variants})
        contents = sorted(map(_make_content_key, self.targets)) if self.has_incomplete_diff else ()
        return digest("change1", self.key, diffs, contents)

    @cached_property
    def has_incomplete_diff(self) -> bool:
        """Return whether the diff is missing, or has masked, unknown or suppressed values."""
        return self.change.is_suppressed or any(
            not has_hunks(diff) or any(placeholder in diff for placeholder in _PLACEHOLDERS)
            for diff in {change.diff for change in self.variants}
        )

    @cached_property
    def difference_from_common(self) -> ResourceChange:
        """Return the part of this change that differs from `baseline`, the common edit's change.

        If `baseline` changes a field and this change doesn't, the summary says so:
        `doesn't change replicas`.
        """
        if self.baseline is None:
            return self.change
        own, baseline = self.change, self.baseline
        extra_fields = [field for field in own.fields if not baseline._has_field(field)]
        paths = {field.path for field in own.fields}
        missing_fields = [field for field in baseline.change.fields if field.path not in paths]
        change = own
        if extra_fields:
            specific, _ = self.partition_hunks(own)
            change = assess_fields(keep_hunks(own, specific), extra_fields)
        if not missing_fields:
            return change
        note = f"doesn't change {name_fields(missing_fields)}"
        return replace(change, summary=f"{change.summary}, but {note}" if extra_fields else note)

    def partition_hunks(self, variant: ResourceChange) -> tuple[list[Hunk], list[Hunk]]:
        """Return a variant's hunks that are specific to it, and those that `baseline` has too.

        If none is specific, all are returned as specific, so that there is something to show.
        """
        hunks = list_hunks(variant)
        specific: list[Hunk] = []
        common: list[Hunk] = []
        for hunk in hunks:
            (common if self.baseline and self.baseline._has_hunk(hunk) else specific).append(hunk)
        return (specific, common) if specific else (hunks, [])

    def _has_hunk(self, hunk: Hunk) -> bool:
        """Return whether this change has all fields of a hunk, and its diff shows all its lines."""
        has_fields = hunk.fields and all(map(self._has_field, hunk.fields))
        return bool(has_fields) and self._diff_lines.issuperset(hunk.list_changed_lines())

    def _has_field(self, field: FieldChange) -> bool:
        return self.change.make_field_key(field) in self._field_keys

    @cached_property
    def _field_keys(self) -> frozenset[str]:
        return frozenset(map(self.change.make_field_key, self.change.fields))

    @cached_property
    def _diff_lines(self) -> frozenset[str]:
        return frozenset(self.change.diff.split("\n"))


@dataclass(frozen=True)
class Edit:
    """All changes of a group of targets, compared with the common edit.

    The common edit is the one that changes the most targets. Each list of changes is sorted, most
    dangerous first:

    - `specific`: changes that this edit has and the common edit doesn't. In the common edit
      itself, all changes are listed here.
    - `common`: changes that both edits have.
    - `missing`: changes that the common edit has and this edit doesn't. An object that both edits
      modify, but in different ways, is listed in `specific` and not here.
    """

    targets: tuple[TargetRollup, ...]
    specific: tuple[SharedChange, ...]
    common: tuple[SharedChange, ...] = ()
    missing: tuple[SharedChange, ...] = ()
    is_common: bool = False

    @property
    def category(self) -> TargetCategory:
        """Return the category of the edit's targets, which is the same for all of them."""
        return classify_target(self.targets[0])

    @cached_property
    def digest(self) -> str:
        """Return a digest of the targets and changes, to recognize this edit in another plan.

        It includes the hashes of the full content, so it changes even if only a masked or
        suppressed value does.
        """
        keys = sorted(change.key for change in (*self.specific, *self.common))
        contents = sorted(map(_make_content_key, self.targets))
        return digest("edit2", _make_status_key(self.targets[0]), keys, contents)

    @cached_property
    def review_digest(self) -> str:
        """Return the digest for "Reviewed" marks. A mark is valid while the digest is the same.

        Normally it includes only the changes and the failed rules, so a mark stays valid when
        targets join or leave the edit. It includes more in two cases:

        - If an object is deleted or replaced: each target, and the hashes of its full content.
        - If the diffs hide something, such as a secret: each environment, and the hashes of its
          targets' full content.
        """
        changes, first_target = (*self.specific, *self.common), self.targets[0]
        content_keys = set(map(_make_content_key, self.targets))
        is_incomplete = any(change.has_incomplete_diff for change in changes)
        if any(map(is_destructive, first_target.resources)):
            included_keys = content_keys
        elif is_incomplete or any(map(_has_unlisted_changes, self.targets)):
            included_keys = {(environment, *hashes) for environment, _, *hashes in content_keys}
        else:
            included_keys = set()
        failures = [
            (verdict.policy, verdict.rule, [denial.message for denial in verdict.denials])
            for verdict in first_target.verdicts
            if verdict.status is not VerdictStatus.PASSED
        ]
        return digest(
            "review1", sorted(change.key for change in changes), failures, sorted(included_keys)
        )

    @property
    def rank(self) -> float:
        """Return a sort key that puts edits with risky changes, errors or denials first."""
        changes = self.specific
        rank = rank_by_risk(changes[0].difference_from_common) if changes else len(RANKS)
        has_failed = self.category is TargetCategory.ERRORED or is_blocked(self.targets[0])
        return min(rank, DENIAL_RANK) if has_failed else rank

    @property
    def title(self) -> str:
        """Name the most dangerous difference, such as `checkout: maxReplicas 24 → 40`."""
        target = self.targets[0]
        if self.category is not TargetCategory.CHANGED:
            return (
                explain_missing_result(target).partition("\n")[0]
                or describe_inputs(target)
                or describe_changes(target)
            )
        differences = [
            _Difference(entry.difference_from_common, is_missing=False) for entry in self.specific
        ]
        differences += [_Difference(entry.change, is_missing=True) for entry in self.missing]
        if not differences:
            return "the common edit" if self.common else describe_changes(target)
        significant = [item for item in differences if get_impact(item.change) is not Impact.NONE]
        return _describe_differences(significant or differences)


class _Difference(NamedTuple):
    change: ResourceChange
    is_missing: bool
    """Whether the common edit has the change and this edit doesn't."""


def _describe_differences(differences: Sequence[_Difference]) -> str:
    """Describe the first change and count the other changed objects: `web: …; 2 more objects`.

    Objects with the same summary as the first are listed with it: `web, api: replicas 2 → 3`.
    """
    (change, is_missing), *others = differences
    names_with_same_change = [
        other.change.name
        for other in others
        if other.change.summary == change.summary and other.is_missing == is_missing
    ]
    more_count = sum(not other.is_missing for other in others)
    if change.summary and not change.hook_phases:
        change = replace(change, name=_join_object_names([change.name, *names_with_same_change]))
        more_count -= 0 if is_missing else len(names_with_same_change)
    text = _describe_missing_change(change) if is_missing else describe_change(change)
    return f"{text}; {pluralize(more_count, 'more object')}" if more_count else text


def _describe_missing_change(change: ResourceChange) -> str:
    """Return `doesn't change web, api` or `doesn't delete Service/web`."""
    verb = "change" if change.action in (Action.MODIFY, Action.NO_OP) else change.action.value
    return f"doesn't {verb} {change.name if change.summary else change.short_title}"


def _join_object_names(names: Sequence[str]) -> str:
    """List all names if they're short and distinct. Otherwise, return `web and 8 more`."""
    text = ", ".join(names)
    is_readable = len(text) <= _MAX_NAME_LIST_LENGTH and len(set(names)) == len(names)
    return text if is_readable else join_names(names, limit=1)


class _TargetGroup(NamedTuple):
    category: TargetCategory
    targets: list[TargetRollup]
    changes: list[SharedChange]
    subjects: set[tuple[str, str]]


def group_edits(targets: Sequence[TargetRollup]) -> tuple[Edit, ...]:
    """Group targets with identical changes. The common edit is first, then the riskiest ones."""
    groups: dict[Hashable, _TargetGroup] = {}
    for rollup, changes in zip(targets, _deduplicate_changes(targets), strict=True):
        key = _make_status_key(rollup), frozenset(changes)
        if key not in groups:
            groups[key] = _TargetGroup(classify_target(rollup), [], changes, set())
        groups[key].targets.append(rollup)
        groups[key].subjects.add(get_subject(rollup))
    by_size = sorted(groups.values(), key=lambda group: -len(group.targets))
    changed_groups = (group for group in by_size if group.category is TargetCategory.CHANGED)
    common = min(changed_groups, key=_rank_as_common_edit, default=None)
    edits = [_make_edit(group, common) for group in by_size if group is not common]
    edits.sort(key=lambda edit: edit.rank)
    if common:
        edits.insert(0, Edit(tuple(common.targets), _sort_by_risk(common.changes), is_common=True))
    return tuple(edits)


def _rank_as_common_edit(group: _TargetGroup) -> tuple[int, list[float], bool]:
    """Return a sort key: the most targets first, and in a tie, the least dangerous changes."""
    risks = sorted((-rank_by_risk(entry.change) for entry in group.changes), reverse=True)
    return -len(group.targets), risks, is_blocked(group.targets[0])


def list_shared_changes(edits: Sequence[Edit]) -> list[SharedChange]:
    """Return each distinct change of the edits once."""
    return list(dict.fromkeys(change for edit in edits for change in edit.specific))


def count_images(edits: Sequence[Edit]) -> Counter[str]:
    """Count the targets that get each new image, such as `prometheus v3.8.0 → v3.14.0`."""

    def list_images(change: ResourceChange) -> Iterable[str]:
        is_input = change.result_kind in (UNRENDERED, VALUES)
        return () if is_input else list_new_images(change)

    return _count_targets(edits, list_images)


def list_possible_images(edits: Sequence[Edit]) -> list[str]:
    """Return the new images in changed inputs that weren't rendered. Targets may not get them."""
    changes = (entry.change for entry in list_shared_changes(edits))
    inputs = (change for change in changes if change.result_kind == UNRENDERED)
    return list(dict.fromkeys(image for change in inputs for image in list_new_images(change)))


def count_charts(edits: Sequence[Edit], files: Iterable[ChangedFile] = ()) -> Counter[str]:
    """Count the targets that get each new version of a chart, such as `redis 19.6.4 → 20.0.1`."""
    dependents = {(chart, id) for file in files for chart in file.charts for id in file.targets}
    counts = Counter(chart for chart, _ in sorted(dependents))
    return _count_targets(edits, list_new_charts) + counts


def count_artifacts(edits: Sequence[Edit]) -> Counter[str]:
    """Count the targets that get each new version of an OCI artifact."""
    return _count_targets(edits, list_new_artifacts)


def list_versions(edits: Sequence[Edit], files: Iterable[ChangedFile] = ()) -> list[str]:
    """Return the new versions of charts, artifacts and images. In each, the commonest is first."""
    counts = count_charts(edits, files), count_artifacts(edits), count_images(edits)
    return list(dict.fromkeys(text for count in counts for text, _ in count.most_common()))


def describe_all_edits(edits: Sequence[Edit], files: Iterable[ChangedFile] = ()) -> str:
    """Name the new versions, or else the most dangerous change. Return "" if there is none."""
    changes = sorted((entry.change for entry in list_shared_changes(edits)), key=rank_by_risk)
    if versions := list_versions(edits, files):
        more = f" and {pluralize(len(versions) - 1, 'more update')}" if versions[1:] else ""
        return abbreviate_hashes(versions[0]) + more
    changes = [item for item in changes if get_impact(item) is not Impact.NONE] or changes
    if changes and changes[0].action is Action.ADD:  # a workload stands for a new application
        changes.sort(key=lambda x: (x.action, get_impact(x)) != (Action.ADD, Impact.WORKLOAD))
    objects: dict[str, _Difference] = {}
    for change in changes:
        objects.setdefault(change.short_title, _Difference(change, is_missing=False))
    return _describe_differences(list(objects.values())) if objects else ""


def _count_targets(
    edits: Sequence[Edit], describe: Callable[[ResourceChange], Iterable[str]]
) -> Counter[str]:
    """Count the targets for each text that `describe` returns for one of their changes."""
    texts = {entry: list(describe(entry.change)) for entry in list_shared_changes(edits)}
    counts = Counter[str]()
    for edit in edits:
        changes = (*edit.common, *edit.specific)
        counts.update({text: len(edit.targets) for change in changes for text in texts[change]})
    return counts


def describe_inputs(rollup: TargetRollup) -> str:
    """Name the changed files that make a target's result unknown: `changed: values.yaml`, or ""."""
    if classify_target(rollup) is not TargetCategory.UNKNOWN:
        return ""
    paths = {path for agent in rollup.agents for path in agent.invocation.changed_files or ()}
    return f"changed: {join_names(sorted(paths), limit=1)}" if paths else ""


def is_partly_unknown(rollup: TargetRollup) -> bool:
    """Return whether a target has known changes, and sources that couldn't be rendered."""
    has_gaps = any(item.kind == UNRENDERED and item.has_changes is None for item in rollup.results)
    is_changed = classify_target(rollup) is TargetCategory.CHANGED
    return is_changed and (has_gaps or doubt.is_unknown(rollup.doubts))


def is_unknown(rollup: TargetRollup) -> bool:
    """Return whether a target's result is unknown, in whole or in part."""
    return classify_target(rollup) is TargetCategory.UNKNOWN or is_partly_unknown(rollup)


def fails_on_assumption(rollup: TargetRollup) -> bool:
    """Return whether the change breaks the render of a source that may not be deployed at all."""
    has_new_error = any(item.reason is Reason.NEW_ERROR for item in rollup.doubts)
    return has_new_error and rollup.status is Status.COMPLETED


def point_to_unknown_reasons(targets: Iterable[TargetRollup]) -> str:
    """Name the page that explains unknown results. Return "" if no target has one."""
    if any(map(is_unknown, targets)):
        return "For what to do about Unknown, see Foretell's docs/reference/unknown.md."
    return ""


def is_blocked(rollup: TargetRollup) -> bool:
    """Return whether a rule blocks the target."""
    return any(verdict.blocks for verdict in rollup.verdicts)


def describe_edits(edits: Sequence[Edit]) -> str:
    """Summarize the edits: `Of 197 targets, 181 get the same edit, 16 get other edits`."""
    counts = Counter[TargetCategory]()
    for edit in edits:
        counts[edit.category] += len(edit.targets)
    edit_sizes = [len(edit.targets) for edit in edits if edit.category is TargetCategory.CHANGED]
    max_size = max(edit_sizes, default=0)
    others_phrase = "get another one" if len(edit_sizes) == 2 else "get other edits"
    common_count = max_size if max_size > 1 else 0
    wait_state = describe_unsettled(edit.targets[0] for edit in edits)
    parts = (
        (common_count, "gets the same edit", "get the same edit"),
        (
            counts[TargetCategory.CHANGED] - common_count,
            "gets another one" if common_count else "changes",
            others_phrase if common_count else "get an edit of their own",
        ),
        (counts[TargetCategory.UNCHANGED], "doesn't change", "don't change"),
        (counts[TargetCategory.ERRORED], "has an error", "have errors"),
        (counts[TargetCategory.UNKNOWN], "is unknown", "are unknown"),
        (counts[TargetCategory.UNSUPPORTED], "isn't supported", "aren't supported"),
        (counts[TargetCategory.COMPUTING], f"is {wait_state}", f"are {wait_state}"),
    )
    phrases = [pluralize(count, singular, plural) for count, singular, plural in parts if count]
    return f"Of {counts.total()} targets, {', '.join(phrases)}"


def _deduplicate_changes(targets: Sequence[TargetRollup]) -> Iterator[list[SharedChange]]:
    """Yield the changes of each target. Targets with an equal change get the same instance."""
    by_key: dict[ChangeKey, SharedChange] = {}
    keys = ChangeKeys()
    for rollup in targets:
        changes = []
        for key, change in keys.assign(_list_changes(rollup)):
            if key not in by_key:
                by_key[key] = SharedChange(key)
            by_key[key].targets.append(rollup)
            by_key[key].variants.append(change)
            changes.append(by_key[key])
        yield changes


def _list_changes(rollup: TargetRollup) -> Iterator[ResourceChange]:
    """Yield a target's changed objects. A diff that lists no objects counts as one change."""
    for result in rollup.deciding_results:
        yield from result.resources
        if result.kind == UNRENDERED:
            yield from list_input_changes(result)
        # An agent may return output although nothing changes.
        elif result.diff and not result.resources and result.has_changes is not False:
            # Helm values only repeat the changes of the objects that are rendered from them.
            is_redundant = result.kind == VALUES and any(
                change.action is not Action.NO_OP for change in rollup.resources
            )
            yield ResourceChange(
                kind="",
                name=result.kind or "Manifest",
                action=Action.MODIFY,
                diff=result.diff,
                fields=result.fields,
                additions=result.additions,
                deletions=result.deletions,
                result_kind=result.kind,
                impact=Impact.NONE if is_redundant else Impact.CONFIGURATION,
            )


def _has_unlisted_changes(rollup: TargetRollup) -> bool:
    """Return whether a target may have changes that reports don't show, such as suppressed ones."""
    return any(
        result.suppressed or not (result.has_changes is False or result.diff or result.resources)
        for result in rollup.results
    )


def _make_edit(group: _TargetGroup, common: _TargetGroup | None) -> Edit:
    """Compare the changes of a group of targets with those of `common`, which most targets get."""
    common_changes = common.changes if common else []
    in_both = set(group.changes).intersection(common_changes)
    only_in_group = [change for change in group.changes if change not in in_both]
    only_in_common = [change for change in common_changes if change not in in_both]
    _assign_baselines(only_in_group, only_in_common)
    changed_objects = set(map(_make_object_key, only_in_group))
    missing = [item for item in only_in_common if _make_object_key(item) not in changed_objects]
    # Without a complete result, it's unknown whether a change is missing.
    is_complete = group.category in (TargetCategory.CHANGED, TargetCategory.UNCHANGED)
    # Another application doesn't lack the common changes, because it never gets them.
    is_comparable = common is not None and not common.subjects.isdisjoint(group.subjects)
    return Edit(
        targets=tuple(group.targets),
        specific=_sort_by_risk(only_in_group),
        common=_sort_by_risk(change for change in group.changes if change in in_both),
        missing=_sort_by_risk(missing) if is_complete and is_comparable else (),
    )


def _assign_baselines(
    changes: Iterable[SharedChange], common_changes: Iterable[SharedChange]
) -> None:
    """Set the `baseline` of each update to the common edit's update of the same object, if any."""
    by_object = {_make_object_key(change): change for change in common_changes}
    for shared_change in changes:
        if shared_change.baseline is None and shared_change.change.is_object_update:
            shared_change.baseline = by_object.get(_make_object_key(shared_change))


def _sort_by_risk(changes: Iterable[SharedChange]) -> tuple[SharedChange, ...]:
    return tuple(sorted(changes, key=lambda change: rank_by_risk(change.difference_from_common)))


def _make_object_key(shared_change: SharedChange) -> Hashable:
    """Return a key that is equal for the same action on the same object, in any namespace."""
    change = shared_change.change
    return change.kind, change.name, change.hook_phases, change.action


def _make_status_key(rollup: TargetRollup) -> tuple[object, ...]:
    """Return what targets must have in common, besides their changes, to share an edit.

    That is their status and its message, the kinds of results that may have changes, the
    verdicts of the rules that didn't pass, and what the changes break.
    """
    kinds = tuple(
        (result.kind, result.has_changes)
        for result in rollup.deciding_results
        if result.has_changes is not False
    )
    verdicts = tuple(
        (
            verdict.policy,
            verdict.rule,
            verdict.status,
            verdict.blocks,
            *(denial.message for denial in verdict.denials),
        )
        for verdict in rollup.verdicts
        if verdict.status is not VerdictStatus.PASSED
    )
    breaks = tuple(item.message for item in rollup.findings if item.severity is Severity.BREAKS)
    return classify_target(rollup), explain_missing_result(rollup), kinds, verdicts, breaks


def _make_content_key(rollup: TargetRollup) -> tuple[str, ...]:
    """Return the target's environment and resource, followed by the content hash of each result.

    If a result has no hash, its id is used, so that it never equals another result.
    """
    hashes = (result.content_hash or result.id for result in rollup.results)
    return rollup.target.environment_name, rollup.target.resource_identifier, *hashes
