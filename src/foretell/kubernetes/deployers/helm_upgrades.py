"""Predict what `helm upgrade` does with objects that move into or out of a release.

Helm tracks the objects of a release in the release's manifest. These objects are called *managed*
here. Hooks and objects from `crds/` are *unmanaged*: Helm creates them, but doesn't track them.
So if a CRD moves from `templates/` to `crds/`, the rendered YAML is the same, but Helm deletes it.

The result for a new hook follows from the order of an upgrade:

1. Create the `pre-upgrade` hooks.
2. Apply the managed objects. Delete those that are no longer managed, unless the live object has
   `helm.sh/resource-policy: keep`. This also deletes a hook from step 1 that has the same name.
3. Create the `post-upgrade` hooks.

Mirrors `releasingUpgrade`, `execHook` and `deleteHookByPolicy` in pkg/action, and `update` in
pkg/kube/client.go (Helm 3.19.0). Hooks use server-side apply in pkg/action/hooks.go of Helm 4.2.0.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from enum import Enum, auto

from foretell.frozen import Frozen, replace
from foretell.kubernetes.deployers.helm_objects import (
    CRD_KIND,
    HelmDocument,
    HelmObject,
    find_managed,
    split_release,
)
from foretell.kubernetes.deployers.releases import DeployerRules, ReleaseObjects
from foretell.prose import ObjectKey, Text, compose, join_facts


class MoveOutcome(Enum):
    """The result of an upgrade for a managed object that becomes unmanaged."""

    KEPT = auto()
    DELETED = auto()
    REPLACED_BY_HOOK = auto()
    UPDATED_BY_HOOK = auto()


class ReleaseMoves(Frozen):
    """The objects that an upgrade turns from managed into unmanaged, or the reverse.

    Attributes:
        outcomes: The result for each newly unmanaged object.
        conflicting: Objects that still exist when Helm creates them as hooks. Helm 3 fails, and
            Helm 4's server-side apply updates them.
        entering_release: Newly managed objects, to show as added.
        may_block_upgrade: The `entering_release` objects that are probably still in the cluster.
            Helm refuses to adopt them without its ownership metadata (`existingResourceConflict`).
    """

    outcomes: Mapping[ObjectKey, MoveOutcome]
    conflicting: frozenset[ObjectKey]
    entering_release: frozenset[ObjectKey]
    may_block_upgrade: frozenset[ObjectKey]

    def select(self, *outcomes: MoveOutcome) -> list[ObjectKey]:
        """Return the newly unmanaged objects that have one of the outcomes."""
        return [key for key, outcome in self.outcomes.items() if outcome in outcomes]

    def make_warnings(self, deployer_rules: DeployerRules) -> Iterator[Text]:
        """Yield warnings about objects that move between the release, its hooks and `crds/`."""
        if deleted := self.select(MoveOutcome.DELETED):
            yield (
                compose(
                    t"the upgrade deletes {_join_titles(deleted)}, although the chart still has "
                    t"it: Helm deletes an object that becomes a hook or moves to crds/"
                )
            )
        if self.conflicting:
            yield (
                compose(
                    t"the hook {_join_titles(self.conflicting)} already exists, so the upgrade "
                    t"fails unless it uses Helm 4's server-side apply. Don't turn this object into "
                    t"a hook"
                )
            )
        if self.may_block_upgrade and not deployer_rules.takes_ownership:
            yield (
                compose(
                    t"Helm refuses the upgrade if {_join_titles(self.may_block_upgrade)} already "
                    t"exists, because it was not part of the release: "
                    t"{deployer_rules.ownership_hint}"
                )
            )


def _join_titles(keys: Collection[ObjectKey]) -> Text:
    return join_facts(sorted(keys), len(keys))


def find_moves(base: ReleaseObjects, head: ReleaseObjects) -> ReleaseMoves:
    """Return the objects that an upgrade moves between the release, `crds/` and the hooks."""
    old_documents = split_release(base)
    new_documents = split_release(head)
    candidates = _select_move_candidates(old_documents, new_documents)
    old_unmanaged = _read_unmanaged(doc for doc in old_documents if doc in candidates)
    new_unmanaged = _read_unmanaged(doc for doc in new_documents if doc in candidates)

    # A hook of both revisions doesn't move, even if a managed object with its name is added or
    # removed. But a CRD that stays in `crds/` does move if `templates/` gains or loses a copy.
    unmoved = {key for key in old_unmanaged.keys() & new_unmanaged if key.kind != CRD_KIND}
    entering_release = _find_managed_only_in(
        new_documents, old_unmanaged.keys() - unmoved, not_in=old_documents
    )
    leaving_release = _find_managed_only_in(
        old_documents, new_unmanaged.keys() - unmoved, not_in=new_documents
    )

    outcomes = {}
    conflicting = set()
    for key, managed in leaving_release.items():
        unmanaged = replace(
            new_unmanaged[key], is_disabled=not head.deployer_rules.runs_upgrade_hooks
        )
        outcomes[key] = _decide_outcome(managed, unmanaged)
        if _conflicts_with_hook(managed, unmanaged):
            conflicting.add(key)

    return ReleaseMoves(
        outcomes=outcomes,
        conflicting=frozenset(conflicting),
        entering_release=frozenset(entering_release),
        may_block_upgrade=frozenset(
            key for key in entering_release if not old_unmanaged[key].is_deleted_on_success
        ),
    )


def _conflicts_with_hook(existing: HelmObject, hook: HelmObject) -> bool:
    """Return whether `existing` is still in the cluster when Helm creates a hook of that name."""
    if not hook.upgrade_phases or hook.is_deleted_before_creation:
        return False
    return "pre-upgrade" in hook.upgrade_phases or existing.has_keep_policy


def _decide_outcome(managed: HelmObject, unmanaged: HelmObject) -> MoveOutcome:
    """Return the result for an object that is `managed` at the base and `unmanaged` at the head."""
    if not unmanaged.upgrade_phases:  # it's in `crds/`, or a hook that the upgrade doesn't run
        return MoveOutcome.KEPT if managed.has_keep_policy else MoveOutcome.DELETED
    return _decide_hook_outcome(existing=managed, hook=unmanaged)


def _decide_hook_outcome(existing: HelmObject, hook: HelmObject) -> MoveOutcome:
    """Return the result for an object that the upgrade creates as a hook. See the steps above."""
    if hook.is_deleted_on_success:
        return MoveOutcome.DELETED
    # Step 2 deletes a `pre-upgrade` hook, unless the hook itself has the keep policy.
    if hook.upgrade_phases == {"pre-upgrade"} and not hook.has_keep_policy:
        return MoveOutcome.DELETED

    # Helm 4 applies a conflicting hook to the existing object. If that removes the keep policy
    # in step 1, step 2 still deletes the object.
    survives_step_2 = hook.has_keep_policy or hook.upgrade_phases == {"post-upgrade"}
    if _conflicts_with_hook(existing, hook) and survives_step_2:
        return MoveOutcome.UPDATED_BY_HOOK

    # Helm ignores the keep policy when it makes room for a hook. A kept ConfigMap still counts as
    # updated, because its manifest restores its content. Other kinds may lose data or dependents.
    if existing.has_keep_policy and hook.has_keep_policy and hook.key.kind == "ConfigMap":
        return MoveOutcome.UPDATED_BY_HOOK
    return MoveOutcome.REPLACED_BY_HOOK


def _select_move_candidates(old: list[HelmDocument], new: list[HelmDocument]) -> set[HelmDocument]:
    """Return the documents that may have a moved, unmanaged object, to avoid parsing the rest."""
    changed = set(old).symmetric_difference(new)
    candidates = {document for document in changed if document.may_be_hook_or_in_crds}
    # An unchanged file in `crds/` matters if its copy in `templates/` is added or removed.
    if any(CRD_KIND in document.text and not document.is_in_crds for document in changed):
        candidates.update(document for document in old + new if document.is_in_crds)
    return candidates


def _read_unmanaged(documents: Iterable[HelmDocument]) -> dict[ObjectKey, HelmObject]:
    objects = [obj for document in documents for obj in document.parse() if not obj.is_managed]
    # If several hooks have the same key, the one that an upgrade creates last wins.
    return {obj.key: obj for obj in sorted(objects, key=_find_last_creation_step)}


def _find_last_creation_step(hook: HelmObject) -> int:
    """Return the last step of the module docstring that creates the hook, or 0 if none does."""
    if "post-upgrade" in hook.upgrade_phases:
        return 3
    return 1 if hook.upgrade_phases else 0


def _find_managed_only_in(
    documents: Sequence[HelmDocument], keys: set[ObjectKey], *, not_in: Sequence[HelmDocument]
) -> dict[ObjectKey, HelmObject]:
    """Return the objects with these `keys` that are managed in `documents`, but not in `not_in`."""
    managed_in_other = find_managed(not_in, keys)
    return find_managed(documents, keys - managed_in_other.keys())
