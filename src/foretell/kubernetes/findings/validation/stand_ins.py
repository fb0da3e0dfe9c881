"""Prepare objects for an API server that isn't the real cluster's, and must not get secrets."""

import json
from base64 import b64encode
from collections.abc import Collection, Iterator
from ipaddress import ip_address
from typing import Any

from foretell.kubernetes.diff.identity import CRD, KubeObject, read_group_kind
from foretell.kubernetes.diff.secret_values import decode_secret_value
from foretell.kubernetes.findings.pods import POD_PATHS, is_unresolved
from foretell.kubernetes.findings.validation.dry_run import POLICY, SERVICE
from foretell.text.nested import FieldPath, get_at, get_field, get_map, get_maps, map_strings

_SECRET = ("", "Secret")
_CLUSTER_METADATA = {
    *("uid", "resourceVersion", "generation", "managedFields", "selfLink", "ownerReferences"),
    *("creationTimestamp", "deletionTimestamp", "deletionGracePeriodSeconds", "finalizers"),
}
_SCHEMA_VALUES = ("default", "enum", "example")


class StandIns:
    """Replaces values of one dry run. Equal values get equal stand-ins."""

    def __init__(self, placeholders: Collection[str], *, renames_namespaces: bool) -> None:
        self._placeholders, self._renames_namespaces = placeholders, renames_namespaces
        self._numbers: dict[object, int] = {}

    def prepare(self, value: KubeObject) -> KubeObject:
        """Return the object as it's sent."""
        metadata = {k: v for k, v in value["metadata"].items() if k not in _CLUSTER_METADATA}
        metadata.setdefault("name", f"{metadata.get('generateName')}"[:58] + "x7k2p")
        if self._renames_namespaces:
            metadata["namespace"] = f"namespace-{self._number(metadata.get('namespace'))}"
        value = {key: item for key, item in value.items() if key != "status"}
        value["metadata"] = metadata
        kind, spec = read_group_kind(value), get_map(value, "spec")
        if kind == _SECRET:
            for key in value.keys() & {"data", "stringData"}:
                value[key] = self._replace_secret(value[key])
        elif kind == SERVICE and spec:
            addresses = {key: spec[key] for key in ("clusterIP", "clusterIPs") if key in spec}
            value["spec"] = spec | map_strings(addresses, self._replace_address)
        elif kind in (CRD, POLICY) and spec:
            value["spec"] = _remove_texts(spec)
        return value

    def _number(self, value: object) -> int:
        return self._numbers.setdefault(value, len(self._numbers) + 2)

    def _replace_secret(self, value: Any) -> Any:
        """Keep only what Kubernetes validates: whether a value is base64, JSON or empty."""
        if isinstance(value, dict):
            return {key: self._replace_secret(item) for key, item in value.items()}
        if not value or not isinstance(value, str):
            return value and (1 if isinstance(value, int | float) else [1])
        content = decode_secret_value(value)
        is_unknown = _is_unknown(value, self._placeholders)
        if isinstance(content, str) and not is_unknown:
            return "not base64"
        text = str(self._number(value))
        is_json = is_unknown or _is_json_object(content)
        return b64encode((json.dumps({"value": text}) if is_json else text).encode()).decode()

    def _replace_address(self, text: str) -> str:
        """Move an IP address into the server's range for Services."""
        try:
            first = ip_address("10.0.0.0" if ip_address(text).version == 4 else "fd00::")
        except ValueError:
            return text
        return str(first + self._number(text))


def _is_json_object(content: bytes) -> bool:
    try:
        return isinstance(json.loads(content), dict)
    except (ValueError, RecursionError):
        return False


def _remove_texts(value: Any) -> Any:
    """Remove descriptions, which are slow, and message expressions, which could encode a secret."""
    if isinstance(value, list):
        return list(map(_remove_texts, value))
    if not isinstance(value, dict):
        return value
    return {
        key: item if key in _SCHEMA_VALUES else _remove_texts(item)
        for key, item in value.items()
        if not (key in ("description", "messageExpression") and isinstance(item, str))
    }


def _is_unknown(text: str, placeholders: Collection[str]) -> bool:
    """Return whether a text, or its content in base64, stands for another one."""
    content = decode_secret_value(text)
    texts = [text, content.decode(errors="replace")] if isinstance(content, bytes) else [text]
    return is_unresolved(texts) or any(word in item for word in placeholders for item in texts)


def find_unknown_values(
    value: Any, placeholders: Collection[str], path: FieldPath = ()
) -> Iterator[FieldPath]:
    """Yield the paths of the keys and values whose real text is unknown."""
    if isinstance(value, str) and _is_unknown(value, placeholders):
        yield path
    elif isinstance(value, dict | list):
        for key, item in value.items() if isinstance(value, dict) else enumerate(value):
            if is_unresolved(key):
                yield (*path, key)
            yield from find_unknown_values(item, placeholders, (*path, key))


def make_pod(workload: KubeObject) -> KubeObject | None:
    """Return a pod as the workload's controller creates it, or None if it creates none."""
    path = POD_PATHS.get(read_group_kind(workload))
    template = get_at(workload, path) if path else None
    is_idle = get_field(workload, "spec", "replicas") == 0 or get_field(workload, "spec", "suspend")
    if is_idle or not (spec := get_map(template, "spec")):
        return None
    names = [
        get_field(claim, "metadata", "name")
        for claim in get_maps(workload, "spec", "volumeClaimTemplates")
    ]
    volumes = [
        *({"name": name, "persistentVolumeClaim": {"claimName": "claim"}} for name in names),
        *(volume for volume in get_maps(spec, "volumes") if volume.get("name") not in names),
    ]
    metadata: KubeObject = {
        key: get_map(template, "metadata", key) for key in ("labels", "annotations")
    }
    metadata["name"] = str(workload["metadata"]["name"])[:58].rstrip(".-") + "-pod"
    metadata["namespace"] = workload["metadata"].get("namespace")
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": metadata,
        "spec": spec | {"volumes": volumes},
    }


def make_merge_patch(before: KubeObject, after: KubeObject) -> KubeObject:
    """Return a JSON merge patch (RFC 7386) with the effect of client-side apply."""
    patch: KubeObject = dict.fromkeys(before.keys() - after.keys())
    for key, item in after.items():
        old = before.get(key)
        is_map = isinstance(item, dict) and isinstance(old, dict)
        patch[key] = make_merge_patch(before[key], item) if is_map else item
    if get_field(patch, "strategy", "type") == "Recreate":
        # A strategic merge patch also clears the defaults of the other strategy.
        patch["strategy"] = {"rollingUpdate": None} | patch["strategy"]
    return patch
