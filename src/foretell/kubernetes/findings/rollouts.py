"""Checks for which workloads restart, which don't, and which can't start."""

from collections.abc import Iterator
from dataclasses import replace
from typing import Any

from foretell.kubernetes.diff.immutable import remove_defaults
from foretell.kubernetes.diff.minor_changes import remove_empty_fields
from foretell.kubernetes.diff.quantities import normalize_quantities, parse_quantity
from foretell.kubernetes.findings.cluster import ClusterObject, ClusterState, RawFinding, Transition
from foretell.kubernetes.findings.links import Link, list_links, list_mounts
from foretell.kubernetes.findings.pods import (
    DEPLOYMENT,
    POD_PATHS,
    ROLLING_KINDS,
    STATEFUL_SET,
    list_containers,
)
from foretell.kubernetes.findings.selectors import find_successor
from foretell.model.finding import Check, Severity
from foretell.text.nested import get_at, get_field, get_map, get_maps

_TEMPLATE = ("spec", "template")
_RELOADER = "reloader.stakater.com"
_MANY_CPUS, _TOO_MANY_CPUS = 100, 10_000
_FEW_NODES = "which few nodes have. Use `m` for thousandths"
_TOO_LITTLE_MEMORY = 1024**2


def check_restarts(cluster: Transition) -> Iterator[RawFinding]:
    """Find the workloads whose pods are replaced, and those that keep their outdated pods."""
    for item in _list_new_templates(cluster):
        if reason := _explain_no_rollout(item):
            message = f"The pod template of {item} changes, but nothing restarts it: {reason}"
            yield item.report(Severity.NOTE, Check.NO_RESTART, _TEMPLATE, message)
            continue
        yield item.report(Severity.NOTE, Check.RESTART, _TEMPLATE, f"{item} restarts")
        if reason := _explain_downtime(item):
            message = f"{item} is down while it restarts: {reason}"
            finding = item.report(Severity.NOTE, Check.DOWNTIME, ("spec",), message)
            yield replace(finding, reason=reason)


def check_stale_config(cluster: Transition) -> Iterator[RawFinding]:
    """Find workloads that use a changed ConfigMap or Secret, and whether they restart for it."""
    changed = {
        item.address: (item, keys)
        for old, item, _ in cluster.updates
        if item.identity.group_kind in (("", "ConfigMap"), ("", "Secret"))
        if (keys := _find_changed_keys(old, item))
    }
    restarting = set(_list_new_templates(cluster)) if changed else set()
    for _, item in cluster.list_lasting(*ROLLING_KINDS) if changed else ():
        if item in restarting or item.is_idle:
            continue
        for link in _list_config_links(item):
            config, keys = changed.get(link.target, (None, set()))
            if config is None or (link.part and link.part not in keys):
                continue
            if _is_reloaded(item, config):
                yield item.report(Severity.NOTE, Check.RESTART, (), f"{item} restarts", config)
                continue
            message = f"{config} changes, but nothing restarts {item}"
            mounts = list_mounts(item, link) if link.verb == "mounts" else []
            if mounts and not any("subPath" in mount for mount in mounts):
                message += ". It has to read the new files by itself"
            yield item.report(Severity.NOTE, Check.NO_RESTART, link.path, message, config)


def find_wrong_units(snapshot: ClusterState) -> Iterator[RawFinding]:
    """Find quantities that are valid, but absurd, such as `512m` of memory."""
    for item in snapshot.list_kind(*POD_PATHS):
        for path, container in list_containers(item.pod):
            for bound in ("requests", "limits"):
                for name, value in get_map(container, "resources", bound).items():
                    if effect := _explain_wrong_unit(name, value):
                        field = (*item.pod_path, *path, "resources", bound, name)
                        message = f"{item} sets `{bound}.{name}` to `{value}`, {effect}"
                        is_fatal = (bound, name) in (("limits", "memory"), ("requests", "cpu"))
                        is_fatal &= effect != _FEW_NODES
                        severity = Severity.BREAKS if is_fatal else Severity.NOTE
                        yield item.report(severity, Check.WRONG_UNIT, field, message)
    for item in snapshot.list_kind(("", "PersistentVolumeClaim")):
        field = ("spec", "resources", "requests", "storage")
        if effect := _explain_wrong_unit("storage", value := get_at(item.value, field)):
            message = f"{item} sets `requests.storage` to `{value}`, {effect}"
            yield item.report(Severity.NOTE, Check.WRONG_UNIT, field, message)


