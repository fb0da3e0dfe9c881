"""Tell what a change is about, so that a plan can find the other objects that checks need.

Objects affect each other within a namespace, through a reference, or by claiming what only one can
have. A check that stays within these three ways needs nothing here.
"""

from collections.abc import Iterable, Iterator, Sequence

from foretell.kubernetes.diff.identity import KUSTOMIZE_HASH, NAMESPACE, KubeObject, read_crd_scopes
from foretell.kubernetes.findings.cluster import ClusterObject, ClusterState, read_neighbors
from foretell.kubernetes.findings.links import list_links, list_middlewares
from foretell.kubernetes.findings.new_references import LOCAL_KINDS, PROVIDED_KINDS
from foretell.kubernetes.findings.operators import is_deployer, needs_crd
from foretell.kubernetes.findings.projects import PROJECT
from foretell.kubernetes.findings.refusals import DEFAULT_MARKS
from foretell.kubernetes.findings.validation.trial import CLAIM, POLICIES, POLICY
from foretell.text.nested import find_by_name, find_differences, find_strings, get_at

Topic = tuple[str, ...]
"""Names that another source has in its files or settings if it matters. All of them must occur."""
_NAMESPACE_FIELDS = frozenset({"namespace", "namespaces", "matchNames"})
_EXCLUSIVE_FIELDS = frozenset({"host", "nodePort", "healthCheckNodePort", "clusterIP"})
_DEFINING_WORDS = {"ClusterSecretStore": "provider", "Gateway": "listeners"}
"""Words that tell an object from the many references to its kind."""


def list_topics(
    current: Sequence[KubeObject], proposed: Sequence[KubeObject], *, validates: bool
) -> set[Topic]:
    """Return the topics of the change between the known objects of one cluster.

    `validates` says whether an API server judges the change.
    """
    before, after = (ClusterState(read_neighbors(side)) for side in (current, proposed))
    topics, edited = set[Topic](), set[ClusterObject]()
    for identity in before.objects.keys() | after.objects.keys():
        old, new = before.objects.get(identity), after.objects.get(identity)
        if old and new and old.value == new.value:
            continue
        topics.update(_list_alternatives(old, new, after) if new else ())
        for item in filter(None, (old, new)):
            topics.update(_list_definitions(item, after))
            topics.update(_list_admission_topics(item) if validates else ())
            if not (old and new and _is_self_contained(old, new)):
                topics.update(_list_surroundings(item))
                edited.add(item)
    # A binding of a changed ClusterRole leads on to the namespaces of its subjects.
    if shared := {item.address for item in edited if not item.address.namespace}:
        for item in after.objects.values():
            if any(link.target in shared for link in list_links(item)):
                topics.update(_list_surroundings(item))
    return topics


def list_groups_without_crd(
    current: Sequence[KubeObject], proposed: Sequence[KubeObject]
) -> set[str]:
    """Return the API groups of the custom resources that change in more than their images."""
    before, after = (ClusterState(read_neighbors(side)) for side in (current, proposed))
    defined, groups = read_crd_scopes(proposed), set()
    for identity, new in after.objects.items():
        old = before.objects.get(identity)
        is_unknown = needs_crd(identity.group_kind) and identity.group_kind not in defined
        if is_unknown and not (old and _is_self_contained(old, new)):
            groups.add(identity.group)
    return groups


def _is_self_contained(old: ClusterObject, new: ClusterObject) -> bool:
    """Return whether only images change, or only what a Flux or Argo CD object deploys."""
    if is_deployer(new):
        return list(list_links(old)) == list(list_links(new))
    return all(path[-1:] == ("image",) for path in find_differences(old.value, new.value))


def _list_definitions(item: ClusterObject, known: ClusterState) -> Iterator[Topic]:
    """Yield the topics of a second definition of the object, and of what it refers to."""
    kind, namespace, name = item.address
    yield kind, namespace, KUSTOMIZE_HASH.sub("", name)
    if kind in ("ConfigMap", "Secret"):
        yield f"{kind[0].lower()}{kind[1:]}Generator", namespace, KUSTOMIZE_HASH.sub("", name)
    if not is_deployer(item):
        yield from (link.target for link in list_links(item) if not known.find(link.target))


def _list_alternatives(
    old: ClusterObject | None, new: ClusterObject, known: ClusterState
) -> Iterator[Topic]:
    """Yield the topics of the objects that a new reference to an unknown one may have meant."""
    targets = {link.target for link in list_links(new)}
    targets -= {link.target for link in (list_links(old) if old else ())}
    for kind, namespace, name in (target for target in targets if not known.find(target)):
        if kind not in LOCAL_KINDS | PROVIDED_KINDS:
            yield kind, _DEFINING_WORDS.get(kind, ""), namespace
            yield kind, _DEFINING_WORDS.get(kind, ""), name
    if list_middlewares(new) and list_middlewares(new) != (old and list_middlewares(old)):
        yield ("Middleware",)


def _list_surroundings(item: ClusterObject) -> Iterator[Topic]:
    """Yield the topics of all that the object may affect, or depend on."""
    yield (item.address.namespace or item.identity.name,)
    yield from (link.target for link in list_links(item))
    yield from read_crd_scopes([item.value])
    if mark := DEFAULT_MARKS.get(item.identity.group_kind):
        yield item.identity.kind, str(mark[-1])
    if item.identity.group_kind == NAMESPACE:  # a Gateway may select it
        yield "allowedRoutes", "Selector"
    elif item.identity.kind == "Gateway" and "Selector" in find_strings(item.value):
        yield "Namespace", "labels"
    elif item.identity.group_kind == PROJECT:
        yield "project", item.identity.name
    if not is_deployer(item):
        yield from ((name,) for name in _list_values(item, _NAMESPACE_FIELDS | _EXCLUSIVE_FIELDS))


def _list_values(item: ClusterObject, fields: frozenset[str]) -> Iterable[str]:
    values = (get_at(item.value, path) for path in find_by_name(item.value, fields))
    names = find_strings([str(value) if type(value) is int else value for value in values])
    return [name for name in names if name != "None" and any(map(str.isalnum, name))]


def _list_admission_topics(item: ClusterObject) -> Iterator[Topic]:
    """Yield the topics of what decides whether an API server admits the object."""
    (group, kind), namespace = item.identity.group_kind, item.address.namespace
    yield () if (group, kind) in POLICIES else (POLICY[1],)
    yield from (("Namespace", namespace),) if namespace else ()
    if "." in group:
        yield group, kind, "openAPIV3Schema"
    if (group, kind) == CLAIM:
        yield "StorageClass", "provisioner"
