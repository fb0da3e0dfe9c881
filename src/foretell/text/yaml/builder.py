"""Build the value of one YAML document from libyaml's events.

For `ports: [80]`, libyaml emits: mapping start, scalar `ports`, sequence start, scalar `80`,
sequence end, mapping end. The builder keeps the unfinished mappings and lists on a stack, and adds
each finished value to the innermost one. It also records syntax that other tools may read
differently: see `ambiguity` and `is_portable` in `ParsedDocument`.

A few nested aliases can expand to billions of values. So each value has a *size*, the number of
values in it, and each alias counts the size of its value toward `YamlLimits.alias_nodes`.

This code runs for every scalar of every manifest, so measure before you add a call.
"""

import base64
import binascii
import math
from dataclasses import dataclass, field
from typing import Any, NamedTuple

import yaml
from yaml.cyaml import CParser  # type: ignore[attr-defined]

from foretell.text.nested import MISSING
from foretell.text.yaml.documents import (
    LITERAL_MERGE_KEY,
    MAX_DUPLICATE_KEYS,
    AmbiguousConstruct,
    DuplicateKey,
    ParsedDocument,
    ParseError,
    PositionedScalar,
    YamlLimits,
)
from foretell.text.yaml.scalar import (
    Scalar,
    depends_on_version,
    format_json_key,
    resolve_scalar,
    to_json_number,
)

TEMPLATE_HINT = " (if this is a template, render it first or put it in quotes)"
_KEY_IS_COLLECTION = f"a key must be text, not a mapping or a list{TEMPLATE_HINT}"
"""YAML reads an unrendered `{{ name }}` as a mapping whose key is a mapping."""
_COLLIDING_KEYS = "a repeated key that is a number or a boolean"
"""Go keeps both `1` and `"1"` in a map, and chance decides which one gets into the JSON."""
_CHARACTERS_PER_VALUE = 64
"""This many characters add 1 to the size, so that aliases can't repeat a huge string freely."""

_CORE_TAG_PREFIX = "tag:yaml.org,2002:"
"""The expansion of `!!`."""
_STRING_TAG = _CORE_TAG_PREFIX + "str"
_MERGE_TAG = _CORE_TAG_PREFIX + "merge"
_TYPES_BY_TAG: dict[str, tuple[type, ...]] = {
    "int": (int,),
    "float": (int, float),
    "bool": (bool,),
    "null": (type(None),),
}


class _AnchoredValue(NamedTuple):
    value: object
    size: int


@dataclass(slots=True)
class _OpenCollection:
    """A mapping or list that is still being parsed. Flow style is `{a: 1}` or `[1]`."""

    line: int
    anchor: str | None
    is_flow: bool
    size: int = 1


@dataclass(slots=True)
class _OpenList(_OpenCollection):
    value: list[object] = field(default_factory=list)


@dataclass(slots=True)
class _OpenMapping(_OpenCollection):
    """A mapping, whose events alternate between keys and values.

    Attributes:
        key: The key whose value comes next, or None if a key comes next.
        is_merge_key: Whether `key` is the merge key `<<`, as opposed to the quoted string `"<<"`.
        written_keys: The keys so far, except merged ones, which a later key may override.
    """

    value: dict[str, object] = field(default_factory=dict)
    key: str | None = None
    is_merge_key: bool = False
    written_keys: set[str] = field(default_factory=set)


