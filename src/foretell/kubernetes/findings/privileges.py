"""Check for roles, bindings, pods and webhooks that gain privileges.

Sources: the Kubernetes docs, "RBAC Good Practices" and "Pod Security Standards".
"""

from collections.abc import Iterator

from foretell.kubernetes.findings.cluster import Address, ClusterObject, ClusterState, RawFinding
from foretell.kubernetes.findings.permissions import list_grants
from foretell.kubernetes.findings.pods import list_containers
from foretell.kubernetes.findings.transition import Transition
from foretell.model.finding import Check, Severity
from foretell.text.nested import FieldPath, find_strings, get_field, get_map, get_maps
from foretell.text.wording import join_names

_POWERFUL_ROLES = ("cluster-admin", "admin", "edit")
_POWERFUL_WORDS = frozenset({"*", "secrets", "pods/exec", "bind", "escalate", "impersonate"})
"""Verbs and resources with which a subject can read Secrets or raise its own rights."""


def check_new_privileges(cluster: Transition) -> Iterator[RawFinding]:
    """Find created or updated objects that gain access, so that a reviewer can confirm the need.

        rules: [{apiGroups: [""], verbs: [get], resources: [pods, secrets]}]  # was [pods]

    Everyone who has this role can now read Secrets. Host access of pods, new admission webhooks and
    new subjects of a powerful role are reported too.
    """
    for previous, new in cluster.list_written():
        old = previous or ClusterObject(new.identity, {})
        if new.pod:
            gains = _list_pod_privileges(new) - _list_pod_privileges(old)
            yield from _report_gains(new, new.pod_path, "now has", gains)
        elif new.identity.kind.endswith("WebhookConfiguration"):
            gains = _list_webhooks(new) - _list_webhooks(old)
            yield from _report_gains(new, ("webhooks",), "adds the admission webhook", gains)
        elif new.identity.group == "rbac.authorization.k8s.io":
            if role := _find_powerful_role(cluster.after, new):
                gains = _list_subjects(new)
                if old.value.get("roleRef") == new.value.get("roleRef"):
                    gains -= _list_subjects(old)
                yield from _report_gains(new, ("subjects",), f"grants {role} to", gains)
            else:  # a role, or a harmless binding, which has no rules to report
                yield from _report_gains(new, ("rules",), "now allows", _list_new_grants(old, new))


def _report_gains(
    subject: ClusterObject, path: FieldPath, verb: str, gains: set[str]
) -> Iterator[RawFinding]:
    if not gains:
        return

    # `join_names` shortens a long list, so the powerful gains go first.
    powerful = {gain for gain in gains if _POWERFUL_WORDS.intersection(gain.split())}
    ordered = sorted(powerful) + sorted(gains - powerful)
    names = join_names([f"`{gain}`" for gain in ordered])
    yield subject.report(Severity.NOTE, Check.MORE_PRIVILEGES, path, f"{subject} {verb} {names}")


def _list_pod_privileges(workload: ClusterObject) -> set[str]:
    """Return descriptions such as `hostPID`, `hostPath /` and `privileged in app`."""
    spec = get_map(workload.pod, "spec")
    privileges = {key for key in ("hostNetwork", "hostPID", "hostIPC") if spec.get(key) is True}
    host_paths = (get_field(volume, "hostPath", "path") for volume in get_maps(spec, "volumes"))
    privileges.update(f"hostPath {path}" for path in host_paths if path)

    for _, container in list_containers(workload.pod):
        context = get_map(container, "securityContext")
        flags = [key for key in ("privileged", "allowPrivilegeEscalation") if context.get(key)]
        capabilities = find_strings(get_field(context, "capabilities", "add"))
        privileges.update(f"{name} in {container.get('name')}" for name in (*flags, *capabilities))

        host_ports = (port.get("hostPort") for port in get_maps(container, "ports"))
        privileges.update(f"hostPort {port}" for port in host_ports if port)
    return privileges


def _list_webhooks(configuration: ClusterObject) -> set[str]:
    return {str(webhook.get("name")) for webhook in get_maps(configuration.value, "webhooks")}


def _find_powerful_role(state: ClusterState, binding: ClusterObject) -> Address | None:
    """Return the role in `roleRef`, or None if that is harmless, unknown or absent."""
    role_ref = get_map(binding.value, "roleRef")
    address = Address.to(
        str(role_ref.get("kind")), binding.identity.namespace, str(role_ref.get("name"))
    )
    if address.kind == "ClusterRole" and address.name in _POWERFUL_ROLES:
        return address

    role = state.find(address)
    if role and any(_POWERFUL_WORDS & {grant.verb, grant.resource} for grant in list_grants(role)):
        return address
    return None


def _list_subjects(binding: ClusterObject) -> set[str]:
    titles = set()
    for subject in get_maps(binding.value, "subjects"):
        fields = (subject.get(key) for key in ("kind", "namespace", "name"))
        titles.add("/".join(str(field) for field in fields if field))
    return titles


def _list_new_grants(old: ClusterObject, new: ClusterObject) -> set[str]:
    old_grants = set(list_grants(old))
    return {
        f"{grant.verb} {grant.resource}"
        for grant in list_grants(new)
        if not grant.is_covered_by(old_grants)
    }
