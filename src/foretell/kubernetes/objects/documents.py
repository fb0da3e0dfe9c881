"""Parse YAML streams into Kubernetes objects, and unpack Lists.

Input that kubectl, Helm, kustomize and Argo CD read differently is refused with AmbiguousYaml.
Otherwise, a pull request could deploy an object that the plan never showed.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

import yaml

from foretell.errors import AmbiguousYaml, InvalidRequest
from foretell.frozen import Frozen, NoRepr
from foretell.kubernetes.objects.identity import KubeObject
from foretell.kubernetes.objects.secret_values import list_repeated_entries
from foretell.text.decoding import decode_file
from foretell.text.nested import FieldPath, describe_type, get_at, get_map, replace_at
from foretell.text.yaml import LoadedDocument, ParsedDocument, check_key_case, load_plain_documents

ManifestInput = str | bytes | Sequence[tuple[str | bytes, str]]
"""One YAML stream, or several as (text, name), such as the files of a directory."""

_PULL_PROGRESS = re.compile(r"\A\s*Pulled: \w[\w./:@+-]*+\nDigest: sha256:\w*+\n")
"""Printed before the manifests of an OCI chart, by pkg/registry/client.go (Helm 3.19.0, 4.2.0).

Other tools read these lines as YAML. The pattern allows no quotes, which could open a string that
changes the meaning of the following lines.
"""
_LIST_FIELDS = frozenset({"apiVersion", "kind", "metadata", "items"})
_CASE_CHECKED_FIELDS = _LIST_FIELDS  # any object could pose as a List, as with `Items`
_CASE_CHECKED_METADATA = frozenset({"name", "namespace", "annotations"})
_MAX_LISTED_FIELDS = 4
_MAX_LISTED_FIELD_LENGTH = 39


class LocatedObject(Frozen):
    """An object, and its location for messages, such as `web.yaml (line 14)`."""

    value: KubeObject
    location: str


class ParsedObjects(Frozen):
    """The objects of one input, in their order. Each has an `apiVersion` and a `kind`.

    Attributes:
        repeated_entries: The entries of the Secrets that repeat a key, for masking.
    """

    objects: list[LocatedObject]
    warnings: list[str]
    repeated_entries: NoRepr[list[KubeObject]]


class ObjectParser:
    """Parses each distinct document only once, so equal documents share one dict."""

    def __init__(self, known: Mapping[str, Any]) -> None:
        """Start with the `known` documents: their parsed values by their text."""
        self._cache = {text: [ParsedDocument(value, line=0)] for text, value in known.items()}

    def parse(
        self, content: ManifestInput, default_source: str, locations: Mapping[str, str]
    ) -> ParsedObjects:
        """Parse the streams. In messages, a stream without a name is called `default_source`.

        `RawRender` describes `locations`. Raises InvalidRequest with the source and line.
        """
        streams = [(content, default_source)] if isinstance(content, str | bytes) else content
        objects: list[LocatedObject] = []
        warnings: list[str] = []
        quoting_warnings: list[str] = []
        duplicate_warnings: list[str] = []
        repeated_entries: list[KubeObject] = []
        for stream, source in streams:
            text = decode_file(stream, source) if isinstance(stream, bytes) else stream
            if progress := _PULL_PROGRESS.match(text):
                text = text[progress.end() :]
                warnings.append(f"{source}: ignored Helm's progress text (Pulled:, Digest:)")

            for document in load_plain_documents(text, source=source, cache=self._cache):
                location = locations.get(document.text, f"{source} (line {document.line})")
                duplicate_warnings += _describe_duplicate_keys(document, source)
                repeated_entries += list_repeated_entries(document)
                value, name_warnings = _restore_boolean_names(document, location)
                quoting_warnings += name_warnings

                for manifest in _list_objects(value, location):
                    if manifest["apiVersion"].startswith("kustomize.config.k8s.io/"):
                        warnings.append(
                            f"{location} is skipped: it is input for kustomize, not a manifest"
                        )
                    else:
                        objects.append(LocatedObject(manifest, location))

        warnings += _summarize_warnings(duplicate_warnings)
        warnings += _summarize_warnings(quoting_warnings)
        return ParsedObjects(objects, warnings, repeated_entries)


def _describe_duplicate_keys(document: LoadedDocument, source: str) -> list[str]:
    return [
        f"{source}, line {key.line}: the key {key.path!r} is repeated; the last value wins"
        for key in document.duplicate_keys
    ]


def _summarize_warnings(warnings: list[str]) -> list[str]:
    """Keep the first warning and count the others: a chart may repeat a mistake in each object."""
    if len(warnings) < 2:
        return warnings
    return [f"{warnings[0]} (and {len(warnings) - 1} more like it)"]


def _list_objects(value: Any, location: str) -> Iterator[KubeObject]:
    """Yield the object, or the objects of a List.

    kubectl and Helm take anything with `items` for a list, kustomize only a kind that ends in
    `List`, and Argo CD decides by the other fields. So only a plain List may have that key.
    """
    _check_object(value, location)
    if not _may_be_read_as_list(value):
        yield value
        return

    kind = value["kind"]
    items = value.get("items")
    is_plain_list = (
        kind.endswith("List") and isinstance(items, list | None) and value.keys() <= _LIST_FIELDS
    )
    if not is_plain_list:
        raise AmbiguousYaml.at(location, "`items` on an object that isn't a plain List")

    # The items of a typed list, such as a ConfigMapList, may leave out their apiVersion and kind.
    item_type = {"apiVersion": value["apiVersion"], "kind": kind.removesuffix("List")}
    for item in items or ():
        if kind != "List" and isinstance(item, dict) and item.keys().isdisjoint(item_type):
            item = item_type | item
        _check_object(item, location)
        if "items" in item:
            raise AmbiguousYaml.at(location, "a List in a List")
        if _get_helm_hook(item) != _get_helm_hook(value):  # Helm reads only that of the List
            raise AmbiguousYaml.at(location, "a Helm hook in a List")
        yield item


def _may_be_read_as_list(value: KubeObject) -> bool:
    if value["kind"] == "List":
        return True
    if "items" not in value:
        return False
    items = value["items"]
    if not isinstance(items, list) or not items:
        return True
    # A custom resource may have `items: [10.0.0.0/8]`, because strings can't hide an object.
    return any(type(item) is not str for item in items)


def _get_helm_hook(value: KubeObject) -> object:
    return get_map(value, "metadata", "annotations").get("helm.sh/hook")


def _check_object(value: object, location: str) -> None:
    """Require an `apiVersion` and a `kind`, and refuse keys in the wrong case, such as `Kind`."""
    if not isinstance(value, dict):
        raise InvalidRequest(
            f"{location} is {describe_type(value)}, not an object; the renderer must write only"
            " manifests to its standard output"
        )
    missing = [key for key in ("apiVersion", "kind") if not get_string(value, key, location)]
    if missing:
        raise InvalidRequest(f"{location} has no {' and '.join(missing)}{_describe_fields(value)}")
    check_key_case(value, _CASE_CHECKED_FIELDS, location)
    check_key_case(get_map(value, "metadata"), _CASE_CHECKED_METADATA, location)


def _describe_fields(value: KubeObject) -> str:
    """Return a suffix for an error message that lists the object's top-level keys."""
    short_fields = [field for field in sorted(value) if len(field) <= _MAX_LISTED_FIELD_LENGTH]
    fields = short_fields[:_MAX_LISTED_FIELDS]
    ellipsis = ", …" if len(value) > len(fields) else ""
    return f"; its fields are {', '.join(fields)}{ellipsis}" if fields else ""


