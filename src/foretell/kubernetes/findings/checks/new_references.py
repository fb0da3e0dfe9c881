"""Checks for references that a change adds, and that lead to no known object.

Operators, people and other repositories create objects too. So a reference (a `Link`) whose target
isn't in the manifests is reported only with evidence that it should be there, such as an object of
almost that name. `references.py` checks the references that worked before the change.
"""

import re
from collections.abc import Iterator, Sequence

from foretell.kubernetes.deployers.releases import DeployTool
from foretell.kubernetes.findings import operators
from foretell.kubernetes.findings.cluster import Address, ClusterObject, ClusterState, RawFinding
from foretell.kubernetes.findings.custom_kinds import is_gitops_object
from foretell.kubernetes.findings.links import Link, LinkVerb, list_checkable_links, list_links
from foretell.kubernetes.findings.renames import is_typo
from foretell.kubernetes.findings.transition import Transition
from foretell.model.finding import Check, Severity
from foretell.prose import ObjectKey, compose

LOCAL_KINDS = frozenset(
    {"ConfigMap", "Secret", "ServiceAccount", "PersistentVolumeClaim", "Service", "Role", "Issuer"}
    | {"SecretStore", "Deployment", "StatefulSet"}
)
"""Kinds whose names repeat across namespaces, so a match in another namespace is no evidence."""
PROVIDED_KINDS = frozenset(
    {"StorageClass", "IngressClass", "GatewayClass", "RuntimeClass", "ClusterRole"}
    | {"PersistentVolume"}
)
"""Kinds of which a cluster has preinstalled objects, even if the manifests define others."""
_PROVIDED_NAMES = re.compile(
    r"""
      kubernetes                  # the API server's Service
    | system-\w++-critical        # built-in PriorityClasses
    | kube-root-ca\.crt | openshift-service-ca\.crt | istio-ca-root-cert  # CA ConfigMaps
    | flux-system                 # from `flux bootstrap`
    | .*@\w++                     # Traefik's NAME@PROVIDER, such as api@internal
    """,
    re.VERBOSE,
)
_DEPLOYED_WITH_NAMESPACE = ("ServiceAccount", "PersistentVolumeClaim", "Service", "Role")
"""Manifests that define a Namespace are expected to define its objects of these kinds too."""


def check_new_references(cluster: Transition) -> Iterator[RawFinding]:
    """Find new references to an object that neither revision has, and that nothing used before.

        envFrom: [{configMapRef: {name: limits}}]  # the namespace has only ConfigMap/flags

    The pods don't start, unless something outside the manifests creates `limits`.
    """
    dangling = list(_list_dangling_links(cluster))
    if not dangling:
        return

    already_used = _list_link_targets(cluster.base)
    for referrer, link in dangling:
        target = link.target
        if target in already_used or _may_be_created_elsewhere(cluster, referrer, target):
            continue

        defined = _list_defined(cluster.head, target.kind)
        intended = _guess_intended(cluster, target, defined)
        if not intended and not _is_expected_in_manifests(cluster.head, target, defined):
            continue

        name = target.describe_beside(intended or target)
        message = compose(t"{referrer} {link.verb} {name}, which the manifests don't have")
        if intended:
            message += compose(t". They have {ObjectKey(*intended)}")
        elif cluster.input.has_render_problems:
            message += compose(t", unless a source that isn't rendered has it")

        is_certain = _is_flux_dependency(referrer, link) and not cluster.input.has_render_problems
        severity = Severity.BREAKS if is_certain else Severity.NOTE
        yield referrer.report(severity, Check.MISSING_OBJECT, link.path, message)


def _is_flux_dependency(referrer: ClusterObject, link: Link) -> bool:
    """Return whether the target must be in the tree of Flux objects, which the plan renders."""
    tool = referrer.release.deployer_rules.tool if referrer.release else DeployTool.UNKNOWN
    return tool is DeployTool.FLUX and link.verb is LinkVerb.DEPENDS_ON


