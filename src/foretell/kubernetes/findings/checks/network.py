"""Checks for the addresses of Services and Ingresses: lost, newly exposed or used twice.

Source: the Kubernetes docs, "Service" and "Ingress".
"""

import re
from collections import defaultdict
from collections.abc import Iterator

from foretell.kubernetes.findings.checks.selectors import SERVICE
from foretell.kubernetes.findings.cluster import ClusterObject, ClusterState, RawFinding
from foretell.kubernetes.findings.operators import may_be_generated
from foretell.kubernetes.findings.pods import POD_PATHS, list_settings
from foretell.kubernetes.findings.renames import find_renamed
from foretell.kubernetes.findings.transition import Transition
from foretell.model.finding import Check, Severity
from foretell.prose import compose
from foretell.text.nested import FieldPath, find_strings, get_field, get_maps

_TYPES_BY_EXPOSURE = ("ClusterIP", "NodePort", "LoadBalancer")
"""Service types, from the least to the most exposed."""
_HOST = re.compile(
    r"""
    (?P<url_prefix>://|@)?           # as in http://api or user@api
    (?<![\w.-]) (?P<host>[\w.-]++)   # a whole name: api.app, but not the `app` in it
    (?P<port>:\d)?                   # the start of a port, as in api:80
    """,
    re.VERBOSE,
)


def check_lost_addresses(cluster: Transition) -> Iterator[RawFinding]:
    """Find Services that lose their external address or their node ports.

        type: ClusterIP  # was LoadBalancer

    Clients outside the cluster can no longer connect. Renaming a `LoadBalancer` Service can do the
    same, because its replacement can get another address.
    """
    for old, new in cluster.list_lasting(SERVICE):
        old_type = get_field(old.value, "spec", "type")
        if _rank_exposure(new) < _rank_exposure(old):
            lost = "external address" if old_type == "LoadBalancer" else "node ports"
            message = compose(t"{new} is no longer a `{old_type}`, and loses its {lost}")
            yield new.report(Severity.NOTE, Check.LOST_ADDRESS, ("spec", "type"), message)

    for old in cluster.removed:
        if get_field(old.value, "spec", "type") != "LoadBalancer":
            continue
        if renamed := find_renamed(cluster, old):
            message = compose(
                t"{renamed} replaces {old}, so its `LoadBalancer` can get another address"
            )
            yield renamed.report(Severity.NOTE, Check.LOST_ADDRESS, ("metadata", "name"), message)


def check_exposed_services(cluster: Transition) -> Iterator[RawFinding]:
    """Find Services that more clients can reach than before.

        loadBalancerSourceRanges: [0.0.0.0/0]  # was 10.0.0.0/8

    The load balancer now accepts connections from anywhere. A more exposed `type`, or the loss of
    an "internal" annotation, is reported too.
    """
    for old, new in cluster.list_lasting(SERVICE):
        new_type = get_field(new.value, "spec", "type")
        path: FieldPath
        if _rank_exposure(new) > _rank_exposure(old):
            path = ("spec", "type")
            message = compose(
                t"{new} becomes a `{new_type}`, which is reachable from outside the cluster"
            )
        elif new_type == "LoadBalancer" and _is_internal(old) and not _is_internal(new):
            path = ("metadata", "annotations")
            message = compose(
                t"The load balancer of {new} is no longer internal, and may become public"
            )
        elif new_type == "LoadBalancer" and _limits_sources(old) and not _limits_sources(new):
            path = ("spec", "loadBalancerSourceRanges")
            message = compose(t"The load balancer of {new} now accepts traffic from all addresses")
        else:
            continue
        yield new.report(Severity.NOTE, Check.EXPOSED, path, message)


def _rank_exposure(service: ClusterObject) -> int:
    """Return the index in `_TYPES_BY_EXPOSURE`. Any other type, or none, ranks as `ClusterIP`."""
    service_type = get_field(service.value, "spec", "type")
    return _TYPES_BY_EXPOSURE.index(service_type) if service_type in _TYPES_BY_EXPOSURE else 0


