"""Helpers that read manifests for the checks: pod templates, label selectors and placeholders.

A `pod` argument is a pod template, with `metadata` and `spec`. The manifests aren't validated yet,
so a field of a wrong type counts as unset. Ports are strings, because they can be names or numbers.

Source: the Kubernetes docs, "Labels and Selectors" and "Workload Management".
"""

import re
from collections.abc import Iterator, Mapping
from typing import Any

from foretell.kubernetes.objects.identity import GroupKind, KubeObject
from foretell.text.nested import FieldPath, find_strings, format_path, get_at, get_maps

DEPLOYMENT = ("apps", "Deployment")
STATEFUL_SET = ("apps", "StatefulSet")
ROLLING_KINDS = (DEPLOYMENT, STATEFUL_SET, ("apps", "DaemonSet"), ("argoproj.io", "Rollout"))
"""Workloads that replace their pods when the template changes."""
SERVING_KINDS = (*ROLLING_KINDS, ("apps", "ReplicaSet"), ("", "ReplicationController"), ("", "Pod"))
"""Workloads whose pods keep running."""
POD_PATHS: Mapping[GroupKind, FieldPath] = {
    **dict.fromkeys((*SERVING_KINDS, ("batch", "Job")), ("spec", "template")),
    ("batch", "CronJob"): ("spec", "jobTemplate", "spec", "template"),
    ("", "Pod"): (),
}
"""Where each kind of workload has its pod template."""
NAMESPACE_NAME_LABEL = "kubernetes.io/metadata.name"
"""Kubernetes sets this label on every namespace, so its value is known without a manifest."""
CONTROLLER_LABELS = (
    "pod-template-hash",
    "controller-revision-hash",
    "statefulset.kubernetes.io/pod-name",
    "apps.kubernetes.io/pod-index",
    "job-name",
    "controller-uid",
    NAMESPACE_NAME_LABEL,
)
"""Suffixes of the labels that controllers add to pods and namespaces."""
_NUMBER = re.compile(r"\d++")
_UNRESOLVED = re.compile(
    r"\$\{|\$[A-Z_]{2}"  # a variable: `${name}`, `$NAME`
    r"|\{\{"  # a template
    r"|ENC\["  # a value that SOPS has encrypted
    r"|placeholder-"
    r"|ref\+\w{1,20}://"  # a reference of the tool vals: `ref+vault://`
    # `<password>`, but not a Go template's output for a missing value, which reaches the cluster
    r"|<(?!nil>|no value>)\w"
)


def list_containers(pod: KubeObject) -> Iterator[tuple[FieldPath, KubeObject]]:
    """Yield the containers and init containers of a pod, each with its path there."""
    for key in ("containers", "initContainers"):
        containers = get_at(pod, ("spec", key))
        for index, container in enumerate(containers if isinstance(containers, list) else ()):
            if isinstance(container, dict):
                yield ("spec", key, index), container


def list_images(pod: KubeObject) -> list[Any]:
    """Return the image of each container."""
    return [container.get("image") for _, container in list_containers(pod)]


def read_protocol(port: KubeObject) -> str:
    """Return the protocol of a container's or a Service's port."""
    return str(port.get("protocol") or "TCP")


def list_ports(pod: KubeObject) -> set[str]:
    """Return the names and the numbers of the ports that the containers declare."""
    ports = (port for _, container in list_containers(pod) for port in get_maps(container, "ports"))
    return {str(port[key]) for port in ports for key in ("name", "containerPort") if key in port}


def map_moved_ports(old: KubeObject, new: KubeObject) -> dict[str, str]:
    """Map the old number of each renumbered port of a pod to its new number.

    A port counts only if the pod no longer declares or mentions the old number, and didn't declare
    the new one before. So reordering or removing ports isn't a move.
    """
    old_numbers = _index_port_numbers(old)
    new_numbers = _index_port_numbers(new)
    moved = {}
    for key, old_number in old_numbers.items():
        new_number = new_numbers.get(key)
        if new_number is None or not new_number.isdigit() or new_number in old_numbers.values():
            continue
        if old_number not in new_numbers.values() and not mentions_port(new, old_number):
            moved[old_number] = new_number
    return moved


def _index_port_numbers(pod: KubeObject) -> dict[tuple[str, str], str]:
    """Return the numbers by container name and port name. An unnamed port goes by its index."""
    return {
        (str(container.get("name")), str(port.get("name", index))): str(port.get("containerPort"))
        for _, container in list_containers(pod)
        for index, port in enumerate(get_maps(container, "ports"))
    }


def mentions_port(pod: KubeObject, number: str) -> bool:
    """Return whether a setting like `--health=:3000` has the number, so the pod may use it."""
    return any(number in _NUMBER.findall(text) for text in list_settings(pod))


def list_settings(pod: KubeObject) -> list[str]:
    """Return the texts in the commands, arguments and variables of a pod's containers."""
    keys = ("command", "args", "env")
    settings = [container.get(key) for _, container in list_containers(pod) for key in keys]
    return list(find_strings(settings))


def matches_selector(selector: Mapping[str, Any], labels: Mapping[str, Any]) -> bool:
    """Return whether a selector with `matchLabels` and `matchExpressions` selects these labels.

    Manifests lack the labels that controllers add, so conditions on those are assumed to hold:

    >>> matches_selector({"matchLabels": {"app": "api", "job-name": "seed"}}, {"app": "api"})
    True
    """
    if any(labels.get(key) != value for key, value in list_required_labels(selector)):
        return False
    return all(
        matches_expression(expression, labels)
        for expression in get_maps(selector, "matchExpressions")
        if not str(expression.get("key")).endswith(CONTROLLER_LABELS)
    )


def list_required_labels(selector: Mapping[str, Any]) -> list[tuple[str, Any]]:
    """Return the `matchLabels`, without those that controllers add to pods."""
    labels = selector.get("matchLabels")
    pairs = labels.items() if isinstance(labels, dict) else ()
    return [(key, value) for key, value in pairs if not str(key).endswith(CONTROLLER_LABELS)]


def matches_expression(expression: KubeObject, labels: Mapping[str, Any]) -> bool:
    """Return whether the labels satisfy one entry of `matchExpressions`."""
    key = str(expression.get("key"))
    values = list(find_strings(expression.get("values")))
    match expression.get("operator"):
        case "In":
            return labels.get(key) in values
        case "NotIn":
            return labels.get(key) not in values
        case "Exists":
            return key in labels
        case _:  # DoesNotExist
            return key not in labels


def is_unresolved(value: object) -> bool:
    """Return whether a string at any depth has a placeholder, so that its real text is unknown.

    >>> is_unresolved({"app": "${APP}"}), is_unresolved("api:<nil>")
    (True, False)
    """
    return any(map(_UNRESOLVED.search, find_strings(value)))


def format_field(value: KubeObject, path: FieldPath) -> str:
    """Return a path in the object, with names in place of indexes: `containers[web].image`."""
    text = ""
    for length, segment in enumerate(path, 1):
        name = get_at(value, (*path[:length], "name")) if isinstance(segment, int) else None
        step = f"[{name}]" if isinstance(name, str) else format_path((segment,))
        if text and not step.startswith("["):
            text += "."
        text += step
    return text
