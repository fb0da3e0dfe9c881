"""Group targets with equal changes, so that reviewers read a few groups instead of 200 targets.

For example:

    dev, staging    Deployment web gets a new image
    prod            Deployment web gets a new image, and Service web is deleted

Each of these rows is a `ChangeGroup`. The new image is one `SharedChange` that both refer to.

A plan's page also groups targets that differ only by their own name. Such a group's changes and key
are patterns, such as Application `<cluster>-web`, and only the `variants` have the real names.
"""

import json
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from functools import cache, cached_property, partial
from typing import NamedTuple

from foretell.frozen import replace
from foretell.model.digest import digest
from foretell.model.plan import TargetId
from foretell.model.results.change import Action, Impact, ResourceChange
from foretell.model.results.impact import DENIAL_RANK, RANKS, rank_by_risk
from foretell.model.results.result import UNRENDERED, VALUES, KindChanges
from foretell.model.status.rollup import TargetRollup, is_blocked
from foretell.model.status.state import ResultState
from foretell.model.status.summary import ChangeKey, ChangeKeys, TargetCategory
from foretell.model.status.summary_text import describe_changes, explain_missing_result
from foretell.prose import ObjectKey
from foretell.report.changes.denied_facts import list_denying_verdicts, select_denied_facts
from foretell.report.changes.destinations import Destinations
from foretell.report.changes.digests import (
    digest_change,
    digest_group,
    digest_review,
    digest_reviewed_target,
)
from foretell.report.changes.group_key import GroupKey, make_group_key
from foretell.report.changes.name_patterns import merge_patterns
from foretell.report.changes.namesakes import find_ambiguous_keys
from foretell.report.changes.quoting import format_code
from foretell.report.changes.sentences import (
    Fact,
    format_sentence,
    list_facts,
    name_in_namespaces,
    name_object,
)
from foretell.report.changes.target_status import describe_inputs, is_breaking
from foretell.report.changes.updates import changes_own_settings, find_new_versions
from foretell.text.diff.common import keep_common_lines
from foretell.text.diff.fields import FieldChange
from foretell.text.diff.hunks import Patch, has_hunks, split_files
from foretell.text.wording import format_count

MANY_TARGETS = 20
"""With more targets, reports have a row for each change group instead of each target."""
_RANK_WITHOUT_CHANGES = len(RANKS)  # a lower rank is more dangerous
_PLACEHOLDERS = ("(sensitive", "***", "(known after apply)")


def group_by_changes(
    targets: Sequence[TargetRollup],
    select: Callable[[TargetRollup], Iterable[ChangeVariant]] | None = None,
    *,
    destinations: Destinations | None = None,
) -> tuple[ChangeGroup, ...]:
    """Group targets with the same `GroupKey`: the riskiest first, then the largest.

    Args:
        select: Returns the changes of a target, in place of `list_variants`.
        destinations: If set, also group the targets that differ only by their own name.
    """
    keys = ChangeKeys()
    members = [_make_member(rollup, select or list_variants, keys) for rollup in targets]
    if destinations:
        members = _merge_names(members, destinations, keys)

    by_key: dict[GroupKey, tuple[list[TargetRollup], list[SharedChange]]] = {}
    for member, changes in zip(members, _deduplicate_changes(members), strict=True):
        rollups, _ = by_key.setdefault(member.key, ([], changes))
        rollups.append(member.rollup)

    ambiguous_keys = find_ambiguous_keys(targets)
    groups = []
    for key, (rollups, changes) in by_key.items():
        changes.sort(key=lambda shared: rank_by_risk(shared.change))
        groups.append(ChangeGroup(key, tuple(rollups), tuple(changes), ambiguous_keys))
    return tuple(sorted(groups, key=lambda group: (group.rank, -len(group.targets))))


class ChangeVariant(NamedTuple):
    """One target's copy of a change, and the result that lists it.

    Attributes:
        position: The index in the result's `resources`, or None if the change isn't an object.
    """

    change: ResourceChange
    result: ResultState
    position: int | None = None

    @property
    def title(self) -> str:
        """The title in the result. It differs from that of `change` if the name has a hash."""
        change = self.change if self.position is None else self.result.resources[self.position]
        return change.title


