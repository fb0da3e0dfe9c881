"""Work out which unchanged objects a plan must render in order to check a change.

If a change deletes a ConfigMap, the checks need the Deployment that mounts it, which may be in an
unchanged application. The plan finds that application with a *lookup key*: a namespace, a kind or
words to search for in files that aren't rendered yet.

A new or deleted object gets the keys of everything that may relate to it (`surroundings.py`). An
updated object gets only the keys that the checks declare for the edited fields (`lookups.py`).
"""

from collections.abc import Iterator, Sequence

from foretell.kubernetes.diff.identity import KUSTOMIZE_HASH, KubeObject, read_crd_scopes
from foretell.kubernetes.findings.cluster import ClusterObject, ClusterState, read_related_objects
from foretell.kubernetes.findings.custom_kinds import needs_crd
from foretell.kubernetes.findings.lookups import (
    ADMISSION,
    CONFIG_KINDS,
    ObjectUpdate,
    list_alternatives,
)
from foretell.kubernetes.findings.surroundings import LookupKey, find_namespace, list_surroundings
from foretell.kubernetes.findings.table import CHECKS, CheckEntry
from foretell.kubernetes.findings.validation.dry_run import CLAIM, LIMIT_KINDS, POLICY_AND_BINDING
from foretell.kubernetes.findings.validation.harmless import POD_SECURITY_LABEL, is_harmless
from foretell.kubernetes.findings.validation.mutations import list_mutation_lookup_keys

_ADMISSION_POLICIES = LookupKey(("ValidatingAdmissionPolicy",))
_STORAGE_CLASSES = LookupKey(("StorageClass", "provisioner"))
_EVERYTHING = LookupKey()


def list_lookup_keys(
    current: Sequence[KubeObject],
    proposed: Sequence[KubeObject],
    *,
    validates: bool,
    checks: Sequence[CheckEntry] = CHECKS,
) -> set[LookupKey]:
    """Return the lookup keys of a change, given the cluster's objects that are rendered so far.

    Args:
        validates: Whether an API server validates the change too, and so needs CRDs and policies.
    """
    base = ClusterState(read_related_objects(current))
    head = ClusterState(read_related_objects(proposed))
    lookups = {lookup for check in checks for lookup in check.lookups}
    if validates:
        lookups.update(ADMISSION)

    lookup_keys = set[LookupKey]()
    for identity in base.objects.keys() | head.objects.keys():
        old = base.objects.get(identity)
        new = head.objects.get(identity)
        if old and new and old.value == new.value:
            continue

        resource = new or base.objects[identity]
        lookup_keys.update(_list_other_definitions(resource))
        if validates:
            lookup_keys.update(_list_admission_lookup_keys(resource, old, head))

        if old and new:
            update = ObjectUpdate(old, new, head)
            lookup_keys.update(lookup_key for lookup in lookups for lookup_key in lookup(update))
        elif new:
            lookup_keys.update(list_surroundings([new], head))
            lookup_keys.update(list_alternatives(None, new, head))
        elif old:
            lookup_keys.update(list_surroundings([old], head))
    return lookup_keys


def list_groups_without_crd(
    current: Sequence[KubeObject], proposed: Sequence[KubeObject]
) -> set[str]:
    """Return the API groups whose CRDs are needed to validate the change, and not rendered yet."""
    base = ClusterState(read_related_objects(current))
    head = ClusterState(read_related_objects(proposed))
    defined_kinds = read_crd_scopes(proposed)

    groups = set()
    for identity, new in head.objects.items():
        old = base.objects.get(identity)
        lacks_crd = needs_crd(identity.group_kind) and identity.group_kind not in defined_kinds
        if not lacks_crd or is_harmless(old, new, head):
            continue
        # A new image or version alone isn't worth downloading the operator's chart.
        if old is None or ObjectUpdate(old, new, head).nonroutine_edits:
            groups.add(identity.group)
    return groups


def _list_other_definitions(resource: ClusterObject) -> Iterator[LookupKey]:
    """Yield the keys that find another application which deploys the same object."""
    kind, namespace, name = resource.address
    name = KUSTOMIZE_HASH.sub("", name)  # the suffix of a generated name isn't in any file
    yield LookupKey((name,), namespace=namespace, kind=kind)
    if resource.identity.group_kind in CONFIG_KINDS:
        generator = "secretGenerator" if kind == "Secret" else "configMapGenerator"
        yield LookupKey((generator, name), namespace=namespace)


def _list_admission_lookup_keys(
    resource: ClusterObject, old: ClusterObject | None, head: ClusterState
) -> Iterator[LookupKey]:
    """Yield the keys of the objects that decide whether an API server admits a changed object.

    For a deletion, `resource` and `old` are the same object.
    """
    namespace = resource.address.namespace
    if is_harmless(old, resource, head):
        # Only a policy or Pod Security can refuse an update such as a new image tag.
        yield _ADMISSION_POLICIES
        if resource.pod:
            yield LookupKey((namespace, POD_SECURITY_LABEL), kind="Namespace")
        return

    group, kind = resource.identity.group_kind
    # A changed policy can refuse any object in the cluster.
    yield _EVERYTHING if (group, kind) in POLICY_AND_BINDING else _ADMISSION_POLICIES
    yield from list_mutation_lookup_keys(resource, head)
    if namespace:
        yield find_namespace(namespace)
    if resource.pod:
        for _, limit_kind in LIMIT_KINDS:
            yield LookupKey(namespace=namespace, kind=limit_kind)
    if "." in group:  # it may have a CRD, whose group always has a dot
        yield LookupKey((group, kind, "openAPIV3Schema"))
    if (group, kind) == CLAIM:
        yield _STORAGE_CLASSES
