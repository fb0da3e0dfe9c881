"""List the *requests* that a webhook gets when an object is deployed.

An edit of a Deployment causes two: an UPDATE of the Deployment, and a CREATE of each new pod.
"""

from dataclasses import dataclass
from enum import StrEnum
from typing import Self

from foretell.frozen import Frozen
from foretell.kubernetes.findings.cluster import Address, ClusterObject, ClusterState
from foretell.kubernetes.findings.custom_kinds import is_built_in_group
from foretell.kubernetes.findings.pods import (
    NAMESPACE_NAME_LABEL,
    is_unresolved,
    matches_expression,
)
from foretell.kubernetes.findings.policies.children import list_children
from foretell.kubernetes.findings.policies.defaults import POD
from foretell.kubernetes.objects.identity import CLUSTER_SCOPED, NAMESPACE, GroupKind, KubeObject
from foretell.text.nested import get_map, get_maps


class AdmissionOperation(StrEnum):
    """The `operation` of an admission request."""

    CREATE = "CREATE"
    UPDATE = "UPDATE"
    DELETE = "DELETE"


class RequestNamespace(Frozen):
    """The namespace of a request. As in Kubernetes, that of a Namespace is the Namespace itself.

    Attributes:
        name: Empty for a cluster-scoped object, and None if it's unknown.
        definition: None if the Namespace has no manifest, so that its labels are unknown.
    """

    name: str | None
    definition: ClusterObject | None = None

    @classmethod
    def find(cls, resource: ClusterObject, state: ClusterState) -> Self:
        """Return the namespace of an object."""
        identity = resource.identity
        if identity.group_kind == NAMESPACE:
            return cls(identity.name, resource)
        if identity.group_kind in CLUSTER_SCOPED:
            return cls("")
        if not identity.namespace or is_unresolved(identity.namespace):
            return cls(None)
        return cls(identity.namespace, state.find(Address("Namespace", "", identity.namespace)))

    @property
    def labels(self) -> KubeObject:
        """The labels that it's known to have."""
        labels = self.definition.selectable_labels if self.definition else {}
        return labels | {NAMESPACE_NAME_LABEL: self.name}

    def is_selected_by(self, selector: KubeObject) -> bool | None:
        """Test a `namespaceSelector`. Return None if the result depends on an unknown label."""
        if self.name == "":
            return True  # as for a webhook, the selector doesn't restrict cluster-scoped objects

        expressions = get_maps(selector, "matchExpressions")
        for key, value in get_map(selector, "matchLabels").items():
            expressions.append({"key": key, "operator": "In", "values": [value]})

        decidable = [entry for entry in expressions if self._is_known(str(entry.get("key")))]
        if not all(matches_expression(entry, self.labels) for entry in decidable):
            return False
        return True if decidable == expressions else None

    def _is_known(self, label: str) -> bool:
        if label == NAMESPACE_NAME_LABEL:
            return self.name is not None
        if label in self.labels:
            return not is_unresolved(self.labels[label])
        return self.definition is not None and "toolkit.fluxcd.io/" not in label  # Flux adds those


@dataclass(frozen=True, eq=False)
class AdmissionRequest:
    """One call of a webhook.

    Attributes:
        manifest: The deployed object that causes the request.
        resource: The object to admit: `manifest` itself, or one that a controller creates for it.
    """

    operation: AdmissionOperation
    manifest: ClusterObject
    resource: ClusterObject
    namespace: RequestNamespace

    @property
    def is_from_controller(self) -> bool:
        """Whether a controller sends it, rather than the deployer."""
        return self.resource is not self.manifest

    @property
    def is_namespaced(self) -> bool:
        """False for a cluster-scoped object, including a Namespace."""
        return self.namespace.name != "" and self.resource.identity.group_kind != NAMESPACE

    @property
    def is_for_custom_kind(self) -> bool:
        return not is_built_in_group(self.resource.identity.group)

    @property
    def kinds(self) -> set[GroupKind]:
        """The kinds whose rules apply. Kyverno's *autogen* extends those for pods to workloads."""
        kind = self.resource.identity.group_kind
        return {kind, POD} if self.resource.pod and not self.is_for_custom_kind else {kind}


def list_requests(
    manifest: ClusterObject, operation: AdmissionOperation, state: ClusterState
) -> list[AdmissionRequest]:
    """Return the request for an object, followed by those that controllers send for it."""
    namespace = RequestNamespace.find(manifest, state)
    requests = [AdmissionRequest(operation, manifest, manifest, namespace)]
    if operation is not AdmissionOperation.DELETE:
        children = list_children(manifest, state, is_new=operation is AdmissionOperation.CREATE)
        requests += (
            AdmissionRequest(AdmissionOperation.CREATE, manifest, child, namespace)
            for child in children
        )
    return requests