@dataclass(eq=False)
class SharedChange:
    """One change of an object, and the targets that get it.

    All groups that contain the change refer to the same instance, so it compares by identity.
    A diff that lists no objects, such as one of Helm values, also counts as a change.

    Attributes:
        change: The first of `copies`.
        copies: The change in each of `variants`, or its pattern.
        variants: Each target's copy. Their namespaces and context lines may differ.
    """

    key: ChangeKey
    change: ResourceChange
    targets: list[TargetRollup] = field(default_factory=list)
    variants: dict[TargetId, ChangeVariant] = field(default_factory=dict)
    copies: list[ResourceChange] = field(default_factory=list)

    @cached_property
    def common_change(self) -> ResourceChange:
        """The first target's copy, without the lines and the namespace that other copies lack."""
        change = self.change
        if others := {copy.diff for copy in self.copies} - {change.diff}:
            patch = Patch.read(change.diff, change.fields)
            change = replace(change, diff=str(keep_common_lines(patch, map(Patch.read, others))))
        if any(copy.namespace != change.namespace for copy in self.copies):
            diff = change.diff.replace(change.title, change.short_title, 2)  # in `---` and `+++`
            change = replace(change, namespace="", diff=diff)
        return change

    @cached_property
    def digest(self) -> str:
        changes = (variant.change for variant in self.variants.values())
        return digest_change(
            self.key, changes, self.targets, has_incomplete_diff=self.has_incomplete_diff
        )

    @cached_property
    def has_incomplete_diff(self) -> bool:
        """Whether the diff is missing, or has masked, unknown or suppressed values."""
        diffs = {variant.change.diff for variant in self.variants.values()}
        return self.change.is_suppressed or any(map(_is_incomplete, diffs))


def _is_incomplete(diff: str) -> bool:
    return not has_hunks(diff) or any(placeholder in diff for placeholder in _PLACEHOLDERS)


@dataclass(frozen=True)
class ChangeGroup:
    """Targets that have the same changes, findings and verdicts. Their agents' notes may differ.

    Attributes:
        changes: The changes that each target gets, the most dangerous first.
        ambiguous_keys: The objects of the whole report that are named with their namespaces.
    """

    key: GroupKey
    targets: tuple[TargetRollup, ...]
    changes: tuple[SharedChange, ...]
    ambiguous_keys: frozenset[ObjectKey]

    @property
    def category(self) -> TargetCategory:
        return self.key.category

    @cached_property
    def digest(self) -> str:
        return digest_group(self.key, self.targets)

    @cached_property
    def review_digest(self) -> str:
        """Identifies the group within its plan, when a "Reviewed" mark is set."""
        is_incomplete = any(shared.has_incomplete_diff for shared in self.changes)
        return digest_review(self.key, self.targets, has_incomplete_diff=is_incomplete)

    @property
    def rank(self) -> float:
        """Return a sort key that puts risky changes, errors, denials and breakage first."""
        rank = rank_by_risk(self.changes[0].change) if self.changes else _RANK_WITHOUT_CHANGES
        target = self.targets[0]
        has_failed = self.category is TargetCategory.ERRORED or is_blocked(target)
        return min(rank, DENIAL_RANK) if has_failed or is_breaking(target) else rank

    @cached_property
    def significant_changes(self) -> list[SharedChange]:
        """The changes without those that only cause others, unless none would be left.

        A deployer, such as a HelmRelease, is an object that deploys other objects. If its new
        values change a Deployment, only the Deployment is significant.
        """
        with_impact = [shared for shared in self.changes if shared.change.impact is not Impact.NONE]
        deployers = {shared.change.deployer for shared in with_impact}

        significant = []
        for shared in with_impact:
            change = shared.change
            if not change.is_object:
                continue
            causes_others = change.is_object_update and change.title in deployers
            if not causes_others or changes_own_settings(change):
                significant.append(shared)
        return significant or with_impact or list(self.changes)

    @cached_property
    def facts(self) -> list[tuple[SharedChange, Fact]]:
        """Statements such as "Service `web` is added", each with its change, the riskiest first."""
        versions = find_new_versions(shared.change for shared in self.changes)

        facts = []
        for shared in self.significant_changes:
            for fact in list_facts(shared.change, self._name_object(shared), versions):
                facts.append((shared, fact))
        return facts

    def _name_object(self, shared: SharedChange) -> str:
        """Name an object, with its namespaces on this group's targets if the name is ambiguous."""
        if self.ambiguous_keys:
            keys = [shared.variants[rollup.target.id].change.key for rollup in self.targets]
            if any(key.short in self.ambiguous_keys for key in keys):
                return name_in_namespaces(shared.change, (key.namespace for key in keys))
        return name_object(shared.change)

    @cached_property
    def title(self) -> str:
        """A sentence about the main change, or the reason why there is no result."""
        target = self.targets[0]
        if self.category is not TargetCategory.CHANGED:
            message = explain_missing_result(target) if target.is_undeployed else self.key.message
            return message.partition("\n")[0] or describe_inputs(target) or describe_changes(target)
        if not self.facts:
            return "Only versions change" if self.changes else describe_changes(target)

        candidates = self.facts
        if self._is_denial_leading:
            denied = select_denied_facts(target, self._list_own_facts(target))
            if not denied:  # naming any one change could point at a harmless one
                return self._describe_denial()
            candidates = [(shared, fact) for shared, fact in self.facts if fact in denied]

        main_fact = self._choose_main_fact(candidates)
        stated = [fact for _, fact in candidates if fact.predicate == main_fact.predicate]
        if self._is_denial_leading and len({fact.subject for _, fact in candidates}) == 1:
            stated = [fact for _, fact in candidates]

        subjects = list(dict.fromkeys(fact.subject for fact in stated))
        phrases = dict.fromkeys(phrase for fact in stated for phrase in fact.predicate)
        sentence = format_sentence(subjects, tuple(phrases))
        if other_count := len(self.facts) - len(stated):
            return f"{sentence} (and {format_count(other_count, 'other change')})"
        return sentence

    @cached_property
    def _is_denial_leading(self) -> bool:
        """Whether the title is about a denied change. An advisory denial yields to a deletion."""
        is_dangerous = any(fact.rank < DENIAL_RANK for _, fact in self.facts)
        verdicts = list_denying_verdicts(self.targets[0])
        return any(verdict.mandatory or not is_dangerous for verdict in verdicts)

    def _list_own_facts(self, target: TargetRollup) -> list[tuple[ResourceChange, Fact]]:
        """Return each fact with the target's own change, which has the real name."""
        return [(shared.variants[target.target.id].change, fact) for shared, fact in self.facts]

    def _describe_denial(self) -> str:
        verdict, *_ = list_denying_verdicts(self.targets[0])
        check = "The check" if verdict.is_finding else "The rule"
        changes = format_count(len(self.facts), "change")
        return f"{check} {format_code(verdict.rule)} denies at least one of {changes}"

    def _choose_main_fact(self, candidates: Sequence[tuple[SharedChange, Fact]]) -> Fact:
        """Prefer a dangerous fact, and then a rare one, so that groups get distinct titles."""
        object_counts = Counter(fact.predicate for _, fact in self.facts)

        def rank(candidate: tuple[SharedChange, Fact]) -> tuple[float, ...]:
            shared, fact = candidate
            # Lower is more dangerous. All facts milder than a policy denial tie, so rarity decides.
            danger = min(fact.rank, DENIAL_RANK)
            return danger, len(shared.targets), fact.rank, object_counts[fact.predicate]

        _, main_fact = min(candidates, key=rank)
        return main_fact


