"""List the fields of well-known kinds that aren't secret, although a name suggests it.

An ExternalSecret's `secretKey` only names an entry of a Secret, but in another custom resource,
`secretKey` can be a real secret. So each field is listed with its API group, kind and path. Copies
of secrets and tokens with a known format are masked in these fields like anywhere else.
"""

from collections.abc import Mapping
from functools import lru_cache
from typing import Any, Final

from foretell.secrets.names import NameOverride, SecretNames
from foretell.secrets.sensitivity import SensitiveFlags, SpecialFlag, merge_flags
from foretell.text.nested import MISSING, find_by_pointer, replace_at


def _list_pod_fields(pod: str) -> tuple[str, ...]:
    lists = ("containers", "initContainers", "ephemeralContainers")
    return tuple(f"{pod}/spec/{name}/*/env/*/valueFrom/secretKeyRef/key" for name in lists)


def _list_external_secret_fields(spec: str) -> tuple[str, ...]:
    return f"{spec}/data/*/secretKey", f"{spec}/data/*/remoteRef/key"


_WORKLOADS: Final = (
    *(("apps", kind) for kind in ("Deployment", "StatefulSet", "DaemonSet", "ReplicaSet")),
    ("", "ReplicationController"),
    ("batch", "Job"),
    ("argoproj.io", "Rollout"),
)
_POINTERS: Final[Mapping[tuple[str, str], tuple[str, ...]]] = {
    **dict.fromkeys(_WORKLOADS, _list_pod_fields("/spec/template")),
    ("", "Pod"): _list_pod_fields(""),
    ("", "PodTemplate"): _list_pod_fields("/template"),
    ("batch", "CronJob"): _list_pod_fields("/spec/jobTemplate/spec/template"),
    ("external-secrets.io", "ExternalSecret"): _list_external_secret_fields("/spec"),
    ("external-secrets.io", "ClusterExternalSecret"): _list_external_secret_fields(
        "/spec/externalSecretSpec"
    ),
    ("cert-manager.io", "Certificate"): ("/spec/privateKey/encoding",),
}
"""JSON pointers by API group and kind. `*` stands for each item of a list."""


def make_public_field_flags(manifest: Mapping[str, Any], names: SecretNames) -> SensitiveFlags:
    """Return flags for an object's public fields, except for those that `maskNames` covers."""
    pointers = _get_pointers(manifest)
    return _make_flags(pointers, names) if pointers else None


def remove_public_fields(manifest: dict[str, Any]) -> dict[str, Any]:
    """Return an object without its public fields."""
    paths = [path for field in _get_pointers(manifest) for path in find_by_pointer(manifest, field)]
    return replace_at(manifest, dict.fromkeys(paths, MISSING)) if paths else manifest


def _get_pointers(manifest: Mapping[str, Any]) -> tuple[str, ...]:
    api_version, kind = manifest.get("apiVersion"), manifest.get("kind")
    if not (isinstance(api_version, str) and isinstance(kind, str)):
        return ()
    group, _, _ = api_version.rpartition("/")
    return _POINTERS.get((group, kind), ())


@lru_cache(maxsize=64)
def _make_flags(pointers: tuple[str, ...], names: SecretNames) -> SensitiveFlags:
    merged: SensitiveFlags = None
    for pointer in pointers:
        keys = pointer.split("/")[1:]
        if any(names.get_override(key) is NameOverride.MASK for key in keys):
            continue

        flags: SensitiveFlags = SpecialFlag.ORDINARY
        for key in reversed(keys):
            flags = {key: flags}
        merged = merge_flags(merged, flags)
    return merged
