"""List the objects in the output of `kubectl get`, without parsing their bodies.

An export of 500 CRDs has 60 MB, and most plans need none of them. So each object keeps its text
until it's selected. The export isn't deployed, so it needs none of the checks for manifests that
tools read differently.

Error messages never quote the file.
"""

import re
from collections.abc import Iterator, Mapping
from functools import lru_cache
from itertools import pairwise
from pathlib import Path
from typing import Any

import msgspec

from foretell.errors import InvalidRequest
from foretell.frozen import Frozen, NoRepr
from foretell.kubernetes.objects.identity import CRD, GroupKind, Identity, KubeObject
from foretell.model.inputs.exports import MAX_EXPORT_BYTES
from foretell.text.decoding import decode_file
from foretell.text.yaml import YamlLimits, load_documents

_CACHED_FILES = 4
_YAML_LIMITS = YamlLimits(characters=MAX_EXPORT_BYTES)
_ADVICE = "Export it again with `kubectl get --output json`"

_BETWEEN_JSON_DOCUMENTS = re.compile(r"\n\}\s*+(?=\{)")
"""kubectl indents its JSON, so this matches only where `>>` has appended another document."""
_YAML_SEPARATOR = re.compile(r"\n---[^\n]*+")
_YAML_START = re.compile(r"(?m)^apiVersion:")
_YAML_ITEMS = re.compile(
    r"(?m)^items:\n(?P<items>(?P<indent> *+)- .*+\n(?:(?:- .*+|[ \t#].*+)?\n)*+)"
)
_YAML_VERSIONS = re.compile(r"(?m)^  versions:\n(?:(?:  [ -].*+)?\n)*+")
"""The schemas of a CRD."""


class _Metadata(msgspec.Struct):
    name: str
    namespace: str = ""


class _Head(msgspec.Struct, rename="camel"):
    api_version: str
    kind: str
    metadata: _Metadata


class _Names(msgspec.Struct):
    kind: str


class _DefinitionSpec(msgspec.Struct):
    group: str
    names: _Names


class _Definition(msgspec.Struct):
    spec: _DefinitionSpec


class _JsonList(msgspec.Struct):
    kind: str
    items: list[msgspec.Raw] = []


class ExportedObject(Frozen):
    """An object that isn't parsed yet.

    Attributes:
        defines: For a CRD, the kind of its custom resources.
        content: JSON, YAML, or the object itself if the layout of its file required parsing it.
    """

    identity: Identity
    defines: GroupKind | None
    content: NoRepr[msgspec.Raw | str | KubeObject]

    def load(self, source: str) -> KubeObject:
        """Return the object. Raises InvalidRequest, which calls its file `source`."""
        value: KubeObject
        match self.content:
            case msgspec.Raw():
                value = _decode(self.content, dict, source)
            case str():
                value = _parse_item(self.content, f"{source}, {self.identity.title}")
            case _:
                value = self.content
        return value


def read_export(path: Path, source: str) -> Mapping[Identity, ExportedObject]:
    """Return a file's objects, except Secrets. Raises InvalidRequest, which calls it `source`."""
    try:
        status = path.stat()
        if status.st_size > MAX_EXPORT_BYTES:
            limit = MAX_EXPORT_BYTES // 1024**2
            raise InvalidRequest(
                f"{source} is larger than {limit} MiB: split it into several files"
            )
        return _read_version(path, source, (status.st_ino, status.st_mtime_ns, status.st_size))
    except OSError as error:
        raise InvalidRequest(f"{source} can't be read: {error.strerror}") from error


@lru_cache(maxsize=_CACHED_FILES)
def _read_version(path: Path, source: str, version: object) -> Mapping[Identity, ExportedObject]:
    text = decode_file(path.read_bytes(), source).replace("\r\n", "\n").lstrip()
    if not text:
        raise InvalidRequest(f"{source} is empty. {_ADVICE}")

    objects = _list_json(text, source) if text.startswith("{") else _list_yaml(text, source)
    return {one.identity: one for one in objects if one.identity.group_kind != ("", "Secret")}


def _list_json(text: str, source: str) -> Iterator[ExportedObject]:
    *closed, last = _BETWEEN_JSON_DOCUMENTS.split(text)
    for document in (*(part + "\n}" for part in closed), last):
        whole = msgspec.Raw(document.encode())
        outer = _decode(whole, _JsonList, source)
        for number, item in enumerate(outer.items if outer.kind.endswith("List") else [whole], 1):
            yield _describe(item, item, f"{source}, item {number}")


def _list_yaml(text: str, source: str) -> Iterator[ExportedObject]:
    """Cut the items out of their lists. Those and any other documents are parsed one by one."""
    for document in _split_yaml(text):
        blocks = list(_YAML_ITEMS.finditer(f"{document}\n"))
        for block in blocks:
            indent = block["indent"]
            _, *items = re.split(f"\n{indent}- ", "\n" + block["items"].rstrip("\n"))
            for number, item in enumerate(items, 1):
                location = f"{source}, item {number}"
                content = re.sub(f"(?m)^{indent}  ", "", item) + "\n"
                head = _parse_item(_YAML_VERSIONS.sub("", content), location)
                yield _describe(head, content, location)
        if not blocks:
            yield from _list_parsed(document, source)


def _split_yaml(text: str) -> Iterator[str]:
    """Split at `---`, and where `>>` has appended an output, which starts with `apiVersion`."""
    for part in _YAML_SEPARATOR.split(f"\n{text}"):
        _, *appended = [match.start() for match in _YAML_START.finditer(part)] or [0]
        yield from (part[start:end] for start, end in pairwise([0, *appended, len(part)]))


def _list_parsed(document: str, source: str) -> Iterator[ExportedObject]:
    text = document.removeprefix("\n") + "\n"
    for loaded in load_documents(text, source=source, limits=_YAML_LIMITS):
        value = loaded.value
        is_list = isinstance(value, dict) and str(value.get("kind")).endswith("List")
        for item in _decode(value.get("items") or [], list, source) if is_list else [value]:
            yield _describe(item, item, source)


def _parse_item(text: str, location: str) -> Any:
    documents = load_documents(text, source=location, limits=_YAML_LIMITS)
    return documents[0].value if documents else None


def _describe(head: Any, content: msgspec.Raw | str | KubeObject, location: str) -> ExportedObject:
    fields = _decode(head, _Head, location)
    group = fields.api_version.rpartition("/")[0]
    identity = Identity(group, fields.kind, fields.metadata.namespace, fields.metadata.name)
    spec = _decode(head, _Definition, location).spec if identity.group_kind == CRD else None
    return ExportedObject(identity, (spec.group, spec.names.kind) if spec else None, content)


def _decode[T](value: Any, model: type[T], location: str) -> T:
    """Read the fields of a model from JSON, or from a parsed value."""
    is_json = isinstance(value, msgspec.Raw)
    try:
        return msgspec.json.decode(value, type=model) if is_json else msgspec.convert(value, model)
    except (msgspec.DecodeError, RecursionError) as error:
        raise InvalidRequest(
            f"{location} isn't a list of Kubernetes objects ({error}). {_ADVICE}"
        ) from None
