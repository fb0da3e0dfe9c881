"""Predict what `helm upgrade` does with objects that move into or out of a release.

Helm tracks the objects of a release in the release's manifest. These objects are called *managed*
here. Hooks and objects from `crds/` are *unmanaged*: Helm creates them, but doesn't track them.
"""

import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from typing import Any, NamedTuple

from foretell.errors import InvalidRequest
from foretell.kubernetes.diff.manifests import RawRender, parse_renders
from foretell.kubernetes.diff.releases import DeployerRules, ReleaseObjects
from foretell.kubernetes.diff.source_comments import split_crds_directory
from foretell.model.change import format_object_title

_CRD = "CustomResourceDefinition"
_PVC = "PersistentVolumeClaim"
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


@dataclass(frozen=True, slots=True)
class ReleaseMoves:
    """Objects that are in the release on one side, and in `crds/` or a hook on the other.

    An upgrade deletes an object that leaves the release's manifest, even if the chart still has it.
    It refuses to add an object to the manifest if that object already exists in the cluster.
    """

    leaving_release: frozenset[ObjectKey]
    """Objects that become hooks or move to `crds/`, except hooks that the upgrade creates and
    doesn't delete afterwards."""
    deleted: frozenset[ObjectKey]
    """The `leaving_release` objects that the upgrade deletes. The others are kept."""
    replaced: frozenset[ObjectKey]
    """Objects that the upgrade deletes, and then creates again as hooks."""
    conflicting: frozenset[ObjectKey]
    """Objects that still exist when Helm creates them as hooks. Helm 3 fails, Helm 4 updates."""
    entering_release: frozenset[ObjectKey]
    """Objects that were hooks or in `crds/`, and become part of the release."""
    may_block_upgrade: frozenset[ObjectKey]
    """The `entering_release` objects that are probably still in the cluster."""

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
    """An object in helm's output."""

    key: ObjectKey
    annotations: Mapping[str, Any]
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
        return {item.strip().lower() for item in text.split(",")} - {""}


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
            _, kind, namespace, name, _ = manifest.identity
            annotations = manifest.value["metadata"].get("annotations") or {}
            objects.append(
                _HelmObject(ObjectKey(kind, namespace, name), annotations, self.is_in_crds)
            )
        return objects


def find_moves(current: ReleaseObjects, proposed: ReleaseObjects) -> ReleaseMoves:
    """Return the objects that an upgrade moves between the release, `crds/` and the hooks."""
    before, after = _split_release(current), _split_release(proposed)
    unmanaged_before, unmanaged_after = _find_changed_unmanaged_objects(before, after)
    # A hook that is on both sides doesn't move, even if a managed object with its name is added or
    # removed. But a CRD that stays in `crds/` does move if `templates/` gains or loses a copy.
    unmoved = {key for key in unmanaged_before.keys() & unmanaged_after if key.kind != _CRD}
    entering = _find_managed_only_in(after, before, unmanaged_before.keys() - unmoved).keys()
    # For each object that moves out of the release, `originals` has the old, managed object, and
    # `successors` has the hook or `crds/` object that takes its place.
    originals = _find_managed_only_in(before, after, unmanaged_after.keys() - unmoved)
    are_disabled = not proposed.deployer_rules.runs_upgrade_hooks
    successors = {key: replace(unmanaged_after[key], is_disabled=are_disabled) for key in originals}
    conflicting = {
        key for key in originals if _conflicts_with_hook(originals[key], successors[key])
    }
    surviving_hooks = {key for key in originals if _hook_survives_upgrade(successors[key])}
    leaving = originals.keys() - surviving_hooks
    updated_in_place = {
        key
        for key in conflicting
        if successors[key].has_keep_policy or successors[key].upgrade_phases == {"post-upgrade"}
    }
    return ReleaseMoves(
        leaving_release=frozenset(leaving),
        deleted=frozenset(
            key
            for key in leaving
            if successors[key].upgrade_phases or not originals[key].has_keep_policy
        ),
        # If the old object and the hook both have `resource-policy: keep`, show an update although
        # Helm recreates the object. A PVC still shows as replaced, because it may lose its data.
        replaced=frozenset(
            key
            for key in surviving_hooks - updated_in_place
            if key.kind == _PVC
            or not (originals[key].has_keep_policy and successors[key].has_keep_policy)
        ),
        conflicting=frozenset(conflicting),
        entering_release=frozenset(entering),
        may_block_upgrade=frozenset(
            key for key in entering if not unmanaged_before[key].is_deleted_on_success
        ),
    )