class DocumentBuilder:
    """Builds one document, without recursion. Use a new builder for each document."""

    def __init__(self, limits: YamlLimits) -> None:
        self._limits = limits
        # An artificial list holds the document's value, so that every value has a parent.
        self._root = _OpenList(line=0, anchor=None, is_flow=False)
        self._stack: list[_OpenList | _OpenMapping] = [self._root]
        self._anchors: dict[str, _AnchoredValue] = {}
        self._total_alias_size = 0
        self._scalar_cache: dict[str, Scalar] = {}
        self._converted_keys: set[str] = set()  # keys such as "1" that weren't written as strings

        self._duplicate_keys: list[DuplicateKey] = []
        self._ambiguity: AmbiguousConstruct | None = None
        self._is_portable = True

    def build(self, parser: CParser, first_line: int) -> ParsedDocument:
        """Consume the events after a document's start, up to its end. Raises ParseError."""
        next_event = parser.get_event
        while True:
            event: Any = next_event()  # mypy can't narrow its type by `kind`
            kind = type(event)
            line = event.start_mark.line
            if kind is yaml.ScalarEvent:
                self._add_scalar(event, line)
            elif kind is yaml.MappingStartEvent:
                self._open(_OpenMapping(line, event.anchor, event.flow_style), event.tag)
            elif kind is yaml.SequenceStartEvent:
                self._open(_OpenList(line, event.anchor, event.flow_style), event.tag)
            elif kind is yaml.AliasEvent:
                self._add_alias(event.anchor, line)
            elif kind is yaml.DocumentEndEvent:
                break
            else:  # the end of a mapping or sequence
                self._close()

        return ParsedDocument(
            value=self._root.value[0],
            line=first_line,
            duplicate_keys=tuple(self._duplicate_keys),
            ambiguity=self._ambiguity,
            is_portable=self._is_portable and not self._duplicate_keys,
        )

    # Event handlers

    def _open(self, collection: _OpenList | _OpenMapping, tag: str | None) -> None:
        line = collection.line
        if len(self._stack) > self._limits.depth:
            raise ParseError(
                line, f"nested deeper than {self._limits.depth} levels: flatten the data"
            )
        if tag is not None:
            _reject_python_tag(tag, line)
            self._record_ambiguity("a YAML tag", line)
        if self._get_mapping_awaiting_key():
            raise ParseError(line, _KEY_IS_COLLECTION)

        if collection.anchor:  # make room for the new definition, which `_close` adds
            self._anchors.pop(collection.anchor, None)
        self._stack.append(collection)

    def _close(self) -> None:
        collection = self._stack.pop()
        # The anchor that is written last wins: after `&a [&a 1]`, `*a` is 1 and not the list.
        if collection.anchor and collection.anchor not in self._anchors:
            self._anchors[collection.anchor] = _AnchoredValue(collection.value, collection.size)
        self._add_value(collection.value, collection.size, collection.line)

    def _add_alias(self, anchor: str, line: int) -> None:
        if any(collection.anchor == anchor for collection in self._stack):
            raise ParseError(line, f"the anchor {anchor!r} contains itself")
        if anchor not in self._anchors:
            # Don't quote the name, which may be a password that starts with `*`.
            raise ParseError(line, "an alias has no anchor: define it, or quote the value")

        value, size = self._anchors[anchor]
        self._is_portable = False
        self._total_alias_size += size
        limit = self._limits.alias_nodes
        if self._total_alias_size > limit:
            raise ParseError(
                line, f"aliases expand to more than {limit:,} values: split the document"
            )

        if mapping := self._get_mapping_awaiting_key():
            if not isinstance(value, Scalar):
                raise ParseError(line, _KEY_IS_COLLECTION)
            self._set_key(mapping, value, size, line)
        else:
            self._add_value(value, size, line)

    def _add_scalar(self, event: yaml.ScalarEvent, line: int) -> None:
        value = self._read_scalar(event, line)
        size = 1 + len(event.value) // _CHARACTERS_PER_VALUE
        if event.anchor:
            self._anchors[event.anchor] = _AnchoredValue(value, size)

        if mapping := self._get_mapping_awaiting_key():
            is_plain, _ = event.implicit
            if value == "<<" and (is_plain or _is_tagged_merge_key(event)):
                mapping.key = "<<"
                mapping.is_merge_key = True
            else:
                self._set_key(mapping, value, size, line)
            return

        if value is None and self._stack[-1].is_flow:
            self._is_portable = False  # Kustomize turns `{a: }` into `{a: ""}`
        self._add_value(value, size, line)

    def _read_scalar(self, event: yaml.ScalarEvent, line: int) -> Scalar:
        """Return a scalar's value, and record whether other tools may read it differently."""
        text = event.value
        if event.tag is not None:
            return self._read_tagged_scalar(event, event.tag, line)

        is_plain, _ = event.implicit  # neither quoted nor a `|` or `>` block
        if not is_plain:
            if event.style == ">" and "\n" in text[:-1]:
                self._is_portable = False  # Kustomize may add a line break
            return text

        value: Scalar = self._scalar_cache.get(text, MISSING)
        if value is MISSING:
            value = self._scalar_cache[text] = resolve_scalar(text)
            may_be_date = text[4:5] == "-"  # as in `2024-01-31`; saves most calls below
            if (type(value) is bool or may_be_date) and depends_on_version(text):
                self._is_portable = False
        return value

    def _read_tagged_scalar(self, event: yaml.ScalarEvent, tag: str, line: int) -> Scalar:
        is_key = self._get_mapping_awaiting_key() is not None
        is_unambiguous = _is_tagged_merge_key(event) if is_key else tag == _STRING_TAG
        if not is_unambiguous:
            self._record_ambiguity("a YAML tag", line)
        return _convert_tagged(tag, event.value, line)

    # Filling the innermost collection

    def _get_mapping_awaiting_key(self) -> _OpenMapping | None:
        """Return the innermost collection if the current event is one of its keys."""
        parent = self._stack[-1]
        return parent if type(parent) is _OpenMapping and parent.key is None else None

    def _set_key(self, mapping: _OpenMapping, key: Scalar, size: int, line: int) -> None:
        """Start an ordinary entry of `mapping`, and record a repeated or ambiguous key."""
        if not isinstance(key, str):
            key = format_json_key(key)
            if key is None:
                raise ParseError(line, "a key must be text, not null or a number beyond 64 bits")
            self._is_portable = False
            self._converted_keys.add(key)

        mapping.key = key
        mapping.is_merge_key = False
        mapping.size += size - 1  # a key isn't a value, so only its length counts

        if key == "<<":
            self._record_ambiguity(LITERAL_MERGE_KEY, line)
        if key in self._converted_keys and key in mapping.value:
            self._record_ambiguity(_COLLIDING_KEYS, line)
        if key in mapping.written_keys and len(self._duplicate_keys) < MAX_DUPLICATE_KEYS:
            self._duplicate_keys.append(DuplicateKey(self._format_current_path(), line))
        mapping.written_keys.add(key)

    def _add_value(self, value: object, size: int, line: int) -> None:
        if type(value) is float:
            if not math.isfinite(value):
                raise ParseError(line, ".inf and .nan need quotes, because JSON has no such number")
            if not self._limits.keeps_floats:
                value = to_json_number(value)

        parent = self._stack[-1]
        parent.size += size
        if not isinstance(parent, _OpenMapping):
            parent.value.append(value)
            return

        assert parent.key is not None
        if parent.is_merge_key:
            self._merge(parent.value, value, line)
        else:
            parent.value[parent.key] = value
        parent.key = None

    def _merge(self, entries: dict[str, object], merge_value: object, line: int) -> None:
        """Merge the value of `<<` into `entries`. In `<<: [*a, *b]`, the keys of `a` win.

        Mirrors `merge` in decode.go (go-yaml 2.4.3), which however refuses an alias of a list.
        """
        mappings: list[Any] = merge_value if isinstance(merge_value, list) else [merge_value]
        if not all(isinstance(mapping, dict) for mapping in mappings):
            raise ParseError(line, "the value of << must be a mapping or a list of mappings")
        self._is_portable = False

        merged: dict[str, object] = {}
        for mapping in reversed(mappings):
            repeated_keys = mapping.keys() & merged.keys()
            if repeated_keys & self._converted_keys:
                self._record_ambiguity(_COLLIDING_KEYS, line)
            merged.update(mapping)

        # In `{a: 1, <<: {a: 2}}`, go-yaml v2 reads `a` as 2, but v3 reads it as 1.
        if any(key in entries and entries[key] != value for key, value in merged.items()):
            self._record_ambiguity("a merge key that overrides a key above it", line)
        entries.update(merged)

    def _format_current_path(self) -> str:
        """Return the path of the current key, such as `spec.ports.0.name`."""
        _root, *parents = self._stack
        return ".".join(
            str(len(parent.value) if isinstance(parent, _OpenList) else parent.key)
            for parent in parents
        )

    def _record_ambiguity(self, construct: str, line: int) -> None:
        if self._ambiguity is None:
            self._ambiguity = AmbiguousConstruct(construct, line)


