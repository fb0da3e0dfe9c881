"""Checks for references that the change adds, and that lead to nothing.

Operators and people create objects too. So a missing one counts only if git has others like it.
"""

import re
from collections.abc import Iterator

from foretell.kubernetes.diff.releases import DeployTool
from foretell.kubernetes.findings import operators
from foretell.kubernetes.findings.cluster import (
    Address,
    ClusterObject,
    ClusterState,
    RawFinding,
    Transition,
)
from foretell.kubernetes.findings.links import (
    CRD_PROVIDER,
    MIDDLEWARES,
    Link,
    list_links,
    list_middlewares,
)
from foretell.kubernetes.findings.pods import is_unresolved
from foretell.kubernetes.findings.references import is_checkable, is_typo
from foretell.model.finding import Check, Severity

LOCAL_KINDS = frozenset(
    {"ConfigMap", "Secret", "ServiceAccount", "PersistentVolumeClaim", "Service", "Role", "Issuer"}
    | {"SecretStore", "Deployment", "StatefulSet"}
)
"""Many namespaces have one of the same name."""
PROVIDED_KINDS = frozenset(
    {"StorageClass", "IngressClass", "GatewayClass", "RuntimeClass", "ClusterRole"}
    | {"PersistentVolume"}
)
"""A cluster comes with some of these, even if git has others."""
_PROVIDED_NAMES = re.compile(
    r"(?:kube-root|openshift-service)-ca\.crt|istio-ca-root-cert|system-\w++-critical|flux-system"
    r"|kubernetes|.*@\w++"
)
_DEPLOYED_WITH_USERS = ("ServiceAccount", "PersistentVolumeClaim", "Service", "Role")
"""If git has their namespace, it has these too."""
_TRAEFIK_KINDS = (("traefik.io", "Middleware"), ("traefik.containo.us", "Middleware"))


def check_new_references(cluster: Transition) -> Iterator[RawFinding]:
    """Find new references to an object that neither side has, and that nothing used before."""
    missing = list(_list_missing_targets(cluster))
    objects = cluster.before.objects.values() if missing else ()
    used = {link.target for item in objects for link in list_links(item)}
    for item, link in missing:
        target = link.target
        if target in used or operators.is_created_again(cluster, target):
            continue
        # What a Flux or Argo CD object refers to is expected in git. Others may come from an
        # operator, or from a source that isn't rendered.
        is_deployer_link = operators.is_deployer(item) and target.kind not in LOCAL_KINDS
        if not is_deployer_link and operators.may_exist_elsewhere(
            cluster, target.namespace, [target.name]
        ):
            continue
        defined = _list_defined(cluster.after, target.kind)
        meant = next((other for other in defined if _is_similar(other, target)), None)
        meant = meant or _find_unused(cluster, target)
        # People often create Secrets by hand, beside those in git.
        has_siblings = target.kind != "Secret" and any(map(target.is_sibling, defined))
        has_namespace = cluster.after.find(Address("Namespace", "", target.namespace))
        if not (meant or has_siblings or (has_namespace and target.kind in _DEPLOYED_WITH_USERS)):
            continue
        message = f"{item} {link.verb} {target}, which the manifests don't have"
        if meant:
            message += f". They have {'/'.join(filter(None, meant))}"
        is_followed = item.release and item.release.deployer_rules.tool is DeployTool.FLUX
        is_certain = (
            link.verb == "depends on" and is_followed and not cluster.input.has_render_problems
        )
        severity = Severity.BREAKS if is_certain else Severity.NOTE
        yield item.report(severity, Check.MISSING_OBJECT, link.path, message)


def find_missing_secret_keys(state: ClusterState) -> Iterator[RawFinding]:
    """Find references to a key that a SealedSecret or an ExternalSecret doesn't create."""
    makers = {name: x for x in state.objects.values() if (name := operators.find_owned_secret(x))}
    for item in state.objects.values() if makers else ():
        for link in () if item.is_idle else filter(is_checkable, list_links(item)):
            maker = makers.get(link.target) if link.part and not link.is_implied else None
            if maker and (keys := operators.list_secret_keys(maker)) and link.part not in keys:
                message = f"{item} {link.verb} key `{link.part}`, which {maker} doesn't create"
                check = Check.MISSING_KEY_OR_PORT
                yield item.report(Severity.BREAKS, check, link.path, message, maker)


