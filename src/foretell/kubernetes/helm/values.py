"""Parse, merge and limit Helm values."""

import json
import re
from collections.abc import Sequence
from typing import Any

from foretell.errors import AgentRejected, AmbiguousYaml, InvalidRequest, NotRenderable
from foretell.prose import compose
from foretell.reasons import Reason
from foretell.text.yaml import LoadedDocument, load_documents, load_plain_values

MAX_VALUES_BYTES = 5 * 1024 * 1024
"""Size limit for a values file. Helm has the same limit for each file of a chart."""
_MAX_VALUES = 200_000


def merge_values(base: dict[str, Any], override: dict[str, Any]) -> dict[str, Any]:
    """Merge maps at any depth.

    Unlike `merge_config`, keep null values: helm must receive them to remove a chart's defaults.
    Mirrors `mergeMaps` in pkg/cli/values/options.go (Helm 3.19.0).

    >>> merge_values({"image": {"name": "web", "tag": "1"}}, {"image": {"tag": None}})
    {'image': {'name': 'web', 'tag': None}}
    """
    merged = dict(base)
    for key, value in override.items():
        existing = merged.get(key)
        if isinstance(existing, dict) and isinstance(value, dict):
            merged[key] = merge_values(existing, value)
        else:
            merged[key] = value
    return merged


def nest_value(keys: Sequence[str], value: object) -> dict[str, Any]:
    """Return values that set only one path.

    >>> nest_value(["image", "tag"], "1.0")
    {'image': {'tag': '1.0'}}
    """
    first, *rest = keys
    return {first: nest_value(rest, value) if rest else value}


def encode_values(values: dict[str, Any]) -> bytes:
    """Return JSON that helm's YAML parser reads as the same values.

    That parser refuses the surrogate pair with which JSON escapes an emoji, so characters above
    U+FFFF stay literal. Others need the escape: a literal U+0085 is a line break in YAML.
    """
    text = json.dumps(values, ensure_ascii=False)
    escaped = re.sub(r"[\x7f-\uffff]", lambda match: f"\\u{ord(match[0]):04x}", text)
    # Helm 4.2.0 silently drops an unterminated last line whose length is a multiple of 4096 bytes.
    return f"{escaped}\n".encode()


def parse_single_map(text: str | bytes, source: str) -> dict[str, Any]:
    """Parse YAML that is empty or one map. Raises AgentRejected, naming the text as `source`."""
    documents = _load_maps(text, source)
    if len(documents) > 1:
        raise AgentRejected(f"{source} is invalid: expected one map")
    return dict(documents[0].value) if documents else {}


def _load_maps(text: str | bytes, source: str) -> list[LoadedDocument]:
    try:
        documents = load_plain_values(text, source=source)
    except InvalidRequest as error:
        raise AgentRejected(str(error)) from error
    if not all(isinstance(document.value, dict) for document in documents):
        raise AgentRejected(f"{source} is invalid: expected one map")
    return documents


def parse_values(text: str | bytes, source: str) -> dict[str, Any]:
    """Parse a values file. Helm 3 reads its first document, and Helm 4 merges all of them.

    Source: `LoadValues` in pkg/chart/v2/loader/load.go (Helm 4.3.3).

    Raises:
        AgentRejected: It's invalid, or has anything but maps.
        AmbiguousYaml: Helm 3 and Helm 4 would read different values.
    """
    documents = _load_maps(text, source)
    values: dict[str, Any] = documents[0].value if documents else {}
    for document in documents[1:]:
        if encode_values(merge_values(values, document.value)) != encode_values(values):
            raise AmbiguousYaml(
                compose(
                    t"{source}, line {document.line}: Helm 4 merges this document, and Helm 3 "
                    t"ignores it"
                ).advise(t"Remove the `---` before it")
            )
    return values


def check_value_count(values: dict[str, Any], source: str) -> None:
    """Raise NotRenderable for too many values: merging them would block the worker."""
    pending: list[Any] = [values]
    for _ in range(_MAX_VALUES + 1):
        value = pending.pop()
        if isinstance(value, dict | list):
            pending.extend(value.values() if isinstance(value, dict) else value)
        if not pending:
            return
    raise NotRenderable(
        f"{source} has more than {_MAX_VALUES:,} values, which is Foretell's limit: "
        "move large data into a file of the chart",
        Reason.LIMIT,
    )


def list_repeated_keys(content: bytes) -> tuple[str, ...]:
    """Return the path of each duplicate key in a valid values file, such as `image.tag`."""
    documents = load_documents(content, source="the values")
    return tuple(key.path for document in documents for key in document.duplicate_keys)