def find_unmanaged_crds(release: ReleaseObjects, keys: Collection[ObjectKey]) -> set[ObjectKey]:
    """Return those of the objects that the release has in `crds/`, and not in `templates/`."""
    documents = _split_release(release)
    in_crds = {item.key for item in _find((item for item in documents if item.is_in_crds), keys)}
    return in_crds.difference(_find_managed(documents, in_crds))


def _conflicts_with_hook(existing: _HelmObject, hook: _HelmObject) -> bool:
    """Return whether `existing` is still in the cluster when Helm creates a hook of that name."""
    if not hook.upgrade_phases or hook.is_deleted_before_creation:
        return False
    return "pre-upgrade" in hook.upgrade_phases or existing.has_keep_policy


def _hook_survives_upgrade(hook: _HelmObject) -> bool:
    """Return whether the upgrade creates this hook and doesn't delete it afterwards.

    `hook` was a managed object before the upgrade. Helm first creates the `pre-upgrade` hooks. Then
    it deletes the objects that are no longer in the release's manifest (`update` in Helm's
    pkg/kube/client.go). That includes a `pre-upgrade` hook with the name of such an object, unless
    the hook itself has `resource-policy: keep`. The `post-upgrade` hooks are created last.
    """
    if not hook.upgrade_phases or hook.is_deleted_on_success:
        return False
    return "post-upgrade" in hook.upgrade_phases or hook.has_keep_policy


def _split_release(release: ReleaseObjects) -> list[_Document]:
    templates, crds = split_crds_directory(release.text)
    return [
        *_split_documents(crds or release.crds_directory, release.namespace, is_in_crds=True),
        *_split_documents(templates, release.namespace, is_in_crds=False),
    ]


def _split_documents(text: str, namespace: str, *, is_in_crds: bool) -> list[_Document]:
    return [_Document(chunk, is_in_crds, namespace) for chunk in _DOCUMENT_START.split(text)]


def _find_changed_unmanaged_objects(
    before: list[_Document], after: list[_Document]
) -> tuple[dict[ObjectKey, _HelmObject], dict[ObjectKey, _HelmObject]]:
    """Return the hooks and `crds/` objects of each side that may enter or leave the release."""
    changed = set(before).symmetric_difference(after)
    # An unchanged file in `crds/` matters if its copy in `templates/` is added or removed.
    has_changed_crd_template = any(
        _CRD in document.text and not document.is_in_crds for document in changed
    )

    def read_unmanaged(documents: list[_Document]) -> dict[ObjectKey, _HelmObject]:
        """Return the hooks and objects in `crds/`, which Helm doesn't track in the release."""
        objects: list[_HelmObject] = []
        for document in documents:
            may_move = document in changed or (document.is_in_crds and has_changed_crd_template)
            if may_move and document.may_be_hook_or_in_crds:
                objects += (item for item in document.parse() if not item.is_managed)
        # If several hooks have the same kind and name, use the hook that an upgrade creates last.
        objects.sort(
            key=lambda hook: ("post-upgrade" in hook.upgrade_phases, bool(hook.upgrade_phases))
        )
        return {unmanaged.key: unmanaged for unmanaged in objects}

    return read_unmanaged(before), read_unmanaged(after)


def _find(documents: Iterable[_Document], keys: Collection[ObjectKey]) -> list[_HelmObject]:
    """Return the objects with these keys."""
    candidates = (document for document in documents if document.may_have(keys))
    return [item for document in candidates for item in document.parse() if item.key in keys]


def _find_managed(
    documents: list[_Document], keys: Collection[ObjectKey]
) -> dict[ObjectKey, _HelmObject]:
    """Return the objects with these keys that Helm tracks in the release."""
    templates = (document for document in documents if not document.is_in_crds)
    return {item.key: item for item in _find(templates, keys) if item.is_managed}


def _find_managed_only_in(
    side: list[_Document], other_side: list[_Document], keys: Collection[ObjectKey]
) -> dict[ObjectKey, _HelmObject]:
    """Return the objects with these keys that Helm tracks in `side`, but not in `other_side`."""
    return _find_managed(side, set(keys).difference(_find_managed(other_side, keys)))


def remove_objects(text: str, keys: Collection[ObjectKey], namespace: str) -> str:
    """Remove the objects with these keys from a YAML stream."""

    def is_removed(document: _Document) -> bool:
        objects = document.parse() if document.may_have(keys) else []
        return bool(objects) and all(item.key in keys for item in objects)

    documents = _split_documents(text, namespace, is_in_crds=False)
    return "".join(document.text for document in documents if not is_removed(document))
