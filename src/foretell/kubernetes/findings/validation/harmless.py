"""The updates that an API server accepts if it has accepted the old object, and has no policy.

A plan with only such updates doesn't start one. Keep it short: a wrong entry hides a refusal.
"""

import re

from foretell.kubernetes.findings.cluster import ClusterObject, ClusterState
from foretell.kubernetes.findings.validation.trial import POLICIES
from foretell.text.nested import FieldPath, find_differences, get_at

_WITH_MUTABLE_TEMPLATE = (
    ("apps", "Deployment"),
    ("apps", "StatefulSet"),
    ("apps", "DaemonSet"),
    ("batch", "CronJob"),
)
_HELM_RELEASE = ("helm.toolkit.fluxcd.io", "HelmRelease")
_WORD = re.compile(r"[!-~]{1,1000}")
"""Of an image, Kubernetes asks only that it isn't empty, and has no space around it."""


def is_harmless(old: ClusterObject | None, new: ClusterObject | None, known: ClusterState) -> bool:
    """Return whether only the images of a workload change, or words in a HelmRelease's values."""
    if old is None or new is None or known.list_kind(*POLICIES):
        return False
    paths = list(find_differences(old.value, new.value))
    for path in paths:
        values = get_at(old.value, path), get_at(new.value, path)
        are_words = all(isinstance(value, str) and _WORD.fullmatch(value) for value in values)
        if not (are_words and _takes_any_word(new, path)):
            return False
    return bool(paths)


def _takes_any_word(item: ClusterObject, path: FieldPath) -> bool:
    if item.identity.group_kind == _HELM_RELEASE:  # its values have no schema
        return path[:2] == ("spec", "values") and len(path) > 2
    match path:
        case (*pod, "spec", "containers" | "initContainers", int(), "image"):
            is_workload = item.identity.group_kind in _WITH_MUTABLE_TEMPLATE
            return is_workload and tuple(pod) == item.pod_path
        case _:
            return False
