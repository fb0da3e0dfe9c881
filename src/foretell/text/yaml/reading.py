"""Read a stream of YAML or JSON documents as Kubernetes does.

Text that begins with `{` is JSON, possibly several documents in a row. Everything else is YAML. The
last value of a repeated key wins.

Error messages never include a value from the input, because the input may be a Secret.
"""

import codecs
import json
import re
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from itertools import islice, pairwise
from typing import Any

from foretell.errors import InvalidRequest
from foretell.text.yaml.parser import (
    LITERAL_MERGE_KEY,
    MAX_DUPLICATE_KEYS,
    AmbiguousConstruct,
    DuplicateKey,
    ParsedDocument,
    ParseError,
    YamlLimits,
    parse_yaml,
)
from foretell.text.yaml.scalar import overflow_to_float, to_json_number

_BYTE_ORDER_MARKS = (
    (codecs.BOM_UTF8, "utf-8-sig"),
    (codecs.BOM_UTF32_LE, "utf-32"),
    (codecs.BOM_UTF32_BE, "utf-32"),
    (codecs.BOM_UTF16_LE, "utf-16"),
    (codecs.BOM_UTF16_BE, "utf-16"),
)
_MAX_RECENT_CHARACTERS = 4 * 1024**2
"""Up to twice as much text is kept. Parsed, it takes about six times its size."""
_SEPARATOR = re.compile(r"\n---(?=[ \t\n]|\Z)")
# Possessive quantifiers, because otherwise the match takes 300 bytes of memory for each line.
_ONLY_COMMENTS_OR_BLANK = re.compile(
    r"(?>[ \t\ufeff]*+(?>#[^\n\x85\u2028\u2029]*+)?+\n)*+"
    r"[ \t\ufeff]*+(?>#[^\n\x85\u2028\u2029]*+)?+\Z"
)
_JSON_START = re.compile(r"(?:---(?=[ \t\n{]))?[ \t\n]*(?=\{)")


@dataclass(frozen=True, slots=True)
class LoadedDocument:
    """One document.

    `number` is its position in the stream, starting at 1. `line` is the line where it starts.
    Never change `value` in place: documents with the same text share it. `text` is the source text,
    or "" if the document was parsed together with others, such as JSON objects without `---`
    between them. The other fields are those of `ParsedDocument`.
    """

    value: Any
    number: int
    line: int
    text: str = ""
    duplicate_keys: tuple[DuplicateKey, ...] = ()
    ambiguity: AmbiguousConstruct | None = None
    is_portable: bool = True


class _RecentDocuments:
    """The documents that this process has parsed last, so that a text is parsed once.

    Overlays share their bases, and clusters most of their objects. Threads may use it together.
    """

    def __init__(self) -> None:
        self._new: dict[tuple[str, YamlLimits], list[ParsedDocument]] = {}
        self._old = self._new.copy()
        self._characters = 0

    def get(self, text: str, limits: YamlLimits) -> list[ParsedDocument]:
        """Return the documents of a text, or [] if they aren't kept."""
        if not (documents := self._new.get((text, limits), [])):
            self.add(text, limits, documents := self._old.get((text, limits), []))
        return documents

    def add(self, text: str, limits: YamlLimits, documents: list[ParsedDocument]) -> None:
        if documents and len(text) <= _MAX_RECENT_CHARACTERS:
            self._characters += len(text)
            if self._characters > _MAX_RECENT_CHARACTERS:
                self._old, self._new, self._characters = self._new, {}, len(text)
            self._new[text, limits] = documents


_RECENT = _RecentDocuments()


