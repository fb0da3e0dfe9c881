"""Choose the deleted objects that the private API server validates.

It refuses a deletion only because of a ValidatingAdmissionPolicy, so it gets only the objects that
a rule may match. The server itself evaluates the selectors, conditions and expressions.

    resourceRules: [{operations: [DELETE], apiGroups: [apps], resources: [deployments]}]
"""

from collections import defaultdict
from collections.abc import Iterable

from foretell.kubernetes.findings.cluster import ClusterObject, ClusterState
from foretell.kubernetes.findings.custom_kinds import is_built_in_group
from foretell.kubernetes.findings.transition import Transition
from foretell.kubernetes.findings.validation.dry_run import (
    POLICY,
    POLICY_AND_BINDING,
    POLICY_BINDING,
    make_object,
)
from foretell.kubernetes.objects.identity import CRD, GroupKind, KubeObject, read_crd_scopes
from foretell.text.nested import find_strings, get_field, get_map, get_maps


def list_deletions(cluster: Transition) -> list[ClusterObject]:
    """Return the deleted objects that a policy may still protect after the change."""
    # The objects of a deleted CRD bypass admission, unlike those of a deleted Namespace.
    exempt = {*POLICY_AND_BINDING, *read_crd_scopes(old.value for old in cluster.removed)}
    return [
        old
        for old in cluster.removed
        if old.identity.group_kind not in exempt and may_deny_deletion(cluster.head, old)
    ]


def may_deny_deletion(state: ClusterState, resource: ClusterObject) -> bool:
    """Return whether an enforced policy has a rule for deleting objects of this kind."""
    kind = resource.identity.group_kind
    return any(
        _includes(rule, "operations", "DELETE")
        and _includes(rule, "apiGroups", resource.identity.group)
        and _includes(rule, "resources", _find_plural(state, kind))
        for policy in list_enforced_policies(state)
        for rule in get_maps(policy.value, "spec", "matchConstraints", "resourceRules")
    )


def make_missing_crds(objects: Iterable[ClusterObject], state: ClusterState) -> list[KubeObject]:
    """Return a CRD for each custom kind that lacks one. A deletion needs no schema."""
    defined = read_crd_scopes(crd.value for crd in state.list_kind(CRD))
    by_kind = defaultdict[GroupKind, list[ClusterObject]](list)
    for resource in objects:
        identity = resource.identity
        if not is_built_in_group(identity.group) and identity.group_kind not in defined:
            by_kind[identity.group_kind].append(resource)
    return list(map(_make_crd, by_kind.values()))


def _make_crd(objects: list[ClusterObject]) -> KubeObject:
    identity = objects[0].identity
    plural = _guess_plural(identity.kind)
    versions = sorted({str(old.value["apiVersion"]).rpartition("/")[2] for old in objects})
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    spec = {
        "group": identity.group,
        "scope": "Namespaced" if identity.namespace else "Cluster",
        "names": {"kind": identity.kind, "plural": plural},
        "versions": [
            {"name": name, "served": True, "storage": name == versions[0], "schema": schema}
            for name in versions
        ],
    }
    metadata = {"annotations": {"api-approved.kubernetes.io": "unapproved"}}  # for *.k8s.io
    name = f"{plural}.{identity.group}"
    return make_object(
        "apiextensions.k8s.io/v1", "CustomResourceDefinition", name, metadata=metadata, spec=spec
    )


def list_enforced_policies(state: ClusterState) -> list[ClusterObject]:
    """Return the ValidatingAdmissionPolicies that have a binding with the action `Deny`."""
    bindings = (get_map(binding.value, "spec") for binding in state.list_kind(POLICY_BINDING))
    names = [
        spec.get("policyName") for spec in bindings if _includes(spec, "validationActions", "Deny")
    ]
    return [policy for policy in state.list_kind(POLICY) if policy.identity.name in names]


def _includes(section: KubeObject, field: str, name: str) -> bool:
    # `pods/*` and `*/*` also match the resource itself, and not only its subresources.
    entries = find_strings(section.get(field))
    return any(entry.removesuffix("/*") in (name, "*") for entry in entries)


def _find_plural(state: ClusterState, kind: GroupKind) -> str:
    for crd in state.list_kind(CRD):
        if kind in read_crd_scopes([crd.value]):
            return str(get_field(crd.value, "spec", "names", "plural"))
    _, name = kind
    return _guess_plural(name)


def _guess_plural(kind: str) -> str:
    """Return the conventional resource name of a kind, which all built-in kinds have.

    >>> list(map(_guess_plural, ["Ingress", "NetworkPolicy", "Gateway", "Endpoints"]))
    ['ingresses', 'networkpolicies', 'gateways', 'endpoints']
    """
    name = kind.lower()
    if name == "endpoints":
        return name
    if name.endswith(("s", "x", "ch", "sh")):
        return f"{name}es"
    if name.endswith("y") and not name.endswith(("ay", "ey", "oy")):
        return f"{name[:-1]}ies"
    return f"{name}s"
