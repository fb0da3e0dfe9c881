"""Decide what happens to an object in the cluster. `decide_effect` is the only place that does.

docs/adr/0027-deployers-decide-what-happens-to-an-object.md explains the decisions.
"""

from collections.abc import Collection, Sequence
from dataclasses import dataclass, field
from typing import Self

from foretell.kubernetes.diff.identity import (
    CLUSTER_SCOPED,
    CRD,
    NAMESPACE,
    GroupKind,
    Identity,
    KubeObject,
    read_crd_scopes,
    read_group_kind,
)
from foretell.kubernetes.diff.ignored_fields import respects_ignored_fields
from foretell.kubernetes.diff.object_rules import ObjectRules, read_object_rules
from foretell.kubernetes.diff.releases import DeployerRules, DeployTool, ReleaseObjects
from foretell.model.change import Effect

_HOOK_REASON = "it becomes a hook"
_REMOVALS = (Effect.DELETED, Effect.NOT_APPLIED, Effect.KEPT)
"""If several deployers give up an object, the first of these effects wins."""


@dataclass(frozen=True, slots=True)
class Prediction:
    """What happens to an object. `reason` says in a few words why or when, if that isn't obvious.

    `old_deployer` is set if the object is recreated because it leaves that deployer.
    """

    effect: Effect
    reason: str = ""
    old_deployer: str | None = None


@dataclass(frozen=True, slots=True, eq=False)
class DeployerChange:
    """A deployer on both sides. At least one of them exists."""

    current: ReleaseObjects | None
    proposed: ReleaseObjects | None

    @property
    def latest(self) -> ReleaseObjects:
        """The proposed side, or else the current one."""
        release = self.proposed or self.current
        assert release is not None
        return release

    @property
    def applicable_rules(self) -> list[DeployerRules]:
        """The rules that may be in force when the change arrives, the proposed ones last.

        A deployer gets new files and its own new settings independently, in either order.
        """
        if self.current and self.proposed and self.proposed.has_changed_files:
            return [self.current.deployer_rules, self.proposed.deployer_rules]
        return [self.latest.deployer_rules]

    @property
    def suspension(self) -> str:
        """Why none of its changes are applied, or ""."""
        release = self.latest
        if all(deployer_rules.suspension for deployer_rules in self.applicable_rules):
            return release.deployer_rules.suspension
        return release.hold or (release.deployer_rules.no_emptying if release.is_empty else "")

    @property
    def is_resumed(self) -> bool:
        """Whether it starts to apply the changes that it has held back."""
        was_suspended, is_suspended = (
            side is not None
            and bool(side.deployer_rules.suspension or side.deployer_rules.source_suspension)
            for side in (self.current, self.proposed)
        )
        return was_suspended and self.proposed is not None and not (is_suspended or self.suspension)

    @property
    def delay(self) -> str:
        """When its changes are applied, or "" for at once."""
        before, after = (self.current or self.latest).chart, self.latest.chart
        is_edited = before != after and (before.name, before.version) == (after.name, after.version)
        if is_edited and self.latest.deployer_rules.needs_new_chart_version:
            return "when the version in Chart.yaml changes"
        return self.latest.deployer_rules.delay

    @property
    def releases_earlier_edits(self) -> bool:
        """Whether its chart gets the new version that all merged edits have waited for."""
        if not (
            self.current and self.proposed and self.current.deployer_rules.needs_new_chart_version
        ):
            return False
        before, after = self.current.chart.version, self.proposed.chart.version
        return bool(before and after) and before != after

    @property
    def renamed_part(self) -> str:
        """The part of the Helm release's identity that changes, such as "name", or ""."""
        before, after = (self.current or self.latest).identity, self.latest.identity
        parts = ("namespace", "name", *self.latest.deployer_rules.reinstalls_for)
        for part in parts:
            are_both_known = before[part] and after[part]
            if are_both_known and before[part] != after[part]:
                return part
        return ""

    @property
    def is_reinstalled(self) -> bool:
        """Whether its Helm release is uninstalled, because the release gets a new identity."""
        deployer_rules = self.latest.deployer_rules
        is_suspended = deployer_rules.suspension or self.suspension
        return self.renamed_part in deployer_rules.reinstalls_for and not is_suspended

    @property
    def is_deleted(self) -> bool:
        """Whether the deployer itself is deleted, even if it's created again."""
        return self.proposed is None or self.proposed.is_recreated

    @property
    def deletion(self) -> Effect:
        """Whether a deployer that `is_deleted` comes back."""
        return Effect.RECREATED if self.proposed and not self.proposed.hold else Effect.DELETED

    @property
    def is_install(self) -> bool:
        """Whether Helm installs a release, instead of upgrading one."""
        if self.current is None or self.renamed_part:
            return True
        return self.is_deleted and not self.current.deployer_rules.no_cascade


