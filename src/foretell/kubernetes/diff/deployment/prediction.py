"""Adjust the diffs of a comparison to the way that Flux, Argo CD or Helm applies them.

If a PVC is removed from a Kustomization with `prune: false`, its diff is a deletion, but the PVC
stays. `Deployers.predict` marks that change as kept, and adds the reason.

The rules are in effects.py, which handles one object at a time. This module supplies their input,
including the facts that depend on other objects: which Argo CD Applications sync, and which
Namespaces and CRDs are deleted.
"""

from collections.abc import Collection, Sequence

from msgspec import structs

from foretell.frozen import Frozen, replace
from foretell.kubernetes.deployers.changes import DeployerChange, pair_deployers
from foretell.kubernetes.deployers.deleted_scopes import DeletedScope, find_scope
from foretell.kubernetes.deployers.helm_upgrades import MoveOutcome, find_moves
from foretell.kubernetes.deployers.releases import DeployerRules, ReleaseObjects, find_release_moves
from foretell.kubernetes.diff.changes import Differ, ObjectDiff
from foretell.kubernetes.diff.deployment.effects import ObjectCase, Prediction, decide_effect
from foretell.kubernetes.diff.deployment.ignored_fields import (
    JqFilters,
    remove_ignored_fields,
    respects_ignored_fields,
)
from foretell.kubernetes.diff.deployment.ownership import ObjectClaims, find_claims
from foretell.kubernetes.diff.deployment.warnings import (
    PredictedObject,
    list_delay_warnings,
    list_deployer_warnings,
    list_ownership_warnings,
)
from foretell.kubernetes.diff.pairing import Pair
from foretell.kubernetes.diff.sides import PreparedObjects
from foretell.kubernetes.objects.identity import CRD, NAMESPACE, read_hook_phases
from foretell.model.diagnostic import Diagnostic
from foretell.model.results.change import Action, Effect, ResourceChange
from foretell.model.results.change_summary import assess_change
from foretell.prose import Mask, ObjectKey, Text, compose
from foretell.reasons import Reason
from foretell.text.nested import FieldPath, find_differences, format_path, get_dotted
from foretell.text.wording import join_names

_ACTIONS = {Effect.DELETED: Action.DELETE, Effect.RECREATED: Action.REPLACE}


class _Update(Frozen):
    """The rest of an object's update after its deployer's ignore rules.

    Attributes:
        immutable_fields: The changed immutable fields, except for skipped ones.
        skipped_paths: Changed fields that the deployer ignores while it updates other fields.
        is_ignored: The deployer ignores all changed fields.
    """

    immutable_fields: tuple[str, ...]
    skipped_paths: Sequence[FieldPath] = ()
    is_ignored: bool = False


class _ComparedObject(Frozen):
    """An object, with the facts that don't depend on other objects.

    Attributes:
        case: `scope` and `is_synced` still have their defaults, so evaluate it with `_decide`.
        update: None unless both revisions have the object, and it changes.
    """

    diff: ObjectDiff
    case: ObjectCase
    update: _Update | None = None


