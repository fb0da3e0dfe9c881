"""List the topics of a change, so that a plan can find the other objects that checks need.

A new or deleted object has its surroundings as topics. For an updated object, each check in
`table.py` declares its own lookups: see `lookups.py`.
"""

from collections.abc import Iterator, Sequence

from foretell.kubernetes.diff.identity import KUSTOMIZE_HASH, NAMESPACE, KubeObject, read_crd_scopes
from foretell.kubernetes.findings.cluster import ClusterObject, ClusterState, read_neighbors
from foretell.kubernetes.findings.lookups import (
    ADMISSION,
    CONFIG_KINDS,
    ObjectUpdate,
    list_alternatives,
)
from foretell.kubernetes.findings.operators import needs_crd
from foretell.kubernetes.findings.surroundings import Topic, find_namespace, list_surroundings
from foretell.kubernetes.findings.table import CHECKS, CheckEntry
from foretell.kubernetes.findings.validation.harmless import POD_SECURITY_LABEL, is_harmless
from foretell.kubernetes.findings.validation.mutations import list_mutation_topics
from foretell.kubernetes.findings.validation.trial import CLAIM, POD_GUARDS, POLICIES, POLICY

_POLICY_TOPIC = Topic((POLICY[1],))


def list_topics(
    current: Sequence[KubeObject],
    proposed: Sequence[KubeObject],
    *,
    validates: bool,
    checks: Sequence[CheckEntry] = CHECKS,
) -> set[Topic]:
    """Return the topics of the change between the known objects of one cluster.

    Args:
        validates: Whether an API server validates the change too.
    """
    before = ClusterState(read_neighbors(current))
    after = ClusterState(read_neighbors(proposed))
    lookups = {lookup for check in checks for lookup in check.lookups}
    if validates:
        lookups.update(ADMISSION)

    topics = set[Topic]()
    for identity in before.objects.keys() | after.objects.keys():
        old = before.objects.get(identity)
        new = after.objects.get(identity)
        if old and new and old.value == new.value:
            continue

        item = new or before.objects[identity]
        topics.update(_list_other_definitions(item))
        if validates:
            topics.update(_list_admission_topics(item, old, after))

        if old and new:
            update = ObjectUpdate(old, new, after)
            topics.update(topic for lookup in lookups for topic in lookup(update))
            continue
        topics.update(list_surroundings([item], after))
        if new:
            topics.update(list_alternatives(None, new, after))
    return topics


def list_groups_without_crd(
    current: Sequence[KubeObject], proposed: Sequence[KubeObject]
) -> set[str]:
    """Return the API groups of the custom resources that change in more than their versions."""
    before, after = (ClusterState(read_neighbors(side)) for side in (current, proposed))
    defined, groups = read_crd_scopes(proposed), set()
    for identity, new in after.objects.items():
        old = before.objects.get(identity)
        is_unknown = needs_crd(identity.group_kind) and identity.group_kind not in defined
        if not is_unknown or is_harmless(old, new, after):
            continue
        if old is None or ObjectUpdate(old, new, after).edited_fields:
            groups.add(identity.group)
    return groups


def _list_other_definitions(item: ClusterObject) -> Iterator[Topic]:
    """Yield the topics of a second definition of the object."""
    kind, namespace, name = item.address
    name = KUSTOMIZE_HASH.sub("", name)
    yield Topic((name,), namespace, kind)
    if item.identity.group_kind in CONFIG_KINDS:
        yield Topic((f"{kind[0].lower()}{kind[1:]}Generator", name), namespace)


def _list_admission_topics(
    item: ClusterObject, old: ClusterObject | None, known: ClusterState
) -> Iterator[Topic]:
    """Yield the topics of what decides whether an API server admits the object."""
    if is_harmless(old, item, known):
        yield _POLICY_TOPIC
        if item.pod:
            yield Topic((item.address.namespace, POD_SECURITY_LABEL), kind=NAMESPACE[1])
        return

    (group, kind), namespace = item.identity.group_kind, item.address.namespace
    yield Topic() if (group, kind) in POLICIES else _POLICY_TOPIC
    yield from list_mutation_topics(item, known)
    if namespace:
        yield find_namespace(namespace)
    if item.pod:
        yield from (Topic(namespace=namespace, kind=guard) for _, guard in POD_GUARDS)
    if "." in group:
        yield Topic((group, kind, "openAPIV3Schema"))
    if (group, kind) == CLAIM:
        yield Topic(("StorageClass", "provisioner"))
