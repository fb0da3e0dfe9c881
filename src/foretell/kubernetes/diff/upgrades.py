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
pkg/kube/client.go (Helm 3.19.0). Start at `find_moves`.
"""

import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import NamedTuple, Self

from foretell.errors import InvalidRequest
from foretell.kubernetes.diff.identity import Identity
from foretell.kubernetes.diff.manifests import RawRender, parse_renders
from foretell.kubernetes.diff.releases import DeployerRules, ReleaseObjects
from foretell.kubernetes.diff.source_comments import split_crds_directory
from foretell.model.change import format_object_title

_CRD = "CustomResourceDefinition"
_HOOK_ANNOTATION = "helm.sh/hook"
_DELETE_POLICY = "helm.sh/hook-delete-policy"
_RESOURCE_POLICY = "helm.sh/resource-policy"
_UPGRADE_PHASES = frozenset({"pre-upgrade", "post-upgrade"})
_DOCUMENT_START = re.compile(r"^(?=---(?:\s|$))", re.MULTILINE)


class ObjectKey(NamedTuple):
    """Identifies an object of a release."""

    kind: str
    namespace: str
    name: str

    @classmethod
    def from_identity(cls, identity: Identity) -> Self:
        """Return the identity's key, which omits the API group."""
        return cls(identity.kind, identity.namespace, identity.name)


@dataclass(frozen=True, slots=True)
class ReleaseMoves:
    """The objects that an upgrade turns from managed into unmanaged, or the reverse.

    Attributes:
        leaving_release: Newly unmanaged objects to show as removed. This excludes hooks that the
            upgrade creates and leaves in the cluster.
        deleted: The `leaving_release` objects that the upgrade deletes. The others are kept.
        replaced: Objects that the upgrade deletes, and then creates again as hooks.
        conflicting: Objects that still exist when Helm creates them as hooks. Helm 3 fails, and
            Helm 4's server-side apply updates them.
        entering_release: Newly managed objects, to show as added.
        may_block_upgrade: The `entering_release` objects that are probably still in the cluster.
            Helm refuses to adopt them without its ownership metadata (`existingResourceConflict`).
    """

    leaving_release: frozenset[ObjectKey]
    deleted: frozenset[ObjectKey]
    replaced: frozenset[ObjectKey]
    conflicting: frozenset[ObjectKey]
    entering_release: frozenset[ObjectKey]
    may_block_upgrade: frozenset[ObjectKey]

    def make_warnings(self, deployer_rules: DeployerRules) -> Iterator[str]:
        """Yield warnings about objects that move between the release, its hooks and `crds/`."""
        if self.deleted:
            yield (
                f"the upgrade deletes {_join_titles(self.deleted)}, although the chart "
                "still has it: Helm deletes an object that becomes a hook or moves to crds/"
            )
        if self.conflicting:
            yield (
                f"the hook {_join_titles(self.conflicting)} already exists, so the upgrade fails "
                "unless it uses Helm 4's server-side apply. Don't turn this object into a hook"
            )
        if self.may_block_upgrade and not deployer_rules.takes_ownership:
            yield (
                f"Helm refuses the upgrade if {_join_titles(self.may_block_upgrade)} already "
                f"exists, because it was not part of the release: {deployer_rules.ownership_hint}"
            )


def _join_titles(keys: Collection[ObjectKey]) -> str:
    return ", ".join(format_object_title(*key) for key in sorted(keys))


@dataclass(frozen=True, slots=True)
class _HelmObject:
    """An object in helm's output. `is_disabled` means that the upgrade runs without hooks."""

    key: ObjectKey
    annotations: Mapping[str, object]
    is_in_crds: bool
    is_disabled: bool = False

    @property
    def is_managed(self) -> bool:
        return not self.is_in_crds and _HOOK_ANNOTATION not in self.annotations

    @property
    def has_keep_policy(self) -> bool:
        return self.annotations.get(_RESOURCE_POLICY) == "keep"

    @property
    def upgrade_phases(self) -> set[str]:
        """Return the phases of an upgrade in which Helm creates the object."""
        phases = self._split_annotation(_HOOK_ANNOTATION) & _UPGRADE_PHASES
        return set() if self.is_disabled else phases

    @property
    def is_deleted_on_success(self) -> bool:
        """Return whether Helm deletes this hook after it succeeds. It never does so for a CRD."""
        return self.key.kind != _CRD and "hook-succeeded" in self._split_annotation(_DELETE_POLICY)

    @property
    def is_deleted_before_creation(self) -> bool:
        """Return whether Helm deletes an existing object before it creates this hook."""
        policies = self._split_annotation(_DELETE_POLICY) or {"before-hook-creation"}
        return self.key.kind != _CRD and "before-hook-creation" in policies

    def _split_annotation(self, annotation: str) -> set[str]:
        text = str(self.annotations.get(annotation) or "")
        return {word.strip().lower() for word in text.split(",")} - {""}


