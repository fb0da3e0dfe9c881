"""Find known secrets in any text, in whatever encoding they appear.

A Terraform provider may copy a sensitive input into an error message, or into an attribute that
isn't marked as sensitive. The only way to find such a copy is to search for the value.
"""

import html
import json
import re
import unicodedata
from base64 import b64encode
from collections.abc import Collection, Iterable, Iterator
from typing import Final

import re2

Span = tuple[int, int]
"""Start and end of a part of a text."""

_MIN_ENCODED_LENGTH: Final = 7
_MIN_LINE_LENGTH: Final = 16
_URL_SAFE = str.maketrans("+/", "-_")
_ESCAPED_IN_URLS: Final = tuple(re.compile(rf"[^A-Za-z0-9._~{extra}-]") for extra in ("/", "", " "))
"""The characters that are escaped in a URL's path, in its query, and in form data (RFC 3986)."""
_NEVER_ESCAPED: Final = re.compile(r"[A-Za-z0-9._~-]*+")
_BASE64 = frozenset("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/-_=")
_MAX_RE2_BYTES: Final = 256 * 1024 * 1024
_MAX_RE2_PATTERNS: Final = 10_000
_MAX_PREFIX_LENGTH: Final = 12
_COMPARISON_OVERHEAD: Final = 64
_MIN_BUDGET: Final = 6_400_000
_BUDGET_PER_CHARACTER: Final = 640
"""A search may compare `_MIN_BUDGET` characters, plus this many for each character of the text.

This limits the search time if an attacker crafts a text to resemble many long secrets.
"""


class PatternSet:
    """Regular expressions that RE2 searches for in one pass, in linear time."""

    def __init__(self, patterns: Iterable[str]) -> None:
        options = re2.Options()
        options.max_mem = _MAX_RE2_BYTES
        self._patterns = list(patterns)
        self._set = re2.Set.SearchSet(options)
        for pattern in self._patterns:
            self._set.Add(pattern)
        self._set.Compile()

    def find_matching(self, text: str) -> list[str]:
        """Return the patterns that match somewhere in the text."""
        indexes = self._set.Match(text.encode(errors="replace"))  # RE2 can't read lone surrogates
        return [self._patterns[index] for index in indexes] if indexes else []


class SecretIndex:
    """Finds copies of the given secrets, and of each long line of a multiline secret.

    RE2 takes seconds to compile long secrets, so it only searches for their prefixes.
    """

    def __init__(self, secrets: Collection[str]) -> None:
        self._literal = {form for secret in secrets for form in _list_plain_forms(secret)}
        self._literal |= {form for secret in secrets for form in _list_hex_forms(secret)}
        self._base64 = {form for secret in secrets for form in _list_base64_forms(secret)}
        forms = (self._literal | self._base64) - {""}
        prefixes = {form[:_MAX_PREFIX_LENGTH] for form in forms}
        self._prefix_length = min(map(len, prefixes), default=0)
        self._lengths_by_prefix: dict[str, set[int]] = {}
        for form in forms:
            self._lengths_by_prefix.setdefault(form[: self._prefix_length], set()).add(len(form))
        self._prefilter: PatternSet | None = None
        if len(prefixes) <= _MAX_RE2_PATTERNS:
            self._prefilter = PatternSet(map(re2.escape, prefixes))

    def find_spans(self, text: str) -> Iterator[Span]:
        """Yield the spans of secrets, which may overlap.

        If the search takes too long, the whole text counts as secret.
        """
        if self._prefilter and not self._prefilter.find_matching(text):
            return
        budget = _MIN_BUDGET + _BUDGET_PER_CHARACTER * len(text)
        base64_end = 0
        for start, candidate in self._list_candidates(text):
            end = start + len(candidate)
            budget -= _COMPARISON_OVERHEAD + len(candidate)
            if budget < 0:
                yield 0, len(text)
                return
            if candidate in self._literal:
                yield start, end
            elif candidate in self._base64 and end > base64_end:
                base64_start, base64_end = _extend_to_base64_bounds(text, (start, end))
                yield base64_start, base64_end

    def _list_candidates(self, text: str) -> Iterator[tuple[int, str]]:
        """Yield (offset, substring) for each substring with the prefix and length of a secret."""
        for start in range(len(text) - self._prefix_length + 1):
            prefix = text[start : start + self._prefix_length]
            if prefix in self._lengths_by_prefix:
                for length in self._lengths_by_prefix[prefix]:
                    yield start, text[start : start + length]


