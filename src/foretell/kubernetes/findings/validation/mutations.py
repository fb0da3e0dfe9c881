"""Find the mutating policies that may repair an object before the cluster validates it.

The private API server runs no webhooks. So it refuses a pod without a `securityContext`, although
Kyverno or Gatekeeper may add one in the real cluster.

Sources: Kyverno's docs, "Mutate Rules" and "Selecting Resources". Gatekeeper's docs, "Mutation".
"""

import json
from collections.abc import Iterator
from typing import Any

from foretell.kubernetes.findings.cluster import ClusterObject, ClusterState
from foretell.kubernetes.findings.surroundings import Topic
from foretell.kubernetes.findings.validation.errors import FieldProblem
from foretell.kubernetes.findings.validation.harmless import enforces_pod_security
from foretell.kubernetes.findings.validation.trial import POD_GUARDS, POLICIES, POLICY, POLICY_GROUP
from foretell.text.nested import find_maps, find_strings, get_map, get_maps
from foretell.text.patterns import matches_glob

_KYVERNO_KINDS = (("kyverno.io", "ClusterPolicy"), ("kyverno.io", "Policy"))
_OTHER_KINDS = (
    ("policies.kyverno.io", "MutatingPolicy"),
    ("mutations.gatekeeper.sh", "Assign"),
    ("mutations.gatekeeper.sh", "ModifySet"),
    (POLICY_GROUP, "MutatingAdmissionPolicy"),
)
_REPAIRED_FIELDS = {
    "PodSecurity": "securityContext",
    "must specify": "resources",  # a quota
    "usage per": "resources",  # a LimitRange
    POLICY[1]: "",  # it can demand any field
}
"""For a word in a refusal: the field that a mutation must set to avoid it."""


def list_mutation_topics(item: ClusterObject, known: ClusterState) -> Iterator[Topic]:
    """Yield the topics of mutating policies, if a known rule could refuse the object."""
    namespace = item.identity.namespace
    has_guard = any(guard.identity.namespace == namespace for guard in known.list_kind(*POD_GUARDS))
    restricts_pods = has_guard or enforces_pod_security(known, namespace)

    if known.list_kind(*POLICIES) or (item.pod and restricts_pods):
        yield Topic(("kyverno.io", "mutate"))
        yield from (Topic(kind) for kind in _OTHER_KINDS)


def find_mutating_policy(
    cluster: ClusterState, item: ClusterObject, problem: FieldProblem
) -> ClusterObject | None:
    """Return a policy that may change the object or its pods, so that the problem disappears."""
    text = f"{problem.reason} {problem.detail}"
    field = next((field for word, field in _REPAIRED_FIELDS.items() if word in text), None)
    if field is None:
        return None

    for policy in cluster.list_kind(*_KYVERNO_KINDS):
        is_namespaced = policy.identity.kind == "Policy"
        if is_namespaced and policy.identity.namespace != item.identity.namespace:
            continue
        for rule in get_maps(policy.value, "spec", "rules"):
            mutation = get_map(rule, "mutate")
            if mutation and _sets(mutation, field) and _may_match(get_map(rule, "match"), item):
                return policy

    for policy in cluster.list_kind(*_OTHER_KINDS):
        spec = get_map(policy.value, "spec")
        if _sets([spec.get(key) for key in ("mutations", "location", "parameters")], field):
            return policy
    return None


def _sets(mutation: Any, field: str) -> bool:
    return field in json.dumps(mutation, default=str)


def _may_match(match: dict[str, Any], item: ClusterObject) -> bool:
    """Only kinds and namespaces are evaluated. Any other condition may be true."""
    own_kinds = [item.identity.kind, "Pod"] if item.pod else [item.identity.kind]
    for resources in (get_map(entry, "resources") for entry in find_maps(match)):
        kinds = [kind.rpartition("/")[2] for kind in find_strings(resources.get("kinds"))]
        namespaces = list(find_strings(resources.get("namespaces"))) or ["*"]

        has_kind = any(matches_glob(own, kind) for own in own_kinds for kind in kinds)
        if has_kind and any(matches_glob(item.identity.namespace, name) for name in namespaces):
            return True
    return False
