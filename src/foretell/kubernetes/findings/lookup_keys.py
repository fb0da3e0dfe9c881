"""Work out which unchanged objects a plan must render in order to check a change.

If a change deletes a ConfigMap, the checks need the Deployment that mounts it, which may be in an
unchanged application. The plan finds that application with a *lookup key*: a namespace, a kind or
words to search for in files that aren't rendered yet. One matching key is enough, but all of that
key's fields must match:

    LookupKey(names=("selector", "v2"), namespace="shop")  deploys into `shop`, and has both words

A new or deleted object gets the keys of everything that may relate to it (`surroundings.py`). An
updated object gets only the keys that the checks request for the edited fields. Each check declares
functions for that, which `lookups.py` defines.
"""

from collections.abc import Iterator, Sequence

from foretell.kubernetes.findings.checks.references import list_undefined_namespaces
from foretell.kubernetes.findings.checks.refusals import uses_removed_api
from foretell.kubernetes.findings.cluster import (
    NO_MANAGED_NAMESPACES,
    ClusterObject,
    ClusterState,
    ManagedNamespaces,
    read_related_objects,
)
from foretell.kubernetes.findings.custom_kinds import needs_crd
from foretell.kubernetes.findings.lookups import (
    ADMISSION,
    CONFIG_KINDS,
    ObjectUpdate,
    list_alternatives,
)
from foretell.kubernetes.findings.managed_namespaces import make_states
from foretell.kubernetes.findings.policies.evaluation import list_policy_lookup_keys
from foretell.kubernetes.findings.surroundings import LookupKey, find_namespace, list_surroundings
from foretell.kubernetes.findings.table import CHECKS, CheckEntry
from foretell.kubernetes.findings.validation.dry_run import (
    CLAIM,
    LIMIT_KINDS,
    POLICY,
    POLICY_AND_BINDING,
    POLICY_BINDING,
    read_parameter_kind,
)
from foretell.kubernetes.findings.validation.harmless import POD_SECURITY_LABEL, is_image_update
from foretell.kubernetes.findings.validation.mutations import list_mutation_lookup_keys
from foretell.kubernetes.findings.validation.policy_groups import list_admitted_groups
from foretell.kubernetes.objects.identity import KUSTOMIZE_HASH, KubeObject, read_crd_scopes
from foretell.text.nested import get_map

_ADMISSION_POLICIES = LookupKey(names=("ValidatingAdmissionPolicy",))
_STORAGE_CLASSES = LookupKey(names=("StorageClass", "provisioner"))
_NAMESPACES = LookupKey(kind="Namespace")
_EVERYTHING = LookupKey()


def list_lookup_keys(
    base_objects: Sequence[KubeObject],
    head_objects: Sequence[KubeObject],
    *,
    validates: bool,
    checks: Sequence[CheckEntry] = CHECKS,
    managed: ManagedNamespaces = NO_MANAGED_NAMESPACES,
) -> set[LookupKey]:
    """Return the lookup keys of a change, given the cluster's objects that are rendered so far.

    Args:
        validates: Whether an API server validates the change too, and so needs CRDs and policies.
    """
    base, head = make_states(
        read_related_objects(base_objects), read_related_objects(head_objects), managed
    )
    key_functions = {function for check in checks for function in check.lookups}
    if validates:
        key_functions.update(ADMISSION)

    keys = list_policy_lookup_keys(base, head) if validates else set()
    if list_undefined_namespaces(base, head):
        keys.add(_NAMESPACES)
    for identity in base.objects.keys() | head.objects.keys():
        old = base.objects.get(identity)
        new = head.objects.get(identity)
        if old and new and old.value == new.value:
            continue

        resource = new or base.objects[identity]
        keys.update(_list_other_definitions(resource))
        if new and uses_removed_api(new) and not (old and uses_removed_api(old)):
            # Another object with this API suggests that the cluster still serves it.
            keys.add(LookupKey(names=(new.value["apiVersion"], identity.kind)))
        if validates:
            if is_image_update(old, new, head):
                keys.update(_list_image_update_keys(resource))
            else:
                keys.update(_list_admission_keys(resource, head))

        if old and new:
            update = ObjectUpdate(old, new, head)
            for list_keys in key_functions:
                keys.update(list_keys(update))
        elif new:
            keys.update(list_surroundings([new], head))
            keys.update(list_alternatives(old=None, new=new, known=head))
        elif old:
            keys.update(list_surroundings([old], head))
    return keys


