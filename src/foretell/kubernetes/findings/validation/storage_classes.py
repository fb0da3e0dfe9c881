"""Give the updated PersistentVolumeClaims of a dry run a StorageClass.

A claim can grow only if it has a class that allows it. The real cluster may have assigned or
preinstalled that class, but the private API server that validates the change starts empty.
"""

from collections.abc import Iterable

from foretell.kubernetes.diff.identity import KubeObject, read_group_kind
from foretell.kubernetes.findings.cluster import ClusterState
from foretell.kubernetes.findings.validation.dry_run import (
    CLAIM,
    DEFAULT_CLASS_ANNOTATION,
    STORAGE_CLASS,
    DryRunStep,
    make_object,
)
from foretell.text.nested import get_map


def assign_storage_class(step: DryRunStep, state: ClusterState) -> DryRunStep:
    """Give both versions of a claim the most likely class, if the old one names none."""
    old = step.before
    new = step.after
    if not old or not new or read_group_kind(new) != CLAIM:
        return step
    old_spec = get_map(old, "spec")
    new_spec = get_map(new, "spec")
    if "storageClassName" in old_spec:
        return step

    default_names = (
        storage_class.identity.name
        for storage_class in state.list_kind(STORAGE_CLASS)
        if storage_class.annotations.get(DEFAULT_CLASS_ANNOTATION) == "true"
    )
    name = new_spec.get("storageClassName") or next(default_names, "default")
    return DryRunStep(
        before=old | {"spec": old_spec | {"storageClassName": name}},
        after=new | {"spec": new_spec | {"storageClassName": name}},
    )


def make_missing_classes(assigned: Iterable[DryRunStep], state: ClusterState) -> list[KubeObject]:
    """Return the classes that the results of `assign_storage_class` use, and `state` lacks."""
    known_names = {known.identity.name for known in state.list_kind(STORAGE_CLASS)}
    used_names = [
        str(step.before["spec"]["storageClassName"])
        for step in assigned
        if step.before and step.after and read_group_kind(step.after) == CLAIM
    ]
    return [_make_expandable_class(name) for name in used_names if name not in known_names]


def _make_expandable_class(name: str) -> KubeObject:
    return make_object(
        "storage.k8s.io/v1",
        "StorageClass",
        name,
        provisioner="example.com/unknown",
        allowVolumeExpansion=True,
    )