@dataclass(frozen=True, slots=True)
class _Document:
    """One document of helm's output. `namespace` is that of the release."""

    text: str
    is_in_crds: bool
    namespace: str

    @property
    def may_be_hook_or_in_crds(self) -> bool:
        return self.is_in_crds or _HOOK_ANNOTATION in self.text

    def may_have(self, keys: Iterable[ObjectKey]) -> bool:
        """Search the text for the objects, which is much faster than parsing it."""
        return any(key.kind in self.text and key.name in self.text for key in keys)

    def parse(self) -> list[_HelmObject]:
        """Return the object, or the items of a `List`. Return [] for invalid YAML."""
        try:
            (render,) = parse_renders([RawRender(self.text, "the render", self.namespace)])
        except InvalidRequest:
            return []
        objects = []
        for manifest in render.manifests:
            key = ObjectKey.from_identity(manifest.identity)
            annotations = manifest.value["metadata"].get("annotations") or {}
            objects.append(_HelmObject(key, annotations, self.is_in_crds))
        return objects


def find_moves(base: ReleaseObjects, head: ReleaseObjects) -> ReleaseMoves:
    """Return the objects that an upgrade moves between the release, `crds/` and the hooks."""
    old_documents = _split_release(base)
    new_documents = _split_release(head)
    candidates = _select_move_candidates(old_documents, new_documents)
    old_unmanaged = _read_unmanaged(doc for doc in old_documents if doc in candidates)
    new_unmanaged = _read_unmanaged(doc for doc in new_documents if doc in candidates)

    # A hook of both revisions doesn't move, even if a managed object with its name is added or
    # removed. But a CRD that stays in `crds/` does move if `templates/` gains or loses a copy.
    unmoved = {key for key in old_unmanaged.keys() & new_unmanaged if key.kind != _CRD}
    newly_managed = _find_managed(
        new_documents, old_unmanaged.keys() - unmoved, unless_in=old_documents
    )
    formerly_managed = _find_managed(
        old_documents, new_unmanaged.keys() - unmoved, unless_in=new_documents
    )

    leaving = set()
    deleted = set()
    replaced = set()
    conflicting = set()
    for key, old in formerly_managed.items():
        new = replace(new_unmanaged[key], is_disabled=not head.deployer_rules.runs_upgrade_hooks)
        if _conflicts_with_hook(old, new):
            conflicting.add(key)

        if not _hook_survives_upgrade(new):
            leaving.add(key)
            # The old object's policy no longer protects it once a hook has taken its place.
            if new.upgrade_phases or not old.has_keep_policy:
                deleted.add(key)
        elif _is_replaced_by_hook(old, new):
            replaced.add(key)

    return ReleaseMoves(
        leaving_release=frozenset(leaving),
        deleted=frozenset(deleted),
        replaced=frozenset(replaced),
        conflicting=frozenset(conflicting),
        entering_release=frozenset(newly_managed),
        may_block_upgrade=frozenset(
            key for key in newly_managed if not old_unmanaged[key].is_deleted_on_success
        ),
    )


def find_unmanaged_crds(release: ReleaseObjects, keys: Collection[ObjectKey]) -> set[ObjectKey]:
    """Return the `keys` that the release has in `crds/`, and not in `templates/`."""
    documents = _split_release(release)
    crd_documents = (document for document in documents if document.is_in_crds)
    in_crds = {crd.key for crd in _find_objects(crd_documents, keys)}
    return in_crds.difference(_find_managed(documents, in_crds))


