"""Changes that give an application more access."""

from typing import Any

import pytest

from foretell.kubernetes.objects.identity import KubeObject
from tests.support.kubernetes.findings import find, make, workload

RBAC = "rbac.authorization.k8s.io/v1"


def role(verbs: str, resources: str, **rule: Any) -> KubeObject:
    rule = {"apiGroups": [""], "verbs": verbs.split(), "resources": resources.split()} | rule
    return make(f"{RBAC}/ClusterRole", "bot", rules=[rule])


def binding(name: str, *groups: str) -> KubeObject:
    subjects = [{"kind": "Group", "name": group} for group in groups]
    reference = {"kind": "ClusterRole", "name": name}
    return make(f"{RBAC}/ClusterRoleBinding", "b", roleRef=reference, subjects=subjects)


def webhooks(*names: str) -> KubeObject:
    kind = "admissionregistration.k8s.io/v1/MutatingWebhookConfiguration"
    return make(kind, "w", webhooks=[{"name": name} for name in names])


HOST = {"hostPID": True, "volumes": [{"name": "a", "hostPath": {"path": "/"}}]}


@pytest.mark.parametrize(
    ("before", "after", "message"),
    [
        (
            [role("get", "pods")],
            [role("get", "nodes pods secrets")],
            "`get secrets`, `get nodes`",
        ),
        ([role("get", "pods", resourceNames=["a"])], [role("get", "pods")], "allows `get pods`"),
        ([role("*", "pods")], [role("get list", "pods", resourceNames=["a"])], ""),
        ([], [role("get", "*", apiGroups=["apps"])], "`get *` in the API group `apps`"),
        (
            [],
            [role("get", "* secrets", apiGroups=["a.io", "b.io", ""])],
            "`get secrets`, `get *` in the API group `a.io` and 3 more",
        ),
        (
            [],
            [role("* get", "* secrets", apiGroups=["", "a.io"])],
            "`* *` in the API group `a.io`, `* secrets` and 5 more",
        ),
        ([], [role("get", "*", apiGroups=["*"])], "`get *` in all API groups"),
        ([], [role("get", "secrets", resourceNames=["a"])], "`get secrets` named `a`"),
        (
            [role("get", "", nonResourceURLs=["*"])],
            [role("get", "*", nonResourceURLs=["/metrics"])],
            "allows `get *` in the core API group",
        ),
        ([], [binding("edit", "a") | {"kind": "RoleBinding"}], "in its namespace to `Group/a`"),
        ([], [binding("cluster-admin", "a")], "grants ClusterRole/cluster-admin to `Group/a`"),
        ([binding("view", "a")], [binding("edit", "a")], "grants ClusterRole/edit to `Group/a`"),
        (
            [role("get", "secrets"), binding("bot", "a")],
            [role("get", "secrets"), binding("bot", "a", "b")],
            "grants ClusterRole/bot to `Group/b`",
        ),
        ([role("get", "pods")], [role("get", "pods"), binding("bot", "a")], ""),
        ([workload()], [workload(pod=HOST)], "now has `hostPID`, `hostPath /`"),
        ([workload(pod=HOST)], [workload(pod=HOST, replicas=2)], ""),
        (
            [],
            [workload(container={"securityContext": {"privileged": True}})],
            "now has `privileged` in the container `app`",
        ),
        ([webhooks("a")], [webhooks("a", "b")], "adds the admission webhook `b`"),
    ],
)
def test_only_new_access_is_reported(before: list[Any], after: list[Any], message: str) -> None:
    findings = [item for item in find(before, after) if item.check == "more-privileges"]
    assert [item.message.endswith(message) for item in findings] == [True] * bool(message)
    assert all(item.severity == "note" for item in findings)
