"""Parse YAML text into values, within limits.

PyYAML's own constructor takes twice as long, follows YAML 1.1, and expands aliases without limits.
"""

import base64
import binascii
import math
import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

import yaml
from yaml.cyaml import CParser  # type: ignore[attr-defined]

from foretell.text.yaml.scalar import (
    Scalar,
    depends_on_version,
    format_json_key,
    resolve_scalar,
    to_json_number,
)


@dataclass(frozen=True, slots=True)
class YamlLimits:
    """Limits on the size of the input.

    `alias_nodes` counts the values that aliases expand to. For comparison: the API server refuses
    objects over 3 MB, etcd over 1.5 MB, and known CRDs are nested up to 60 levels deep.
    """

    characters: int = 32 * 1024 * 1024
    documents: int = 200_000
    depth: int = 200
    alias_nodes: int = 200_000


class DuplicateKey(NamedTuple):
    """The path, such as `data.mode`, and the line of a key that is repeated in a mapping."""

    path: str
    line: int


MAX_DUPLICATE_KEYS = 100
"""The number of repeated keys that are reported for one document."""


class AmbiguousConstruct(NamedTuple):
    """A construct that YAML libraries read differently, such as "a tag"."""

    construct: str
    line: int


LITERAL_MERGE_KEY = "the key << in quotes"
"""Go writes it without quotes, so it's a merge key for the next tool."""


class ParsedDocument(NamedTuple):
    """The value of a document. Lines count from 0, from the start of the parsed text.

    `ambiguity` is the first one. `is_portable` means that go-yaml v3, which kustomize and helmfile
    use, surely reads the same value: it has no alias, repeated key, date, `no` or the like.
    """

    value: Any
    line: int
    duplicate_keys: tuple[DuplicateKey, ...] = ()
    ambiguity: AmbiguousConstruct | None = None
    is_portable: bool = True


class ParseError(Exception):
    """An error at `line`, counted from 0, after `documents_before` valid documents."""

    def __init__(self, line: int, message: str, *, documents_before: int = 0) -> None:
        super().__init__(message)
        self.line = line
        self.message = message
        self.documents_before = documents_before


class PositionedScalar(str):
    """A scalar with its start and end offsets in the parsed text, including any quotes."""

    __slots__ = ("end", "start")
    start: int
    end: int


def find_entry_lines(text: str, path: Sequence[str]) -> range | None:
    """Return the lines of the entry at `path` in nested block maps, counted from 0.

    It builds no values, so it's fast for a large text. Returns None if the text is invalid, has no
    such entry or several, or has flow style, an alias or a merge key on the way there.
    """
    parser: Any = CParser(text)
    try:
        parser.get_event()  # the start of the stream
        parser.get_event()  # the start of the document
        return _find_in_map(parser, path)
    except (yaml.YAMLError, ValueError):
        return None


def _find_in_map(parser: Any, path: Sequence[str]) -> range | None:
    """Read the next node to its end. Raises ValueError unless it's a plain block map."""
    start = parser.get_event()
    if type(start) is not yaml.MappingStartEvent or start.flow_style:
        raise ValueError("expected a block map")
    found: list[range | None] = []
    while type(key := parser.get_event()) is not yaml.MappingEndEvent:
        first_line = key.start_mark.line
        if type(key) is not yaml.ScalarEvent or key.tag or key.value == "<<":
            raise ValueError("expected a plain key")
        if key.value == path[0] and len(path) > 1:
            found.append(_find_in_map(parser, path[1:]))
            continue
        _skip_node(parser)
        if key.value == path[0]:
            found.append(range(first_line, parser.peek_event().start_mark.line))
    return found[0] if len(found) == 1 else None


def _skip_node(parser: Any) -> None:
    depth = 0
    while True:
        event = parser.get_event()
        if isinstance(event, yaml.CollectionStartEvent):
            depth += 1
        elif isinstance(event, yaml.CollectionEndEvent):
            depth -= 1
        if depth == 0:
            return


