"""Find known secrets in any text, in whatever encoding they appear.

A provider may copy a sensitive input into an attribute that isn't marked, or into an error message.
Only the value itself gives such a copy away.
"""

import html
import json
import re
import unicodedata
from base64 import b64encode
from collections.abc import Collection, Iterable, Iterator
from typing import Final

Span = tuple[int, int]
"""Start and end of a part of a text."""

_MIN_ENCODED_LENGTH: Final = 7
_MIN_LINE_LENGTH: Final = 16
_URL_SAFE = str.maketrans("+/", "-_")
_ESCAPED_IN_URLS: Final = tuple(re.compile(rf"[^A-Za-z0-9._~{extra}-]") for extra in ("/", "", " "))
"""Characters that a path, a query and a form escape (RFC 3986, section 2)."""
_NEVER_ESCAPED: Final = re.compile(r"[A-Za-z0-9._~-]*+")
_BASE64 = frozenset("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/-_=")
_MAX_WINDOW: Final = 64
"""The search looks at this many characters of a secret first."""
_FEW_NEEDLES: Final = 50
"""Up to this number, searching for each string is faster than the single pass."""
_COMPARISONS: Final = 100_000
_COMPARISONS_PER_CHARACTER: Final = 10
"""The budget for a text. Real plans need less than one comparison per character."""


class KnownSecrets:
    """Find all copies of some secrets, also of single lines of them."""

    def __init__(self, secrets: Collection[str]) -> None:
        plain = {form for secret in secrets for form in _list_plain_forms(secret)}
        plain |= {form for secret in secrets for form in _list_hex_forms(secret)}
        self._encoded = {form for secret in secrets for form in _list_base64_forms(secret)} - plain
        self._finder = Finder(plain | self._encoded)

    def find_spans(self, text: str) -> Iterator[Span]:
        """Yield where secrets are. The spans may overlap."""
        run_end = 0
        for start, needle in self._finder.find(text):
            span = start, start + len(needle)
            if needle not in self._encoded:
                yield span
            elif span[1] > run_end:  # the last run doesn't cover it
                span = _extend_to_base64_bounds(text, span)
                run_end = span[1]
                yield span


def merge_spans(spans: Iterable[Span]) -> list[Span]:
    """Sort the spans, and join those that overlap."""
    merged: list[Span] = []
    for start, end in sorted(spans):
        if merged and start <= merged[-1][1]:
            merged[-1] = (merged[-1][0], max(end, merged[-1][1]))
        elif end > start:
            merged.append((start, end))
    return merged


def list_line_forms(secret: str) -> Iterator[str]:
    """Yield what a single line of text may contain of a secret, except in base64 and hex."""
    return (form for form in _list_plain_forms(secret) if "\n" not in form)


def _list_plain_forms(secret: str) -> Iterator[str]:
    plain = secret.strip()
    yield from _list_escaped_forms(plain)
    for line in plain.split("\n") if "\n" in plain else ():
        if len(line.strip()) >= _MIN_LINE_LENGTH and not line.startswith("-----"):
            yield from _list_escaped_forms(line.strip())


def _list_escaped_forms(text: str) -> Iterator[str]:
    """Yield the text as JSON, YAML, HCL, HTML and URLs contain it."""
    yield text
    if _NEVER_ESCAPED.fullmatch(text):
        return
    for plain in {text, unicodedata.normalize("NFC", text), unicodedata.normalize("NFD", text)}:
        yield from (plain, html.escape(plain), plain.replace("'", "''"))
        yield plain.replace("${", "$${").replace("%{", "%%{")
        yield from _list_json_forms(plain)
        yield from _list_url_forms(plain)


def _list_json_forms(text: str) -> Iterator[str]:
    """Yield the text in a JSON string, and in JSON within a JSON string."""
    for ascii_only in (True, False):
        json_escaped = json.dumps(text, ensure_ascii=ascii_only)[1:-1]
        yield json_escaped
        yield json_escaped.replace("<", r"\u003c").replace(">", r"\u003e").replace("&", r"\u0026")
        yield json.dumps(json_escaped, ensure_ascii=ascii_only)[1:-1]


def _list_url_forms(text: str) -> Iterator[str]:
    """Yield the text in a path, a query and a form, with escapes in upper and lower case."""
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
    """Yield the parts of any base64 text that contains the secret, for each alignment."""
    raw = text.strip().encode()
    for offset, first in ((0, 0), (1, 2), (2, 3)):
        whole = b64encode(b"\0" * offset + raw).decode()
        core = whole[first : (offset + len(raw)) * 8 // 6]
        if len(core) >= _MIN_ENCODED_LENGTH:
            yield from (core, core.translate(_URL_SAFE))


def _extend_to_base64_bounds(text: str, span: Span) -> Span:
    """Extend a span to the whole base64 text: adjacent characters encode bits of the secret."""
    start, end = span
    while start > 0 and text[start - 1] in _BASE64:
        start -= 1
    while end < len(text) and text[end] in _BASE64:
        end += 1
    return start, end


class Finder:
    """Find all occurrences of many strings in one pass (Wu-Manber algorithm).

    The time hardly grows with the number of strings. If a text needs too many comparisons, the
    whole text counts as one occurrence.
    """

    def __init__(self, needles: Iterable[str]) -> None:
        longest_first = sorted(set(needles), key=len, reverse=True)
        self._window = min((*map(len, longest_first), _MAX_WINDOW)) if longest_first else 0
        self._block = min(4 if len(longest_first) > 1000 else 3, self._window)
        self._max_shift = self._window - self._block + 1
        self._shifts: dict[str, int] = {}
        self._needles = frozenset(longest_first)
        self._lengths: dict[str, dict[int, None]] = {}
        """The lengths of the strings that begin with a window, longest first."""
        for needle in longest_first:
            self._add(needle)

    def _add(self, needle: str) -> None:
        self._lengths.setdefault(needle[: self._window], {})[len(needle)] = None
        for end in range(self._block, self._window + 1):
            block = needle[end - self._block : end]
            shift = self._window - end
            self._shifts[block] = min(self._shifts.get(block, self._max_shift), shift)

    def find(self, text: str) -> list[tuple[int, str]]:
        """Return (start, string) of every occurrence, including overlapping ones."""
        if len(self._needles) <= _FEW_NEEDLES and not any(map(text.__contains__, self._needles)):
            return []
        window, block, max_shift = self._window, self._block, self._max_shift
        shift_of, lengths_of = self._shifts.get, self._lengths.get
        end, length = window, len(text)
        hits: list[tuple[int, str]] = []
        budget = _COMPARISONS + _COMPARISONS_PER_CHARACTER * length
        while end <= length and window:
            shift = shift_of(text[end - block : end], max_shift)
            if shift:
                end += shift
                continue
            start = end - window
            for size in lengths_of(text[start:end], ()):
                candidate = text[start : start + size]
                budget -= 1 + len(candidate) // _MAX_WINDOW
                if candidate in self._needles:
                    hits.append((start, candidate))
            if budget < 0:
                return [(0, text)]
            end += 1
        return hits