def pair_deployers(
    current: Sequence[ReleaseObjects], proposed: Sequence[ReleaseObjects]
) -> list[DeployerChange]:
    """Pair the deployers of one cluster. A new one takes over a release that an old one leaves."""
    before = {release.deployer: release for release in current}
    titles = {release.deployer for release in proposed}
    abandoned = {
        (release.name, release.storage_namespace): release.deployer
        for release in current
        if release.name and release.deployer_rules.no_cascade and release.deployer not in titles
    }
    deployers = []
    for release in proposed:
        title = release.deployer
        if title not in before:
            title = abandoned.get((release.name, release.storage_namespace), title)
        deployers.append(DeployerChange(before.pop(title, None), release))
    return [*deployers, *(DeployerChange(release, None) for release in before.values())]


@dataclass(frozen=True, slots=True)
class Claim:
    """A deployer has an object on one side. `is_in_crds` means: only in its chart's `crds/`."""

    deployer: DeployerChange
    is_in_crds: bool = False

    def read_rules(self, deployer_rules: DeployerRules, manifest: KubeObject) -> ObjectRules:
        """Return the rules for the object, with the deployer's rules of one side."""
        is_install = deployer_rules.runs_helm and self.deployer.is_install
        return read_object_rules(
            deployer_rules, manifest, is_install=is_install, is_in_crds=self.is_in_crds
        )


@dataclass(frozen=True, slots=True)
class DeletedScope:
    """A Namespace or a CRD that is deleted, and takes the objects in it or of its kind along."""

    namespace: str = ""
    kind: GroupKind | None = None
    is_recreated: bool = False

    @classmethod
    def find(cls, manifest: KubeObject, effect: Effect) -> Self | None:
        """Return the scope that the effect on this object deletes, if any."""
        if effect not in (Effect.DELETED, Effect.RECREATED):
            return None
        kind, is_recreated = read_group_kind(manifest), effect is Effect.RECREATED
        if kind == NAMESPACE:
            return cls(manifest["metadata"].get("name", ""), is_recreated=is_recreated)
        if kind == CRD and (kinds := read_crd_scopes([manifest])):
            return cls(kind=next(iter(kinds)), is_recreated=is_recreated)
        return None

    def contains(self, identity: Identity) -> bool:
        """Return whether the object is deleted with the scope."""
        if self.kind:
            return identity.group_kind == self.kind
        # A cluster-scoped object may have a namespace by mistake.
        is_namespaced = bool(identity.namespace) and identity.group_kind not in CLUSTER_SCOPED
        return is_namespaced and identity.namespace == self.namespace


def find_scope(scopes: Collection[DeletedScope], identity: Identity) -> DeletedScope | None:
    """Return the deleted scope that contains the object. One that isn't recreated comes first."""
    matches = (scope for scope in scopes if scope.contains(identity))
    return min(matches, key=lambda scope: scope.is_recreated, default=None)


@dataclass(frozen=True, slots=True)
class ObjectCase:
    """Everything that the effect on one object depends on.

    A side that has the object has at least one claim. The configured path comes first.
    """

    before: KubeObject | None = field(repr=False)
    after: KubeObject | None = field(repr=False)
    old_claims: Sequence[Claim]
    new_claims: Sequence[Claim]
    is_changed: bool = True
    changes_immutable_field: bool = False
    is_ignored: bool = False
    """The deployer ignores all fields that change."""
    is_synced: bool = True
    """Some change starts a sync of the deployer's Argo CD Application."""
    helm_move: Effect | None = None
    """The effect of an upgrade in which the object leaves its release (see `upgrades.py`)."""
    scope: DeletedScope | None = None


def decide_effect(case: ObjectCase) -> Prediction:
    """Return what happens to the object. If that depends on timing, return the worse effect."""
    removal = _decide_removal(case)
    if case.after is None:
        return removal
    is_deleted = removal.effect is Effect.DELETED
    exists = case.before is not None and not is_deleted
    refusals = [_find_refusal(case, claim, exists=exists) for claim in case.new_claims]
    refusal = refusals[-1] if all(refusals) else ""
    deployer = case.new_claims[-1].deployer
    if is_deleted:
        if refusal or not _has_scope_again(case):
            return Prediction(Effect.DELETED, removal.reason)
        return Prediction(Effect.RECREATED, removal.reason, removal.old_deployer)
    if exists and not refusal and (reason := _find_replacement(case)):
        return Prediction(Effect.RECREATED, reason)
    if not case.is_changed:
        return Prediction(Effect.NONE)
    if refusal:
        return Prediction(Effect.NOT_APPLIED, refusal)
    return Prediction(Effect.UPDATED if exists else Effect.CREATED, deployer.delay)


def _decide_removal(case: ObjectCase) -> Prediction:
    """Return what happens to the existing object before its new deployers apply it."""
    if case.before is None:
        return Prediction(Effect.NONE)
    new_deployers = [claim.deployer for claim in case.new_claims]
    # An object can come both from a Flux or Argo CD object and from the target's own `path`, whose
    # claim has no title. The Flux or Argo CD object then deploys that path, so its rules count.
    titled_claims = [claim for claim in case.old_claims if claim.deployer.latest.deployer]
    claims = titled_claims or case.old_claims
    removals = [
        _give_up(case, claim, case.before)
        for claim in claims
        if claim.deployer.is_deleted
        or claim.deployer.is_reinstalled
        or claim.deployer not in new_deployers
    ]
    if scope := case.scope:
        subject = "its CRD" if scope.kind else "its Namespace"
        verb = "recreated" if scope.is_recreated else "deleted"
        removals.append(Prediction(Effect.DELETED, f"{subject} is {verb}"))
    default = Prediction(Effect.NONE)
    return min(removals, key=lambda item: _REMOVALS.index(item.effect), default=default)


