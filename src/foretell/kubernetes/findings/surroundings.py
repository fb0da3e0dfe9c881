"""Describe the objects that may relate to a given one, so that a plan can find their sources.

Objects affect each other within a namespace, through a reference, or by claiming something that
only one can have, such as a host name. These are an object's *surroundings*. Each is described by a
*lookup key*: the words that another source must contain to be worth rendering.
"""

from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from foretell.kubernetes.diff.identity import NAMESPACE, read_crd_scopes
from foretell.kubernetes.findings.cluster import Address, ClusterObject, ClusterState
from foretell.kubernetes.findings.links import list_links
from foretell.kubernetes.findings.operators import is_deployer
from foretell.kubernetes.findings.permissions import find_account
from foretell.kubernetes.findings.projects import PROJECT
from foretell.kubernetes.findings.refusals import DEFAULT_MARKS
from foretell.text.nested import find_by_name, find_strings, get_at

_NAMESPACE_FIELDS = frozenset({"namespace", "namespaces", "matchNames"})
_EXCLUSIVE_FIELDS = frozenset({"host", "nodePort", "healthCheckNodePort", "clusterIP"})


class LookupKey(NamedTuple):
    """What another source must have to matter. An empty lookup key matches every source.

    Its files or settings have all of the `names`, it may deploy into the `namespace`, and it may
    define an object of the `kind`.
    """

    names: tuple[str, ...] = ()
    namespace: str = ""
    kind: str = ""

    @property
    def is_specific(self) -> bool:
        """Whether it asks for more than the namespace."""
        return bool(self.names or self.kind)


def find_definition(address: Address) -> LookupKey:
    """Return the lookup key of the source that defines an object."""
    return LookupKey((address.kind, address.name), address.namespace)


def find_namespace(name: str) -> LookupKey:
    """Return the lookup key of the source that defines a Namespace."""
    return LookupKey((name,), kind=NAMESPACE[1])


def list_surroundings(
    versions: Sequence[ClusterObject], known: ClusterState
) -> Iterator[LookupKey]:
    """Yield the lookup keys of all that the versions of an object may affect, or depend on."""
    for item in versions:
        yield from _list_own_surroundings(item)
    # A binding of a ClusterRole leads on to the namespaces of its subjects.
    address = versions[0].address
    for other in () if address.namespace else known.objects.values():
        if any(link.target == address for link in list_links(other)):
            yield from _list_own_surroundings(other)


def _list_own_surroundings(item: ClusterObject) -> Iterator[LookupKey]:
    _, namespace, name = item.address
    if namespace:
        yield LookupKey(namespace=namespace)
        yield find_namespace(namespace)
    yield LookupKey((namespace, name))  # a reference from another namespace
    yield from (find_definition(link.target) for link in list_links(item))
    if item.pod:
        yield LookupKey(("subjects", namespace, find_account(item).name))
    yield from map(LookupKey, read_crd_scopes([item.value]))
    yield from _list_selecting_lookup_keys(item)
    if not is_deployer(item):
        yield from (LookupKey(namespace=value) for value in _list_values(item, _NAMESPACE_FIELDS))
        yield from (LookupKey((value,)) for value in _list_values(item, _EXCLUSIVE_FIELDS))


def _list_selecting_lookup_keys(item: ClusterObject) -> Iterator[LookupKey]:
    """Yield the lookup keys of the objects that relate to this one without naming it."""
    kind = item.identity.group_kind
    if mark := DEFAULT_MARKS.get(kind):
        yield LookupKey((item.identity.kind, str(mark[-1])))
    if kind == NAMESPACE:  # a Gateway or a NetworkPolicy may select it
        yield LookupKey(("allowedRoutes", "Selector"))
        for key, value in item.selectable_labels.items():
            yield LookupKey(("namespaceSelector", str(key), str(value)))
    elif item.identity.kind == "Gateway" and "Selector" in find_strings(item.value):
        yield LookupKey(("labels",), kind=NAMESPACE[1])
    elif kind == PROJECT:
        yield LookupKey(("project", item.identity.name))


def _list_values(item: ClusterObject, fields: frozenset[str]) -> Iterable[str]:
    values = (get_at(item.value, path) for path in find_by_name(item.value, fields))
    names = find_strings([str(value) if type(value) is int else value for value in values])
    return [name for name in names if name != "None" and any(map(str.isalnum, name))]
