"""Recognize Kubernetes Secrets, and mark which of their fields are sensitive."""

import base64
from collections.abc import Mapping
from contextlib import suppress
from typing import Any, Final

from foretell.model.inputs.inventory import CLUSTER_LABEL
from foretell.secrets.references import is_vault_reference
from foretell.secrets.sensitivity import SensitiveFlags, SpecialFlag
from foretell.text.nested import get_field, get_map

_READABLE_SECRET_FIELDS: Final = frozenset({"apiVersion", "kind", "type", "immutable"})
_METADATA_FIELDS: Final = """
    name namespace generateName labels annotations finalizers ownerReferences managedFields uid
    resourceVersion generation selfLink creationTimestamp deletionTimestamp
    deletionGracePeriodSeconds
"""


def is_secret_manifest(value: Any) -> bool:
    """Return whether this is a Kubernetes Secret in any API group, and not a reference to one."""
    return (
        isinstance(value, Mapping)
        and _get_kind(value) == "secret"
        and any(key.lower() in ("metadata", "data", "stringdata") for key in value)
    )


def make_manifest_flags(manifest: Mapping[str, Any]) -> SensitiveFlags:
    """Return which fields of a Secret or SecretList are sensitive, or None for other objects."""
    if _get_kind(manifest) == "secretlist":
        return {"items": _make_secret_flags(manifest.get("items"))}
    return _make_secret_flags(manifest) if is_secret_manifest(manifest) else None


def find_vault_references(secret: Mapping[str, Any], field: str) -> dict[str, str]:
    """Return the entries of `data` or `stringData` that only refer to a value in a vault.

    argocd-vault-plugin also replaces a reference in base64, which is returned decoded.
    """
    annotations = get_map(secret, "metadata", "annotations")
    is_ignored = str(annotations.get("avp.kubernetes.io/ignore", "false")).lower() != "false"
    has_path = "avp.kubernetes.io/path" in annotations and not is_ignored

    references = {}
    for key, value in get_map(secret, field).items():
        if isinstance(value, str):
            text = value
            with suppress(ValueError):
                text = base64.b64decode(value, validate=True).decode()
            if is_vault_reference(text, has_default_path=has_path):
                references[key] = text
    return references


def _make_secret_flags(secret: Any) -> SensitiveFlags:
    """Return flags for a Secret's data and for its unknown fields, which may be misplaced data."""
    if isinstance(secret, list):
        return [_make_secret_flags(element) for element in secret]
    if not isinstance(secret, Mapping):
        return SpecialFlag.INSIDE_SECRET

    flags: dict[str, SensitiveFlags] = dict.fromkeys(
        secret.keys() - _READABLE_SECRET_FIELDS, SpecialFlag.INSIDE_SECRET
    )
    for key in ("data", "stringData"):
        if isinstance(secret.get(key), dict):
            flags[key] = _make_data_flags(secret, key)
    if isinstance(secret.get("metadata"), dict):
        flags["metadata"] = _make_metadata_flags(secret["metadata"])
    return flags


def _make_data_flags(secret: Mapping[str, Any], field: str) -> SensitiveFlags:
    """Mark each entry separately, so that the keys stay readable."""
    entries = secret[field]
    flags: dict[str, SensitiveFlags] = dict.fromkeys(entries, True)
    if get_field(secret, "metadata", "labels", CLUSTER_LABEL) == "cluster":
        # Argo CD copies a cluster's name and project into Applications. With this weaker marker,
        # the copies stay readable.
        flags |= dict.fromkeys(entries.keys() & {"name", "project"}, SpecialFlag.INSIDE_SECRET)
    return flags | dict.fromkeys(find_vault_references(secret, field), SpecialFlag.ORDINARY)


def _make_metadata_flags(metadata: dict[str, Any]) -> SensitiveFlags:
    unknown = metadata.keys() - _METADATA_FIELDS.split()
    malformed = {key for key in ("labels", "annotations") if isinstance(metadata.get(key), list)}
    return dict.fromkeys(unknown | malformed, SpecialFlag.INSIDE_SECRET)


def _get_kind(manifest: Mapping[str, Any]) -> str:
    kind = manifest.get("kind")
    return kind.strip().lower() if isinstance(kind, str) else ""