def _is_internal(service: ClusterObject) -> bool:
    """Return whether an annotation requests an internal load balancer.

    Each cloud has its own, with "internal" in the key or as the value. For example, GKE has
    `networking.gke.io/load-balancer-type: Internal`.
    """
    return any(
        str(value).lower() == "internal" or ("internal" in str(key) and value != "false")
        for key, value in service.annotations.items()
    )


def _limits_sources(service: ClusterObject) -> bool:
    annotation = service.annotations.get("service.beta.kubernetes.io/load-balancer-source-ranges")
    ranges = get_field(service.value, "spec", "loadBalancerSourceRanges") or annotation
    networks = (network for text in find_strings(ranges) for network in text.split(","))
    return bool(ranges) and not any(network.strip().endswith("/0") for network in networks)


def check_host_names(cluster: Transition) -> Iterator[RawFinding]:
    """Find the DNS name of a removed Service in containers, ConfigMaps and other Services.

        args: ["http://api/"]  # the change deletes Service/api

    The name no longer resolves. A match in free text gets a note, and one in `externalName` breaks.
    """
    removed = [
        service
        for service in cluster.removed
        if service.identity.group_kind == SERVICE and not may_be_generated(cluster, service.address)
    ]
    if not removed:
        return

    clients_by_host = defaultdict[tuple[str, str], list[ClusterObject]](list)
    for client in cluster.head.list_kind(SERVICE, ("", "ConfigMap"), *POD_PATHS):
        alias = get_field(client.value, "spec", "externalName")
        texts = find_strings([alias, client.value.get("data"), list_settings(client.pod)])
        namespace = client.identity.namespace
        for host in {host for text in texts for host in _find_services(text, namespace)}:
            clients_by_host[host].append(client)

    for service in removed:
        for client in clients_by_host.get((service.address.name, service.address.namespace), ()):
            message = compose(
                t"{client} still has the host name of {service}, which this change removes"
            )
            # A source that failed to render may still define the Service.
            is_alias = get_field(client.value, "spec", "externalName")
            is_certain = is_alias and not cluster.input.has_render_problems
            severity = Severity.BREAKS if is_certain else Severity.NOTE
            yield client.report(severity, Check.MISSING_OBJECT, (), message, cause=service)


def _find_services(text: str, client_namespace: str) -> Iterator[tuple[str, str]]:
    """Yield the name and namespace of each Service whose DNS name a text may contain.

    >>> list(_find_services("api.app.svc db:80 web api.app.io", "shop"))
    [('api', 'app'), ('db', 'shop')]
    """
    for found in _HOST.finditer(text):
        match found["host"].split("."):
            case [name, namespace] | [name, namespace, "svc", *_]:
                yield name, namespace
            # A bare name could be any word, unless it's in a URL or has a port.
            case [name] if found["url_prefix"] or found["port"]:
                yield name, client_namespace


def find_duplicate_routes(state: ClusterState) -> Iterator[RawFinding]:
    """Find Ingresses of one class with the same host and path.

        rules: [{host: a.example, http: {paths: [{path: /}]}}]  # in two Ingresses

    They compete for the same requests, and the ingress controller decides which gets them.
    """
    ingress_by_route: dict[str, ClusterObject] = {}
    for ingress in state.list_kind(("networking.k8s.io", "Ingress")):
        if any(str(key).endswith("/canary") for key in ingress.annotations):
            continue  # a canary shares its route on purpose

        legacy_class = ingress.annotations.get("kubernetes.io/ingress.class")
        class_name = get_field(ingress.value, "spec", "ingressClassName") or legacy_class
        for rule in get_maps(ingress.value, "spec", "rules"):
            for path in get_maps(rule, "http", "paths"):
                url = f"{rule.get('host', '*')}{path.get('path', '/')}"
                route = f"{class_name} {path.get('pathType')} {url}"
                first = ingress_by_route.setdefault(route, ingress)
                if first is not ingress:
                    message = compose(t"{first} and {ingress} both route `{url}`")
                    yield ingress.report(
                        Severity.NOTE,
                        Check.DUPLICATE_ROUTE,
                        ("spec", "rules"),
                        message,
                        cause=first,
                    )