def parse_yaml(
    text: str, limits: YamlLimits, *, with_positions: bool = False
) -> Iterator[ParsedDocument]:
    """Parse each document. The value of an empty one is None. Raises ParseError.

    If `with_positions` is set, each scalar stays a string, as a `PositionedScalar`.
    """
    parser: Any = CParser(text)
    try:
        while (event := parser.get_event()) is not None:
            kind = type(event)
            if kind is yaml.DocumentStartEvent:
                builder = (_PositionTrackingBuilder if with_positions else _DocumentBuilder)(limits)
                value = builder.build(parser)
                line, duplicates = event.start_mark.line, tuple(builder.duplicate_keys)
                is_portable = builder.is_portable and not duplicates
                yield ParsedDocument(value, line, duplicates, builder.ambiguity, is_portable)
    except yaml.MarkedYAMLError as error:
        problem = " ".join(part for part in (error.context, error.problem) if part)
        if error.problem == "found character that cannot start any token":
            problem = "unexpected character"
        is_unfinished = error.problem == "found unexpected end of stream"
        mark = (error.context_mark if is_unfinished else None) or error.problem_mark
        line = getattr(mark, "line", 0)
        raise ParseError(line, f"invalid YAML: {problem}{_suggest_fix(text, line)}") from None
    except yaml.reader.ReaderError as error:
        line = text.count("\n", 0, error.position if isinstance(error.position, int) else 0)
        raise ParseError(line, f"invalid YAML: {error.reason}") from None
    except UnicodeDecodeError:  # libyaml accepts an escape such as `!%C0%80`, but Python doesn't
        raise ParseError(0, "invalid YAML: a tag has an escape that is not UTF-8") from None


_CONFLICT = re.compile(r"(?:<{7}|={7}|>{7})(?: |$)")
_TAB_INDENT = re.compile(r" *\t")
_NEEDS_QUOTES = re.compile(r": [%@`]|: [^'\"\[{#]*: ")
_TEMPLATE_HINT = " (if this is a template, render it first or put it in quotes)"


def _suggest_fix(text: str, line: int) -> str:
    """Return a hint about the likely cause of an error at this line, without quoting the input."""
    lines = text.split("\n", line + 1)[max(line - 1, 0) : line + 1]
    if any(map(_CONFLICT.match, lines)):
        return " (unresolved merge conflict)"
    if any(map(_TAB_INDENT.match, lines)):
        return " (indent with spaces, not with tabs)"
    if any("{{" in nearby_line for nearby_line in lines):
        return _TEMPLATE_HINT
    if lines and _NEEDS_QUOTES.search(lines[-1]):
        return " (quote the value if it starts with %, @ or `, or has a colon followed by a space)"
    return ""


# From events to values

_KEY_IS_COLLECTION = f"a key must be text, not a mapping or a list{_TEMPLATE_HINT}"
_COLLIDING_KEYS = "a repeated key that is a number or a boolean"
"""Go keeps both `1` and `"1"` in a map, and chance decides which one gets into the JSON."""
_CHARACTERS_PER_VALUE = 64
"""A long text counts as several values when an alias repeats it."""
_NO_KEY: Any = object()
_MERGE_KEY: Any = object()
_NOT_CACHED: Any = object()


@dataclass(slots=True)
class _Collection:
    """A mapping or list that is still being parsed.

    `size` is how much an alias of it counts toward `YamlLimits.alias_nodes`. In a mapping, `key` is
    the key of the next value, or `_NO_KEY` if a key comes next.
    """

    value: Any
    line: int
    anchor: str | None
    is_flow: bool
    size: int = 1
    key: Any = None
    seen_keys: set[str] = field(default_factory=set)