def _list_dangling_links(cluster: Transition) -> Iterator[tuple[ClusterObject, Link]]:
    """Yield the links from created or updated objects to objects that neither revision has."""
    old_versions = {new: old for old, new in cluster.successors}
    for _, referrer in cluster.list_written():
        old_links = list_links(old_versions[referrer]) if referrer in old_versions else ()
        working_paths = {link.path for link in old_links if cluster.base.find(link.target)}
        for link in list_checkable_links(referrer):
            if link.part or link.path in working_paths:
                continue  # checked in `references.py`
            if link.verb is LinkVerb.GETS_DNS_NAMES_FROM:
                continue  # a StatefulSet works without its Service

            target = link.target
            is_known = cluster.head.find(target) or cluster.base.find(target)
            is_provided = target.kind in PROVIDED_KINDS or _PROVIDED_NAMES.fullmatch(target.name)
            if not is_known and not is_provided:
                yield referrer, link


def _may_be_created_elsewhere(
    cluster: Transition, referrer: ClusterObject, target: Address
) -> bool:
    if operators.may_be_generated(cluster, target):
        return True
    # The repositories, dependencies and projects of Flux and Argo CD objects are expected in git.
    if is_gitops_object(referrer) and target.kind not in LOCAL_KINDS:
        return False
    return operators.may_exist_elsewhere(cluster, target.namespace, [target.name])


def _guess_intended(
    cluster: Transition, target: Address, defined: Sequence[Address]
) -> Address | None:
    """Guess the intended object, assuming that the reference has a wrong name or namespace."""
    for candidate in defined:
        if candidate.namespace == target.namespace:
            if is_typo(candidate.name, target.name):
                return candidate
        elif candidate.name == target.name and target.kind not in LOCAL_KINDS:
            return candidate

    # If a change refers to Secret/database, and adds an unused Secret/db, it probably means `db`.
    if target.kind in ("Secret", "ConfigMap"):
        used = _list_link_targets(cluster.head)
        for candidate in _list_defined(ClusterState(cluster.added), target.kind):
            if candidate.is_sibling(target) and candidate not in used:
                return candidate
    return None


def _is_expected_in_manifests(
    state: ClusterState, target: Address, defined: Sequence[Address]
) -> bool:
    """Return whether the manifests seem to manage this kind of object in the target's namespace."""
    if target.kind == "Secret":
        return False  # people often create Secrets by hand, beside those in git
    if any(map(target.is_sibling, defined)):
        return True
    namespace = state.find_namespace_manifest(target.namespace)
    return namespace is not None and target.kind in _DEPLOYED_WITH_NAMESPACE


def _list_defined(state: ClusterState, kind: str) -> list[Address]:
    """Return the objects of a kind, including the Secrets of ExternalSecrets and SealedSecrets."""
    owned = filter(None, map(operators.find_owned_secret, state.objects.values()))
    return sorted(address for address in (*state.by_address, *owned) if address.kind == kind)


def _list_link_targets(state: ClusterState) -> set[Address]:
    return {link.target for referrer in state.objects.values() for link in list_links(referrer)}


def find_missing_secret_keys(state: ClusterState) -> Iterator[RawFinding]:
    """Find references to a key that a SealedSecret or an ExternalSecret doesn't create.

        encryptedData: {USER: ...}           # SealedSecret/db
        secretKeyRef: {name: db, key: user}  # container

    The generated Secret has no `user`, so the container doesn't start.
    """
    generators = operators.map_secret_generators(state.objects.values())
    if not generators:
        return

    for referrer in state.objects.values():
        for link in list_checkable_links(referrer):
            generator = generators.get(link.target)
            if generator is None or not link.part or link.is_implied:
                continue

            keys = operators.list_secret_keys(generator)
            if keys and link.part not in keys:
                message = compose(
                    t"{referrer} {link.verb} key `{link.part}`, which {generator} doesn't create"
                )
                yield referrer.report(
                    Severity.BREAKS, Check.MISSING_KEY_OR_PORT, link.path, message, cause=generator
                )