def get_string(
    mapping: Mapping[str, object], key: str, location: str, *, path_prefix: str = ""
) -> str:
    """Return the string under `key`, or "". Raises InvalidRequest for any other type."""
    value = mapping.get(key)
    if value is None or isinstance(value, str):
        return value or ""
    hint = "" if isinstance(value, list | dict) else ": put it in quotes"
    if isinstance(value, bool):
        hint += " (YAML reads unquoted n, no, off, y, yes and on as booleans)"
    raise InvalidRequest(
        f"{location}: {path_prefix}{key} is {describe_type(value)}, expected a string{hint}"
    )


# Names that YAML reads as true or false


def _restore_boolean_names(document: LoadedDocument, location: str) -> tuple[Any, list[str]]:
    """Return the document's value, with names that YAML read as booleans turned back into strings.

    Kubernetes reads `namespace: n` as false and refuses the object. People still write it, mostly
    in examples and tests, so use the string "n" and also return a warning for each such name.
    """
    paths = list(_find_boolean_names(document.value))
    if not paths or not document.text:
        return document.value, []

    # CBaseLoader reads all scalars as strings. The document's syntax and size are already checked.
    with_string_scalars = yaml.load(document.text, Loader=yaml.CBaseLoader)
    names: dict[FieldPath, str] = {}
    warnings = []
    for path in paths:
        text = get_at(with_string_scalars, path)
        if isinstance(text, str):
            names[path] = text
            warnings.append(
                f"{location}: {'.'.join(map(str, path))} needs quotes: Kubernetes reads {text!r} as"
                " true or false, and refuses the object"
            )
    return replace_at(document.value, names), warnings


def _find_boolean_names(value: object) -> Iterator[FieldPath]:
    """Yield the paths of names and namespaces that YAML parsed as booleans, such as `no`."""
    if not isinstance(value, dict):
        return
    metadata = get_map(value, "metadata")
    for field in ("name", "namespace", "generateName"):
        if isinstance(metadata.get(field), bool):
            yield ("metadata", field)
    items = value.get("items")
    for index, item in enumerate(items if isinstance(items, list) else ()):
        for path in _find_boolean_names(item):
            yield ("items", index, *path)