class _DocumentBuilder:
    """Builds the value of one document from libyaml's events, without recursion."""

    def __init__(self, limits: YamlLimits) -> None:
        self._limits = limits
        self._stack: list[_Collection] = []
        self._anchors: dict[str, tuple[Any, int]] = {}
        self._scalar_cache: dict[str, Scalar] = {}
        self._converted_keys: set[str] = set()
        self._alias_nodes = 0
        self._root: Any = None
        self.duplicate_keys: list[DuplicateKey] = []
        self.ambiguity: AmbiguousConstruct | None = None
        self.is_portable = True

    def build(self, parser: Any) -> Any:
        next_event = parser.get_event
        while True:
            event = next_event()
            kind = type(event)
            if kind is yaml.ScalarEvent:
                self._add_scalar(event)
            elif kind is yaml.MappingStartEvent:
                self._start_collection(event, {})
            elif kind is yaml.SequenceStartEvent:
                self._start_collection(event, [])
            elif kind is yaml.AliasEvent:
                self._add_alias(event)
            elif kind is yaml.DocumentEndEvent:
                return self._root
            else:
                self._end_collection()

    def _record_ambiguity(self, construct: str, line: int) -> None:
        self.ambiguity = self.ambiguity or AmbiguousConstruct(construct, line)

    def _start_collection(self, event: Any, value: Any) -> None:
        """Start a mapping or list. `value` is the empty dict or list to fill."""
        line = event.start_mark.line
        if len(self._stack) >= self._limits.depth:
            raise ParseError(line, f"nested deeper than {self._limits.depth} levels")
        if event.tag is not None:
            _reject_python_tag(event.tag, line)
            self._record_ambiguity("a tag", line)
        if self._expects_key():
            raise ParseError(line, _KEY_IS_COLLECTION)
        self._anchors.pop(event.anchor, None)
        key = _NO_KEY if type(value) is dict else None
        self._stack.append(_Collection(value, line, event.anchor, event.flow_style, key=key))

    def _end_collection(self) -> None:
        """Finish the innermost mapping or list, and add it to its parent."""
        collection = self._stack.pop()
        if collection.anchor:  # if the collection defines its own anchor again, that one is later
            self._anchors.setdefault(collection.anchor, (collection.value, collection.size))
        self._add_value(collection.value, collection.size, collection.line)

    def _add_alias(self, event: Any) -> None:
        """Add the value that `*anchor` refers to, within the limit on alias expansion."""
        line, anchor = event.start_mark.line, event.anchor
        if any(collection.anchor == anchor for collection in self._stack):
            raise ParseError(line, f"the anchor {anchor!r} contains itself")
        if anchor not in self._anchors:
            raise ParseError(line, f"the anchor {anchor!r} is not defined")
        value, size = self._anchors[anchor]
        self.is_portable = False
        self._alias_nodes += size
        if self._alias_nodes > self._limits.alias_nodes:
            limit = self._limits.alias_nodes
            raise ParseError(line, f"aliases expand to more than {limit:,} values")
        if self._expects_key():
            self._stack[-1].size += size - 1
            self._set_key(value, line)
        else:
            self._add_value(value, size, line)

    def _add_scalar(self, event: Any) -> None:
        value, line = self._read_scalar(event), event.start_mark.line
        # For the limit on alias expansion, a long string counts as several values.
        size = 1 + len(event.value) // _CHARACTERS_PER_VALUE
        if event.anchor:
            self._anchors[event.anchor] = (value, size)
        if self._expects_key():
            self._stack[-1].size += size - 1
            is_merge = value == "<<" and (event.implicit[0] or _is_tagged_merge_key(event))
            self._set_key(_MERGE_KEY if is_merge else value, line)
            return
        if value is None and self._stack and self._stack[-1].is_flow:
            self.is_portable = False  # kustomize turns `{a: }` into `{a: ""}`
        if type(value) is float:
            if not math.isfinite(value):
                raise ParseError(line, ".inf and .nan need quotes, because JSON has no such number")
            value = to_json_number(value)
        self._add_value(value, size, line)

    def _read_scalar(self, event: Any) -> Scalar:
        tag, text = event.tag, event.value
        if tag is not None:
            is_key = self._expects_key()
            if not (_is_tagged_merge_key(event) if is_key else tag == _CORE_TAG_PREFIX + "str"):
                self._record_ambiguity("a tag", event.start_mark.line)
            return _convert_tagged(tag, text, event.start_mark.line)
        if not event.implicit[0]:  # a quoted or block scalar
            if event.style == ">" and "\n" in text[:-1]:
                self.is_portable = False  # kustomize may add a line break
            return str(text)
        value: Scalar = self._scalar_cache.get(text, _NOT_CACHED)
        if value is _NOT_CACHED:
            value = self._scalar_cache[text] = resolve_scalar(text)
            # The first test is only for speed.
            if (type(value) is bool or text[4:5] == "-") and depends_on_version(text):
                self.is_portable = False
        return value

    def _expects_key(self) -> bool:
        return bool(self._stack) and self._stack[-1].key is _NO_KEY

    def _set_key(self, key: Any, line: int) -> None:
        """Set the key for the next value of the open mapping, and record it if it's repeated."""
        mapping = self._stack[-1]
        if key is _MERGE_KEY:
            mapping.key = _MERGE_KEY
            return
        if isinstance(key, dict | list):
            raise ParseError(line, _KEY_IS_COLLECTION)
        text = key if type(key) is str else format_json_key(key)
        if text is None:
            raise ParseError(line, "a key must be text, not null or a number beyond 64 bits")
        mapping.key = text
        if text == "<<":
            self._record_ambiguity(LITERAL_MERGE_KEY, line)
        if text in mapping.seen_keys and len(self.duplicate_keys) < MAX_DUPLICATE_KEYS:
            self.duplicate_keys.append(DuplicateKey(self._get_path(), line))
        mapping.seen_keys.add(text)
        if text is not key:
            self.is_portable = False
            self._converted_keys.add(text)
        if text in self._converted_keys and text in mapping.value:
            self._record_ambiguity(_COLLIDING_KEYS, line)

    def _get_path(self) -> str:
        """Return the path of the current key, such as `data.mode`."""
        segments = (
            str(len(collection.value)) if type(collection.value) is list else collection.key
            for collection in self._stack
        )
        return ".".join("<<" if segment is _MERGE_KEY else segment for segment in segments)

    def _add_value(self, value: Any, size: int, line: int) -> None:
        """Add a value to the open collection. `size` counts toward the limit on alias expansion."""
        if not self._stack:
            self._root = value
            return
        collection = self._stack[-1]
        collection.size += size
        if type(collection.value) is list:
            collection.value.append(value)
            return
        if collection.key is _MERGE_KEY:
            self._merge(collection, value, line)
        else:
            collection.value[collection.key] = value
        collection.key = _NO_KEY

    def _merge(self, target: _Collection, value: Any, line: int) -> None:
        """Merge the value of `<<`. Of a list of mappings, the first one that has a key wins.

        In go-yaml v2, merged keys overwrite the keys that come before `<<`. In v3, they don't.
        """
        mappings = value if isinstance(value, list) else [value]
        if not all(isinstance(mapping, dict) for mapping in mappings):
            raise ParseError(line, "the value of << must be a mapping or a list of mappings")
        self.is_portable = False
        merged: dict[str, Any] = {}
        for mapping in reversed(mappings):
            if not self._converted_keys.isdisjoint(mapping.keys() & merged.keys()):
                self._record_ambiguity(_COLLIDING_KEYS, line)
            merged.update(mapping)
        if any(target.value.get(key, item) != item for key, item in merged.items()):
            self._record_ambiguity("a merge key that overrides a key above it", line)
        target.value.update(merged)


class _PositionTrackingBuilder(_DocumentBuilder):
    def _read_scalar(self, event: Any) -> Scalar:
        text = PositionedScalar(event.value)
        text.start, text.end = event.start_mark.index, event.end_mark.index
        return text


# Tags such as `!!int`

_CORE_TAG_PREFIX = "tag:yaml.org,2002:"
_TYPES_BY_TAG: dict[str, tuple[type, ...]] = {
    "int": (int,),
    "float": (int, float),
    "bool": (bool,),
    "null": (type(None),),
}


def _is_tagged_merge_key(event: Any) -> bool:
    """Return whether a scalar is `!!merge <<`, which is how yq writes a merge key."""
    return (event.tag, event.value) == (_CORE_TAG_PREFIX + "merge", "<<") and not event.style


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


def _reject_python_tag(tag: str | None, line: int) -> None:
    if tag and tag.startswith(_CORE_TAG_PREFIX + "python/"):
        raise ParseError(line, "the tag would run Python code; Kubernetes has no such tag")


def _decode_binary(text: str, line: int) -> str:
    try:
        return base64.b64decode("".join(text.split()), validate=True).decode(errors="replace")
    except (binascii.Error, ValueError):
        raise ParseError(line, "the tag !!binary needs a value in base64") from None
