"""Checks for workloads that restart, stop, or keep running with outdated settings.

These effects can be intended, so all findings are notes. An idle workload starts no pods, for
example because it has `replicas: 0` or is suspended.
"""

from collections.abc import Iterator
from enum import Enum, auto
from typing import NamedTuple

from foretell.frozen import replace
from foretell.kubernetes.findings.cluster import ClusterObject, RawFinding
from foretell.kubernetes.findings.links import Link, LinkVerb, list_config_links, list_mounts
from foretell.kubernetes.findings.pods import ROLLING_KINDS, STATEFUL_SET, list_images
from foretell.kubernetes.findings.transition import Transition
from foretell.kubernetes.objects.empty_fields import remove_empty_fields
from foretell.kubernetes.objects.immutable_fields import remove_defaults
from foretell.kubernetes.objects.quantities import normalize_quantities
from foretell.model.finding import Check, Severity
from foretell.prose import compose, join_facts
from foretell.text.nested import get_at, get_field, get_map

_TEMPLATE = ("spec", "template")
_RELOADER = "reloader.stakater.com"


class _Restart(Enum):
    GRADUAL = auto()
    WITH_DOWNTIME = auto()
    NEVER = auto()


class _Rollout(NamedTuple):
    """How a workload's pods are replaced when its template changes."""

    restart: _Restart
    reason: str = ""


def check_restarts(cluster: Transition) -> Iterator[RawFinding]:
    """Report the effect of each changed pod template: a restart, downtime, or no rollout at all.

        image: api:2  # was api:1
        strategy: {type: Recreate}

    All old pods stop before a new one starts. With `paused: true`, they would keep running `api:1`.
    """
    changed = {new.address: new for _, new, _ in cluster.updates}
    for workload in list_changed_templates(cluster):
        if not list_images(workload.pod):
            continue  # the API server rejects a template without containers

        restart, reason = _predict_rollout(workload)
        if restart is _Restart.NEVER:
            message = compose(
                t"The pod template of {workload} changes, but nothing restarts it: {reason}"
            )
            yield workload.report(Severity.NOTE, Check.NO_RESTART, _TEMPLATE, message)
            continue

        message = compose(t"{workload} restarts")
        # Reports need all these facts, to tell whether each checksum follows from a shown change.
        used = dict.fromkeys(link.target for link in list_config_links(workload))
        if configs := [changed[address] for address in used if address in changed]:
            message += compose(t" with the changed {join_facts(configs, limit=len(configs))}")
        yield workload.report(Severity.NOTE, Check.RESTART, _TEMPLATE, message)
        if restart is _Restart.WITH_DOWNTIME:
            message = compose(t"{workload} is down while it restarts, because {reason}")
            finding = workload.report(Severity.NOTE, Check.DOWNTIME, ("spec",), message)
            yield replace(finding, reason=reason)


def list_changed_templates(cluster: Transition) -> Iterator[ClusterObject]:
    """Yield the running workloads whose pod template changes in more than its notation."""
    for old, new, _ in cluster.updates:
        is_running = new.identity.group_kind in ROLLING_KINDS and not (old.is_idle or new.is_idle)
        if (
            is_running
            and old.pod != new.pod
            and _normalize_template(old) != _normalize_template(new)
        ):
            yield new


def _normalize_template(workload: ClusterObject) -> object:
    """Drop differences that restart nothing, like an explicit default or `1000m` for 1 CPU."""
    kind = workload.identity.group_kind
    value = normalize_quantities(remove_empty_fields(workload.value, kind), kind)
    return remove_defaults(get_at(value, _TEMPLATE))


def rolls_gradually(workload: ClusterObject) -> bool:
    """Return whether a new template starts new pods while old ones still run."""
    return _predict_rollout(workload).restart is _Restart.GRADUAL


def _predict_rollout(workload: ClusterObject) -> _Rollout:
    if get_field(workload.value, "spec", "paused") is True:
        return _Rollout(_Restart.NEVER, "it's paused")

    update_strategy = get_map(workload.value, "spec", "updateStrategy")
    if _covers_all_pods(get_field(update_strategy, "rollingUpdate", "partition"), workload):
        return _Rollout(_Restart.NEVER, "its `partition` excludes all pods")
    if update_strategy.get("type") == "OnDelete":
        return _Rollout(_Restart.NEVER, "its strategy is `OnDelete`")

    strategy = get_map(workload.value, "spec", "strategy")
    if strategy.get("type") == "Recreate":
        return _Rollout(_Restart.WITH_DOWNTIME, "its strategy is `Recreate`")

    max_unavailable = get_field(strategy, "rollingUpdate", "maxUnavailable")
    if max_unavailable == "100%" or _covers_all_pods(max_unavailable, workload):
        return _Rollout(_Restart.WITH_DOWNTIME, "`maxUnavailable` covers all its pods")
    if workload.identity.group_kind == STATEFUL_SET and workload.replicas == 1:
        return _Rollout(_Restart.WITH_DOWNTIME, "it has one pod")
    return _Rollout(_Restart.GRADUAL)