def remove_objects(text: str, keys: Collection[ObjectKey], namespace: str) -> str:
    """Remove the objects with these keys from a YAML stream."""

    def is_removed(document: _Document) -> bool:
        objects = document.parse() if document.may_have(keys) else []
        return bool(objects) and all(obj.key in keys for obj in objects)

    documents = _split_documents(text, namespace, is_in_crds=False)
    return "".join(document.text for document in documents if not is_removed(document))


def _conflicts_with_hook(existing: _HelmObject, hook: _HelmObject) -> bool:
    """Return whether `existing` is still in the cluster when Helm creates a hook of that name."""
    if not hook.upgrade_phases or hook.is_deleted_before_creation:
        return False
    return "pre-upgrade" in hook.upgrade_phases or existing.has_keep_policy


def _hook_survives_upgrade(hook: _HelmObject) -> bool:
    """Return whether the upgrade creates this formerly managed object as a hook, and leaves it."""
    if not hook.upgrade_phases or hook.is_deleted_on_success:
        return False
    # Step 2 of the upgrade deletes a `pre-upgrade` hook, unless the hook itself has the policy.
    return "post-upgrade" in hook.upgrade_phases or hook.has_keep_policy


def _is_replaced_by_hook(existing: _HelmObject, hook: _HelmObject) -> bool:
    """Return whether to show a hook that survives the upgrade as recreated, instead of updated."""
    # Helm 4 applies a conflicting hook to the existing object. If that removes the keep policy
    # in step 1, step 2 still deletes the object.
    is_protected = hook.has_keep_policy or hook.upgrade_phases == {"post-upgrade"}
    if _conflicts_with_hook(existing, hook) and is_protected:
        return False

    # Helm ignores the keep policy when it makes room for a hook. A kept ConfigMap still counts as
    # updated, because its manifest restores its content. Other kinds may lose data or dependents.
    is_kept = existing.has_keep_policy and hook.has_keep_policy
    return not (is_kept and hook.key.kind == "ConfigMap")


def _split_release(release: ReleaseObjects) -> list[_Document]:
    templates, crds = split_crds_directory(release.text)
    return [
        *_split_documents(crds or release.crds_directory, release.namespace, is_in_crds=True),
        *_split_documents(templates, release.namespace, is_in_crds=False),
    ]


def _split_documents(text: str, namespace: str, *, is_in_crds: bool) -> list[_Document]:
    return [_Document(chunk, is_in_crds, namespace) for chunk in _DOCUMENT_START.split(text)]


def _select_move_candidates(old: list[_Document], new: list[_Document]) -> set[_Document]:
    """Return the documents that may have a moved, unmanaged object, to avoid parsing the rest."""
    changed = set(old).symmetric_difference(new)
    candidates = {document for document in changed if document.may_be_hook_or_in_crds}
    # An unchanged file in `crds/` matters if its copy in `templates/` is added or removed.
    if any(_CRD in document.text and not document.is_in_crds for document in changed):
        candidates.update(document for document in old + new if document.is_in_crds)
    return candidates


def _read_unmanaged(documents: Iterable[_Document]) -> dict[ObjectKey, _HelmObject]:
    objects = [obj for document in documents for obj in document.parse() if not obj.is_managed]
    # If several hooks have the same key, the one that an upgrade creates last wins.
    objects.sort(
        key=lambda hook: ("post-upgrade" in hook.upgrade_phases, bool(hook.upgrade_phases))
    )
    return {obj.key: obj for obj in objects}


def _find_managed(
    documents: Sequence[_Document], keys: set[ObjectKey], *, unless_in: Sequence[_Document] = ()
) -> dict[ObjectKey, _HelmObject]:
    """Return the objects with these keys that are managed in `documents`, but not `unless_in`."""
    if unless_in:
        keys = keys - _find_managed(unless_in, keys).keys()
    templates = (document for document in documents if not document.is_in_crds)
    return {obj.key: obj for obj in _find_objects(templates, keys) if obj.is_managed}


def _find_objects(documents: Iterable[_Document], keys: Collection[ObjectKey]) -> list[_HelmObject]:
    candidates = (document for document in documents if document.may_have(keys))
    return [obj for document in candidates for obj in document.parse() if obj.key in keys]
