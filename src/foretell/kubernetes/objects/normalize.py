"""Convert equivalent manifests to the same form before they're compared.

This removes only Argo CD's tracking annotations and empty metadata. Hiding any other difference
takes an ignore rule, and the report counts the changes that such rules hide.
"""

import re
from collections.abc import Iterable

from foretell.kubernetes.objects.identity import Identity, KubeObject
from foretell.kubernetes.objects.manifests import Manifest
from foretell.kubernetes.objects.secret_values import normalize_secret
from foretell.secrets.secret_manifests import is_secret_manifest

_TRACKING_ID = "argocd.argoproj.io/tracking-id"
_TRACKING_ID_FORMAT = re.compile(r"[^:]+:[^:/]*/[^:/]+:[^:/]*/.*")
"""Matches `app:group/Kind:namespace/name`.

Mirrors `BuildAppInstanceValue` in util/argo/resource_tracking.go (Argo CD 3.5.13).
"""
_INSTALLATION_ID = "argocd.argoproj.io/installation-id"


class Normalizer:
    """Normalizes manifests and caches the results.

    Renders share one dict for an unchanged manifest. The cache preserves that, so later steps can
    skip the object with an `is` check.
    """

    def __init__(self) -> None:
        # An entry holds the input as well as the result, so Python can't reuse the input's id.
        self._cache: dict[tuple[int, str], tuple[KubeObject, KubeObject]] = {}

    def normalize_all(self, manifests: Iterable[Manifest]) -> list[tuple[Identity, KubeObject]]:
        """Return each normalized object with its identity."""
        return [(manifest.identity, self.normalize(manifest)) for manifest in manifests]

    def normalize(self, manifest: Manifest) -> KubeObject:
        """Return the object with its namespace set, and no tracking annotations or empty metadata.

        In a Secret, `stringData` is merged into `data`.
        """
        key = (id(manifest.value), manifest.identity.namespace)
        if key not in self._cache:
            self._cache[key] = (manifest.value, self._normalize(manifest))
        _, normalized = self._cache[key]
        return normalized

    def _normalize(self, manifest: Manifest) -> KubeObject:
        metadata = dict(manifest.value["metadata"])
        if isinstance(annotations := metadata.get("annotations"), dict):
            metadata["annotations"] = {
                key: text
                for key, text in annotations.items()
                if not _is_tracking_annotation(key, text)
            }
        if manifest.identity.namespace:
            metadata["namespace"] = manifest.identity.namespace
        value = remove_empty_metadata(manifest.value | {"metadata": metadata})
        return normalize_secret(value) if is_secret_manifest(value) else value


def _is_tracking_annotation(annotation: str, text: object) -> bool:
    """Return whether Argo CD wrote the annotation to find its objects."""
    if annotation == _TRACKING_ID:
        return isinstance(text, str) and _TRACKING_ID_FORMAT.fullmatch(text) is not None
    return annotation == _INSTALLATION_ID


def remove_empty_metadata(manifest: KubeObject) -> KubeObject:
    """Remove metadata that the API server doesn't store, including in pod and Job templates.

    Some manifest generators write `creationTimestamp: null` and `labels: {}`.
    """
    result = dict(manifest)
    metadata = manifest.get("metadata")
    if isinstance(metadata, dict):
        result["metadata"] = {
            key: value for key, value in metadata.items() if value not in (None, "", {}, [])
        }
        if not result["metadata"]:
            del result["metadata"]

    spec = manifest.get("spec")
    if isinstance(spec, dict):
        templates = {
            name: remove_empty_metadata(spec[name])
            for name in ("template", "jobTemplate")
            if isinstance(spec.get(name), dict)
        }
        result["spec"] = spec | templates
    return result