def check_middlewares(cluster: Transition) -> Iterator[RawFinding]:
    """Find Ingresses whose annotation misses its Middleware, so that Traefik drops their routes.

    Source: Traefik's docs, "Provider Namespace". It calls one `NAMESPACE-NAME@kubernetescrd`.
    """
    before, after = _name_middlewares(cluster.before), _name_middlewares(cluster.after)
    namespaces = {item.identity.namespace for item in after.values()}
    if "" in namespaces or is_unresolved(list(after)):
        return  # the full name of some Middleware is unknown
    known_prefixes = tuple(f"{namespace}-" for namespace in namespaces)
    for item in cluster.after.list_kind(("networking.k8s.io", "Ingress")):
        old = cluster.before.objects.get(item.identity)
        for name in list_middlewares(item):
            was_missing = old and name in list_middlewares(old) and name not in before
            if name in after or was_missing or is_unresolved(name):
                continue
            removed = before.get(name)
            lacks_provider = not name.endswith(CRD_PROVIDER)  # Traefik then never finds it
            suffix = f"-{name.removesuffix(CRD_PROVIDER)}{CRD_PROVIDER}"
            similar_names = [other for other in after if f"-{other}".endswith(suffix)]
            is_certain = removed or similar_names or lacks_provider
            if not is_certain and not name.startswith(known_prefixes):
                continue  # another repository may have the Middlewares of that namespace
            if cluster.input.lacks_related_sources and not (removed or lacks_provider):
                continue  # an application that wasn't rendered may have it
            message = f"{item} uses the middleware `{name}`, which the manifests don't have"
            if similar_names:
                message += f". Did you mean `{similar_names[0]}`?"
            severity = (
                Severity.BREAKS
                if is_certain and not cluster.input.has_render_problems
                else Severity.NOTE
            )
            yield item.report(severity, Check.MISSING_OBJECT, MIDDLEWARES, message, removed)


def _name_middlewares(state: ClusterState) -> dict[str, ClusterObject]:
    return {
        f"{item.identity.namespace}-{item.identity.name}{CRD_PROVIDER}": item
        for item in state.list_kind(*_TRAEFIK_KINDS)
    }


def _list_missing_targets(cluster: Transition) -> Iterator[tuple[ClusterObject, Link]]:
    """Yield the links to unknown objects, except those that `check_changed_references` checks."""
    previous = {new: old for old, new in cluster.successors}
    for _, item in cluster.list_written():
        old_links = list_links(previous[item]) if item in previous else ()
        resolved = {link.path for link in old_links if cluster.before.find(link.target)}
        for link in () if item.is_idle else filter(is_checkable, list_links(item)):
            target = link.target
            is_known = cluster.after.find(target) or cluster.before.find(target)
            is_provided = target.kind in PROVIDED_KINDS or _PROVIDED_NAMES.fullmatch(target.name)
            # A StatefulSet works without its Service.
            is_needed = not link.part and link.path[-1] != "serviceName"
            if is_needed and not (is_known or is_provided or link.path in resolved):
                yield item, link


def _list_defined(state: ClusterState, kind: str) -> list[Address]:
    """Return the objects of a kind, with the Secrets that other objects stand for."""
    owned = filter(None, map(operators.find_owned_secret, state.objects.values()))
    return sorted(address for address in (*state.by_address, *owned) if address.kind == kind)


def _is_similar(known: Address, target: Address) -> bool:
    if known.namespace == target.namespace:
        return is_typo(known.name, target.name)
    return known.name == target.name and target.kind not in LOCAL_KINDS


def _find_unused(cluster: Transition, target: Address) -> Address | None:
    """Return an object of the target's kind and namespace that is new, and that nothing uses."""
    used = {link.target for item in cluster.after.objects.values() for link in list_links(item)}
    added = _list_defined(ClusterState(cluster.added), target.kind)
    unused = (item for item in added if item[:2] == target[:2] and item not in used)
    return next(unused, None) if target.kind in ("Secret", "ConfigMap") else None
