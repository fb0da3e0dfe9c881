"""Recognize Argo CD's objects and files cheaply. Other plans then never load its package."""

from foretell.kubernetes.sources.objects import RenderedObject
from foretell.kubernetes.sources.specs import ArgoCluster
from foretell.model.inputs.inventory import CLUSTER_LABEL

LOCAL_CLUSTER = ArgoCluster("in-cluster", "https://kubernetes.default.svc")
MANIFEST_SUFFIXES = (".yaml", ".yml", ".json", ".jsonnet")
"""The files that Argo CD reads from a directory. Flux reads a subset of them."""


def may_define_cluster(manifest: RenderedObject) -> bool:
    """Check cheaply for a cluster Secret, or for an object such as its ExternalSecret."""
    return manifest.kind.endswith("Secret") and f"{CLUSTER_LABEL}: cluster\n" in manifest.text


def may_use_clusters(manifest: RenderedObject) -> bool:
    """Check cheaply, without parsing, for an ApplicationSet with a `clusters` generator."""
    return manifest.kind == "ApplicationSet" and " clusters:" in manifest.text


def is_settings_map(manifest: RenderedObject) -> bool:
    return (manifest.kind, manifest.name) == ("ConfigMap", "argocd-cm")