def load_documents(
    text: str | bytes,
    *,
    source: str,
    limits: YamlLimits | None = None,
    cache: dict[str, list[ParsedDocument]] | None = None,
    unique_keys: bool = False,
) -> list[LoadedDocument]:
    """Return the documents that aren't empty.

    `source` names the input in errors. Recent documents aren't parsed again, and neither are any
    number of them in the same `cache`. With `unique_keys` a repeated key is an error.

    Raises InvalidRequest with `source`, the document's number and the line.
    """
    limits = limits or YamlLimits()
    cache = {} if cache is None else cache
    documents: list[LoadedDocument] = []
    number = 0
    for chunk in _split_stream(_normalize_text(text, source, limits)):
        if not (parsed := cache.get(chunk.text) or _RECENT.get(chunk.text, limits)):
            parsed = _parse_chunk(chunk, source, limits, number)
            _RECENT.add(chunk.text, limits, parsed)
        cache[chunk.text] = parsed
        document_text = chunk.text if len(parsed) == 1 else ""
        for value, line, duplicates, ambiguity, is_portable in parsed:
            number += 1
            keys = tuple(DuplicateKey(key.path, chunk.line + key.line) for key in duplicates)
            if keys and unique_keys:
                raise InvalidRequest(
                    f"document {number} of {source}, line {keys[0].line}: the key {keys[0].path!r}"
                    " is repeated; remove one of the two"
                )
            if ambiguity:
                ambiguity = ambiguity._replace(line=chunk.line + ambiguity.line)
            if value is not None:
                location = number, chunk.line + line
                documents.append(
                    LoadedDocument(value, *location, document_text, keys, ambiguity, is_portable)
                )
        if len(documents) > limits.documents:
            raise InvalidRequest(f"{source} has more than {limits.documents:,} documents")
    return documents


def decode_text(content: bytes, source: str) -> str:
    """Decode UTF-8, or the encoding of a byte order mark. Raises InvalidRequest."""
    encoding = next((name for mark, name in _BYTE_ORDER_MARKS if content.startswith(mark)), "utf-8")
    try:
        return content.decode(encoding)
    except UnicodeDecodeError as error:
        raise InvalidRequest(
            f"{source} is not {encoding.removesuffix('-sig').upper()} text"
            f" (byte {error.start}); save it as UTF-8"
        ) from None


def _normalize_text(text: str | bytes, source: str, limits: YamlLimits) -> str:
    if isinstance(text, bytes):
        text = decode_text(text, source)
    if len(text) > limits.characters:
        raise InvalidRequest(
            f"{source} has {len(text):,} characters; the limit is {limits.characters:,}"
        )
    if "\r" in text:
        text = text.replace("\r\n", "\n").replace("\r", "\n")
    return text.removeprefix("\ufeff")


@dataclass(frozen=True, slots=True)
class _Chunk:
    text: str
    line: int


def _split_stream(text: str) -> Iterator[_Chunk]:
    """Split the stream at each line that begins with `---`, even inside quotes.

    A stream with a directive (`%YAML`) isn't split, because the directive belongs to the `---`
    after it.
    """
    lines = f"\n{text}"
    starts = [] if "\n%" in lines else [match.start() for match in _SEPARATOR.finditer(lines)]
    head = text[: starts[0]] if starts else text
    if not _ONLY_COMMENTS_OR_BLANK.match(head):
        yield _Chunk(head, 1)
    line = 1 + head.count("\n")
    for start, end in pairwise([*starts, len(text)]):
        chunk = text[start:end]
        yield _Chunk(chunk, line)
        line += chunk.count("\n")


def _parse_chunk(
    chunk: _Chunk, source: str, limits: YamlLimits, documents_before: int
) -> list[ParsedDocument]:
    """Parse the text between two `---` lines as JSON or YAML. Raises InvalidRequest."""
    documents: list[ParsedDocument] = []
    try:
        start = _JSON_START.match(chunk.text)
        parsed = _parse_json(chunk.text, start.end(), limits) if start else None
        for document in parse_yaml(chunk.text, limits) if parsed is None else parsed:
            documents.append(document)
    except ParseError as error:
        number = documents_before + len(documents) + error.documents_before + 1
        raise InvalidRequest(
            f"document {number} of {source}, line {chunk.line + error.line}: {error.message}"
        ) from None
    return documents


# JSON

_WHITESPACE = re.compile(r"[ \t\n\r]*")
_SURROGATES = re.compile("[\ud800-\udfff]")


