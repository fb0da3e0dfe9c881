"""Group targets with equal changes, so that reviewers read a few groups instead of 200 targets."""

from collections import Counter
from collections.abc import Callable, Hashable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from functools import cached_property

from foretell.model import diagnostic
from foretell.model.commit import ChangedFile
from foretell.model.digest import digest
from foretell.model.finding import Check, Severity
from foretell.model.impact import DENIAL_RANK, RANKS, is_destructive, list_new_images, rank_by_risk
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
from foretell.report.changes.charts import list_new_artifacts, list_new_charts
from foretell.report.changes.input_diffs import list_input_changes
from foretell.report.changes.sentences import Fact, format_sentence, list_facts, name_objects
from foretell.report.changes.updates import changes_own_settings, find_new_versions
from foretell.text.diff.hunks import has_hunks
from foretell.text.wording import format_count, join_names, pluralize

MANY_TARGETS = 20
"""With more targets, reports have a row for each change group instead of each target."""
UNDEPLOYED = "Merged, not yet deployed"
"""The label of changes that a pull request doesn't cause."""
_PLACEHOLDERS = ("(sensitive", "***", "(known after apply)")


@dataclass(eq=False)
class SharedChange:
    """One change of an object, and the targets that get it.

    All change groups that contain this change refer to the same instance. `variants` has one entry
    for each of `targets`, because the namespace and the diff's context lines may differ between
    targets.

    A diff that lists no objects, such as one of Helm values, also counts as a change. Its `kind` is
    empty, and its name is the kind of the result, such as `values`.
    """

    key: ChangeKey
    targets: list[TargetRollup] = field(default_factory=list)
    variants: list[ResourceChange] = field(default_factory=list)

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


@dataclass(frozen=True)
class ChangeGroup:
    """A group of targets, and the changes that each of them gets, the most dangerous first."""

    targets: tuple[TargetRollup, ...]
    changes: tuple[SharedChange, ...]

    @property
    def category(self) -> TargetCategory:
        """Return the category of the change group's targets, which is the same for all of them."""
        return classify_target(self.targets[0])

    @cached_property
    def digest(self) -> str:
        """Return a digest of the targets and changes, to recognize this group in another plan.

        It includes the hashes of the full content, so it changes even if only a masked or
        suppressed value does.
        """
        keys = sorted(change.key for change in self.changes)
        contents = sorted(map(_make_content_key, self.targets))
        return digest("edit2", _make_status_key(self.targets[0]), keys, contents)

    @cached_property
    def review_digest(self) -> str:
        """Return the digest for "Reviewed" marks. A mark is valid while the digest is the same.

        Normally it includes only the changes and the failed rules, so a mark stays valid when
        targets join or leave the change group. It includes more in two cases:

        - If an object is deleted or replaced: each target, and the hashes of its full content.
        - If the diffs hide something, such as a secret: each environment, and the hashes of its
          targets' full content.
        """
        changes, first_target = self.changes, self.targets[0]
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
        """Return a sort key that puts change groups with risky changes, errors or denials first."""
        rank = rank_by_risk(self.changes[0].change) if self.changes else len(RANKS)
        has_failed = self.category is TargetCategory.ERRORED or is_blocked(self.targets[0])
        return min(rank, DENIAL_RANK) if has_failed else rank

    @cached_property
    def significant_changes(self) -> list[ResourceChange]:
        """The changes without those that only cause the others, such as that of a HelmRelease."""
        changes = [entry.change for entry in self.changes if entry.change.impact is not Impact.NONE]
        deployers = {change.deployer for change in changes}
        effects = []
        for change in (change for change in changes if change.is_object):
            is_cause = change.is_object_update and change.title in deployers
            if not is_cause or changes_own_settings(change):
                effects.append(change)
        return effects or changes or [entry.change for entry in self.changes]

    @cached_property
    def facts(self) -> list[tuple[ResourceChange, Fact]]:
        """What happens to each object, the most dangerous first."""
        changes = self.significant_changes
        versions = find_new_versions(entry.change for entry in self.changes)
        restarting = _list_restarting(self.targets[0])
        facts = []
        for change, subject in zip(changes, name_objects(changes), strict=True):
            restarts = change.short_title in restarting
            facts += [(change, x) for x in list_facts(change, subject, versions, restarts=restarts)]
        return facts

    @cached_property
    def title(self) -> str:
        """Say the most dangerous thing that happens, or else why there is no result."""
        target = self.targets[0]
        if self.category is not TargetCategory.CHANGED:
            return (
                explain_missing_result(target).partition("\n")[0]
                or describe_inputs(target)
                or describe_changes(target)
            )
        if not self.facts:
            return "Only versions change" if self.changes else describe_changes(target)
        predicate = self._choose_main_fact().predicate
        subjects = [fact.subject for _, fact in self.facts if fact.predicate == predicate]
        sentence = format_sentence(list(dict.fromkeys(subjects)), predicate)
        if other_count := len(self.facts) - len(subjects):
            return f"{sentence} (and {format_count(other_count, 'other change')})"
        return sentence

    def _choose_main_fact(self) -> Fact:
        """Prefer a dangerous fact, and then a rare one, so that titles tell change groups apart."""
        target_counts = {id(entry.change): len(entry.targets) for entry in self.changes}
        object_counts = Counter(fact.predicate for _, fact in self.facts)

        def rank(item: tuple[ResourceChange, Fact]) -> tuple[float, ...]:
            change, fact = item
            danger = min(fact.rank, DENIAL_RANK)
            return danger, target_counts[id(change)], fact.rank, object_counts[fact.predicate]

        return min(self.facts, key=rank)[1]