def list_shared_changes(groups: Sequence[ChangeGroup]) -> list[SharedChange]:
    """Return each distinct change of the change groups once."""
    return list(dict.fromkeys(change for group in groups for change in group.changes))


def digest_reviewed_targets(targets: Iterable[TargetRollup]) -> dict[TargetId, str]:
    """Return a digest of what a "Reviewed" mark covers on each target.

    It has the target's real names, so it's the same whether or not its group is a pattern.
    """
    keys = ChangeKeys()
    digest_key = cache(partial(digest, "key1"))
    is_incomplete = cache(_is_incomplete)

    digests = {}
    for rollup in targets:
        member = _make_member(rollup, list_variants, keys)
        has_incomplete_diff = any(
            change.is_suppressed or is_incomplete(change.diff) for _, change in member.copies
        )
        digests[rollup.target.id] = digest_reviewed_target(
            digest_key(member.key), rollup, member.copies, has_incomplete_diff=has_incomplete_diff
        )
    return digests


class _Member(NamedTuple):
    """A target before it's grouped. `copies` has the key and the change of each of `variants`."""

    rollup: TargetRollup
    key: GroupKey
    variants: list[ChangeVariant]
    copies: list[tuple[ChangeKey, ResourceChange]]


def _make_member(
    rollup: TargetRollup,
    select: Callable[[TargetRollup], Iterable[ChangeVariant]],
    keys: ChangeKeys,
) -> _Member:
    variants = list(select(rollup))
    copies = list(keys.assign(variant.change for variant in variants))
    return _Member(rollup, make_group_key(rollup, (key for key, _ in copies)), variants, copies)


