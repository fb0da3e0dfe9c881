"""Read the objects of rendered manifests, each with its identity and its location in the text."""

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

import yaml

from foretell.errors import AmbiguousYaml, InvalidRequest
from foretell.kubernetes.diff.identity import (
    CLUSTER_SCOPED,
    GENERATED_SUFFIX,
    GroupKind,
    Identity,
    KubeObject,
    read_crd_scopes,
    read_group_kind,
    read_hook_phases,
)
from foretell.kubernetes.diff.options import ManifestInput
from foretell.text.nested import FieldPath, describe_type, get_at, get_map, replace_at
from foretell.text.yaml import (
    LoadedDocument,
    ParsedDocument,
    check_key_case,
    decode_text,
    load_plain_documents,
)

_PULL_PROGRESS = re.compile(r"\A\s*Pulled: \w[\w./:@+-]*+\nDigest: sha256:\w*+\n")
"""Helm prints this before the manifests of a chart that it pulls from an OCI registry.

Other tools read the lines as YAML, so they must not open a string.
"""
_LIST_FIELDS = frozenset({"apiVersion", "kind", "metadata", "items"})
_METADATA_FIELDS = frozenset({"name", "namespace", "annotations"})
_MAX_LISTED_FIELDS = 4


@dataclass(frozen=True, slots=True)
class RawRender:
    """The output of a renderer. `source` names it in messages."""

    content: ManifestInput
    source: str
    default_namespace: str


@dataclass(frozen=True, slots=True)
class Manifest:
    """One object. Never change `value` in place: equal documents share it."""

    identity: Identity
    value: KubeObject
    location: str


@dataclass(frozen=True, slots=True)
class ParsedRender:
    """The objects of one render, in their order.

    If an object is defined several times, `manifests` has the last definition and `overridden` has
    the earlier ones.
    """

    manifests: tuple[Manifest, ...]
    warnings: tuple[str, ...] = ()
    overridden: tuple[Manifest, ...] = ()

    @property
    def identities(self) -> frozenset[Identity]:
        """The identities of the objects. Several hooks may have the same identity."""
        return frozenset(manifest.identity for manifest in self.manifests)

    def filter_by_kind(self, kind: GroupKind) -> "ParsedRender":
        """Return only the objects of one kind."""
        manifests = (
            manifest for manifest in self.manifests if manifest.identity.group_kind == kind
        )
        return replace(self, manifests=tuple(manifests))

    def rename(self, make_identity: Callable[[Identity], Identity]) -> "ParsedRender":
        """Return the same objects with new identities."""
        manifests = (
            replace(manifest, identity=make_identity(manifest.identity))
            for manifest in self.manifests
        )
        return replace(self, manifests=tuple(manifests))


def parse_renders(
    raw_renders: Sequence[RawRender], known: Mapping[str, Any] | None = None
) -> list[ParsedRender]:
    """Read the renders of one comparison.

    They are read together for two reasons. The scope that a CRD declares in one render applies to
    all renders. And a document that several renders share is parsed only once. `known` has the
    values of documents that are already parsed, by their text.

    Raises InvalidRequest with the document, source and line, or AmbiguousYaml.
    """
    parser = _ManifestParser(known or {})
    parsed = [parser.parse(raw) for raw in raw_renders]
    namespaces = _NamespaceResolver([value for objects, _ in parsed for value, _ in objects])
    return [
        _read_render(objects, warnings, namespaces, raw.default_namespace)
        for (objects, warnings), raw in zip(parsed, raw_renders, strict=True)
    ]


def _read_render(
    objects: Sequence["_LocatedValue"],
    warnings: Sequence[str],
    namespaces: "_NamespaceResolver",
    default_namespace: str,
) -> ParsedRender:
    """Give each object its identity. If one is defined twice, warn and use the last definition."""
    unique: dict[Identity, Manifest] = {}
    hooks_and_generated: list[Manifest] = []
    overridden: list[Manifest] = []
    warnings = list(warnings)
    for value, location in objects:
        manifest = Manifest(
            _read_identity(value, location, namespaces, default_namespace), value, location
        )
        if manifest.identity.name.endswith(GENERATED_SUFFIX) or read_hook_phases(value):
            hooks_and_generated.append(manifest)
            continue
        previous = unique.pop(manifest.identity, None)
        if previous is not None:
            overridden.append(previous)
            locations = (
                f"in {location}"
                if location == previous.location
                else f"in {previous.location} and {location}"
            )
            warnings.append(
                f"{manifest.identity.title} is defined twice, {locations}; the last definition wins"
            )
        unique[manifest.identity] = manifest
    return ParsedRender(
        (*unique.values(), *hooks_and_generated), tuple(warnings), tuple(overridden)
    )


