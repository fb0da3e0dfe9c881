"""Group targets with equal changes, so that reviewers read a few groups instead of 200 targets.

A target (`TargetRollup`) is one cluster, application or Terraform stack, with its plan results.

    dev, staging    Deployment web gets a new image
    prod            Deployment web gets a new image, and Service web is deleted

Each of these rows is a `ChangeGroup`. The new image is one `SharedChange` that both refer to.

Digests identify a change or a group across plans. Changing their inputs, including prefixes such
as "review1", makes earlier digests stop matching, and so resets the "Reviewed" marks of users.
"""

from collections import Counter
from collections.abc import Hashable, Iterator, Sequence
from dataclasses import dataclass, field
from functools import cached_property

from foretell.model.change import Action, Impact, ResourceChange
from foretell.model.digest import digest
from foretell.model.finding import Check, Severity
from foretell.model.impact import DENIAL_RANK, RANKS, is_destructive, rank_by_risk
from foretell.model.result import UNRENDERED, VALUES
from foretell.model.rollup import TargetRollup
from foretell.model.summary import ChangeKey, ChangeKeys, TargetCategory, classify_target
from foretell.model.summary_text import describe_changes, explain_missing_result
from foretell.model.verdict import Verdict, VerdictStatus
from foretell.report.changes.input_diffs import list_input_changes
from foretell.report.changes.sentences import Fact, format_sentence, list_facts, name_objects
from foretell.report.changes.target_status import describe_inputs, is_blocked
from foretell.report.changes.updates import changes_own_settings, find_new_versions
from foretell.text.diff.hunks import has_hunks
from foretell.text.wording import format_count

MANY_TARGETS = 20
"""With more targets, reports have a row for each change group instead of each target."""
UNDEPLOYED = "Merged, not yet deployed"
"""The label of changes that a pull request doesn't cause."""
_PLACEHOLDERS = ("(sensitive", "***", "(known after apply)")


def group_by_changes(targets: Sequence[TargetRollup]) -> tuple["ChangeGroup", ...]:
    """Group targets with the same changes and status: the riskiest first, then the largest."""
    groups_by_key: dict[Hashable, tuple[list[TargetRollup], list[SharedChange]]] = {}
    for rollup, changes in zip(targets, _deduplicate_changes(targets), strict=True):
        key = _make_status_key(rollup), frozenset(changes)
        members, _ = groups_by_key.setdefault(key, ([], changes))
        members.append(rollup)

    groups = []
    for members, changes in groups_by_key.values():
        changes.sort(key=lambda shared: rank_by_risk(shared.change))
        groups.append(ChangeGroup(tuple(members), tuple(changes)))
    return tuple(sorted(groups, key=lambda group: (group.rank, -len(group.targets))))


