"""Checks for PersistentVolumeClaims that pods compete for, or whose data is lost."""

from collections.abc import Iterator

from foretell.kubernetes.deployers.object_rules import keeps_external_resource
from foretell.kubernetes.findings.checks.rollouts import list_changed_templates, rolls_gradually
from foretell.kubernetes.findings.cluster import ClusterObject, ClusterState, RawFinding
from foretell.kubernetes.findings.links import Link, list_links
from foretell.kubernetes.findings.pods import DEPLOYMENT, STATEFUL_SET
from foretell.kubernetes.findings.renames import find_successor
from foretell.kubernetes.findings.transition import Transition
from foretell.model.finding import Check, Severity
from foretell.model.results.change import IF_PRUNED
from foretell.prose import compose
from foretell.text.nested import get_field, get_map, get_maps

_ONE_NODE = "ReadWriteOnce"
_ONE_POD = "ReadWriteOncePod"


def find_shared_claims(state: ClusterState) -> Iterator[RawFinding]:
    """Find Deployments with several pods, and a claim that only one node can mount.

        replicas: 2                   # Deployment: was 1
        accessModes: [ReadWriteOnce]  # its claim

    If the second pod is scheduled on another node, it can't mount the volume, and doesn't start.
    """
    for workload in state.list_kind(DEPLOYMENT):
        if workload.replicas is None or workload.replicas <= 1:
            continue

        for link, mode in _list_exclusive_claims(state, workload):
            message = compose(
                t"{workload} has several pods, but only one node can mount {link.target} (`{mode}`)"
            )
            claim = state.find(link.target)
            yield workload.report(
                Severity.NOTE, Check.SHARED_CLAIM, link.path, message, cause=claim
            )


def check_blocked_rollouts(cluster: Transition) -> Iterator[RawFinding]:
    """Find rolling updates whose new pod needs a claim that the old one still has.

    Example: change the image of a Deployment with `replicas: 1` and a `ReadWriteOnce` claim. A new
    pod on another node waits for the volume, while the old pod stays until the new one is ready.
    """
    old_versions = {new.identity: old for old, new, _ in cluster.updates}
    for workload in list_changed_templates(cluster):
        if workload.identity.group_kind != DEPLOYMENT or not rolls_gradually(workload):
            continue
        if workload.replicas not in (None, 1):
            continue  # `find_shared_claims` reports this if it's new

        old_targets = {link.target for link in list_links(old_versions[workload.identity])}
        for link, mode in _list_exclusive_claims(cluster.head, workload):
            if link.target not in old_targets:
                continue

            outcome = "hangs if its new pod is on another node" if mode == _ONE_NODE else "hangs"
            message = compose(
                t"The rolling update of {workload} {outcome}: {link.target} is `{mode}`"
            )
            yield workload.report(Severity.NOTE, Check.SHARED_CLAIM, link.path, message)


def _list_exclusive_claims(
    state: ClusterState, workload: ClusterObject
) -> Iterator[tuple[Link, str]]:
    """Yield each reference to a claim that only one node can mount, with its access mode."""
    for link in list_links(workload):
        claim = state.find(link.target) if link.target.kind.endswith("Claim") else None
        modes = get_field(claim.value, "spec", "accessModes") if claim else None
        if modes in ([_ONE_NODE], [_ONE_POD]):
            yield link, modes[0]


def check_renamed_stateful_sets(cluster: Transition) -> Iterator[RawFinding]:
    """Find renamed StatefulSets that have `volumeClaimTemplates`.

    Example: rename StatefulSet/api to `store`. Claims are named after their StatefulSet, so its
    first pod gets an empty `data-store-0` instead of `data-api-0`.
    """
    for old in cluster.removed:
        if old.identity.group_kind != STATEFUL_SET:
            continue

        new = find_successor(cluster, old)
        if new and get_field(old.value, "spec", "volumeClaimTemplates"):
            message = compose(t"{new} replaces {old}, and starts with new, empty claims")
            yield new.report(Severity.NOTE, Check.RECREATED, ("metadata", "name"), message)


def check_lost_claims(cluster: Transition) -> Iterator[RawFinding]:
    """Find claims that are deleted, or replaced by an `emptyDir`.

        volumes: [{name: files, emptyDir: {}}]  # was `persistentVolumeClaim: {claimName: disk}`

    The pods start without their data. Deleting the claim also deletes the data, unless its volume
    has the reclaim policy `Retain`.
    """
    for old in cluster.removed:
        if old.identity.kind == "PersistentVolumeClaim" and not _is_retained(cluster.base, old):
            if cluster.needs_pruning(old):
                message = compose(t"{old} is deleted with its data {IF_PRUNED}")
            else:
                message = compose(t"Deleting {old} deletes its data")
            message += compose(t", unless its volume has the policy `Retain`")
            yield old.report(Severity.NOTE, Check.LOST_DATA, (), message)

    for old, new, _ in cluster.updates:
        persistent_names = [
            volume.get("name")
            for volume in get_maps(old.pod, "spec", "volumes")
            if "persistentVolumeClaim" in volume
        ]
        for volume in get_maps(new.pod, "spec", "volumes"):
            name = volume.get("name")
            if "emptyDir" in volume and name in persistent_names:
                message = compose(
                    t"The volume `{name}` of {new} becomes an `emptyDir`, which starts empty"
                )
                path = (*new.pod_path, "spec", "volumes")
                yield new.report(Severity.NOTE, Check.LOST_DATA, path, message)


def _is_retained(state: ClusterState, claim: ClusterObject) -> bool:
    """Return whether the manifests retain the claim's PersistentVolume, or else its class does."""
    storage = {link.target.kind: state.find(link.target) for link in list_links(claim)}
    if volume := storage.get("PersistentVolume") or _find_reserved_volume(state, claim):
        return keeps_external_resource(volume.value)
    storage_class = storage.get("StorageClass")
    return storage_class is not None and storage_class.value.get("reclaimPolicy") == "Retain"


def _find_reserved_volume(state: ClusterState, claim: ClusterObject) -> ClusterObject | None:
    address = claim.address.namespace, claim.address.name
    for volume in state.list_kind(("", "PersistentVolume")):
        reference = get_map(volume.value, "spec", "claimRef")
        if (reference.get("namespace"), reference.get("name")) == address:
            return volume
    return None
