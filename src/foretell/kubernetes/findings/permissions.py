"""Checks for ServiceAccounts and workloads that lose their roles.

Source: the Kubernetes docs, "Using RBAC Authorization".
"""

from collections import defaultdict
from collections.abc import Iterator, Mapping
from itertools import islice, product

from foretell.kubernetes.findings.cluster import (
    Address,
    ClusterObject,
    ClusterState,
    RawFinding,
    Transition,
)
from foretell.kubernetes.findings.links import list_links
from foretell.kubernetes.findings.pods import POD_PATHS, is_unresolved, list_images
from foretell.kubernetes.findings.references import find_renamed, is_typo
from foretell.model.finding import Check, Severity
from foretell.text.nested import find_strings, get_map, get_maps
from foretell.text.wording import join_names

_BINDINGS = [("rbac.authorization.k8s.io", kind) for kind in ("RoleBinding", "ClusterRoleBinding")]
_ROLES = [("rbac.authorization.k8s.io", kind) for kind in ("Role", "ClusterRole")]
_MAX_GRANTS_PER_RULE = 10_000
_SUBJECTS = ("subjects",)


def check_lost_permissions(cluster: Transition) -> Iterator[RawFinding]:
    """Find workloads whose account had bindings, and that have none afterwards."""
    old_bindings, bindings = _map_bindings(cluster.before), _map_bindings(cluster.after)
    for old, item in dict.fromkeys((*cluster.successors, *cluster.list_lasting(*POD_PATHS))):
        before, after = find_account(old), find_account(item)
        if not item.pod or item.is_idle or after in bindings or is_unresolved(after):
            continue
        for old_binding in old_bindings.get(before, ()):
            binding = cluster.after.objects.get(old_binding.identity)
            if binding in bindings.get(before, ()):
                is_renamed = cluster.before.find(before) and not cluster.after.find(before)
                severity = Severity.BREAKS if is_renamed else Severity.NOTE
                message = f"{item} now runs as {after}, but {binding} still grants its role to"
                message, cause = f"{message} {before}", item
            else:
                is_slip = binding and _misnames(cluster.after, binding, old_binding, after)
                severity = Severity.BREAKS if is_slip else Severity.NOTE
                message = f"{old_binding} no longer grants its role to {before}, which {item} used"
                cause = old_binding
            yield old_binding.report(severity, Check.LOST_PERMISSIONS, _SUBJECTS, message, cause)


def check_renamed_subjects(cluster: Transition) -> Iterator[RawFinding]:
    """Find bindings that keep the old name of a ServiceAccount which no known workload uses."""
    removed = [item for item in cluster.removed if item.identity.kind == "ServiceAccount"]
    if not removed:
        return
    bindings = _map_bindings(cluster.after)
    used = set(map(find_account, cluster.before.list_kind(*POD_PATHS)))
    for old in removed:
        new = find_renamed(cluster, old)
        if new is None or new.address in bindings or old.address in used:
            continue
        for binding in bindings.get(old.address, ()):
            message = f"{binding} still grants its role to {old}, which this change renames"
            severity = Severity.NOTE if is_unresolved(new.address) else Severity.BREAKS
            yield binding.report(severity, Check.LOST_PERMISSIONS, _SUBJECTS, message, old)


def check_lost_verbs(cluster: Transition) -> Iterator[RawFinding]:
    """Find roles that allow less, while a workload that has them keeps its images.

    A new version of a program often needs less, and its chart then trims the role.
    """
    roles = [pair for pair in cluster.list_lasting(*_ROLES) if cluster.is_changed(pair[1])]
    bindings = _map_bindings(cluster.after) if roles else {}
    for old, item in cluster.list_lasting(*POD_PATHS) if roles else ():
        if item.is_idle or list_images(old.pod) != list_images(item.pod):
            continue
        links = (link for one in bindings.get(find_account(item), ()) for link in list_links(one))
        held = list(filter(None, (cluster.after.find(link.target) for link in links)))
        granted = {grant[:3] for role in held for grant in list_grants(role)}
        for old_role, role in (pair for pair in roles if pair[1] in held):
            lost = [
                f"`{verb} {resource}`"
                for verb, resource, group, _ in list_grants(old_role)
                if granted.isdisjoint(product((verb, "*"), (resource, "*"), (group, "*")))
                and not resource.startswith("/")
            ]
            if lost and "aggregationRule" not in role.value:
                message = f"{role} no longer allows {item} to {join_names(lost)}"
                yield role.report(Severity.NOTE, Check.LOST_PERMISSIONS, ("rules",), message)


def list_grants(role: ClusterObject) -> Iterator[tuple[str, ...]]:
    """Yield each verb, resource or URL, API group and name that a role allows."""
    for rule in get_maps(role.value, "rules"):
        resources = [rule.get("resources"), rule.get("nonResourceURLs")]
        parts = (
            rule.get("verbs"),
            resources,
            rule.get("apiGroups") or "",
            rule.get("resourceNames") or "*",
        )
        yield from islice(product(*map(find_strings, parts)), _MAX_GRANTS_PER_RULE)


def _misnames(
    snapshot: ClusterState, binding: ClusterObject, old_binding: ClusterObject, account: Address
) -> bool:
    """Return whether a new subject is unknown, and is `account` with a typo or elsewhere."""
    return any(
        subject.name == account.name or is_typo(subject.name, account.name)
        for subject in _list_subjects(binding) - _list_subjects(old_binding)
        if not snapshot.find(subject) and not is_unresolved(subject)
    )


def find_account(item: ClusterObject) -> Address:
    """Return the ServiceAccount that a workload runs as."""
    spec = get_map(item.pod, "spec")
    name = spec.get("serviceAccountName") or spec.get("serviceAccount") or "default"
    return Address("ServiceAccount", item.identity.namespace, str(name))


def _list_subjects(binding: ClusterObject) -> set[Address]:
    namespace = binding.identity.namespace
    return {
        Address("ServiceAccount", str(item.get("namespace") or namespace), str(item.get("name")))
        for item in get_maps(binding.value, "subjects")
        if item.get("kind") == "ServiceAccount"
    }


def _map_bindings(snapshot: ClusterState) -> Mapping[Address, list[ClusterObject]]:
    bindings = defaultdict(list)
    for binding in snapshot.list_kind(*_BINDINGS):
        for account in _list_subjects(binding):
            bindings[account].append(binding)
    return dict(bindings)