def merge_spans(spans: Iterable[Span]) -> list[Span]:
    """Sort the spans, and join those that overlap."""
    merged: list[Span] = []
    for start, end in sorted(spans):
        if merged and start <= merged[-1][1]:
            merged[-1] = (merged[-1][0], max(end, merged[-1][1]))
        elif end > start:
            merged.append((start, end))
    return merged


def find_substrings(candidates: Collection[str], text: str) -> set[str]:
    """Return the candidates that occur in a text, without scanning it once for each of them."""
    patterns = {candidate: re2.escape(candidate[:_MAX_PREFIX_LENGTH]) for candidate in candidates}
    unique_patterns = sorted(set(patterns.values()))

    matching: set[str] = set()
    for start in range(0, len(unique_patterns), _MAX_RE2_PATTERNS):
        batch = PatternSet(unique_patterns[start : start + _MAX_RE2_PATTERNS])
        matching.update(batch.find_matching(text))
    return {
        candidate
        for candidate in candidates
        if patterns[candidate] in matching and candidate in text
    }


def list_encoded_forms(secret: str) -> set[str]:
    """Return the substrings that reveal a secret: as is, escaped, in hex and in base64."""
    return {*_list_plain_forms(secret), *_list_hex_forms(secret), *_list_base64_forms(secret)}


def _list_plain_forms(secret: str) -> Iterator[str]:
    """Yield the secret and each of its long lines, as is and escaped. Skip PEM headers."""
    plain = secret.strip()
    yield from _list_escaped_forms(plain)
    for line in plain.split("\n") if "\n" in plain else ():
        if len(line.strip()) >= _MIN_LINE_LENGTH and not line.startswith("-----"):
            yield from _list_escaped_forms(line.strip())


def _list_escaped_forms(text: str) -> Iterator[str]:
    """Yield the text as is, and escaped for JSON, YAML, HCL, HTML and URLs."""
    yield text
    if _NEVER_ESCAPED.fullmatch(text):
        return
    for plain in {text, unicodedata.normalize("NFC", text), unicodedata.normalize("NFD", text)}:
        yield from (plain, html.escape(plain), plain.replace("'", "''"))
        yield plain.replace("${", "$${").replace("%{", "%%{")
        yield from _list_json_forms(plain)
        yield from _list_url_forms(plain)


def _list_json_forms(text: str) -> Iterator[str]:
    """Yield the text escaped for a JSON string, once and twice (for JSON inside JSON)."""
    for ascii_only in (True, False):
        json_escaped = json.dumps(text, ensure_ascii=ascii_only)[1:-1]
        yield json_escaped
        yield json_escaped.replace("<", r"\u003c").replace(">", r"\u003e").replace("&", r"\u0026")
        yield json.dumps(json_escaped, ensure_ascii=ascii_only)[1:-1]


def _list_url_forms(text: str) -> Iterator[str]:
    """Yield the text URL-encoded for a path, a query and a form, in upper- and lowercase hex."""
    characters = "".join(set(text))
    for escape in ("%{:02X}", "%{:02x}"):
        for reserved in _ESCAPED_IN_URLS:
            escapes = {
                ord(character): "".join(map(escape.format, character.encode()))
                for character in reserved.findall(characters)
            }
            yield text.translate(escapes).replace(" ", "+")


def _list_hex_forms(text: str) -> tuple[str, str]:
    digits = text.strip().encode().hex()
    return digits, digits.upper()


def _list_base64_forms(text: str) -> Iterator[str]:
    """Yield the substrings to search for when `text` is part of longer base64 data.

    Base64 encodes groups of 3 bytes, so the result depends on the offset in a group. Characters
    that also encode neighboring bytes are left out.
    """
    raw = text.strip().encode()
    for offset, start in ((0, 0), (1, 2), (2, 3)):
        encoded = b64encode(b"\0" * offset + raw).decode()
        substring = encoded[start : (offset + len(raw)) * 8 // 6]
        if len(substring) >= _MIN_ENCODED_LENGTH:
            yield from (substring, substring.translate(_URL_SAFE))


def _extend_to_base64_bounds(text: str, span: Span) -> Span:
    """Extend a span to the whole base64 text: adjacent characters can hold bits of the secret."""
    start, end = span
    while start > 0 and text[start - 1] in _BASE64:
        start -= 1
    while end < len(text) and text[end] in _BASE64:
        end += 1
    return start, end