def _covers_all_pods(count: object, workload: ClusterObject) -> bool:
    if not isinstance(count, int) or not workload.replicas:
        return False
    return count >= workload.replicas


def check_config_changes(cluster: Transition) -> Iterator[RawFinding]:
    """Find workloads whose ConfigMap or Secret changes, while their pod template doesn't.

        data: {beta: "yes"}                       # ConfigMap/flags: was "no"
        envFrom: [{configMapRef: {name: flags}}]  # container

    The pods keep the old value. A workload with an annotation for a controller such as Reloader
    gets no finding: it restarts only if that controller is installed.
    """
    edits = {}
    for old, new, _ in cluster.updates:
        is_config = new.identity.group_kind in (("", "ConfigMap"), ("", "Secret"))
        if is_config and (changed_keys := _find_changed_keys(old, new)):
            edits[new.address] = (new, changed_keys)
    if not edits:
        return

    with_new_template = {workload.identity for workload in list_changed_templates(cluster)}
    with_new_template.update(cluster.input.restarted_by_peers)
    for _, workload in cluster.list_lasting(*ROLLING_KINDS):
        if workload.identity in with_new_template or workload.is_idle:
            continue

        for link in list_config_links(workload):
            if link.target not in edits:
                continue
            config, changed_keys = edits[link.target]
            reads_change = link.part is None or link.part in changed_keys
            if reads_change and not _asks_for_restart(workload, config):
                yield _report_config_change(workload, link, config)


def _report_config_change(workload: ClusterObject, link: Link, config: ClusterObject) -> RawFinding:
    message = compose(t"{config} changes, but nothing restarts {workload}")
    # The kubelet updates mounted files in a running pod, except those with `subPath`.
    mounts = list_mounts(workload, link) if link.verb is LinkVerb.MOUNTS else []
    if mounts and not any("subPath" in mount for mount in mounts):
        message += compose(t". The change takes effect only if the application reloads its files")
    return workload.report(Severity.NOTE, Check.NO_RESTART, link.path, message, cause=config)


def _find_changed_keys(old: ClusterObject, new: ClusterObject) -> set[str]:
    old_data = get_map(old.value, "data") | get_map(old.value, "binaryData")
    new_data = get_map(new.value, "data") | get_map(new.value, "binaryData")
    return {str(key) for key in old_data | new_data if old_data.get(key) != new_data.get(key)}


def _asks_for_restart(workload: ClusterObject, config: ClusterObject) -> bool:
    """Return whether an annotation asks a controller to restart the workload if `config` changes.

    Sources: the README of Stakater's Reloader, "Usage", and that of Wave.
    """
    if config.annotations.get(f"{_RELOADER}/ignore") == "true":
        return False

    annotations = get_map(workload.pod, "metadata", "annotations") | workload.annotations
    prefix = f"{config.identity.kind.lower()}.{_RELOADER}"
    watched_names = map(str.strip, str(annotations.get(f"{prefix}/reload")).split(","))
    if config.identity.name in watched_names:
        return True

    switches = [f"{_RELOADER}/auto", f"{prefix}/auto", "wave.pusher.com/update-on-config-change"]
    if config.annotations.get(f"{_RELOADER}/match") == "true":
        switches.append(f"{_RELOADER}/search")
    return any(annotations.get(switch) == "true" for switch in switches)


def check_stopped_workloads(cluster: Transition) -> Iterator[RawFinding]:
    """Find workloads that are scaled to 0 or suspended.

    Example: setting `replicas: 0` on a Deployment stops all its pods.
    """
    for old, new, _ in cluster.updates:
        if not new.pod or not new.is_idle or old.is_idle or new.is_hook:
            continue
        if new.replicas == 0:
            message = compose(t"{new} stops running: `replicas` is 0")
            yield new.report(Severity.NOTE, Check.DOWNTIME, ("spec", "replicas"), message)
        elif get_field(new.value, "spec", "suspend") is True:
            message = compose(t"{new} stops running: `suspend` is true")
            yield new.report(Severity.NOTE, Check.DOWNTIME, ("spec", "suspend"), message)
