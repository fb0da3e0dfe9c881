"""Read the values of Kubernetes Secrets."""

import base64
import binascii
import posixpath
import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from typing import Any

import yaml

from foretell.errors import InvalidRequest
from foretell.kubernetes.objects.identity import KubeObject
from foretell.secrets.masking import Secrets
from foretell.secrets.secret_manifests import find_vault_references, is_secret_manifest
from foretell.text.nested import MISSING, find_maps, find_strings, get_map, get_maps, replace_at
from foretell.text.yaml import LoadedDocument, ParsedDocument, load_documents

_SERVER_MASK = re.compile(r"\+{3,}")


def collect_secrets(text: str, secrets: Secrets, known: Mapping[str, Any] | None = None) -> None:
    """Add a render's secrets to `secrets`. Parse errors are ignored; `compare` reports them.

    `known` has the values of the documents that are already parsed, by their text.
    """
    cache = {key: [ParsedDocument(value, line=0)] for key, value in (known or {}).items()}
    with suppress(InvalidRequest):
        for document in load_documents(text, source="the render", cache=cache):
            secrets.collect(document.value)
            if overwritten := list_repeated_entries(document):
                secrets.collect(overwritten)


def make_nameless_secret(entries: Mapping[str, Any], field: str = "stringData") -> KubeObject:
    """Return a Secret that is never deployed, and only marks its values as secret."""
    return {"apiVersion": "v1", "kind": "Secret", "metadata": {}, field: dict(entries)}


def find_repeated_entries(text: str) -> list[KubeObject]:
    """Apply `list_repeated_entries` to a YAML stream. Invalid YAML has none."""
    if "Secret" not in text:
        return []
    with suppress(InvalidRequest):
        documents = load_documents(text, source="")
        return [secret for document in documents for secret in list_repeated_entries(document)]
    return []


def list_repeated_entries(document: LoadedDocument) -> list[KubeObject]:
    """If a Secret repeats a key, return a nameless Secret for each entry as it's written.

    Parsing keeps only the last value of a key, but copies of the others must be masked too.
    """
    if not (document.duplicate_keys and any(map(is_secret_manifest, find_maps(document.value)))):
        return []
    try:
        root = yaml.compose(document.text, Loader=yaml.CBaseLoader)
    except yaml.YAMLError:  # several JSON documents
        return []

    items = (item for _, node in _list_pairs(root, "items") for item in node.value)
    secrets: list[KubeObject] = []
    for manifest in (root, *items):
        if any(kind.value == "Secret" for _, kind in _list_pairs(manifest, "kind")):
            for field, entries in _list_pairs(manifest, "data", "stringData"):
                secrets += (
                    make_nameless_secret({key: value.value}, field)
                    for key, value in _list_pairs(entries)
                    if isinstance(value, yaml.ScalarNode)
                )
    return secrets


def _list_pairs(node: object, *keys: str) -> Iterator[tuple[str, yaml.Node]]:
    """Yield the entries of a YAML mapping, including repeated ones. `keys` selects some of them."""
    for key, value in node.value if isinstance(node, yaml.MappingNode) else ():
        if not keys or key.value in keys:
            yield key.value, value


def list_secret_generators(document: Mapping[str, Any]) -> Iterable[Mapping[str, Any]]:
    """Return the generators of a kustomization, or of the config of a built-in plug-in."""
    is_plugin_config = document.get("kind") == "SecretGenerator"
    return [document] if is_plugin_config else get_maps(document, "secretGenerator")


def generate_secret(generator: Mapping[str, Any], read: Callable[[str], str]) -> KubeObject:
    """Return a nameless Secret with the values of one `secretGenerator` entry.

    Mirrors `Load` in api/kv/kv.go (Kustomize 5.8.1), but neither trims nor validates the keys.
    """
    data = {}
    for file_name in find_strings([generator.get("envs"), generator.get("env")]):
        for line in read(file_name).splitlines():
            if not line.lstrip().startswith("#"):
                key, _, value = line.partition("=")
                data[key] = value

    for literal in find_strings(generator.get("literals")):
        key, _, value = literal.partition("=")
        is_quoted = value.startswith(('"', "'")) and value[0] == value[-1]
        data[key] = value[1:-1] if is_quoted else value

    for entry in find_strings(generator.get("files")):  # `FILE` or `KEY=FILE`
        key, _, file_name = entry.rpartition("=")
        data[key or posixpath.basename(file_name)] = read(file_name)
    return make_nameless_secret(data)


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


def decode_vault_references(manifest: KubeObject | None) -> KubeObject | None:
    """Move a Secret's base64 references to `stringData`, where they mean the same and are legible.

    >>> decode_vault_references({"kind": "Secret", "data": {"a": "PHBhdGg6a3YvZGIjcHc+"}})
    {'kind': 'Secret', 'stringData': {'a': '<path:kv/db#pw>'}}
    """
    if manifest is None or not is_secret_manifest(manifest) or "stringData" in manifest:
        return manifest
    data = get_map(manifest, "data")
    references = find_vault_references(manifest, "data")
    decoded = {key: text for key, text in references.items() if text != data[key]}
    if not decoded:
        return manifest

    others = {key: value for key, value in data.items() if key not in decoded}
    rest: KubeObject = replace_at(manifest, {("data",): others or MISSING})
    return rest | {"stringData": decoded}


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
    except binascii.Error, ValueError:
        return value
