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
        is_owner = operators.is_deployer(item) and target.kind not in LOCAL_KINDS
        if not is_owner and operators.may_exist_elsewhere(cluster, target.namespace, [target.name]):
            continue
        defined = _list_defined(cluster.after, target.kind)
        meant = next((other for other in defined if _is_similar(other, target)), None)
        if not (meant or _are_all_in_git(target, defined, used)):
            continue
        message = f"{item} {link.verb} {target}, which the manifests don't have"
        if meant:
            message += f". They have {'/'.join(filter(None, meant))}"
        is_followed = item.release and item.release.deployer.tool is DeployTool.FLUX
        is_certain = link.verb == "depends on" and is_followed and not cluster.input.has_gaps
        severity = Severity.BREAKS if is_certain else Severity.NOTE
        yield item.report(severity, Check.MISSING_OBJECT, link.path, message)


def check_middlewares(cluster: Transition) -> Iterator[RawFinding]:
    """Find Ingresses whose annotation misses its Middleware, so that Traefik drops their routes.

    Source: Traefik's docs, "Provider Namespace". It calls one `NAMESPACE-NAME@kubernetescrd`.
    """
    before, after = _name_middlewares(cluster.before), _name_middlewares(cluster.after)
    for item in cluster.after.list_kind(("networking.k8s.io", "Ingress")):
        old = cluster.before.objects.get(item.identity)
        for name in list_middlewares(item):
            was_missing = old and name in list_middlewares(old) and name not in before
            if name in after or was_missing or is_unresolved([name, *after]):
                continue
            message = f"{item} uses the middleware `{name}`, which "
            similar = (
                full_name
                for full_name, other in after.items()
                if f"-{name.removesuffix(CRD_PROVIDER)}".endswith(f"-{other.identity.name}")
                or is_typo(name, full_name)
            )
            if cause := before.get(name):
                message += "this change removes"
            elif meant := next(similar, None):
                message += f"the manifests don't have. Did you mean `{meant}`?"
            elif not name.endswith(CRD_PROVIDER):
                message += f"must be written as `NAMESPACE-NAME{CRD_PROVIDER}`"
            elif any(name.startswith(f"{other.identity.namespace}-") for other in after.values()):
                message += "the manifests don't have"
            else:
                continue
            is_certain = not cluster.input.has_gaps and (cause or _lacks_a_part(name, after))
            severity = Severity.BREAKS if is_certain else Severity.NOTE
            yield item.report(severity, Check.MISSING_OBJECT, MIDDLEWARES, message, cause)


def _lacks_a_part(name: str, known: dict[str, ClusterObject]) -> bool:
    """Return whether the name has no provider, or no namespace."""
    bare_names = (item.identity.name + CRD_PROVIDER for item in known.values())
    return not name.endswith(CRD_PROVIDER) or name in bare_names


def _name_middlewares(state: ClusterState) -> dict[str, ClusterObject]:
    return {
        f"{item.identity.namespace}-{item.identity.name}{CRD_PROVIDER}": item
        for item in state.list_kind(*_TRAEFIK_KINDS)
    }


def _list_missing_targets(cluster: Transition) -> Iterator[tuple[ClusterObject, Link]]:
    """Yield the links to unknown objects, except those that `check_changed_references` judges."""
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


def _are_all_in_git(target: Address, defined: list[Address], used: set[Address]) -> bool:
    """Return whether git seems to have all objects of the target's kind in its namespace."""
    siblings = {address for address in defined if address[:2] == target[:2]}
    if target.kind != "Secret":
        return bool(siblings)
    # People often create Secrets by hand, so these need more evidence.
    needed = {address for address in used if address[:2] == target[:2]}
    return len(needed) > 1 and needed <= siblings
