"""Find the mutating policies that may repair an object before the cluster validates it.

The private API server runs no webhooks. So it refuses a pod without a `securityContext`, although
Kyverno or Gatekeeper may add one in the real cluster.

Policies aren't executed. One counts if its mutation mentions the missing field, and the refusal is
then reported as a note at most.

Sources: Kyverno's docs, "Mutate Rules" and "Selecting Resources". Gatekeeper's docs, "Mutation".
"""

import json
import re
from collections.abc import Iterator, Sequence

from foretell.kubernetes.findings.cluster import ClusterObject, ClusterState
from foretell.kubernetes.findings.surroundings import LookupKey
from foretell.kubernetes.findings.validation.dry_run import (
    LIMIT_KINDS,
    POLICY,
    POLICY_AND_BINDING,
    POLICY_GROUP,
)
from foretell.kubernetes.findings.validation.errors import FieldProblem
from foretell.kubernetes.findings.validation.harmless import enforces_pod_security
from foretell.kubernetes.objects.identity import KubeObject
from foretell.text.globs import matches_wildcards
from foretell.text.nested import find_maps, find_strings, get_map, get_maps

MUTATING_ADMISSION_POLICY = (POLICY_GROUP, "MutatingAdmissionPolicy")
_KINDS_WITH_RULES = (("kyverno.io", "ClusterPolicy"), ("kyverno.io", "Policy"))
_KINDS_WITHOUT_RULES = (
    ("policies.kyverno.io", "MutatingPolicy"),
    ("mutations.gatekeeper.sh", "Assign"),
    ("mutations.gatekeeper.sh", "ModifySet"),
    MUTATING_ADMISSION_POLICY,
)
_MUTATION_KEYS = ("mutations", "location", "parameters")
"""Where the kinds without `spec.rules` describe their mutation."""
_HOST_ACCESS = re.compile(r"host namespaces|hostPath|hostPort|restricted volume types")
"""Matches the violations of Pod Security that aren't about the `securityContext`."""
_LACKS_RESOURCES = re.compile(r"must specify|usage per")
"""Matches the refusals of a quota and of a LimitRange that requests or limits would avoid."""
_COMMONLY_ADDED_FIELDS = ("securityContext", "resources", "labels", "annotations")


def list_mutation_lookup_keys(resource: ClusterObject, known: ClusterState) -> Iterator[LookupKey]:
    """Yield searches for unrendered mutating policies, if admission could refuse the object."""
    namespace = resource.identity.namespace
    has_limit = any(
        limit.identity.namespace == namespace for limit in known.list_kind(*LIMIT_KINDS)
    )
    restricts_pods = has_limit or enforces_pod_security(known, namespace)

    if known.list_kind(*POLICY_AND_BINDING) or (resource.pod and restricts_pods):
        yield LookupKey(("kyverno.io", "mutate"))
        yield from (LookupKey(names=(group, kind)) for group, kind in _KINDS_WITHOUT_RULES)


def find_mutating_policy(
    cluster: ClusterState, resource: ClusterObject, problem: FieldProblem
) -> ClusterObject | None:
    """Return a policy that may change the object or its pods, so that the problem disappears."""
    fields = _list_demanded_fields(cluster, problem)

    for policy in cluster.list_kind(*_KINDS_WITH_RULES):
        is_namespaced = policy.identity.kind == "Policy"
        if is_namespaced and policy.identity.namespace != resource.identity.namespace:
            continue
        for rule in get_maps(policy.value, "spec", "rules"):
            if _mentions(rule.get("mutate"), fields) and _may_apply(rule, resource):
                return policy

    for policy in cluster.list_kind(*_KINDS_WITHOUT_RULES):
        spec = get_map(policy.value, "spec")
        if _mentions([spec.get(key) for key in _MUTATION_KEYS], fields):
            return policy
    return None


def _list_demanded_fields(cluster: ClusterState, problem: FieldProblem) -> list[str]:
    """Return the fields of which a mutation must set one, to avoid a refusal."""
    text = f"{problem.reason} {problem.detail}"
    if "PodSecurity" in text:
        return [] if _HOST_ACCESS.search(text) else ["securityContext"]
    if "ValidatingAdmissionPolicy" not in text:
        return ["resources"] if _LACKS_RESOURCES.search(text) else []

    # The error names the policy but no field, so search the policy's CEL expressions.
    policies = [policy for policy in cluster.list_kind(POLICY) if policy.identity.name in text]
    specs = [get_map(policy.value, "spec") for policy in policies]
    code = [spec.get(key) for spec in specs for key in ("validations", "variables")]
    return [field for field in _COMMONLY_ADDED_FIELDS if _mentions(code, [field])]


def _mentions(value: object, fields: Sequence[str]) -> bool:
    text = json.dumps(value, default=str)
    return any(field in text for field in fields)


def _may_apply(rule: KubeObject, resource: ClusterObject) -> bool:
    """Return whether a Kyverno rule may apply to the object, going by kinds and namespaces only."""
    for entry in find_maps(rule.get("exclude")):
        selection = get_map(entry, "resources")
        # An exclusion with another condition, such as `subjects`, may not cover the object.
        is_certain = entry.keys() == {"resources"} and selection.keys() <= {"kinds", "namespaces"}
        if selection and is_certain and _selects(selection, resource):
            return False

    selections = (get_map(entry, "resources") for entry in find_maps(rule.get("match")))
    return any(selection and _selects(selection, resource) for selection in selections)


def _selects(selection: KubeObject, resource: ClusterObject) -> bool:
    """Match an object or its pods against `{kinds: [v1/Pod], namespaces: [team-*]}`."""
    identity = resource.identity
    kinds = [identity.kind, "Pod"] if resource.pod else [identity.kind]
    kind_globs = [kind.rpartition("/")[2] for kind in find_strings(selection.get("kinds"))] or ["*"]
    namespace_globs = list(find_strings(selection.get("namespaces"))) or ["*"]

    has_kind = any(matches_wildcards(kind, glob) for kind in kinds for glob in kind_globs)
    return has_kind and any(matches_wildcards(identity.namespace, glob) for glob in namespace_globs)
