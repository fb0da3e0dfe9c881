"""Recognize custom kinds, and the charts that install their CRDs, by their API group."""

from foretell.kubernetes.findings.cluster import ClusterObject
from foretell.kubernetes.objects.identity import GroupKind

_ADD_ONS = ("gateway.", "snapshot.", "autoscaling.", "externaldns.")
"""Prefixes of the `*.k8s.io` API groups that aren't built into Kubernetes."""
_CHART_NAMES = {"coreos": "prometheus", "cnpg": "cloudnative", "bitnami": "sealed"}
"""Maps a word in an API group to the word in its chart's name, where the two differ."""


def is_gitops_object(resource: ClusterObject) -> bool:
    """Return whether this is any Flux object, or an Argo CD Application or ApplicationSet."""
    group, kind = resource.identity.group_kind
    return "fluxcd" in group or (group == "argoproj.io" and kind.startswith("Application"))


def is_built_in_group(group: str) -> bool:
    """Return whether an API group may be a part of Kubernetes itself."""
    return "." not in group or (group.endswith(".k8s.io") and not group.startswith(_ADD_ONS))


def needs_crd(kind: GroupKind) -> bool:
    """Return whether a plan needs a kind's CRD. Foretell reads Flux's and Argo CD's without one."""
    group, name = kind
    is_argo = group == "argoproj.io" and name.startswith("App")
    return not (is_built_in_group(group) or is_argo or "fluxcd" in group)


def guess_chart_names(group: str) -> list[str]:
    """Return words that may be in the name of the chart which installs an API group's CRDs.

    >>> guess_chart_names("monitoring.coreos.com")
    ['monitoring', 'prometheus']
    """
    words = [word for word in group.split(".")[:-1] if word not in ("k8s", "x-k8s")]
    return [_CHART_NAMES.get(word, word) for word in words]
