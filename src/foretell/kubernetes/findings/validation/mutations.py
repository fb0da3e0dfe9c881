"""Find the mutating policies that may repair an object before the cluster validates it.

The private API server runs no webhooks. So it refuses a pod without a `securityContext`, although
Kyverno or Gatekeeper may add one in the real cluster.

Sources: Kyverno's docs, "Mutate Rules" and "Selecting Resources". Gatekeeper's docs, "Mutation".
"""

import json
import re
from collections.abc import Iterator, Sequence
from typing import Any

from foretell.kubernetes.findings.cluster import ClusterObject, ClusterState
from foretell.kubernetes.findings.surroundings import LookupKey
from foretell.kubernetes.findings.validation.dry_run import (
    POD_GUARDS,
    POLICIES,
    POLICY,
    POLICY_GROUP,
)
from foretell.kubernetes.findings.validation.errors import FieldProblem
from foretell.kubernetes.findings.validation.harmless import enforces_pod_security
from foretell.text.nested import find_maps, find_strings, get_map, get_maps
from foretell.text.patterns import matches_glob

_KYVERNO_KINDS = (("kyverno.io", "ClusterPolicy"), ("kyverno.io", "Policy"))
_OTHER_KINDS = (
    ("policies.kyverno.io", "MutatingPolicy"),
    ("mutations.gatekeeper.sh", "Assign"),
    ("mutations.gatekeeper.sh", "ModifySet"),
    (POLICY_GROUP, "MutatingAdmissionPolicy"),
)
_HOST_ACCESS = re.compile(r"host namespaces|hostPath|hostPort|restricted volume types")
"""Matches the violations of Pod Security that aren't about the `securityContext`."""
_LACKS_RESOURCES = re.compile(r"must specify|usage per")
"""Matches the refusals of a quota and of a LimitRange that requests or limits would avoid."""
_COMMONLY_ADDED_FIELDS = ("securityContext", "resources", "labels", "annotations")


def list_mutation_lookup_keys(item: ClusterObject, known: ClusterState) -> Iterator[LookupKey]:
    """Yield the lookup keys of mutating policies, if a known rule could refuse the object."""
    namespace = item.identity.namespace
    has_guard = any(guard.identity.namespace == namespace for guard in known.list_kind(*POD_GUARDS))
    restricts_pods = has_guard or enforces_pod_security(known, namespace)

    if known.list_kind(*POLICIES) or (item.pod and restricts_pods):
        yield LookupKey(("kyverno.io", "mutate"))
        yield from (LookupKey(kind) for kind in _OTHER_KINDS)


def find_mutating_policy(
    cluster: ClusterState, item: ClusterObject, problem: FieldProblem
) -> ClusterObject | None:
    """Return a policy that may change the object or its pods, so that the problem disappears."""
    fields = _list_demanded_fields(cluster, problem)

    for policy in cluster.list_kind(*_KYVERNO_KINDS):
        is_namespaced = policy.identity.kind == "Policy"
        if is_namespaced and policy.identity.namespace != item.identity.namespace:
            continue
        for rule in get_maps(policy.value, "spec", "rules"):
            if _mentions(rule.get("mutate"), fields) and _may_apply(rule, item):
                return policy

    for policy in cluster.list_kind(*_OTHER_KINDS):
        spec = get_map(policy.value, "spec")
        if _mentions([spec.get(key) for key in ("mutations", "location", "parameters")], fields):
            return policy
    return None


def _list_demanded_fields(cluster: ClusterState, problem: FieldProblem) -> list[str]:
    """Return the fields of which a mutation must set one, to avoid a refusal."""
    text = f"{problem.reason} {problem.detail}"
    if "PodSecurity" in text:
        return [] if _HOST_ACCESS.search(text) else ["securityContext"]
    if POLICY[1] not in text:
        return ["resources"] if _LACKS_RESOURCES.search(text) else []

    policies = [item for item in cluster.list_kind(POLICY) if item.identity.name in text]
    specs = [get_map(policy.value, "spec") for policy in policies]
    code = [spec.get(key) for spec in specs for key in ("validations", "variables")]
    return [field for field in _COMMONLY_ADDED_FIELDS if _mentions(code, [field])]


def _mentions(value: Any, fields: Sequence[str]) -> bool:
    text = json.dumps(value, default=str)
    return any(field in text for field in fields)


def _may_apply(rule: dict[str, Any], item: ClusterObject) -> bool:
    """Only kinds and namespaces are evaluated. Any other condition is assumed to let it apply."""
    for entry in find_maps(rule.get("exclude")):
        resources = get_map(entry, "resources")
        is_certain = entry.keys() == {"resources"} and resources.keys() <= {"kinds", "namespaces"}
        if resources and is_certain and _selects(resources, item):
            return False

    selections = (get_map(entry, "resources") for entry in find_maps(rule.get("match")))
    return any(resources and _selects(resources, item) for resources in selections)


def _selects(resources: dict[str, Any], item: ClusterObject) -> bool:
    own_kinds = [item.identity.kind, "Pod"] if item.pod else [item.identity.kind]
    kinds = [kind.rpartition("/")[2] for kind in find_strings(resources.get("kinds"))] or ["*"]
    namespaces = list(find_strings(resources.get("namespaces"))) or ["*"]

    has_kind = any(matches_glob(own, kind) for own in own_kinds for kind in kinds)
    return has_kind and any(matches_glob(item.identity.namespace, name) for name in namespaces)