@dataclass(eq=False)
class SharedChange:
    """One change of an object, and the targets that get it.

    All groups that contain the change refer to the same instance, so it compares by identity.
    A diff that lists no objects, such as one of Helm values, also counts as a change.

    Attributes:
        variants: The change as each of `targets` gets it, in the same order. The namespace and the
            diff's context lines may differ between targets.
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
        if self.change.is_suppressed:
            return True
        distinct_diffs = {change.diff for change in self.variants}
        return any(map(_is_incomplete, distinct_diffs))


@dataclass(frozen=True)
class ChangeGroup:
    """Targets that have the same changes and status, so the first can represent them all.

    Attributes:
        changes: The changes that each target gets, the most dangerous first.
    """

    targets: tuple[TargetRollup, ...]
    changes: tuple[SharedChange, ...]

    @property
    def category(self) -> TargetCategory:
        """Return the targets' common category, such as changed or errored."""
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
        first_target = self.targets[0]
        content_keys = set(map(_make_content_key, self.targets))
        is_incomplete = any(change.has_incomplete_diff for change in self.changes)
        if any(map(is_destructive, first_target.resources)):
            included_keys = content_keys
        elif is_incomplete or any(map(_has_unlisted_changes, self.targets)):
            included_keys = {(environment, *hashes) for environment, _, *hashes in content_keys}
        else:
            included_keys = set()

        failures = [
            (verdict.policy, verdict.rule, _list_denial_messages(verdict))
            for verdict in first_target.verdicts
            if verdict.status is not VerdictStatus.PASSED
        ]
        change_keys = sorted(change.key for change in self.changes)
        return digest("review1", change_keys, failures, sorted(included_keys))

    @property
    def rank(self) -> float:
        """Return a sort key that puts change groups with risky changes, errors or denials first."""
        rank = rank_by_risk(self.changes[0].change) if self.changes else len(RANKS)
        has_failed = self.category is TargetCategory.ERRORED or is_blocked(self.targets[0])
        return min(rank, DENIAL_RANK) if has_failed else rank

    @cached_property
    def significant_shared_changes(self) -> list[SharedChange]:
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
    def significant_changes(self) -> list[ResourceChange]:
        return [shared.change for shared in self.significant_shared_changes]

    @cached_property
    def facts(self) -> list[tuple[ResourceChange, Fact]]:
        """Statements such as "Service `web` is added", each with its change, the riskiest first."""
        return [(shared.change, fact) for shared, fact in self._shared_facts]

    @cached_property
    def _shared_facts(self) -> list[tuple[SharedChange, Fact]]:
        versions = find_new_versions(shared.change for shared in self.changes)
        restarting = _list_restarting(self.targets[0])
        subjects = name_objects(self.significant_changes)

        facts = []
        for shared, subject in zip(self.significant_shared_changes, subjects, strict=True):
            restarts = shared.change.short_title in restarting
            for fact in list_facts(shared.change, subject, versions, restarts=restarts):
                facts.append((shared, fact))
        return facts

    @cached_property
    def title(self) -> str:
        """A sentence about the main change, or the reason why there is no result."""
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
        """Prefer a dangerous fact, and then a rare one, so that groups get distinct titles."""
        object_counts = Counter(fact.predicate for _, fact in self.facts)

        def rank(candidate: tuple[SharedChange, Fact]) -> tuple[float, ...]:
            shared, fact = candidate
            # Lower is more dangerous. All facts milder than a policy denial tie, so rarity decides.
            danger = min(fact.rank, DENIAL_RANK)
            return danger, len(shared.targets), fact.rank, object_counts[fact.predicate]

        _, main_fact = min(self._shared_facts, key=rank)
        return main_fact


def list_shared_changes(groups: Sequence[ChangeGroup]) -> list[SharedChange]:
    """Return each distinct change of the change groups once."""
    return list(dict.fromkeys(change for group in groups for change in group.changes))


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


def _list_restarting(rollup: TargetRollup) -> set[str]:
    """Return `Kind/name` of each restarting object. Namespaces may differ within a group."""
    titles = {finding.object for finding in rollup.findings if finding.check == Check.RESTART}
    return {change.short_title for change in rollup.resources if change.title in titles}


def _is_incomplete(diff: str) -> bool:
    return not has_hunks(diff) or any(placeholder in diff for placeholder in _PLACEHOLDERS)


def _list_denial_messages(verdict: Verdict) -> list[str]:
    return [denial.message for denial in verdict.denials]


def _has_unlisted_changes(rollup: TargetRollup) -> bool:
    """Return whether a target may have changes that reports don't show, such as suppressed ones."""
    for result in rollup.results:
        is_shown = bool(result.diff or result.resources)
        if result.suppressed or (result.has_changes is not False and not is_shown):
            return True
    return False


def _make_status_key(rollup: TargetRollup) -> tuple[object, ...]:
    """Return everything besides the changes that must be equal for targets to share a group."""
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
            *_list_denial_messages(verdict),
        )
        for verdict in rollup.verdicts
        if verdict.status is not VerdictStatus.PASSED
    )

    breaks = tuple(
        finding.message for finding in rollup.findings if finding.severity is Severity.BREAKS
    )
    message = UNDEPLOYED if rollup.is_undeployed else explain_missing_result(rollup)
    return classify_target(rollup), message, kinds, verdicts, breaks


def _make_content_key(rollup: TargetRollup) -> tuple[str, ...]:
    """Return the target's environment and resource, followed by the content hash of each result.

    If a result has no hash, its id is used, so that it never equals another result.
    """
    hashes = (result.content_hash or result.id for result in rollup.results)
    return rollup.target.environment_name, rollup.target.resource_identifier, *hashes