def concerns_policies(
    base_objects: Sequence[KubeObject],
    head_objects: Sequence[KubeObject],
    managed: ManagedNamespaces,
) -> bool:
    """Return whether one of the policies that are rendered so far may refuse a part of a change."""
    base, head = make_states(
        read_related_objects(base_objects), read_related_objects(head_objects), managed
    )
    return bool(list_policy_lookup_keys(base, head))


def list_groups_without_crd(
    base_objects: Sequence[KubeObject], head_objects: Sequence[KubeObject]
) -> set[str]:
    """Return the API groups whose CRDs are needed to validate the change, and not rendered yet."""
    base = ClusterState(read_related_objects(base_objects))
    head = ClusterState(read_related_objects(head_objects))
    defined_kinds = read_crd_scopes(head_objects)

    groups = set()
    for identity, new in head.objects.items():
        old = base.objects.get(identity)
        lacks_crd = needs_crd(identity.group_kind) and identity.group_kind not in defined_kinds
        if not lacks_crd or is_image_update(old, new, head):
            continue
        # A new image or version alone isn't worth downloading the operator's chart.
        if old is None or ObjectUpdate(old, new, head).nonroutine_edits:
            groups.add(identity.group)
    return groups


def _list_other_definitions(resource: ClusterObject) -> Iterator[LookupKey]:
    """Yield the keys that find another application which deploys the same object."""
    kind, namespace, rendered_name = resource.address
    name = KUSTOMIZE_HASH.sub("", rendered_name)  # the suffix of a generated name isn't in any file
    yield LookupKey(names=(name,), namespace=namespace, kind=kind)
    if resource.identity.group_kind in CONFIG_KINDS:
        generator = "secretGenerator" if kind == "Secret" else "configMapGenerator"
        yield LookupKey(names=(generator, name), namespace=namespace)


def _list_image_update_keys(resource: ClusterObject) -> Iterator[LookupKey]:
    """Yield the keys of policies and Pod Security, which alone can refuse, say, a new image tag."""
    yield _ADMISSION_POLICIES._replace(policy_groups=list_admitted_groups(resource))
    if resource.pod:
        yield LookupKey(names=(resource.address.namespace, POD_SECURITY_LABEL), kind="Namespace")


def _list_admission_keys(resource: ClusterObject, head: ClusterState) -> Iterator[LookupKey]:
    """Yield the keys of the objects that decide whether an API server admits a changed object."""
    namespace = resource.address.namespace
    group, kind = resource.identity.group_kind
    # A changed policy can refuse any object in the cluster.
    yield _EVERYTHING if (group, kind) in POLICY_AND_BINDING else _ADMISSION_POLICIES
    yield from _list_policy_input_keys(head)
    yield from list_mutation_lookup_keys(resource, head)
    if namespace:
        yield find_namespace(namespace)
    if resource.pod:
        for _, limit_kind in LIMIT_KINDS:
            yield LookupKey(namespace=namespace, kind=limit_kind)
    if "." in group:  # it may have a CRD, whose group always has a dot
        yield LookupKey(names=(group, kind, "openAPIV3Schema"))
    if (group, kind) == CLAIM:
        yield _STORAGE_CLASSES


def _list_policy_input_keys(head: ClusterState) -> Iterator[LookupKey]:
    """Yield the keys of the bindings and parameters of the known admission policies."""
    for policy in head.list_kind(POLICY):
        yield LookupKey(names=("ValidatingAdmissionPolicyBinding",))
        if parameter_kind := read_parameter_kind(policy.value):
            for binding in head.list_kind(POLICY_BINDING):
                spec = get_map(binding.value, "spec")
                if spec.get("policyName") == policy.identity.name:
                    name = str(get_map(spec, "paramRef").get("name") or "")
                    yield LookupKey(names=(name,), kind=parameter_kind[1])