def group_by_changes(targets: Sequence[TargetRollup]) -> tuple[ChangeGroup, ...]:
    """Group targets with identical changes, the riskiest first, and then the largest."""
    groups: dict[Hashable, tuple[list[TargetRollup], list[SharedChange]]] = {}
    for rollup, changes in zip(targets, _deduplicate_changes(targets), strict=True):
        key = _make_status_key(rollup), frozenset(changes)
        members, _ = groups.setdefault(key, ([], changes))
        members.append(rollup)
    change_groups = [
        ChangeGroup(
            tuple(members), tuple(sorted(changes, key=lambda entry: rank_by_risk(entry.change)))
        )
        for members, changes in groups.values()
    ]
    return tuple(
        sorted(
            change_groups, key=lambda change_group: (change_group.rank, -len(change_group.targets))
        )
    )


def list_shared_changes(groups: Sequence[ChangeGroup]) -> list[SharedChange]:
    """Return each distinct change of the change groups once."""
    return list(dict.fromkeys(change for group in groups for change in group.changes))


def count_images(groups: Sequence[ChangeGroup]) -> Counter[str]:
    """Count the targets that get each new image, such as `prometheus v3.8.0 → v3.14.0`."""

    def list_images(change: ResourceChange) -> Iterable[str]:
        is_input = change.result_kind in (UNRENDERED, VALUES)
        return () if is_input else list_new_images(change)

    return _count_targets(groups, list_images)


def list_possible_images(groups: Sequence[ChangeGroup]) -> list[str]:
    """Return the new images in changed inputs that weren't rendered. Targets may not get them."""
    changes = (entry.change for entry in list_shared_changes(groups))
    inputs = (change for change in changes if change.result_kind == UNRENDERED)
    return list(dict.fromkeys(image for change in inputs for image in list_new_images(change)))


def count_charts(groups: Sequence[ChangeGroup], files: Iterable[ChangedFile] = ()) -> Counter[str]:
    """Count the targets that get each new version of a chart, such as `redis 19.6.4 → 20.0.1`."""
    dependents = {(chart, id) for file in files for chart in file.charts for id in file.targets}
    counts = Counter(chart for chart, _ in sorted(dependents))
    return _count_targets(groups, list_new_charts) + counts