def find_shared_claims(snapshot: ClusterState) -> Iterator[RawFinding]:
    """Find Deployments with several pods, and a claim that only one node can mount."""
    for item in snapshot.list_kind(DEPLOYMENT):
        for link, mode in (
            _list_exclusive_claims(snapshot, item) if (item.replicas or 0) > 1 else ()
        ):
            message = (
                f"{item} has several pods, but only one node can mount {link.target} (`{mode}`)"
            )
            claim = snapshot.find(link.target)
            yield item.report(Severity.NOTE, Check.SHARED_CLAIM, link.path, message, claim)


def check_blocked_rollouts(cluster: Transition) -> Iterator[RawFinding]:
    """Find rolling updates whose new pod needs a claim that the old one still has."""
    for item in _list_new_templates(cluster):
        is_single = item.identity.group_kind == DEPLOYMENT and item.replicas in (None, 1)
        if is_single and not (_explain_downtime(item) or _explain_no_rollout(item)):
            for link, mode in _list_exclusive_claims(cluster.after, item):
                message = f"The rolling update of {item} can hang: {link.target} is `{mode}`"
                yield item.report(Severity.NOTE, Check.SHARED_CLAIM, link.path, message)


def check_stopped_workloads(cluster: Transition) -> Iterator[RawFinding]:
    """Find workloads that are scaled to 0 or suspended."""
    for old, item, _ in cluster.updates:
        if item.pod and item.is_idle and not old.is_idle and not item.is_hook:
            key, value = ("replicas", "0") if item.replicas == 0 else ("suspend", "true")
            message = f"{item} stops running: `{key}` is {value}"
            yield item.report(Severity.NOTE, Check.DOWNTIME, ("spec", key), message)


def check_renamed_stateful_sets(cluster: Transition) -> Iterator[RawFinding]:
    """Find StatefulSets with claims that get another name. Their claims are named after them."""
    for old in (item for item in cluster.removed if item.identity.group_kind == STATEFUL_SET):
        new = find_successor(cluster, old)
        if new and get_field(old.value, "spec", "volumeClaimTemplates"):
            message = f"{new} replaces {old}, and starts with new, empty claims"
            yield new.report(Severity.NOTE, Check.RECREATED, ("metadata", "name"), message)


def check_lost_claims(cluster: Transition) -> Iterator[RawFinding]:
    """Find deleted claims whose volume isn't known to stay, and claims that become `emptyDir`."""
    for old in (item for item in cluster.removed if item.identity.kind == "PersistentVolumeClaim"):
        sources = filter(None, (cluster.before.find(link.target) for link in list_links(old)))
        policies = (
            item.value.get("reclaimPolicy")
            or get_field(item.value, "spec", "persistentVolumeReclaimPolicy")
            for item in sources
        )
        if "Retain" not in policies:
            message = f"Deleting {old} deletes its data, unless its volume has the policy `Retain`"
            yield old.report(Severity.NOTE, Check.LOST_DATA, (), message)
    for old, item, _ in cluster.updates:
        volumes = get_maps(old.pod, "spec", "volumes")
        claimed = [volume.get("name") for volume in volumes if "persistentVolumeClaim" in volume]
        for volume in get_maps(item.pod, "spec", "volumes"):
            if "emptyDir" in volume and (name := volume.get("name")) in claimed:
                message = f"The volume `{name}` of {item} becomes an `emptyDir`, which starts empty"
                path = (*item.pod_path, "spec", "volumes")
                yield item.report(Severity.NOTE, Check.LOST_DATA, path, message)


