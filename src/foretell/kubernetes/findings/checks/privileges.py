"""Check for roles, bindings, pods and webhooks that gain privileges.

Sources: the Kubernetes docs, "RBAC Good Practices" and "Pod Security Standards".
"""

from collections.abc import Iterator, Sequence

from foretell.kubernetes.findings.checks.permissions import RoleGrant, list_grants
from foretell.kubernetes.findings.cluster import Address, ClusterObject, ClusterState, RawFinding
from foretell.kubernetes.findings.pods import list_containers
from foretell.kubernetes.findings.transition import Transition
from foretell.model.finding import Check, Severity
from foretell.prose import Text, compose, join_facts
from foretell.text.nested import FieldPath, find_strings, get_field, get_map, get_maps

_HOST_NAMESPACES = ("hostNetwork", "hostPID", "hostIPC")
_POWERFUL_ROLES = ("cluster-admin", "admin", "edit")
_POWERFUL_WORDS = frozenset({"*", "secrets", "pods/exec", "bind", "escalate", "impersonate"})
"""Verbs and resources with which a subject can read Secrets or raise its own rights."""
_KEY_GROUPS = ("", "*", "rbac.authorization.k8s.io")
"""The API groups with Secrets and roles."""


def check_new_privileges(cluster: Transition) -> Iterator[RawFinding]:
    """Find created or updated objects that gain access, so that a reviewer can confirm the need.

        rules: [{apiGroups: [""], verbs: [get], resources: [pods, secrets]}]  # was [pods]

    Everyone who has this role can now read Secrets. Host access of pods, new admission webhooks and
    new subjects of a powerful role are reported too.
    """
    for old, new in cluster.list_written():
        if new.pod:
            old_privileges = _list_pod_privileges(old) if old else set()
            gains = _list_pod_privileges(new) - old_privileges
            yield from _report_gains(new, new.pod_path, "now has", sorted(gains))
        elif new.identity.kind.endswith("WebhookConfiguration"):
            old_webhooks = _list_webhooks(old) if old else set()
            gains = _list_webhooks(new) - old_webhooks
            yield from _report_gains(
                new, ("webhooks",), "adds the admission webhook", _quote(gains)
            )
        elif new.identity.group == "rbac.authorization.k8s.io":
            role = _read_role_ref(new)
            if role and _is_known_powerful(role, cluster.head):
                gains = _list_new_subjects(old, new)
                is_limited = new.identity.kind == "RoleBinding" and role.kind == "ClusterRole"
                verb = (
                    compose(t"grants {role} in its namespace to")
                    if is_limited
                    else compose(t"grants {role} to")
                )
                yield from _report_gains(new, ("subjects",), verb, _quote(gains))
            elif "rules" in new.value:
                yield from _report_gains(new, ("rules",), "now allows", _list_new_grants(old, new))


def _report_gains(
    subject: ClusterObject, path: FieldPath, verb: Text | str, gains: Sequence[str]
) -> Iterator[RawFinding]:
    if gains:
        message = compose(t"{subject} {verb} {join_facts(gains)}")
        yield subject.report(Severity.NOTE, Check.MORE_PRIVILEGES, path, message)


def _quote(names: set[str]) -> list[str]:
    return [f"`{name}`" for name in sorted(names)]


def _list_pod_privileges(workload: ClusterObject) -> set[str]:
    """Return descriptions such as "`hostPID`" and "`privileged` in the container `app`"."""
    spec = get_map(workload.pod, "spec")
    privileges = {f"`{key}`" for key in _HOST_NAMESPACES if spec.get(key) is True}
    host_paths = (get_field(volume, "hostPath", "path") for volume in get_maps(spec, "volumes"))
    privileges.update(f"`hostPath {path}`" for path in host_paths if path)

    for _, container in list_containers(workload.pod):
        context = get_map(container, "securityContext")
        flags = [key for key in ("privileged", "allowPrivilegeEscalation") if context.get(key)]
        capabilities = find_strings(get_field(context, "capabilities", "add"))
        for name in (*flags, *capabilities):
            privileges.add(f"`{name}` in the container `{container.get('name')}`")

        host_ports = (port.get("hostPort") for port in get_maps(container, "ports"))
        privileges.update(f"`hostPort {port}`" for port in host_ports if port)
    return privileges


def _list_webhooks(configuration: ClusterObject) -> set[str]:
    return {str(webhook.get("name")) for webhook in get_maps(configuration.value, "webhooks")}


def _read_role_ref(resource: ClusterObject) -> Address | None:
    role_ref = get_map(resource.value, "roleRef")
    if not role_ref:
        return None
    namespace = resource.identity.namespace
    return Address.to(str(role_ref.get("kind")), namespace, str(role_ref.get("name")))


def _is_known_powerful(address: Address, state: ClusterState) -> bool:
    if address.kind == "ClusterRole" and address.name in _POWERFUL_ROLES:
        return True
    role = state.find(address)
    grants = list_grants(role) if role else ()
    return any(map(_is_powerful, grants))


def _is_powerful(grant: RoleGrant) -> bool:
    return not _POWERFUL_WORDS.isdisjoint((grant.verb, grant.resource))


def _list_new_subjects(old: ClusterObject | None, new: ClusterObject) -> set[str]:
    if old and old.value.get("roleRef") == new.value.get("roleRef"):
        return _list_subjects(new) - _list_subjects(old)
    return _list_subjects(new)


def _list_subjects(binding: ClusterObject) -> set[str]:
    titles = set()
    for subject in get_maps(binding.value, "subjects"):
        fields = (subject.get(key) for key in ("kind", "namespace", "name"))
        titles.add("/".join(str(field) for field in fields if field))
    return titles


def _list_new_grants(old: ClusterObject | None, new: ClusterObject) -> list[str]:
    old_grants = set(list_grants(old)) if old else set()
    grants = [grant for grant in list_grants(new) if not grant.is_covered_by(old_grants)]
    # `join_names` shortens a long list, so `* *` goes first, and then grants like `get secrets`.
    grants.sort(
        key=lambda grant: (
            (grant.verb, grant.resource) != ("*", "*"),
            not _is_powerful(grant),
            grant.api_group not in _KEY_GROUPS,
            grant,
        )
    )
    return list(dict.fromkeys(map(str, grants)))
