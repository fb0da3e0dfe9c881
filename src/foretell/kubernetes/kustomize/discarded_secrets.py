"""Find the values of Secrets that are in the input of kustomize, but not in its output.

An overlay can replace a password of its base with a patch or a generator, or delete the Secret. The
old password is still secret, and a ConfigMap may have a copy that must be masked.
"""

import posixpath
import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from foretell.errors import InvalidRequest
from foretell.kubernetes.objects.identity import KubeObject
from foretell.kubernetes.objects.secret_values import (
    find_repeated_entries,
    generate_secret,
    list_secret_generators,
    make_nameless_secret,
    normalize_secret,
)
from foretell.secrets.secret_manifests import is_secret_manifest
from foretell.text.decoding import decode_for_search
from foretell.text.nested import get_field, get_map, get_maps
from foretell.text.yaml import load_documents

_DEFINES_SECRET = re.compile(r"""kind\\?["']?: *+\\?["']?Secret\b|[sS]ecretGenerator""")
_DOCUMENT_START = re.compile(r"\n(?=---\s)")
_DATA_FIELDS = ("data", "stringData")


def may_define_secret(content: bytes) -> bool:
    """Quickly check whether a file may have a Secret, its generator or a patch for one."""
    text = decode_for_search(content)
    # Each match has this substring, which is much faster to search for.
    return "ecret" in text and _DEFINES_SECRET.search(text) is not None


def list_discarded_secrets(files: Mapping[str, bytes], rendered: Sequence[Any]) -> list[KubeObject]:
    """Return a nameless Secret for each entry in a build's files that no `rendered` Secret has."""
    seen = {entry for secret in rendered for entry in _list_entries(secret)}
    discarded = []
    for path in files:
        for secret in _list_secrets(files, path):
            for key, value in _list_entries(secret):
                if (key, value) not in seen:
                    seen.add((key, value))
                    discarded.append(make_nameless_secret({key: value}, "data"))
    return discarded


def _list_entries(secret: KubeObject) -> Iterator[tuple[str, str]]:
    """Yield the keys and base64 values, even of a key that both `data` and `stringData` have."""
    for field in _DATA_FIELDS:
        for key, value in get_map(normalize_secret({field: secret.get(field)}), "data").items():
            if isinstance(value, str):
                yield key, value


def _list_secrets(files: Mapping[str, bytes], path: str) -> Iterator[KubeObject]:
    def read(name: str) -> str:
        content = files.get(posixpath.join(posixpath.dirname(path), name), b"")
        return decode_for_search(content)

    # A bundle of CRDs is slow to parse, so skip the documents without a Secret.
    texts = _DOCUMENT_START.split(decode_for_search(files[path]))
    for text in filter(_DEFINES_SECRET.search, texts):
        yield from find_repeated_entries(text)
        for document in _parse(text):
            if not isinstance(document, dict):
                continue
            yield from filter(is_secret_manifest, (document, *get_maps(document, "items")))
            for generator in list_secret_generators(document):
                yield generate_secret(generator, read)
            for patch in (*get_maps(document, "patches"), *get_maps(document, "patchesJson6902")):
                content = str(patch.get("patch") or read(str(patch.get("path"))))
                yield from _read_patch(content, get_field(patch, "target", "kind"))


def _read_patch(text: str, target_kind: object) -> Iterator[KubeObject]:
    """Yield the entries that a strategic merge patch or a JSON patch writes into a Secret."""
    is_for_secret = target_kind == "Secret"
    if not (is_for_secret or "Secret" in text):
        return

    for patch in _parse(text):
        if isinstance(patch, dict) and (is_for_secret or is_secret_manifest(patch)):
            yield patch
        for operation in get_maps(patch) if is_for_secret else ():
            field, _, key = str(operation.get("path")).removeprefix("/").partition("/")
            value = operation.get("value")
            yield {field: {key: value} if key else value}


def _parse(text: str) -> list[Any]:
    try:
        return [document.value for document in load_documents(text, source="")]
    except InvalidRequest:  # a generator's file can have any format
        return []
