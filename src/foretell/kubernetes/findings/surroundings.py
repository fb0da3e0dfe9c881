"""Describe the objects that may relate to a given one, so that a plan can find their sources.

Objects affect each other within a namespace, through a reference, or by claiming something that
only one can have, such as a host name. These are an object's *surroundings*.

Rendering is slow, so a plan first searches the text of unchanged sources with *lookup keys*. An
Ingress in `shop` has keys such as:

    LookupKey(namespace="shop")            any source that deploys into its namespace
    LookupKey(("Service", "web"), "shop")  the definition of its backend
    LookupKey(("shop.example.com",))       another route with its host name

A key that matches too much only costs a render. A missing key can hide a problem.
"""

from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from foretell.kubernetes.findings.checks.permissions import find_account
from foretell.kubernetes.findings.checks.projects import PROJECT
from foretell.kubernetes.findings.checks.refusals import DEFAULT_MARKS
from foretell.kubernetes.findings.cluster import Address, ClusterObject, ClusterState
from foretell.kubernetes.findings.custom_kinds import is_gitops_object
from foretell.kubernetes.findings.links import list_links
from foretell.kubernetes.objects.identity import NAMESPACE, read_crd_scopes
from foretell.text.nested import find_by_name, find_strings, get_at

_NAMESPACE_FIELDS = frozenset({"namespace", "namespaces", "matchNames"})
_EXCLUSIVE_FIELDS = frozenset({"host", "nodePort", "healthCheckNodePort", "clusterIP"})


class LookupKey(NamedTuple):
    """A search for sources. All fields that are set must match, so `LookupKey()` matches all.

    Attributes:
        names: Words that must all occur in the source's files or settings.
        namespace: A namespace that the source may deploy into.
        kind: A kind of which the source may define an object.
        policy_groups: If set, the source needs an admission policy for one of these API groups.
    """

    names: tuple[str, ...] = ()
    namespace: str = ""
    kind: str = ""
    policy_groups: frozenset[str] = frozenset()

    @property
    def is_specific(self) -> bool:
        """Whether it requires more than a namespace."""
        return bool(self.names or self.kind)


def find_definition(address: Address) -> LookupKey:
    """Return the lookup key of the source that defines an object."""
    return LookupKey((address.kind, address.name), address.namespace)


def find_namespace(name: str) -> LookupKey:
    """Return the lookup key of the source that defines a Namespace."""
    return LookupKey((name,), kind="Namespace")


def list_surroundings(
    versions: Sequence[ClusterObject], known: ClusterState
) -> Iterator[LookupKey]:
    """Yield the lookup keys of everything that one object may affect or depend on.

    Args:
        versions: The object's old version, its new version, or both.
        known: The proposed objects that are rendered so far.
    """
    for version in versions:
        yield from _list_direct_surroundings(version)

    # A cluster-scoped object also acts through the objects that refer to it. For example, a
    # ClusterRole affects the namespaces of the subjects of its bindings.
    address = versions[0].address
    if not address.namespace:
        for other in known.objects.values():
            if any(link.target == address for link in list_links(other)):
                yield from _list_direct_surroundings(other)


def _list_direct_surroundings(resource: ClusterObject) -> Iterator[LookupKey]:
    namespace = resource.address.namespace
    if namespace:
        yield LookupKey(namespace=namespace)
        yield find_namespace(namespace)
    yield LookupKey((namespace, resource.address.name))  # a reference from another namespace
    for link in list_links(resource):
        yield find_definition(link.target)
    if resource.pod:  # the role bindings of its ServiceAccount
        yield LookupKey(("subjects", namespace, find_account(resource).name))
    for group, kind in read_crd_scopes([resource.value]):  # the custom resources of a CRD
        yield LookupKey((group, kind))
    yield from _list_kind_specific_keys(resource)

    # In a HelmRelease or Application, these fields describe the objects that it deploys.
    if not is_gitops_object(resource):
        for other_namespace in _list_values(resource, _NAMESPACE_FIELDS):
            yield LookupKey(namespace=other_namespace)
        for exclusive_value in _list_values(resource, _EXCLUSIVE_FIELDS):
            yield LookupKey((exclusive_value,))


def _list_kind_specific_keys(resource: ClusterObject) -> Iterator[LookupKey]:
    kind = resource.identity.group_kind
    if kind in DEFAULT_MARKS:  # another class that is marked as the default
        mark_name = str(DEFAULT_MARKS[kind][-1])
        yield LookupKey((resource.identity.kind, mark_name))
    elif kind == NAMESPACE:  # a Gateway or a NetworkPolicy may select it by its labels
        yield LookupKey(("allowedRoutes", "Selector"))
        for key, value in resource.selectable_labels.items():
            yield LookupKey(("namespaceSelector", str(key), str(value)))
    elif resource.identity.kind == "Gateway" and "Selector" in find_strings(resource.value):
        yield LookupKey(("labels",), kind="Namespace")  # for `namespaces: {from: Selector}`
    elif kind == PROJECT:  # its Argo CD Applications
        yield LookupKey(("project", resource.identity.name))


def _list_values(resource: ClusterObject, fields: frozenset[str]) -> Iterable[str]:
    """Return the values of the fields with these names, at any depth, as words to search for."""
    words: list[str] = []
    for path in find_by_name(resource.value, fields):
        value = get_at(resource.value, path)
        is_port_number = type(value) is int
        words += [str(value)] if is_port_number else find_strings(value)
    # `clusterIP: None` and `host: "*"` identify nothing.
    return [word for word in words if word != "None" and any(map(str.isalnum, word))]
