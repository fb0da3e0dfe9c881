"""Checks for the routes and references that the Gateway API doesn't admit.

Source: the Gateway API's reference for `AllowedRoutes` and `ReferenceGrant`.
"""

from collections.abc import Iterator

from foretell.kubernetes.diff.identity import KubeObject
from foretell.kubernetes.findings.cluster import Address, ClusterObject, ClusterState, RawFinding
from foretell.kubernetes.findings.links import Link, list_links
from foretell.kubernetes.findings.pods import is_unresolved, matches_selector
from foretell.model.finding import Check, Severity
from foretell.text.nested import get_at, get_field, get_map, get_maps

_GROUP = "gateway.networking.k8s.io"
_ROUTES = [(_GROUP, f"{protocol}Route") for protocol in ("HTTP", "GRPC", "TLS", "TCP", "UDP")]


def find_unadmitted_routes(state: ClusterState) -> Iterator[RawFinding]:
    """Find routes that no listener of their Gateway admits."""
    for route in state.list_kind(*_ROUTES):
        for link in (x for x in list_links(route) if x.target.kind == "Gateway" and not x.part):
            gateway = state.find(link.target)
            if gateway is None or gateway.identity.group != _GROUP:
                continue
            parent = get_at(route.value, link.path[:-1])
            reasons = [
                _find_refusal(state, route, gateway, listener)
                for listener in get_maps(gateway.value, "spec", "listeners")
                if parent.get("sectionName") in (None, listener.get("name"))
                if parent.get("port") in (None, listener.get("port"))
            ]
            if reasons and all(reasons):
                message = f"{gateway} doesn't admit {route}: `allowedRoutes` exclude {reasons[0]}"
                yield route.report(Severity.BREAKS, Check.NOT_PERMITTED, link.path, message)


def _find_refusal(
    state: ClusterState, route: ClusterObject, gateway: ClusterObject, listener: KubeObject
) -> str:
    """Return what a listener doesn't admit of a route, or "" if it may admit it."""
    namespace, allowed = route.identity.namespace, get_map(listener, "allowedRoutes")
    if is_unresolved([namespace, gateway.identity.namespace, allowed]):
        return ""
    match get_field(allowed, "namespaces", "from") or "Same":
        case "Same":
            is_admitted = gateway.identity.namespace in (namespace, "") or not namespace
        case "Selector":
            is_admitted = _may_select(state, get_map(allowed, "namespaces", "selector"), namespace)
        case _:
            is_admitted = True
    if not is_admitted:
        return f"the namespace `{namespace}`"
    kinds = [entry.get("kind") for entry in get_maps(allowed, "kinds")]
    return f"the kind `{route.identity.kind}`" if kinds and route.identity.kind not in kinds else ""


def _may_select(state: ClusterState, selector: KubeObject, namespace: str) -> bool:
    name_label = "kubernetes.io/metadata.name"
    if get_field(selector, "matchLabels", name_label) not in (None, namespace):
        return not namespace  # an unknown namespace may be the one that the selector names
    item = state.find(Address("Namespace", "", namespace))
    labels = item.selectable_labels if item else None
    return labels is None or is_unresolved(labels) or matches_selector(selector, labels)


def find_missing_grants(state: ClusterState) -> Iterator[RawFinding]:
    """Find references to a known object in another namespace that lack a ReferenceGrant."""
    grants = state.list_kind((_GROUP, "ReferenceGrant"))
    for item in state.list_kind(*_ROUTES, (_GROUP, "Gateway")):
        for link in list_links(item):
            target, own = link.target, item.identity.namespace
            is_foreign = own and target.namespace not in ("", own) and target in state.by_address
            if link.part or "parentRefs" in link.path or not is_foreign:
                continue
            if not any(_may_grant(grant, item, link) for grant in grants):
                message = (
                    f"{item} {link.verb} {target} in the namespace `{target.namespace}`, "
                    "and no ReferenceGrant there allows that"
                )
                yield item.report(Severity.BREAKS, Check.NOT_PERMITTED, link.path, message)


def _may_grant(grant: ClusterObject, item: ClusterObject, link: Link) -> bool:
    spec, (kind, namespace, name) = get_map(grant.value, "spec"), link.target
    sources = [(entry.get("kind"), entry.get("namespace")) for entry in get_maps(spec, "from")]
    targets = [(entry.get("kind"), entry.get("name", name)) for entry in get_maps(spec, "to")]
    is_match = item.address[:2] in sources and (kind, name) in targets
    return grant.identity.namespace in ("", namespace) and (
        is_match or is_unresolved([spec, item.address])
    )