class PositionTrackingBuilder(DocumentBuilder):
    """Keeps every key and scalar as a string with its offsets, without resolving or checking it."""

    def _read_scalar(self, event: Any, _line: int) -> Scalar:
        text = PositionedScalar(event.value)
        text.start = event.start_mark.index
        text.end = event.end_mark.index
        return text


def _is_tagged_merge_key(event: yaml.ScalarEvent) -> bool:
    """Return whether a scalar is `!!merge <<` without quotes, as yq writes a merge key."""
    return event.tag == _MERGE_TAG and event.value == "<<" and not event.style


def _convert_tagged(tag: str, text: str, line: int) -> Scalar:
    """Convert a scalar to the type of its tag. With a custom tag, it stays a string."""
    _reject_python_tag(tag, line)
    name = tag.removeprefix(_CORE_TAG_PREFIX)
    if name == "binary":
        return _decode_binary(text, line)
    if name not in _TYPES_BY_TAG or not tag.startswith(_CORE_TAG_PREFIX):
        return text

    value = resolve_scalar(text)
    if type(value) not in _TYPES_BY_TAG[name]:
        raise ParseError(line, f"the tag !!{name} doesn't fit the value")
    return value


def _reject_python_tag(tag: str, line: int) -> None:
    """Raise ParseError for one of PyYAML's own tags, such as `!!python/object`."""
    if tag.startswith(_CORE_TAG_PREFIX + "python/"):
        raise ParseError(line, "the tag would run Python code; Kubernetes has no such tag")


def _decode_binary(text: str, line: int) -> str:
    try:
        return base64.b64decode("".join(text.split()), validate=True).decode(errors="replace")
    except binascii.Error, ValueError:
        raise ParseError(line, "the tag !!binary needs a value in base64") from None
