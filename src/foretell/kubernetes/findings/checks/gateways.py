"""Checks for routes and cross-namespace references that the Gateway API doesn't permit.

Both checks inspect one state of the cluster, and `table.py` drops their pre-existing findings. An
unset namespace ("") or an unresolved value, such as `${NAMESPACE}`, is assumed to match.

Source: the Gateway API's reference for `AllowedRoutes` and `ReferenceGrant`.
"""

from collections.abc import Iterator

from foretell.kubernetes.findings.cluster import Address, ClusterObject, ClusterState, RawFinding
from foretell.kubernetes.findings.links import list_links
from foretell.kubernetes.findings.pods import is_unresolved, matches_selector
from foretell.kubernetes.objects.identity import KubeObject
from foretell.model.finding import Check, Severity
from foretell.prose import Text, compose
from foretell.text.nested import get_at, get_field, get_map, get_maps

_GROUP = "gateway.networking.k8s.io"
_ROUTES = [(_GROUP, f"{protocol}Route") for protocol in ("HTTP", "GRPC", "TLS", "TCP", "UDP")]


def find_unadmitted_routes(state: ClusterState) -> Iterator[RawFinding]:
    """Find routes that no listener of their Gateway admits.

        parentRefs: [{name: front, namespace: edge}]  # in an HTTPRoute of the namespace `app`

    A listener without `allowedRoutes` admits only its own namespace, so the route gets no traffic.
    """
    for route in state.list_kind(*_ROUTES):
        for link in list_links(route):
            if link.target.kind != "Gateway" or link.part:
                continue
            gateway = state.find(link.target)
            if gateway is None or gateway.identity.group != _GROUP:
                continue

            parent_ref = get_at(route.value, link.parent_path)
            listeners = [
                listener
                for listener in get_maps(gateway.value, "spec", "listeners")
                if parent_ref.get("sectionName") in (None, listener.get("name"))
                and parent_ref.get("port") in (None, listener.get("port"))
            ]
            reasons = [_explain_refusal(state, route, gateway, listener) for listener in listeners]
            if listeners and all(reason is not None for reason in reasons):
                message = compose(
                    t"{gateway} doesn't admit {route}: `allowedRoutes` exclude {reasons[0]}"
                )
                yield route.report(Severity.BREAKS, Check.NOT_PERMITTED, link.path, message)


def _explain_refusal(
    state: ClusterState, route: ClusterObject, gateway: ClusterObject, listener: KubeObject
) -> Text | None:
    """Name the route's namespace or kind if the listener excludes it, or else return None."""
    namespace = route.identity.namespace
    allowed = get_map(listener, "allowedRoutes")
    if is_unresolved([namespace, gateway.identity.namespace, allowed]):
        return None

    match get_field(allowed, "namespaces", "from") or "Same":
        case "Same":
            is_admitted = gateway.identity.namespace in (namespace, "") or not namespace
        case "Selector":
            selector = get_map(allowed, "namespaces", "selector")
            is_admitted = _may_select_namespace(state, selector, namespace)
        case _:
            is_admitted = True
    if not is_admitted:
        return compose(t"the namespace `{namespace}`")

    kinds = [entry.get("kind") for entry in get_maps(allowed, "kinds")]
    if kinds and route.identity.kind not in kinds:
        return compose(t"the kind `{route.identity.kind}`")
    return None


def _may_select_namespace(state: ClusterState, selector: KubeObject, name: str) -> bool:
    # Kubernetes adds this label itself, so manifests lack it and `matches_selector` ignores it.
    required_name = get_field(selector, "matchLabels", "kubernetes.io/metadata.name")
    if required_name not in (None, name):
        return not name  # an unset namespace may be the required one

    namespace = state.find_namespace_manifest(name)
    if namespace is None:
        return True
    labels = namespace.selectable_labels
    return is_unresolved(labels) or matches_selector(selector, labels)


def find_missing_grants(state: ClusterState) -> Iterator[RawFinding]:
    """Find references to a known object in another namespace that lack a ReferenceGrant.

        backendRefs: [{name: sso, namespace: edge}]  # in an HTTPRoute of the namespace `app`

    Unless `edge` has a ReferenceGrant for the HTTPRoutes of `app`, no request reaches `sso`.
    """
    grants = state.list_kind((_GROUP, "ReferenceGrant"))
    for referrer in state.list_kind(*_ROUTES, (_GROUP, "Gateway")):
        namespace = referrer.identity.namespace
        for link in list_links(referrer):
            # A grant covers a whole object, and `parentRefs` are governed by `allowedRoutes`.
            if link.part or "parentRefs" in link.path:
                continue
            target = link.target
            crosses_namespaces = namespace and target.namespace not in ("", namespace)
            if not crosses_namespaces or target not in state.by_address:
                continue

            if not any(_may_grant(grant, referrer.address, target) for grant in grants):
                message = compose(
                    t"{referrer} {link.verb} {target} in the namespace `{target.namespace}`, and "
                    t"no ReferenceGrant there allows that"
                )
                yield referrer.report(Severity.BREAKS, Check.NOT_PERMITTED, link.path, message)


def _may_grant(grant: ClusterObject, referrer: Address, target: Address) -> bool:
    if grant.identity.namespace not in ("", target.namespace):
        return False

    spec = get_map(grant.value, "spec")
    allows_referrer = any(
        entry.get("kind") == referrer.kind and entry.get("namespace") == referrer.namespace
        for entry in get_maps(spec, "from")
    )
    allows_target = any(
        entry.get("kind") == target.kind and ("name" not in entry or entry["name"] == target.name)
        for entry in get_maps(spec, "to")
    )
    return (allows_referrer and allows_target) or is_unresolved([spec, referrer])
