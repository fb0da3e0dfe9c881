"""Checks for roles, bindings, pods and webhooks that may do more than before.

Sources: the Kubernetes docs, "RBAC Good Practices" and "Pod Security Standards".
"""

from collections.abc import Iterator
from itertools import product

from foretell.kubernetes.findings.cluster import Address, ClusterObject, RawFinding, Transition
from foretell.kubernetes.findings.permissions import list_grants
from foretell.kubernetes.findings.pods import list_containers
from foretell.model.finding import Check, Severity
from foretell.text.nested import find_strings, get_field, get_map, get_maps
from foretell.text.wording import join_names

_POWERFUL_ROLES = ("cluster-admin", "admin", "edit")
_POWERFUL_WORDS = frozenset({"*", "secrets", "pods/exec", "bind", "escalate", "impersonate"})


def check_new_privileges(cluster: Transition) -> Iterator[RawFinding]:
    """Find changed objects that gain access."""
    for change in cluster.changes:
        if (item := change.after) is None:
            continue
        old = change.before or ClusterObject(item.identity, {})
        if item.pod:
            path, text, gains = item.pod_path, "now has", _list_access(item) - _list_access(old)
        elif item.identity.kind.endswith("WebhookConfiguration"):
            gains = _list_webhooks(item) - _list_webhooks(old)
            path, text = ("webhooks",), "adds the admission webhook"
        elif item.identity.group != "rbac.authorization.k8s.io":
            continue
        elif role := _find_powerful_role(cluster, item):
            path, text, gains = ("subjects",), f"grants {role} to", _find_subjects(old, item)
        else:
            path, text, gains = ("rules",), "now allows", _find_grants(old, item)
        if gains:
            worst_first = sorted(gains, key=lambda x: (_POWERFUL_WORDS.isdisjoint(x.split()), x))
            names = join_names([f"`{name}`" for name in worst_first])
            yield item.report(Severity.NOTE, Check.MORE_PRIVILEGES, path, f"{item} {text} {names}")


def _list_access(workload: ClusterObject) -> set[str]:
    spec = get_map(workload.pod, "spec")
    access = {key for key in ("hostNetwork", "hostPID", "hostIPC") if spec.get(key) is True}
    volumes = (get_field(item, "hostPath", "path") for item in get_maps(spec, "volumes"))
    access.update(f"hostPath {path}" for path in volumes if path)
    for _, container in list_containers(workload.pod):
        context, name = get_map(container, "securityContext"), container.get("name")
        keys = [key for key in ("privileged", "allowPrivilegeEscalation") if context.get(key)]
        keys += find_strings(get_field(context, "capabilities", "add"))
        access.update(f"{key} in {name}" for key in keys)
        ports = (port.get("hostPort") for port in get_maps(container, "ports"))
        access.update(f"hostPort {port}" for port in ports if port)
    return access


def _list_webhooks(item: ClusterObject) -> set[str]:
    return {str(webhook.get("name")) for webhook in get_maps(item.value, "webhooks")}


def _find_powerful_role(cluster: Transition, binding: ClusterObject) -> Address | None:
    reference = get_map(binding.value, "roleRef")
    kind, name = str(reference.get("kind")), str(reference.get("name"))
    address = Address.to(kind, binding.identity.namespace, name)
    grants = list_grants(role) if (role := cluster.after.find(address)) else ()
    is_built_in = kind == "ClusterRole" and name in _POWERFUL_ROLES
    return address if is_built_in or any(_POWERFUL_WORDS & {*x[:2]} for x in grants) else None


def _find_subjects(old: ClusterObject, new: ClusterObject) -> set[str]:
    before, after = (
        {
            "/".join(str(subject[key]) for key in ("kind", "namespace", "name") if subject.get(key))
            for subject in get_maps(item.value, "subjects")
        }
        for item in (old, new)
    )
    return after - before if old.value.get("roleRef") == new.value.get("roleRef") else after


def _find_grants(old: ClusterObject, new: ClusterObject) -> set[str]:
    before = set(list_grants(old))
    return {
        f"{grant[0]} {grant[1]}"
        for grant in list_grants(new)
        if before.isdisjoint(product(*((part, "*") for part in grant)))
    }