def _read_identity(
    value: KubeObject, location: str, namespaces: "_NamespaceResolver", default_namespace: str
) -> Identity:
    group, kind = read_group_kind(value)
    metadata = value.get("metadata")
    subject = f"{location}, of kind {kind}"
    if metadata is None:
        raise InvalidRequest(f"{subject}, has no metadata")
    if not isinstance(metadata, dict):
        raise InvalidRequest(
            f"{subject}: metadata is {describe_type(metadata)}, expected an object"
        )
    name, namespace, prefix = (
        _get_string(metadata, field, f"metadata.{field}", subject)
        for field in ("name", "namespace", "generateName")
    )
    if not name and not prefix:
        raise InvalidRequest(f"{subject}, has no metadata.name")
    namespace = namespace or namespaces.choose_namespace((group, kind), name, default_namespace)
    return Identity(group, kind, namespace, name or prefix + GENERATED_SUFFIX)


class _NamespaceResolver:
    """Chooses the namespace of objects that set none."""

    def __init__(self, values: Sequence[KubeObject]) -> None:
        scopes = read_crd_scopes(values)
        cluster_scoped = {kind for kind, is_cluster_scoped in scopes.items() if is_cluster_scoped}
        self._cluster_scoped = CLUSTER_SCOPED | cluster_scoped
        self._explicit_namespaces: dict[tuple[GroupKind, str], set[str]] = {}
        for value in values:
            kind = read_group_kind(value)
            match value.get("metadata"):
                case {"name": str(name), "namespace": str(namespace)} if namespace:
                    if kind in self._cluster_scoped:
                        self._explicit_namespaces.setdefault((kind, name), set()).add(namespace)
                case _:
                    pass

    def choose_namespace(self, kind: GroupKind, name: str, default: str) -> str:
        """Return the namespace of an object that doesn't set one.

        A cluster-scoped object has no namespace. If another render gives it a namespace by mistake,
        that namespace is used, so that both count as the same object.
        """
        if kind not in self._cluster_scoped:
            return default
        namespaces = self._explicit_namespaces.get((kind, name), set())
        return next(iter(namespaces)) if len(namespaces) == 1 else ""


# From text to objects

_LocatedValue = tuple[KubeObject, str]
"""An object and its location: document, source and line."""


class _ManifestParser:
    """Parses the renders of one comparison.

    A document that several of them share is parsed once.
    """

    def __init__(self, known: Mapping[str, Any]) -> None:
        self._cache = {text: [ParsedDocument(value, line=0)] for text, value in known.items()}

    def parse(self, raw: RawRender) -> tuple[list[_LocatedValue], list[str]]:
        """Return the objects, and warnings about them.

        Raises InvalidRequest with the document, source and line.
        """
        content = raw.content
        streams = [(content, raw.source)] if isinstance(content, str | bytes) else content
        objects: list[_LocatedValue] = []
        warnings: list[str] = []
        quoting_warnings: list[str] = []
        duplicate_warnings: list[str] = []
        for text, source in streams:
            for document in self._load(text, source, warnings):
                location = f"document {document.number} of {source} (line {document.line})"
                duplicate_warnings += [
                    f"document {document.number} of {source}, line {key.line}: the key {key.path!r}"
                    " is repeated; the last value wins"
                    for key in document.duplicate_keys
                ]
                value = _restore_boolean_names(document, location, quoting_warnings)
                for item in _list_objects(value, location):
                    if item["apiVersion"].startswith("kustomize.config.k8s.io/"):
                        warnings.append(
                            f"{location} is skipped: it is input for kustomize, not a manifest"
                        )
                    else:
                        objects.append((item, location))
        return objects, [
            *warnings,
            *_summarize_warnings(duplicate_warnings),
            *_summarize_warnings(quoting_warnings),
        ]

    def _load(self, text: str | bytes, source: str, warnings: list[str]) -> list[LoadedDocument]:
        """Parse YAML documents, skipping the progress lines that Helm prints for a pulled chart.

        Appends to `warnings` if it skips them.
        """
        if isinstance(text, bytes):
            text = decode_text(text, source)
        if progress := _PULL_PROGRESS.match(text):
            text = text[progress.end() :]
            warnings.append(f"{source}: ignored Helm's progress text (Pulled:, Digest:)")
        return load_plain_documents(text, source=source, cache=self._cache)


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
    kind, items = value["kind"], value.get("items")
    has_only_texts = isinstance(items, list) and {type(item) for item in items} == {str}
    if kind != "List" and ("items" not in value or has_only_texts):
        yield value
        return
    if not (
        kind.endswith("List") and isinstance(items, list | None) and value.keys() <= _LIST_FIELDS
    ):
        raise AmbiguousYaml.at(location, "`items` on an object that isn't a plain List")
    item_type = {"apiVersion": value["apiVersion"], "kind": kind.removesuffix("List")}
    for item in items or ():
        if isinstance(item, dict) and item.keys().isdisjoint(item_type) and kind != "List":
            item = item_type | item
        _check_object(item, location)
        if "items" in item:
            raise AmbiguousYaml.at(location, "a List in a List")
        if _get_helm_hook(item) != _get_helm_hook(value):  # Helm reads only that of the List
            raise AmbiguousYaml.at(location, "a Helm hook in a List")
        yield item


