"""Add the namespaces that Argo CD labels without a manifest to a cluster's objects.

    destination: {namespace: shop}
    syncPolicy:
      syncOptions: [CreateNamespace=true]
      managedNamespaceMetadata: {labels: {pod-security.kubernetes.io/enforce: baseline}}

No source renders Namespace/shop, so it's in no diff. But its labels decide which pods are admitted.
"""

from collections.abc import Iterable, Mapping

from foretell.frozen import replace
from foretell.kubernetes.findings.cluster import ClusterObject, ClusterState, ManagedNamespaces
from foretell.kubernetes.objects.identity import NAMESPACE, KubeObject
from foretell.text.nested import get_map


def make_states(
    base: Iterable[ClusterObject], head: Iterable[ClusterObject], managed: ManagedNamespaces
) -> tuple[ClusterState, ClusterState]:
    """Return the cluster before and after a change, including its managed namespaces."""
    old = [add_managed_metadata(resource, managed.old) for resource in base]
    new = [add_managed_metadata(resource, managed.new) for resource in head]

    old_names = _list_namespaces(old)
    # A Namespace whose manifest is pruned counts as deleted, even if Argo CD creates it again.
    all_names = old_names | _list_namespaces(new)
    # Argo CD neither deletes nor resets a namespace that it stops managing.
    lasting = {**managed.old, **managed.new}

    old += (_imply(value) for name, value in managed.old.items() if name not in old_names)
    new += (_imply(value) for name, value in lasting.items() if name not in all_names)
    return ClusterState(old), ClusterState(new)


def add_managed_metadata(
    resource: ClusterObject, managed: Mapping[str, KubeObject]
) -> ClusterObject:
    """Return the object. A Namespace also gets the metadata that another application adds to it."""
    name = resource.identity.name
    if name not in managed or resource.identity.group_kind != NAMESPACE:
        return resource
    return replace(resource, value=merge_metadata(managed[name], resource.value))


def merge_metadata(earlier: KubeObject, later: KubeObject) -> KubeObject:
    """Return `later`, with the labels and annotations that only `earlier` has."""
    metadata = dict(later["metadata"])
    for section in ("labels", "annotations"):
        if entries := get_map(earlier, "metadata", section):
            metadata[section] = entries | get_map(metadata, section)
    return later | {"metadata": metadata}


def _list_namespaces(objects: Iterable[ClusterObject]) -> set[str]:
    identities = (resource.identity for resource in objects)
    return {identity.name for identity in identities if identity.group_kind == NAMESPACE}


def _imply(namespace: KubeObject) -> ClusterObject:
    return replace(ClusterObject.read(namespace), has_manifest=False)
