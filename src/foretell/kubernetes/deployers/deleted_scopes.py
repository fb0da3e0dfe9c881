"""Find the objects that Kubernetes deletes together with their Namespace or CRD."""

from collections.abc import Collection
from typing import Self

from foretell.frozen import Frozen, replace
from foretell.kubernetes.objects.identity import (
    CLUSTER_SCOPED,
    CRD,
    NAMESPACE,
    GroupKind,
    Identity,
    KubeObject,
    read_crd_scopes,
    read_group_kind,
)
from foretell.model.results.change import Effect


class DeletedScope(Frozen):
    """A deleted Namespace or CRD.

    Attributes:
        namespace: The name of the Namespace, or "" for a CRD.
        kind: The kind that the CRD defines, or None for a Namespace.
        is_recreated: The Namespace or CRD comes back, so its objects can be created again.
        needs_pruning: It's deleted only if an unknown tool prunes.
    """

    namespace: str = ""
    kind: GroupKind | None = None
    is_recreated: bool = False
    needs_pruning: bool = False

    @classmethod
    def find(cls, manifest: KubeObject, effect: Effect, *, needs_pruning: bool) -> Self | None:
        """Return a scope if `manifest` is a Namespace or CRD, and `effect` deletes it."""
        if effect not in (Effect.DELETED, Effect.RECREATED):
            return None

        kind = read_group_kind(manifest)
        scope = cls(is_recreated=effect is Effect.RECREATED, needs_pruning=needs_pruning)
        if kind == NAMESPACE:
            return replace(scope, namespace=manifest["metadata"].get("name", ""))
        if kind == CRD and (kinds := read_crd_scopes([manifest])):
            return replace(scope, kind=next(iter(kinds)))
        return None

    @property
    def is_crd(self) -> bool:
        """Whether this is a CRD, and not a Namespace."""
        return self.kind is not None

    def contains(self, identity: Identity) -> bool:
        """Return whether the object is deleted with the scope."""
        if self.is_crd:
            return identity.group_kind == self.kind
        # A cluster-scoped object may have a namespace by mistake.
        is_namespaced = bool(identity.namespace) and identity.group_kind not in CLUSTER_SCOPED
        return is_namespaced and identity.namespace == self.namespace


def find_scope(scopes: Collection[DeletedScope], identity: Identity) -> DeletedScope | None:
    """Return a scope that contains the object. Prefer one that stays deleted, as that is worse."""
    matches = (scope for scope in scopes if scope.contains(identity))
    return min(matches, key=lambda scope: (scope.is_recreated, scope.needs_pruning), default=None)
