"""Checks for containers that the API server accepts, but that can't start or get ready.

`check_*` functions compare the cluster before and after a change. `find_*` functions inspect one
state, and `table.py` drops their pre-existing findings. An idle workload starts no pods, for
example because it has `replicas: 0`.

Source: the Kubernetes API reference, `Container` and `SecurityContext`.
"""

import re
from collections.abc import Iterator
from typing import NamedTuple

from foretell.kubernetes.findings.cluster import Address, ClusterState, RawFinding
from foretell.kubernetes.findings.links import LinkVerb, list_links, list_parts
from foretell.kubernetes.findings.operators import may_get_more_keys
from foretell.kubernetes.findings.pods import (
    POD_PATHS,
    is_unresolved,
    list_containers,
    list_images,
    map_moved_ports,
    read_protocol,
)
from foretell.kubernetes.findings.transition import Transition
from foretell.kubernetes.objects.identity import KubeObject
from foretell.kubernetes.objects.secret_values import decode_secret_value
from foretell.model.finding import Check, Severity
from foretell.prose import compose
from foretell.text.nested import FieldPath, find_strings, get_field, get_map, get_maps

_INVALID_IMAGE = re.compile(
    r"^[:/@]|[:/@](?:[/@]|$)"  # an empty component: `/api:2`, `api:`
    r"|<nil>|<no value>|%!"  # a Go template's output for a missing or mistyped value
    r"|\+"  # `api:2+1`
    r"|:[^:/@]*+:[^:/]*+$"  # a second tag: `api:1:2`
)
_PLACEHOLDER = re.compile(r"\$\{[^{}]*+\}|\$[A-Z_]{2}|\{\{[^{}]*+\}\}|placeholder-")
_VARIABLE = re.compile(r"(?<!\$)\$\(([\w.-]++)\)")
"""Matches `$(NAME)`, but not the escaped `$$(NAME)`."""


class _Probe(NamedTuple):
    name: str
    port: str
    port_path: FieldPath  # relative to the container


class _Variables(NamedTuple):
    names: set[str]
    is_complete: bool  # false if the container may have more variables than the manifests show


def find_probes_without_port(state: ClusterState) -> Iterator[RawFinding]:
    """Find probes that name a port which their container doesn't have.

        ports: [{name: web, containerPort: 3000}]
        readinessProbe: {httpGet: {port: http}}

    The kubelet can't resolve `http`, so the pods never get ready.
    """
    for workload in state.list_kind(*POD_PATHS):
        if workload.is_idle:
            continue
        for path, container in list_containers(workload.pod):
            port_names = [port.get("name") for port in get_maps(container, "ports")]
            for probe, port, port_path in _list_probes(container):
                if port.isdigit() or port in port_names or is_unresolved([port, *port_names]):
                    continue

                message = compose(
                    t"The `{probe}` of {workload} uses port `{port}`, which doesn't exist"
                )
                field = (*workload.pod_path, *path, *port_path)
                yield workload.report(Severity.BREAKS, Check.MISSING_KEY_OR_PORT, field, message)


def check_probed_numbers(cluster: Transition) -> Iterator[RawFinding]:
    """Find probes that keep the old number of a port.

        ports: [{name: web, containerPort: 4000}]  # was 3000
        readinessProbe: {tcpSocket: {port: 3000}}

    Nothing listens on the probed port, so the new pods never get ready.
    """
    for old, new, _ in cluster.updates:
        if new.is_idle:
            continue
        moved = map_moved_ports(old.pod, new.pod)
        if not moved:
            continue

        for path, container in list_containers(new.pod):
            for probe, port, port_path in _list_probes(container):
                if port in moved:
                    message = compose(t"The `{probe}` of {new} still uses port `{port}`")
                    message += compose(t", which this change moves to `{moved[port]}`")
                    field = (*new.pod_path, *path, *port_path)
                    yield new.report(Severity.BREAKS, Check.MISSING_KEY_OR_PORT, field, message)


def _list_probes(container: KubeObject) -> Iterator[_Probe]:
    for probe in ("startupProbe", "readinessProbe", "livenessProbe"):
        for action in ("httpGet", "tcpSocket", "grpc"):
            port = get_field(container, probe, action, "port")
            if isinstance(port, str | int):
                yield _Probe(probe, str(port), port_path=(probe, action, "port"))


def check_lost_variables(cluster: Transition) -> Iterator[RawFinding]:
    """Find `$(NAME)` in a container that no longer has this variable.

        envFrom: [{configMapRef: {name: flags}}]  # the change removes `beta` from `flags`
        args: ["$(beta)"]

    The container starts with the literal text `$(beta)` as its argument.
    """
    for old, new in cluster.list_lasting(*POD_PATHS):
        if new.is_idle:
            continue

        old_containers = {str(entry.get("name")): entry for _, entry in list_containers(old.pod)}
        for path, container in list_containers(new.pod):
            values = [entry.get("value") for entry in get_maps(container, "env")]
            texts = find_strings([container.get("command"), container.get("args"), values])
            used_names = {name for text in texts for name in _VARIABLE.findall(text)}
            if not used_names:
                continue

            old_container = old_containers.get(str(container.get("name")), {})
            old_variables = _read_variables(cluster.base, old.identity.namespace, old_container)
            new_variables = _read_variables(cluster.head, new.identity.namespace, container)
            if not new_variables.is_complete:
                continue

            removed_names = old_variables.names - new_variables.names
            for name in sorted(used_names & removed_names):
                message = compose(
                    t"{new} still uses the variable `{name}`, which this change removes"
                )
                field = (*new.pod_path, *path)
                yield new.report(Severity.BREAKS, Check.MISSING_KEY_OR_PORT, field, message)