def _get_helm_hook(value: KubeObject) -> Any:
    return get_map(value, "metadata", "annotations").get("helm.sh/hook")


def _check_object(value: Any, location: str) -> None:
    """Raise InvalidRequest unless the value has a type, and AmbiguousYaml for a key like `Kind`."""
    if not isinstance(value, dict):
        raise InvalidRequest(
            f"{location} is {describe_type(value)}, not an object; the renderer must write only"
            " manifests to its standard output"
        )
    missing = [key for key in ("apiVersion", "kind") if not _get_string(value, key, key, location)]
    if missing:
        raise InvalidRequest(f"{location} has no {' and '.join(missing)}{_describe_fields(value)}")
    check_key_case(value, _LIST_FIELDS, location)
    check_key_case(get_map(value, "metadata"), _METADATA_FIELDS, location)


def _describe_fields(value: KubeObject) -> str:
    """Return a suffix for an error message that lists the object's top-level keys."""
    fields = [field for field in sorted(value) if len(field) < 40][:_MAX_LISTED_FIELDS]
    ellipsis = ", …" if len(value) > len(fields) else ""
    return f"; its fields are {', '.join(fields)}{ellipsis}" if fields else ""


def _get_string(mapping: Mapping[str, Any], key: str, path: str, location: str) -> str:
    """Return the string under `key`, or "". Raises InvalidRequest for any other type."""
    value = mapping.get(key)
    if value is None or isinstance(value, str):
        return value or ""
    hint = "" if isinstance(value, list | dict) else ": put it in quotes"
    if isinstance(value, bool):
        hint += " (YAML reads unquoted n, no, off, y, yes and on as booleans)"
    raise InvalidRequest(f"{location}: {path} is {describe_type(value)}, expected a string{hint}")


# Names that YAML reads as true or false


def _restore_boolean_names(document: LoadedDocument, location: str, warnings: list[str]) -> Any:
    """Return the document's value, with names that YAML read as booleans turned back into strings.

    Kubernetes reads `namespace: n` as false and refuses the object. People still write it, mostly
    in examples and tests, so use the string "n" and append a warning to `warnings`.
    """
    paths = list(_find_boolean_names(document.value))
    if not paths or not document.text:
        return document.value
    # CBaseLoader reads all scalars as strings. The document's syntax and size are already checked.
    with_string_scalars = yaml.load(document.text, Loader=yaml.CBaseLoader)
    names: dict[FieldPath, Any] = {}
    for path in paths:
        text = get_at(with_string_scalars, path)
        if isinstance(text, str):
            names[path] = text
            warnings.append(
                f"{location}: {'.'.join(map(str, path))} needs quotes: Kubernetes reads {text!r} as"
                " true or false, and refuses the object"
            )
    return replace_at(document.value, names)


def _find_boolean_names(value: Any) -> Iterator[FieldPath]:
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
