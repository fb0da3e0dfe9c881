"""Recognize updates that an API server can't refuse, such as a Deployment's new image tag.

A plan with only such updates doesn't start the private server, which saves seconds. Add a case to
`_takes_any_word` only if it's certain: a wrong one hides a refusal.
"""

import re

from foretell.kubernetes.findings.cluster import Address, ClusterObject, ClusterState
from foretell.kubernetes.findings.validation.dry_run import POLICY_AND_BINDING
from foretell.text.nested import FieldPath, find_differences, get_at

POD_SECURITY_LABEL = "pod-security.kubernetes.io/enforce"
_WITH_MUTABLE_TEMPLATE = (
    ("apps", "Deployment"),
    ("apps", "StatefulSet"),
    ("apps", "DaemonSet"),
    ("batch", "CronJob"),
)
_HELM_RELEASE = ("helm.toolkit.fluxcd.io", "HelmRelease")
_WORD = re.compile(r"[!-~]{1,1000}")
"""Printable ASCII without spaces. The API server accepts any such word as an image."""


def is_harmless(old: ClusterObject | None, new: ClusterObject | None, known: ClusterState) -> bool:
    """Return whether only a workload's images change, or one-word values of a HelmRelease.

    If the `known` objects include an admission policy, nothing is harmless: it can read any field.
    """
    if old is None or new is None or known.list_kind(*POLICY_AND_BINDING):
        return False
    if new.pod and enforces_pod_security(known, new.identity.namespace):
        return False  # the running pods may be older than the restriction

    paths = list(find_differences(old.value, new.value))
    for path in paths:
        values = get_at(old.value, path), get_at(new.value, path)
        are_words = all(isinstance(value, str) and _WORD.fullmatch(value) for value in values)
        if not (are_words and _takes_any_word(new, path)):
            return False
    return bool(paths)


def enforces_pod_security(known: ClusterState, namespace: str) -> bool:
    """Return whether the manifests give a namespace a Pod Security level that can reject pods."""
    definition = known.find(Address("Namespace", "", namespace))
    level = definition.selectable_labels.get(POD_SECURITY_LABEL) if definition else None
    return level not in (None, "privileged")


def _takes_any_word(resource: ClusterObject, path: FieldPath) -> bool:
    if resource.identity.group_kind == _HELM_RELEASE:  # its values have no schema
        return path[:2] == ("spec", "values") and len(path) > 2
    match path:
        case (*pod_path, "spec", "containers" | "initContainers", int(), "image"):
            is_workload = resource.identity.group_kind in _WITH_MUTABLE_TEMPLATE
            return is_workload and tuple(pod_path) == resource.pod_path
        case _:
            return False