def _parse_json(text: str, start: int, limits: YamlLimits) -> list[ParsedDocument] | None:
    """Parse concatenated JSON documents. Return None if the first one isn't JSON: it may be YAML.

    A repeated key is reported at its document's first line: Python's decoder gives no positions.
    """
    objects_with_duplicates: list[_ObjectWithDuplicates] = []
    merge_keys: list[Any] = []
    decoder = json.JSONDecoder(
        object_pairs_hook=partial(_build_json_object, objects_with_duplicates, merge_keys),
        parse_int=_parse_integer,
        parse_float=lambda number: to_json_number(float(number)),
        parse_constant=_reject_constant,
    )
    documents: list[ParsedDocument] = []
    line, previous_start = 0, 0
    while start < len(text):
        line = line + text.count("\n", previous_start, start)
        previous_start = start
        try:
            value, end = decoder.raw_decode(text, start)
            sanitized = _sanitize_json(value, limits.depth, line, limits)
        except ParseError as error:
            raise ParseError(line, error.message, documents_before=len(documents)) from None
        except RecursionError:
            message = f"nested deeper than {limits.depth} levels"
            raise ParseError(line, message, documents_before=len(documents)) from None
        except json.JSONDecodeError as error:
            if not documents:
                return None
            # The error for NaN or Infinity always says line 1. Use the document's first line then.
            error_line = max(line, error.lineno - 1)
            raise ParseError(
                error_line, f"invalid JSON: {error.msg}", documents_before=len(documents)
            ) from None
        paths = _find_duplicate_keys(value) if objects_with_duplicates else ()
        duplicates = tuple(DuplicateKey(path, line) for path in islice(paths, MAX_DUPLICATE_KEYS))
        ambiguity = AmbiguousConstruct(LITERAL_MERGE_KEY, line) if merge_keys else None
        is_portable = not (duplicates or documents)
        documents.append(ParsedDocument(sanitized, line, duplicates, ambiguity, is_portable))
        whitespace = _WHITESPACE.match(text, end)
        start = whitespace.end() if whitespace else end
    return documents


class _ObjectWithDuplicates(dict[str, Any]):
    """A JSON object with repeated keys."""

    duplicates: Sequence[str] = ()


def _build_json_object(
    objects_with_duplicates: list[_ObjectWithDuplicates],
    merge_keys: list[Any],
    pairs: list[tuple[str, Any]],
) -> dict[str, Any]:
    """Build a JSON object. Add it to the lists if it has duplicate keys, or the key `<<`."""
    value = dict(pairs)
    if "<<" in value:
        merge_keys.append(value)
    if len(value) == len(pairs):
        return value
    value = _ObjectWithDuplicates(value)
    value.duplicates = [key for key, count in Counter(key for key, _ in pairs).items() if count > 1]
    objects_with_duplicates.append(value)
    return value


def _find_duplicate_keys(value: Any, path: str = "") -> Iterator[str]:
    """Yield the paths of the repeated keys in `value`."""
    if isinstance(value, _ObjectWithDuplicates):
        yield from (path + key for key in value.duplicates)
    if isinstance(value, dict | list):
        children = value.items() if isinstance(value, dict) else enumerate(value)
        for segment, item in children:
            yield from _find_duplicate_keys(item, f"{path}{segment}.")


def _parse_integer(text: str) -> int | float:
    if len(text) > 20:  # beyond 64 bits, and int() rejects very long numbers
        return to_json_number(float(text))
    return overflow_to_float(int(text))


def _reject_constant(name: str) -> None:
    raise json.JSONDecodeError(f"{name} is not a JSON number", "", 0)


def _sanitize_json(value: Any, depth_left: int, line: int, limits: YamlLimits) -> Any:
    """Return `value` with U+FFFD in place of lone surrogates, as in Go.

    Raises ParseError if it's nested too deeply or has an infinite number.
    """
    if depth_left < 0:
        raise ParseError(line, f"nested deeper than {limits.depth} levels")
    if isinstance(value, dict):
        return {
            _SURROGATES.sub("\ufffd", key): _sanitize_json(item, depth_left - 1, line, limits)
            for key, item in value.items()
        }
    if isinstance(value, list):
        return [_sanitize_json(item, depth_left - 1, line, limits) for item in value]
    if isinstance(value, str):
        return _SURROGATES.sub("\ufffd", value)
    if isinstance(value, float) and value in (float("inf"), float("-inf")):
        raise ParseError(line, "a number is too large for JSON")
    return value
