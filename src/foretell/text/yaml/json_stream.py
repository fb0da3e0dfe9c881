"""Parse concatenated JSON documents, such as `{"a": 1} {"b": 2}`, to the values that Go reads.

Python's decoder has no positions for keys and values. So everything but a syntax error is reported
at the first line of its document.

Kubernetes accepts such streams in `YAMLOrJSONDecoder.Decode` (apimachinery 0.34.3).
"""

import json
import math
import re
from collections import Counter
from collections.abc import Iterator
from itertools import islice
from typing import Any

from foretell.text.yaml.documents import (
    LITERAL_MERGE_KEY,
    MAX_DUPLICATE_KEYS,
    AmbiguousConstruct,
    DuplicateKey,
    ParsedDocument,
    ParseError,
    YamlLimits,
)
from foretell.text.yaml.scalar import MAX_INTEGER_DIGITS, overflow_to_float, to_json_number

_JSON_START = re.compile(r"(?:---(?=[ \t\n{]))?[ \t\n]*(?=\{)")
"""Matches an optional `---` and white space, if `{` follows."""
_NON_WHITESPACE = re.compile(r"[^ \t\n\r]")
_SURROGATES = re.compile("[\ud800-\udfff]")


def parse_json_stream(text: str, limits: YamlLimits) -> Iterator[ParsedDocument]:
    """Yield each document, or nothing if the first one isn't a JSON object. Raises ParseError."""
    prefix = _JSON_START.match(text)
    if prefix is None:
        return

    decoder = _Decoder(keeps_floats=limits.keeps_floats)
    start = prefix.end()
    line = text.count("\n", 0, start)
    is_first = True
    while True:
        try:
            decoded, end = decoder.raw_decode(text, start)
            value = _to_checked_value(decoded, limits, line)
        except RecursionError:
            raise ParseError(
                line, f"nested deeper than {limits.depth} levels: flatten the data"
            ) from None
        except json.JSONDecodeError as error:
            if is_first:
                return  # it may be YAML in flow style, such as `{a: 1}`
            # The error of `_reject_constant` has no position, so it gets the document's line.
            raise ParseError(max(line, error.lineno - 1), f"invalid JSON: {error.msg}") from None

        paths = _find_duplicate_keys(decoded) if decoder.has_seen_duplicates else ()
        duplicates = tuple(DuplicateKey(path, line) for path in islice(paths, MAX_DUPLICATE_KEYS))
        ambiguity = AmbiguousConstruct(LITERAL_MERGE_KEY, line) if decoder.has_seen_merge else None
        # A second document without `---` isn't valid YAML, so go-yaml v3 can't read it.
        is_portable = is_first and not duplicates
        yield ParsedDocument(value, line, duplicates, ambiguity, is_portable=is_portable)

        next_document = _NON_WHITESPACE.search(text, end)
        if next_document is None:
            return
        line += text.count("\n", start, next_document.start())
        start = next_document.start()
        is_first = False


class _ObjectWithDuplicates(dict[str, Any]):
    """A JSON object with repeated keys, of which the last value wins."""

    def __init__(self, pairs: list[tuple[str, Any]]) -> None:
        super().__init__(pairs)
        key_counts = Counter(key for key, _ in pairs)
        self.duplicates = [key for key, count in key_counts.items() if count > 1]


class _Decoder(json.JSONDecoder):
    """Reads numbers as Go does, and records whether any object had a repeated key or `"<<"`."""

    def __init__(self, *, keeps_floats: bool) -> None:
        super().__init__(
            object_pairs_hook=self._build_object,
            parse_int=_parse_integer,
            parse_float=float if keeps_floats else lambda number: to_json_number(float(number)),
            parse_constant=_reject_constant,
        )
        self.has_seen_duplicates = False
        self.has_seen_merge = False

    def _build_object(self, pairs: list[tuple[str, Any]]) -> dict[str, Any]:
        value = dict(pairs)
        if "<<" in value:
            self.has_seen_merge = True
        if len(value) < len(pairs):
            self.has_seen_duplicates = True
            return _ObjectWithDuplicates(pairs)
        return value


def _find_duplicate_keys(value: Any, path: str = "") -> Iterator[str]:
    """Yield the paths of the repeated keys in `value`."""
    if isinstance(value, _ObjectWithDuplicates):
        yield from (path + key for key in value.duplicates)
    if isinstance(value, dict | list):
        children = value.items() if isinstance(value, dict) else enumerate(value)
        for segment, child in children:
            yield from _find_duplicate_keys(child, f"{path}{segment}.")


def _parse_integer(text: str) -> int | float:
    if len(text) > MAX_INTEGER_DIGITS:
        return to_json_number(float(text))
    return overflow_to_float(int(text))


def _reject_constant(name: str) -> None:
    raise json.JSONDecodeError(f"{name} is not a JSON number", "", 0)


def _to_checked_value(value: Any, limits: YamlLimits, line: int, depth: int = 0) -> Any:
    """Copy `value` to plain dicts and lists, with U+FFFD in place of lone surrogates, as in Go.

    Raises ParseError if it's nested too deeply or has an infinite number.
    """
    if depth > limits.depth:
        raise ParseError(line, f"nested deeper than {limits.depth} levels: flatten the data")
    if isinstance(value, dict):
        return {
            _SURROGATES.sub("\ufffd", key): _to_checked_value(child, limits, line, depth + 1)
            for key, child in value.items()
        }
    if isinstance(value, list):
        return [_to_checked_value(child, limits, line, depth + 1) for child in value]
    if isinstance(value, str):
        return _SURROGATES.sub("\ufffd", value)
    if isinstance(value, float) and math.isinf(value):
        raise ParseError(line, "a number is too large for JSON")
    return value