class Deployers:
    """The deployers of one comparison, at the base and the head.

    `scopes` are the Namespaces and CRDs that other comparisons on the same cluster delete.

    Attributes:
        entering: Former hooks and `crds/` objects that join a Helm release. The caller removes
            them from the base's YAML before it calls `compare`, so that they show as added.
        leaving: The reverse: objects to remove from the head's YAML, so that they show as removed.
    """

    def __init__(
        self,
        base: Sequence[ReleaseObjects] = (),
        head: Sequence[ReleaseObjects] = (),
        scopes: Collection[DeletedScope] = (),
        jq_filters: JqFilters | None = None,
    ) -> None:
        self._deployers = pair_deployers(base, head)
        self._scopes = scopes
        self._jq_filters = jq_filters or {}
        # These moves are within a Helm release: between its regular objects, hooks and `crds/`.
        self._moves = {
            deployer: find_moves(deployer.old, deployer.new)
            for deployer in self._deployers
            if deployer.old and deployer.new and _may_move_helm_objects(deployer)
        }

        all_moves = self._moves.values()
        self.entering = {key for moves in all_moves for key in moves.entering_release}
        self.leaving = {
            key
            for moves in all_moves
            for key in moves.select(MoveOutcome.KEPT, MoveOutcome.DELETED)
        }
        self._deleted_by_helm = {
            key for moves in all_moves for key in moves.select(MoveOutcome.DELETED)
        }
        self._replaced_by_hook = {
            key for moves in all_moves for key in moves.select(MoveOutcome.REPLACED_BY_HOOK)
        }

    def predict(
        self, diffs: Sequence[ObjectDiff], differ: Differ, sides: PreparedObjects
    ) -> tuple[list[ObjectDiff], list[Diagnostic]]:
        """Return the diffs with the effect on each object, and warnings about the deployers."""
        claims = find_claims(self._deployers, diffs, sides)
        objects = [self._make_object(diff, claims[diff.identity], sides) for diff in diffs]
        synced = self._find_synced_deployers(objects)
        scopes = self._find_deleted_scopes(objects, synced)

        predicted = []
        for obj in objects:
            prediction = _decide(obj, scopes, synced)
            diff = _apply_prediction(obj, prediction, differ, sides)
            predicted.append(PredictedObject(obj.case, prediction, diff))
        return [obj.diff for obj in predicted], self._list_warnings(predicted)

    @property
    def changes_a_release(self) -> bool:
        """Whether a Helm release changes, even if all rendered objects stay the same."""
        for deployer in self._deployers:
            if deployer.changed_release_setting or deployer.releases_earlier_edits:
                return True
        base = [deployer.old for deployer in self._deployers if deployer.old]
        head = [deployer.new for deployer in self._deployers if deployer.new]
        return any(find_release_moves(base, head))

    def list_diagnostics(self, mask: Mask) -> list[Diagnostic]:
        """Report each resumed deployer, as it also applies commits that the plan doesn't show."""
        resumed = (
            deployer.head_or_base.deployer for deployer in self._deployers if deployer.is_resumed
        )
        diagnostics = []
        for key in resumed:
            text = compose(t"{key} is resumed, and also applies all changes since it was suspended")
            diagnostics.append(Diagnostic.of(Reason.RESUMED, text, key).masked(mask))
        return diagnostics

    def _make_object(
        self, diff: ObjectDiff, claims: ObjectClaims, sides: PreparedObjects
    ) -> _ComparedObject:
        old = sides.old.get(diff.identity)
        new = sides.new.get(diff.identity)
        change = diff.change
        is_changed = change is not None and change.action is not Action.NO_OP
        if not is_changed and not (old and new):
            # A chart renders this object at random. Treat it as absent, so that it has no effect.
            absent = ObjectCase(None, None, old_claims=(), new_claims=(), is_changed=False)
            return _ComparedObject(diff, absent)

        case = ObjectCase(
            old=old,
            new=new,
            old_claims=claims.old,
            new_claims=claims.new,
            is_changed=is_changed,
            helm_move=self._find_helm_move(diff.identity.key),
        )
        if not (change and is_changed and old and new):
            return _ComparedObject(diff, case)

        update = _apply_ignore_rules(
            diff.unmasked, change.immutable_fields, case.deployer.rules, self._jq_filters
        )
        case = replace(
            case,
            is_ignored=update.is_ignored,
            changes_immutable_field=bool(update.immutable_fields),
        )
        return _ComparedObject(diff, case, update)

    def _find_helm_move(self, key: ObjectKey) -> Effect | None:
        """Return the effect on an object that becomes a hook or moves to `crds/`, if it has one."""
        if key in self._replaced_by_hook:
            return Effect.RECREATED
        return Effect.DELETED if key in self._deleted_by_helm else None

    def _find_synced_deployers(self, objects: Sequence[_ComparedObject]) -> set[DeployerChange]:
        """Return the deployers that sync, because they gain, lose or change an object.

        `autoSync` in controller/appcontroller.go (Argo CD 3.5.13) requires the status OutOfSync.
        """
        synced = {
            deployer for deployer in self._deployers if deployer.head_or_base.has_other_changes
        }
        for obj in objects:
            case = obj.case
            manifests = [manifest for manifest in (case.old, case.new) if manifest]
            is_regular_object = any(not read_hook_phases(manifest) for manifest in manifests)
            if case.is_ignored or not is_regular_object:
                continue  # neither ignored fields nor hooks put an Application out of sync

            old = {claim.deployer for claim in case.old_claims}
            new = {claim.deployer for claim in case.new_claims}
            synced.update(old.union(new) if case.is_changed else old.symmetric_difference(new))
        return synced

    def _find_deleted_scopes(
        self, objects: Sequence[_ComparedObject], synced: Collection[DeployerChange]
    ) -> list[DeletedScope]:
        """Return the Namespaces and CRDs that this or another comparison deletes."""
        scopes = list(self._scopes)
        if not self._deployers:
            # A plain diff of two files shows a removed Namespace without deleting its objects.
            return scopes

        for obj in objects:
            if obj.case.old and obj.diff.identity.group_kind in (NAMESPACE, CRD):
                prediction = _decide(obj, scopes, synced)
                if scope := DeletedScope.find(
                    obj.case.old, prediction.effect, needs_pruning=prediction.needs_pruning
                ):
                    scopes.append(scope)
        return scopes

    def _list_warnings(self, objects: Sequence[PredictedObject]) -> list[Diagnostic]:
        warnings: list[Text | str] = []
        for deployer in self._deployers:
            warnings += list_deployer_warnings(deployer)
        for deployer, moves in self._moves.items():
            if not deployer.blocker:
                warnings += moves.make_warnings(deployer.rules)

        notes = [*map(Diagnostic.note, warnings), *list_delay_warnings(objects)]
        return list(dict.fromkeys([*notes, *list_ownership_warnings(objects)]))