def count_artifacts(groups: Sequence[ChangeGroup]) -> Counter[str]:
    """Count the targets that get each new version of an OCI artifact."""
    return _count_targets(groups, list_new_artifacts)


def _count_targets(
    groups: Sequence[ChangeGroup], describe: Callable[[ResourceChange], Iterable[str]]
) -> Counter[str]:
    """Count the targets for each text that `describe` returns for one of their changes."""
    texts = {entry: list(describe(entry.change)) for entry in list_shared_changes(groups)}
    counts = Counter[str]()
    for group in groups:
        counts.update(
            {text: len(group.targets) for entry in group.changes for text in texts[entry]}
        )
    return counts


def describe_inputs(rollup: TargetRollup) -> str:
    """Name the changed files that make a target's result unknown: `changed: values.yaml`, or ""."""
    if classify_target(rollup) is not TargetCategory.UNKNOWN:
        return ""
    paths = rollup.changed_files
    return f"changed: {join_names(sorted(paths), limit=1)}" if paths else ""


def is_partly_unknown(rollup: TargetRollup) -> bool:
    """Return whether a target has known changes, and sources that couldn't be rendered."""
    has_render_problems = any(
        item.kind == UNRENDERED and item.has_changes is None for item in rollup.results
    )
    is_changed = classify_target(rollup) is TargetCategory.CHANGED
    return is_changed and (has_render_problems or diagnostic.is_unknown(rollup.diagnostics))


def is_unknown(rollup: TargetRollup) -> bool:
    """Return whether a target's result is unknown, in whole or in part."""
    return classify_target(rollup) is TargetCategory.UNKNOWN or is_partly_unknown(rollup)


def fails_on_assumption(rollup: TargetRollup) -> bool:
    """Return whether the change breaks the render of a source that may not be deployed at all."""
    has_new_error = any(item.reason is Reason.NEW_ERROR for item in rollup.diagnostics)
    return has_new_error and rollup.status is Status.COMPLETED


def has_render_finding(rollup: TargetRollup) -> bool:
    """Return whether a finding already reports the target's certain render errors."""
    return any(finding.check == Check.RENDER_ERROR for finding in rollup.findings)


def is_blocked(rollup: TargetRollup) -> bool:
    """Return whether a rule blocks the target."""
    return any(verdict.blocks for verdict in rollup.verdicts)


def describe_groups(groups: Sequence[ChangeGroup]) -> str:
    """Count the targets: `Of 197 targets, 181 change, 16 don't change`."""
    counts = Counter[TargetCategory]()
    for group in groups:
        counts[group.category] += len(group.targets)
    wait_state = describe_unsettled(group.targets[0] for group in groups)
    parts = (
        (counts[TargetCategory.CHANGED], "changes", "change"),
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


def _list_restarting(rollup: TargetRollup) -> set[str]:
    """Return the titles without namespaces, in which targets of one change group may differ."""
    titles = {finding.object for finding in rollup.findings if finding.check == Check.RESTART}
    return {change.short_title for change in rollup.resources if change.title in titles}


def _has_unlisted_changes(rollup: TargetRollup) -> bool:
    """Return whether a target may have changes that reports don't show, such as suppressed ones."""
    return any(
        result.suppressed or not (result.has_changes is False or result.diff or result.resources)
        for result in rollup.results
    )


def _make_status_key(rollup: TargetRollup) -> tuple[object, ...]:
    """Return what targets must have in common, besides their changes, to share a change group.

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
    message = UNDEPLOYED if rollup.is_undeployed else explain_missing_result(rollup)
    return classify_target(rollup), message, kinds, verdicts, breaks


def _make_content_key(rollup: TargetRollup) -> tuple[str, ...]:
    """Return the target's environment and resource, followed by the content hash of each result.

    If a result has no hash, its id is used, so that it never equals another result.
    """
    hashes = (result.content_hash or result.id for result in rollup.results)
    return rollup.target.environment_name, rollup.target.resource_identifier, *hashes