def _merge_names(
    members: Sequence[_Member], destinations: Destinations, keys: ChangeKeys
) -> list[_Member]:
    """Replace each member with its pattern, if a member with another key has the same pattern."""
    if len({member.key for member in members}) <= 1:
        return list(members)

    pairs = [(member, _make_pattern(member, destinations, keys)) for member in members]
    merged = merge_patterns((member.key, pattern.key) for member, pattern in pairs)
    return [member if merged[member.key] == member.key else pattern for member, pattern in pairs]


def _make_pattern(member: _Member, destinations: Destinations, keys: ChangeKeys) -> _Member:
    rename = partial(destinations.replace_names, rollup=member.rollup)
    copies = list(keys.assign(_rename_change(change, rename) for _, change in member.copies))
    key = member.key.rename((key for key, _ in copies), rename)
    message = destinations.make_error_pattern(key.message, member.rollup)
    return member._replace(key=key._replace(message=message), copies=copies)


def _rename_change(change: ResourceChange, rename: Callable[[str], str]) -> ResourceChange:
    """Rename an object. An update keeps its values, which must be equal in a table's row too."""
    if not change.is_object:
        return change

    key = change.key._replace(name=rename(change.name))
    if change.action in (Action.ADD, Action.DELETE) and not change.fields:
        return replace(change, name=key.name, diff=rename(change.diff))
    if key == change.key:
        return change
    diff = change.diff.replace(change.title, key.title, 2)  # in `---` and `+++`
    return replace(change, name=key.name, diff=diff)


def _deduplicate_changes(members: Iterable[_Member]) -> Iterator[list[SharedChange]]:
    """Yield the changes of each target. Targets with an equal change get the same instance."""
    by_key: dict[ChangeKey, SharedChange] = {}
    for member in members:
        changes = []
        for (key, change), variant in zip(member.copies, member.variants, strict=True):
            if key not in by_key:
                by_key[key] = SharedChange(key, change)
            shared = by_key[key]
            shared.targets.append(member.rollup)
            shared.variants[member.rollup.target.id] = variant
            shared.copies.append(change)
            changes.append(shared)
        yield changes


def list_variants(rollup: TargetRollup) -> Iterator[ChangeVariant]:
    """Yield a target's changed objects. A diff that lists no objects counts as one change."""
    for result in rollup.deciding_results:
        for position, change in enumerate(result.resources):
            yield ChangeVariant(change, result, position)

        if result.kind == UNRENDERED:  # there are no objects, so show the changed input files
            for change in _list_input_changes(result):
                yield ChangeVariant(change, result)
        # Skip a diff that is known to change nothing. `has_changes` is None if that is unknown.
        elif result.diff and not result.resources and result.has_changes is not False:
            # Helm values only repeat the changes of the objects that are rendered from them.
            is_redundant = result.kind == VALUES and any(
                change.action is not Action.NO_OP for change in rollup.resources
            )
            whole_diff = ResourceChange(
                kind="",  # not an object: see `ResourceChange.is_object`
                name=result.kind or "Manifest",
                action=Action.MODIFY,
                diff=result.diff,
                fields=result.fields,
                additions=result.additions,
                deletions=result.deletions,
                result_kind=result.kind,
                impact=Impact.NONE if is_redundant else Impact.CONFIGURATION,
            )
            yield ChangeVariant(whole_diff, result)


def _list_input_changes(result: KindChanges) -> Iterator[ResourceChange]:
    """Yield a change for each file in the result's diff, and for any text before the first.

    If a chart or directory can't be rendered, its result has a diff of the changed input files
    instead of objects. Splitting it lets a report show a file once, however many clusters read it.
    """
    for name, patch in split_files(result.diff or ""):
        yield _make_file_change(name or UNRENDERED, patch, result.fields)


def _make_file_change(name: str, patch: Patch, all_fields: Iterable[FieldChange]) -> ResourceChange:
    # A field's path starts with its file, which may be quoted: `["values.yaml"].replicas`.
    file_keys = (name, f"[{json.dumps(name, ensure_ascii=False)}]")
    signs = Counter(line[0] for line in patch.list_changed_lines())
    return ResourceChange(
        kind="",  # not an object: see `ResourceChange.is_object`
        name=name,
        action=Action.MODIFY,
        diff=str(patch),
        fields=tuple(field for field in all_fields if field.steps[0].notation in file_keys),
        additions=signs["+"],
        deletions=signs["-"],
        notes=("changed input",),
        result_kind=UNRENDERED,
        impact=Impact.CONFIGURATION,
    )