def _read_variables(state: ClusterState, namespace: str, container: KubeObject) -> _Variables:
    names = {str(entry.get("name")) for entry in get_maps(container, "env")}
    is_complete = True
    for entry in get_maps(container, "envFrom"):
        if "secretRef" in entry:
            address = Address("Secret", namespace, str(get_field(entry, "secretRef", "name")))
        else:
            address = Address("ConfigMap", namespace, str(get_field(entry, "configMapRef", "name")))

        config = state.find(address)
        if config is None or may_get_more_keys(config):
            is_complete = False
        if config:
            names.update(f"{entry.get('prefix', '')}{key}" for key in list_parts(config))

    return _Variables(names, is_complete and not is_unresolved(list(names)))


def find_forbidden_root(state: ClusterState) -> Iterator[RawFinding]:
    """Find containers whose security context both requests and forbids the root user.

        securityContext: {runAsNonRoot: true, runAsUser: 0}

    The kubelet refuses to start the container. Either field can be inherited from the pod.
    """
    for workload in state.list_kind(*POD_PATHS):
        if workload.is_idle:
            continue

        pod_context = get_map(workload.pod, "spec", "securityContext")
        for path, container in list_containers(workload.pod):
            context = pod_context | get_map(container, "securityContext")
            if context.get("runAsNonRoot") is True and context.get("runAsUser") == 0:
                message = compose(
                    t"{workload} can't start a container: `runAsNonRoot` forbids `runAsUser: 0`"
                )
                field = (*workload.pod_path, *path, "securityContext")
                yield workload.report(Severity.BREAKS, Check.REFUSED_PODS, field, message)


def check_image_names(cluster: Transition) -> Iterator[RawFinding]:
    """Find invalid image names in workloads that had none.

        image: "api:<nil>"  # was `api:1`, until the Helm value for the tag went missing

    Only the kubelet parses the name, so the update is accepted and the new pods don't start.
    """
    for old, new, _ in cluster.updates:
        old_images = find_strings(list_images(old.pod))
        if new.is_idle or any(map(_is_invalid_image, old_images)):
            continue

        for path, container in list_containers(new.pod):
            image = container.get("image")
            if isinstance(image, str) and _is_invalid_image(image):
                message = compose(
                    t"{new} can't start a container: `{image}` isn't a valid image name"
                )
                field = (*new.pod_path, *path, "image")
                yield new.report(Severity.BREAKS, Check.REFUSED_PODS, field, message)


def _is_invalid_image(image: str) -> bool:
    """Return whether an image name is invalid, whatever the values of its placeholders are."""
    # A value can span components, so the colons before and after it aren't two tags.
    filled = _PLACEHOLDER.sub("x@x", image)
    return bool(_INVALID_IMAGE.search(filled)) and not is_unresolved(filled)


def find_shared_ports(state: ClusterState) -> Iterator[RawFinding]:
    """Find containers that run at the same time, and declare the same port.

        - {name: app, ports: [{containerPort: 3000}]}
        - {name: proxy, ports: [{containerPort: 3000}]}

    They share the pod's network, so only one can listen on the port.
    """
    for workload in state.list_kind(*POD_PATHS):
        if workload.is_idle:
            continue

        container_by_port: dict[str, object] = {}
        for path, container in list_containers(workload.pod):
            if "initContainers" in path and container.get("restartPolicy") != "Always":
                continue  # unlike a sidecar, it exits before the next container starts

            name = container.get("name")
            for entry in get_maps(container, "ports"):
                port = f"{entry.get('containerPort')}/{read_protocol(entry)}"
                first = container_by_port.setdefault(port, name)
                if first != name:
                    message = compose(
                        t"The containers `{first}` and `{name}` of {workload} both declare port "
                        t"`{port}`, but only one can listen on it"
                    )
                    field = (*workload.pod_path, *path, "ports")
                    yield workload.report(Severity.NOTE, Check.DUPLICATE_PORT, field, message)


def check_trailing_newlines(cluster: Transition) -> Iterator[RawFinding]:
    """Find one-line values of Secrets that gain a trailing newline.

        data: {password: bmV3Cg==}  # from `echo new | base64`, without `-n`

    The newline becomes part of the password.
    """
    for secret in filter(cluster.is_changed, cluster.head.list_kind(("", "Secret"))):
        old = cluster.base.objects.get(secret.identity)
        old_data = get_map(old.value, "data") if old else {}
        for key, value in get_map(secret.value, "data").items():
            if not _is_line_with_newline(value) or _is_line_with_newline(old_data.get(key)):
                continue

            # A newline is normal in a file, so a new key counts only if it becomes a variable.
            if key in old_data or _is_read_as_variable(cluster.head, secret.address, key):
                message = compose(t"The value of `{key}` in {secret} ends with a newline")
                yield secret.report(Severity.NOTE, Check.TRAILING_NEWLINE, ("data", key), message)


def _is_line_with_newline(encoded: object) -> bool:
    content = decode_secret_value(encoded) if isinstance(encoded, str) else None
    if not isinstance(content, bytes):
        return False
    line, newline, rest = content.partition(b"\n")
    return bool(line and newline and not rest)


def _is_read_as_variable(state: ClusterState, secret: Address, key: str) -> bool:
    return any(
        link.part == key or "envFrom" in link.path
        for workload in state.list_kind(*POD_PATHS)
        for link in list_links(workload)
        if link.target == secret and link.verb is LinkVerb.READS
    )