def _may_move_helm_objects(deployer: DeployerChange) -> bool:
    """Return whether Helm deploys both revisions, and the old release isn't uninstalled first."""
    ran_helm = deployer.old is not None and deployer.old.deployer_rules.runs_helm
    if not (ran_helm and deployer.rules.runs_helm):
        return False
    return not (deployer.is_install and deployer.rules.uninstalls_old_release)


def _apply_ignore_rules(
    pair: Pair, immutable_fields: tuple[str, ...], rules: DeployerRules, jq_filters: JqFilters
) -> _Update:
    applied = remove_ignored_fields(pair, rules, jq_filters)
    ignores_nothing = applied is pair
    if ignores_nothing:
        return _Update(immutable_fields)

    applied_paths = set(find_differences(applied.old, applied.new))
    if not applied_paths:
        return _Update(immutable_fields, is_ignored=True)
    if not respects_ignored_fields(rules):
        return _Update(immutable_fields)

    changed_paths = find_differences(pair.old, pair.new)
    return _Update(
        skipped_paths=[path for path in changed_paths if not _overlaps(path, applied_paths)],
        immutable_fields=tuple(
            dotted
            for dotted in immutable_fields
            if get_dotted(applied.old, dotted) != get_dotted(applied.new, dotted)
        ),
    )


def _overlaps(path: FieldPath, others: Collection[FieldPath]) -> bool:
    """Return whether `path` equals, contains or is inside one of the `others`."""
    return any(path[: len(other)] == other[: len(path)] for other in others)


def _decide(
    obj: _ComparedObject, scopes: Collection[DeletedScope], synced: Collection[DeployerChange]
) -> Prediction:
    scope = find_scope(scopes, obj.diff.identity)
    is_synced = any(claim.deployer in synced for claim in obj.case.new_claims)
    return decide_effect(replace(obj.case, scope=scope, is_synced=is_synced))


def _apply_prediction(
    obj: _ComparedObject, prediction: Prediction, differ: Differ, sides: PreparedObjects
) -> ObjectDiff:
    """Return the object's diff with the predicted action, reason and impact."""
    effect = prediction.effect
    if effect is Effect.NONE:
        return obj.diff

    mask = sides.secrets.mask_title
    deployer = obj.case.deployer.head_or_base.deployer
    change = obj.diff.change or differ.describe_unchanged(obj.diff)
    change = replace(
        change,
        action=_ACTIONS.get(effect, change.action),
        is_kept=effect is Effect.KEPT,
        is_applied=effect is not Effect.NOT_APPLIED,
        reason=mask(prediction.reason),
        deployer=mask(obj.case.deployer.title),
        deployer_key=deployer and deployer.masked(mask),
        leaves_nothing=prediction.leaves_nothing,
        needs_pruning=prediction.needs_pruning,
    )

    # The impact depends on the action and the immutable fields, so assess those changes again.
    update = obj.update
    if update and update.skipped_paths and effect is Effect.UPDATED:
        paths = [mask(format_path(path)) for path in update.skipped_paths]
        change = assess_change(_mark_skipped_fields(change, paths, update.immutable_fields))
    elif change.action in (Action.DELETE, Action.REPLACE):
        change = assess_change(change)
    return replace(obj.diff, change=change)


def _mark_skipped_fields(
    change: ResourceChange, paths: Sequence[str], remaining_immutable: tuple[str, ...]
) -> ResourceChange:
    """Note the `paths` that aren't applied. The update still fails if immutable fields remain."""
    notes = (*change.notes, f"not applied: {join_names(paths)}")
    fields = change.fields
    if not remaining_immutable:
        fields = tuple(structs.replace(field, is_immutable=False) for field in fields)
    return replace(change, notes=notes, fields=fields, immutable_fields=remaining_immutable)