def _list_exclusive_claims(
    snapshot: ClusterState, item: ClusterObject
) -> Iterator[tuple[Link, str]]:
    for link in list_links(item):
        claim = snapshot.find(link.target) if link.target.kind.endswith("Claim") else None
        modes = get_field(claim.value, "spec", "accessModes") if claim else None
        if modes in (["ReadWriteOnce"], ["ReadWriteOncePod"]):
            yield link, modes[0]


def _list_new_templates(cluster: Transition) -> Iterator[ClusterObject]:
    for old, item, _ in cluster.updates:
        is_running = item.identity.group_kind in ROLLING_KINDS and not (old.is_idle or item.is_idle)
        if is_running and old.pod != item.pod and _read_template(old) != _read_template(item):
            yield item


def _read_template(item: ClusterObject) -> Any:
    """Return the pod template in a form that is equal if the API server stores the same."""
    kind = item.identity.group_kind
    value = normalize_quantities(remove_empty_fields(item.value, kind), kind)
    return remove_defaults(get_at(value, _TEMPLATE))


def _explain_no_rollout(item: ClusterObject) -> str:
    strategy = get_map(item.value, "spec", "updateStrategy")
    partition = get_field(strategy, "rollingUpdate", "partition")
    if get_field(item.value, "spec", "paused") is True:
        return "it's paused"
    if isinstance(partition, int) and item.replicas and partition >= item.replicas:
        return "its `partition` excludes all pods"
    return "its strategy is `OnDelete`" if strategy.get("type") == "OnDelete" else ""


def _explain_downtime(item: ClusterObject) -> str:
    strategy = get_map(item.value, "spec", "strategy")
    unavailable = get_field(strategy, "rollingUpdate", "maxUnavailable")
    if strategy.get("type") == "Recreate":
        return "its strategy is `Recreate`"
    if unavailable == "100%" or (
        isinstance(unavailable, int) and item.replicas and unavailable >= item.replicas
    ):
        return "`maxUnavailable` covers all its pods"
    return (
        "it has one pod" if item.identity.group_kind == STATEFUL_SET and item.replicas == 1 else ""
    )


def _find_changed_keys(old: ClusterObject, new: ClusterObject) -> set[str]:
    before, after = (
        get_map(item.value, "data") | get_map(item.value, "binaryData") for item in (old, new)
    )
    return {str(key) for key in before.keys() | after.keys() if before.get(key) != after.get(key)}


def _list_config_links(item: ClusterObject) -> list[Link]:
    """Return the links to the ConfigMaps and Secrets, or to their keys, that containers see."""
    links = [link for link in list_links(item) if link.verb in ("reads", "mounts")]
    # The link of a key follows that of its object.
    return [
        link
        for link, following in zip(links, [*links[1:], None], strict=False)
        if link.part or not (following and following.part)
    ]


def _is_reloaded(item: ClusterObject, config: ClusterObject) -> bool:
    """Return whether an annotation asks a controller to restart the workload.

    Sources: the README of Stakater's Reloader, "Usage", and that of Wave.
    """
    annotations = get_map(item.pod, "metadata", "annotations") | item.annotations
    prefix = f"{config.identity.kind.lower()}.{_RELOADER}"
    switches = [f"{_RELOADER}/auto", f"{prefix}/auto", "wave.pusher.com/update-on-config-change"]
    if config.annotations.get(f"{_RELOADER}/match") == "true":
        switches.append(f"{_RELOADER}/search")
    names = map(str.strip, str(annotations.get(f"{prefix}/reload")).split(","))
    is_watched = config.identity.name in names or "true" in map(annotations.get, switches)
    return is_watched and config.annotations.get(f"{_RELOADER}/ignore") != "true"


def _explain_wrong_unit(name: str, value: Any) -> str:
    amount = parse_quantity(value)
    if (
        amount
        and name in ("memory", "ephemeral-storage", "storage")
        and amount < _TOO_LITTLE_MEMORY
    ):
        return "which is less than 1 MiB. Use `Mi` or `Gi`"
    if amount and name == "cpu" and amount > _TOO_MANY_CPUS:
        return "which no node has. Use `m` for thousandths"
    return _FEW_NODES if amount and name == "cpu" and amount >= _MANY_CPUS else ""
