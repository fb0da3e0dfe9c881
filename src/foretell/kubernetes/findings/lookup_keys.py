"""List the lookup keys of a change, so that a plan can find the other objects that checks need.

A new or deleted object has its surroundings as lookup keys. For an updated object, each check in
`table.py` declares its own lookups: see `lookups.py`.
"""

from collections.abc import Iterator, Sequence

from foretell.kubernetes.diff.identity import KUSTOMIZE_HASH, NAMESPACE, KubeObject, read_crd_scopes
from foretell.kubernetes.findings.cluster import ClusterObject, ClusterState, read_related_objects
from foretell.kubernetes.findings.lookups import (
    ADMISSION,
    CONFIG_KINDS,
    ObjectUpdate,
    list_alternatives,
)
from foretell.kubernetes.findings.operators import needs_crd
from foretell.kubernetes.findings.surroundings import LookupKey, find_namespace, list_surroundings
from foretell.kubernetes.findings.table import CHECKS, CheckEntry
from foretell.kubernetes.findings.validation.dry_run import CLAIM, POD_GUARDS, POLICIES, POLICY
from foretell.kubernetes.findings.validation.harmless import POD_SECURITY_LABEL, is_harmless
from foretell.kubernetes.findings.validation.mutations import list_mutation_lookup_keys

_POLICY_LOOKUP_KEY = LookupKey((POLICY[1],))


def list_lookup_keys(
    current: Sequence[KubeObject],
    proposed: Sequence[KubeObject],
    *,
    validates: bool,
    checks: Sequence[CheckEntry] = CHECKS,
) -> set[LookupKey]:
    """Return the lookup keys of the change between the known objects of one cluster.

    Args:
        validates: Whether an API server validates the change too.
    """
    before = ClusterState(read_related_objects(current))
    after = ClusterState(read_related_objects(proposed))
    lookups = {lookup for check in checks for lookup in check.lookups}
    if validates:
        lookups.update(ADMISSION)

    lookup_keys = set[LookupKey]()
    for identity in before.objects.keys() | after.objects.keys():
        old = before.objects.get(identity)
        new = after.objects.get(identity)
        if old and new and old.value == new.value:
            continue

        item = new or before.objects[identity]
        lookup_keys.update(_list_other_definitions(item))
        if validates:
            lookup_keys.update(_list_admission_lookup_keys(item, old, after))

        if old and new:
            update = ObjectUpdate(old, new, after)
            lookup_keys.update(lookup_key for lookup in lookups for lookup_key in lookup(update))
            continue
        lookup_keys.update(list_surroundings([item], after))
        if new:
            lookup_keys.update(list_alternatives(None, new, after))
    return lookup_keys


def list_groups_without_crd(
    current: Sequence[KubeObject], proposed: Sequence[KubeObject]
) -> set[str]:
    """Return the API groups of the custom resources that change in more than their versions."""
    before, after = (ClusterState(read_related_objects(side)) for side in (current, proposed))
    defined, groups = read_crd_scopes(proposed), set()
    for identity, new in after.objects.items():
        old = before.objects.get(identity)
        is_unknown = needs_crd(identity.group_kind) and identity.group_kind not in defined
        if not is_unknown or is_harmless(old, new, after):
            continue
        if old is None or ObjectUpdate(old, new, after).edited_fields:
            groups.add(identity.group)
    return groups


def _list_other_definitions(item: ClusterObject) -> Iterator[LookupKey]:
    """Yield the lookup keys of a second definition of the object."""
    kind, namespace, name = item.address
    name = KUSTOMIZE_HASH.sub("", name)
    yield LookupKey((name,), namespace, kind)
    if item.identity.group_kind in CONFIG_KINDS:
        yield LookupKey((f"{kind[0].lower()}{kind[1:]}Generator", name), namespace)


def _list_admission_lookup_keys(
    item: ClusterObject, old: ClusterObject | None, known: ClusterState
) -> Iterator[LookupKey]:
    """Yield the lookup keys of what decides whether an API server admits the object."""
    if is_harmless(old, item, known):
        yield _POLICY_LOOKUP_KEY
        if item.pod:
            yield LookupKey((item.address.namespace, POD_SECURITY_LABEL), kind=NAMESPACE[1])
        return

    (group, kind), namespace = item.identity.group_kind, item.address.namespace
    yield LookupKey() if (group, kind) in POLICIES else _POLICY_LOOKUP_KEY
    yield from list_mutation_lookup_keys(item, known)
    if namespace:
        yield find_namespace(namespace)
    if item.pod:
        yield from (LookupKey(namespace=namespace, kind=guard) for _, guard in POD_GUARDS)
    if "." in group:
        yield LookupKey((group, kind, "openAPIV3Schema"))
    if (group, kind) == CLAIM:
        yield LookupKey(("StorageClass", "provisioner"))