def _give_up(case: ObjectCase, claim: Claim, manifest: KubeObject) -> Prediction:
    """Return what one deployer does with an object that it no longer deploys.

    Annotations count as they are in the cluster, which is on the current side.
    """
    deployer = claim.deployer
    assert deployer.current is not None
    suspension = ""
    if deployer.is_deleted:
        rules = claim.read_rules(deployer.current.deployer_rules, manifest)
        cause = (
            f"its {deployer.current.kind} is {deployer.deletion}"
            if deployer.current.deployer
            else ""
        )
        reason_to_keep = rules.no_cascade
        reason = rules.cascade_delay or cause
        suspension = deployer.current.hold
    elif deployer.is_reinstalled:
        reason_to_keep = claim.read_rules(deployer.latest.deployer_rules, manifest).no_cascade
        reason = f"the release's {deployer.renamed_part} changes"
    else:
        all_rules = [
            claim.read_rules(deployer_rules, manifest)
            for deployer_rules in deployer.applicable_rules
        ]
        rules = all_rules[-1]
        is_kept = all(item.no_prune for item in all_rules) and case.helm_move is not Effect.DELETED
        reason_to_keep = rules.no_prune if is_kept else ""
        reason = rules.prune_delay or deployer.delay
        suspension = deployer.suspension
        if rules.no_prune and not all_rules[0].no_prune:
            reason = "pruning may be turned off too late"
    if reason_to_keep:
        return Prediction(Effect.KEPT, reason_to_keep)
    if suspension:
        return Prediction(Effect.NOT_APPLIED, suspension)
    if case.new_claims and all(other.deployer is not deployer for other in case.new_claims):
        title = deployer.current.deployer
        # A finding quotes this text, so rewording it voids signed overrides.
        reason = f"its old owner {title}".rstrip() + " can delete it first"
        return Prediction(Effect.DELETED, reason, old_deployer=title)
    return Prediction(Effect.DELETED, reason)


def _has_scope_again(case: ObjectCase) -> bool:
    """Return whether the object's Namespace and CRD exist afterwards."""
    if case.scope is None or case.scope.is_recreated:
        return True
    applicable_rules = (claim.deployer.latest.deployer_rules for claim in case.new_claims)
    return not case.scope.kind and any(
        deployer_rules.creates_namespace for deployer_rules in applicable_rules
    )


def _find_refusal(case: ObjectCase, claim: Claim, *, exists: bool) -> str:
    """Return why a deployer doesn't apply the proposed object, or ""."""
    assert case.after is not None
    deployer, deployer_rules = claim.deployer, claim.deployer.latest.deployer_rules
    if not deployer.latest.deployer and len(case.new_claims) > 1:
        return "another deployer deploys the configured path"
    rules = claim.read_rules(deployer_rules, case.after)
    if reason := deployer.suspension or rules.no_apply or (rules.no_update if exists else ""):
        return reason
    # With a delay, the change waits for a sync that somebody starts, so there is one.
    has_sync = case.is_synced or bool(deployer.delay)
    if rules.is_sync_hook and not has_sync:
        return "a hook alone doesn't start a sync"
    if not (exists and case.is_ignored):
        return ""
    if deployer_rules.tool is not DeployTool.ARGO_CD or respects_ignored_fields(deployer_rules):
        return f"its {deployer.latest.kind} ignores these fields"
    # By default, a difference in ignored fields starts no sync in Argo CD. But a sync that runs
    # for another reason applies them, unless it skips the objects that look unchanged.
    is_selective = "ApplyOutOfSyncOnly=true" in deployer_rules.sync_options
    is_applied = has_sync and not is_selective
    return "" if is_applied else "ignored fields don't start a sync"


def _find_replacement(case: ObjectCase) -> str:
    """Return why the deployer deletes the object in order to apply it, or ""."""
    assert case.before is not None
    assert case.after is not None
    if case.helm_move is Effect.RECREATED:
        return _HOOK_REASON
    claim = case.new_claims[-1]
    deployer_rules = claim.deployer.latest.deployer_rules
    old, new = (claim.read_rules(deployer_rules, side) for side in (case.before, case.after))
    if new.is_sync_hook and not old.is_sync_hook:
        return _HOOK_REASON
    applies_all = case.is_synced and "ApplyOutOfSyncOnly=true" not in deployer_rules.sync_options
    if (replacement := new.replacement or old.replacement) and (case.is_changed or applies_all):
        return replacement
    return (new.force or old.force) if case.changes_immutable_field else ""
