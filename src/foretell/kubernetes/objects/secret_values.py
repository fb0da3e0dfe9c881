"""Read the values of Kubernetes Secrets."""

import base64
import binascii
import re
from collections.abc import Mapping
from contextlib import suppress
from typing import Any

from foretell.errors import InvalidRequest
from foretell.kubernetes.objects.identity import KubeObject
from foretell.secrets.masking import Secrets
from foretell.secrets.secret_manifests import is_secret_manifest
from foretell.text.nested import get_map
from foretell.text.yaml import ParsedDocument, load_documents

_SERVER_MASK = re.compile(r"\+{3,}")


def collect_secrets(text: str, secrets: Secrets, known: Mapping[str, Any] | None = None) -> None:
    """Add a render's secrets to `secrets`. Parse errors are ignored; `compare` reports them.

    `known` has the values of the documents that are already parsed, by their text.
    """
    cache = {key: [ParsedDocument(value, line=0)] for key, value in (known or {}).items()}
    with suppress(InvalidRequest):
        for document in load_documents(text, source="the render", cache=cache):
            secrets.collect(document.value)


def normalize_secret(secret: KubeObject) -> KubeObject:
    """Merge `stringData` into `data`, and remove white space in base64.

    Mirrors `Convert_v1_Secret_To_core_Secret` in pkg/apis/core/v1/conversion.go (Kubernetes
    1.34.3). Malformed values are kept as they are.

    >>> normalize_secret({"data": {"a": "b2xk"}, "stringData": {"a": "new"}})
    {'data': {'a': 'bmV3'}}
    """
    string_data = secret.get("stringData")
    data = secret.get("data")
    if not isinstance(string_data, dict | None) or not isinstance(data, dict | None):
        return secret

    merged = {}
    for key, value in (data or {}).items():
        is_base64 = isinstance(decode_secret_value(value), bytes)
        merged[key] = "".join(value.split()) if is_base64 else value
    for key, value in (string_data or {}).items():
        merged[key] = base64.b64encode(value.encode()).decode() if isinstance(value, str) else value

    normalized = {key: value for key, value in secret.items() if key != "stringData"}
    if merged:
        normalized["data"] = merged
    return normalized


def list_hidden_keys(manifest: KubeObject) -> tuple[str, ...]:
    """Return a Secret's keys whose value is `+++`, as in responses from Argo CD's API."""
    data = get_map(manifest, "data") if is_secret_manifest(manifest) else {}
    return tuple(key for key, value in data.items() if _SERVER_MASK.fullmatch(str(value)))


def decode_secret_value(value: Any) -> Any:
    """Decode a value under `data` to bytes. Return it unchanged if it isn't base64."""
    if not isinstance(value, str):
        return value
    try:
        return base64.b64decode("".join(value.split()), validate=True)
    except (binascii.Error, ValueError):
        return value
