"""Read the values of Kubernetes Secrets."""

import base64
import binascii
import re
from collections.abc import Mapping
from contextlib import suppress
from typing import Any

from foretell.errors import InvalidRequest
from foretell.kubernetes.diff.identity import KubeObject
from foretell.secrets.masking import Secrets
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
    """Merge `stringData` into `data` as the API server does, and remove line breaks in base64."""
    string_data, data = secret.get("stringData"), secret.get("data")
    if not isinstance(string_data, dict | None) or not isinstance(data, dict | None):
        return secret
    stripped = {
        key: "".join(item.split()) if isinstance(decode_secret_value(item), bytes) else item
        for key, item in (data or {}).items()
    }
    encoded = {
        key: base64.b64encode(item.encode()).decode() if isinstance(item, str) else item
        for key, item in (string_data or {}).items()
    }
    merged = {key: item for key, item in secret.items() if key != "stringData"}
    return {**merged, "data": stripped | encoded} if stripped or encoded else merged


def is_redacted_by_server(secret: KubeObject) -> bool:
    """Return whether the values are masked with `+++`, as in responses from Argo CD's API."""
    values = get_map(secret, "data").values()
    return any(isinstance(item, str) and _SERVER_MASK.fullmatch(item) for item in values)


def decode_secret_value(value: Any) -> Any:
    """Decode a value under `data` to bytes. Return it unchanged if it isn't base64."""
    if not isinstance(value, str):
        return value
    try:
        return base64.b64decode("".join(value.split()), validate=True)
    except (binascii.Error, ValueError):
        return value
