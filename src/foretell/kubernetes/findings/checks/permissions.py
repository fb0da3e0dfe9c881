"""Checks for ServiceAccounts and workloads that lose RBAC permissions.

Removing a permission is often deliberate, and gets a note. A finding has the severity `breaks` only
if the loss looks accidental: a typo, or an incomplete rename.

Source: the Kubernetes docs, "Using RBAC Authorization".
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from functools import cache
from itertools import islice, product
from typing import NamedTuple

from foretell.kubernetes.findings.cluster import Address, ClusterObject, ClusterState, RawFinding
from foretell.kubernetes.findings.links import list_links
from foretell.kubernetes.findings.pods import POD_PATHS, is_unresolved, list_images
from foretell.kubernetes.findings.renames import find_renamed, is_typo
from foretell.kubernetes.findings.transition import Transition
from foretell.model.finding import Check, Severity
from foretell.prose import compose, join_facts
from foretell.text.nested import find_strings, get_map, get_maps

BINDINGS = [("rbac.authorization.k8s.io", kind) for kind in ("RoleBinding", "ClusterRoleBinding")]
ROLES = [("rbac.authorization.k8s.io", kind) for kind in ("Role", "ClusterRole")]
_MAX_GRANTS_PER_RULE = 10_000
"""Bounds the work for one rule, whose grants are the product of four lists."""
_CORE_GROUP = ""
_ANY = "*"
_ANY_URL = "/*"  # replaces `nonResourceURLs: ["*"]`, which must not pass for all resources
_REUSED_CORE_NAMES = frozenset(
    {"secrets", "configmaps", "pods", "nodes", "services", "namespaces", "serviceaccounts"}
)
"""Other API groups have resources of these names too, as `metrics.k8s.io` has `pods`."""
_SUBJECTS = ("subjects",)


class RoleGrant(NamedTuple):
    """One permission of a role. Each field can be the wildcard `*`."""

    verb: str
    resource: str  # or a non-resource URL, such as `/metrics`
    api_group: str
    resource_name: str

    def __str__(self) -> str:
        """Describe the permission, with the limits that its verb and resource don't imply.

        >>> print(RoleGrant("get", "*", "apps", "web"))
        `get *` named `web` in the API group `apps`
        """
        text = f"`{self.verb} {self.resource}`"
        if self.resource_name != _ANY:
            text += f" named `{self.resource_name}`"

        is_wildcard = self.resource.startswith(_ANY)
        if self.api_group == _ANY:
            return f"{text} in all API groups" if is_wildcard else text
        if self.api_group == _CORE_GROUP:
            return f"{text} in the core API group" if is_wildcard else text
        if is_wildcard or self.resource.partition("/")[0] in _REUSED_CORE_NAMES:
            return f"{text} in the API group `{self.api_group}`"
        return text

    def is_covered_by(self, grants: set[RoleGrant]) -> bool:
        """Return whether `grants` has this permission, with or without wildcards in any fields."""
        any_resource = _ANY_URL if self.resource.startswith("/") else _ANY
        variants = product(
            (self.verb, _ANY),
            (self.resource, any_resource),
            (self.api_group, _ANY),
            (self.resource_name, _ANY),
        )
        return not grants.isdisjoint(variants)


def check_lost_permissions(cluster: Transition) -> Iterator[RawFinding]:
    """Find workloads whose ServiceAccount had bindings, and has none afterwards.

        serviceAccountName: robot                      # pod: the account was renamed from `bot`
        subjects: [{kind: ServiceAccount, name: bot}]  # RoleBinding

    The pods start, but the API server denies the requests that the role allowed.
    """
    old_bindings_by_account = _index_bindings(cluster.base)
    new_bindings_by_account = _index_bindings(cluster.head)
    # `successors` includes moves to another namespace, and `list_lasting` unchanged workloads.
    for old, new in dict.fromkeys((*cluster.successors, *cluster.list_lasting(*POD_PATHS))):
        if not new.pod or new.is_idle:
            continue
        old_account = find_account(old)
        new_account = find_account(new)
        if new_account in new_bindings_by_account or is_unresolved(new_account):
            continue

        for old_binding in old_bindings_by_account.get(old_account, ()):
            new_binding = cluster.head.objects.get(old_binding.identity)
            if new_binding and new_binding in new_bindings_by_account.get(old_account, ()):
                # The workload has switched to another account, and the binding hasn't.
                cause = new
                is_accident = _is_removed(cluster, old_account)
                message = compose(
                    t"{new} now runs as {new_account.describe_beside(old_account)}, but "
                    t"{new_binding} still grants its role to "
                    t"{old_account.describe_beside(new_account)}"
                )
            else:
                # The binding is removed, or has other subjects.
                cause = old_binding
                added_subjects = set[Address]()
                if new_binding:
                    added_subjects = _list_subjects(new_binding) - _list_subjects(old_binding)
                is_accident = _misnames_account(cluster.head, added_subjects, new_account)
                message = compose(
                    t"{old_binding} no longer grants its role to {old_account}, which {new} used"
                )

            severity = Severity.BREAKS if is_accident else Severity.NOTE
            yield old_binding.report(
                severity, Check.LOST_PERMISSIONS, _SUBJECTS, message, cause=cause
            )


def _is_removed(cluster: Transition, address: Address) -> bool:
    return cluster.base.find(address) is not None and cluster.head.find(address) is None


def _misnames_account(state: ClusterState, subjects: set[Address], account: Address) -> bool:
    """Return whether an unknown subject is `account` with a wrong namespace or a typo."""
    return any(
        subject.name == account.name or is_typo(subject.name, account.name)
        for subject in subjects
        if not state.find(subject) and not is_unresolved(subject)
    )


def check_renamed_subjects(cluster: Transition) -> Iterator[RawFinding]:
    """Find bindings that keep the old name of a ServiceAccount which no known workload uses.

        subjects: [{kind: ServiceAccount, name: bot}]  # the change renames `bot` to `ci`

    Clients that authenticate as `ci` don't get the role.
    """
    removed = [old for old in cluster.removed if old.identity.kind == "ServiceAccount"]
    if not removed:
        return

    bindings = _index_bindings(cluster.head)
    workload_accounts = set(map(find_account, cluster.base.list_kind(*POD_PATHS)))
    for old in removed:
        if old.address in workload_accounts:
            continue  # left to `check_lost_permissions`
        new = find_renamed(cluster, old)
        if new is None or new.address in bindings:
            continue

        for binding in bindings.get(old.address, ()):
            message = compose(
                t"{binding} still grants its role to {old}, which this change renames"
            )
            severity = Severity.NOTE if is_unresolved(new.address) else Severity.BREAKS
            yield binding.report(severity, Check.LOST_PERMISSIONS, _SUBJECTS, message, cause=old)


def check_lost_verbs(cluster: Transition) -> Iterator[RawFinding]:
    """Find roles that allow less, while a workload that has them keeps its images.

        rules: [{apiGroups: [""], resources: [pods], verbs: [get]}]  # was [get, list]

    The same code keeps running, but can no longer list pods. A workload with a new image is
    skipped: a new version often needs less, and its chart then trims the role.
    """
    changed_roles = [
        (old, new) for old, new in cluster.list_lasting(*ROLES) if cluster.is_changed(new)
    ]
    if not changed_roles:
        return

    bindings = _index_bindings(cluster.head)

    @cache
    def list_losses(account: Address) -> list[tuple[ClusterObject, list[str]]]:
        held_roles = list(_list_roles(cluster.head, bindings.get(account, ())))
        losses = []
        for old_role, role in changed_roles:
            # A controller fills in the rules of an aggregated role.
            if role not in held_roles or "aggregationRule" in role.value:
                continue
            if lost := _list_lost_grants(old_role, held_roles):
                losses.append((role, lost))
        return losses

    for old, workload in cluster.list_lasting(*POD_PATHS):
        if workload.is_idle or list_images(old.pod) != list_images(workload.pod):
            continue
        for role, lost in list_losses(find_account(workload)):
            message = compose(t"{role} no longer allows {workload} to {join_facts(lost)}")
            yield role.report(Severity.NOTE, Check.LOST_PERMISSIONS, ("rules",), message)


def _list_lost_grants(old_role: ClusterObject, held_roles: Iterable[ClusterObject]) -> list[str]:
    """Describe the old permissions that no held role has, except for URLs such as `/metrics`."""
    # Names are ignored, so restricting a rule to `resourceNames` doesn't count as a loss.
    held = {
        grant._replace(resource_name=_ANY) for role in held_roles for grant in list_grants(role)
    }
    return [
        str(grant)
        for grant in list_grants(old_role)
        if not grant.is_covered_by(held) and not grant.resource.startswith("/")
    ]


def _list_roles(state: ClusterState, bindings: Iterable[ClusterObject]) -> Iterator[ClusterObject]:
    for binding in bindings:
        for link in list_links(binding):
            if role := state.find(link.target):
                yield role


def list_grants(role: ClusterObject) -> Iterator[RoleGrant]:
    """Expand the rules of a role into single permissions."""
    for rule in get_maps(role.value, "rules"):
        urls = [
            _ANY_URL if url == _ANY else url for url in find_strings(rule.get("nonResourceURLs"))
        ]
        combinations = product(
            find_strings(rule.get("verbs")),
            find_strings([rule.get("resources"), urls]),
            find_strings(rule.get("apiGroups") or _CORE_GROUP),
            find_strings(rule.get("resourceNames") or _ANY),
        )
        yield from map(RoleGrant._make, islice(combinations, _MAX_GRANTS_PER_RULE))


def find_account(workload: ClusterObject) -> Address:
    """Return the ServiceAccount that a workload runs as."""
    spec = get_map(workload.pod, "spec")
    name = spec.get("serviceAccountName") or spec.get("serviceAccount") or "default"
    return Address("ServiceAccount", workload.identity.namespace, str(name))


def _list_subjects(binding: ClusterObject) -> set[Address]:
    """Return the ServiceAccounts among a binding's subjects."""
    namespace = binding.identity.namespace
    return {
        Address("ServiceAccount", str(entry.get("namespace") or namespace), str(entry.get("name")))
        for entry in get_maps(binding.value, "subjects")
        if entry.get("kind") == "ServiceAccount"
    }


def _index_bindings(state: ClusterState) -> Mapping[Address, list[ClusterObject]]:
    """Map each ServiceAccount to the bindings that name it."""
    bindings = defaultdict(list)
    for binding in state.list_kind(*BINDINGS):
        for account in _list_subjects(binding):
            bindings[account].append(binding)
    return dict(bindings)
