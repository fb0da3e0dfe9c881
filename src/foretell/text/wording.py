"""Format counts, lists and long values in messages."""

import hashlib
import re
from collections import defaultdict
from collections.abc import Sequence

_HASH = re.compile(r"\b(?!\d++\b)([0-9a-f]{20,64})\b…?")
_SHORT_HASH_LENGTH = 7


def pluralize(count: int, singular: str, plural: str = "") -> str:
    """Return `1 line` or `1200 lines`. The default `plural` appends an `s`."""
    return f"{count} {_choose_singular_or_plural(count, singular, plural)}"


def format_count(count: int, singular: str, plural: str = "") -> str:
    """Like `pluralize`, but separate thousands: `1,200 lines`."""
    return f"{count:,} {_choose_singular_or_plural(count, singular, plural)}"


def _choose_singular_or_plural(count: int, singular: str, plural: str) -> str:
    return singular if count == 1 else plural or f"{singular}s"


def join_names(names: Sequence[str], limit: int = 3) -> str:
    """Join the first `limit` names and count the others.

    >>> join_names(["eu-1", "eu-2", "us-1", "us-2"], limit=2)
    'eu-1, eu-2 and 2 more'
    """
    omitted = len(names) - limit
    return ", ".join(names[:limit]) + (f" and {omitted} more" if omitted > 0 else "")


def join_with_and(words: Sequence[str]) -> str:
    """Return `a`, `a and b`, or `a, b and c`."""
    return f"{', '.join(words[:-1])} and {words[-1]}" if len(words) > 1 else "".join(words)


def shorten(text: str, limit: int) -> str:
    """Replace everything after `limit` characters with an ellipsis. Never use it for a change."""
    return text if len(text) <= limit else f"{text[:limit]}…"


def describe_cut(count: int, noun: str = "character") -> str:
    """Return the note that replaces the omitted part of a text.

    >>> describe_cut(1200)
    '… (1,200 more characters)'
    """
    return f"… ({format_count(count, f'more {noun}')})"


def fit_text(text: str, limit: int) -> str:
    """Cut a text to at most `limit` characters, including a note that counts the others.

    >>> fit_text("abc " * 300, limit=32)
    'abc abc… (1,193 more characters)'
    """
    if len(text) <= limit:
        return text
    kept_length = max(limit - len(describe_cut(len(text))), 0)
    return text[:kept_length] + describe_cut(len(text) - kept_length)


def fit_name(name: str, limit: int) -> str:
    """Like `fit_text`, but add a hash, so that two names never get the same text.

    >>> fit_name("abc-" * 300, limit=40)
    'abc-abc… (1,193 more characters) 27f085c'
    """
    if len(name) <= limit:
        return name
    digest = hashlib.sha256(name.encode(errors="backslashreplace")).hexdigest()
    suffix = f" {digest[:_SHORT_HASH_LENGTH]}"
    return fit_text(name, limit - len(suffix)) + suffix


def abbreviate_hashes(text: str) -> str:
    """Cut each commit or digest in `text` to seven characters, as Git does.

    Two hashes that start alike stay whole.

    >>> abbreviate_hashes("web:04e7f92c5b1d8a3e6f70")
    'web:04e7f92'
    >>> abbreviate_hashes("4500300236494241298744b6 isn't 4500300236494241298744")
    "4500300 isn't 4500300236494241298744"
    """
    hashes_by_start = defaultdict[str, set[str]](set)
    for digits in _HASH.findall(text):
        hashes_by_start[digits[:_SHORT_HASH_LENGTH]].add(digits)

    def abbreviate(match: re.Match[str]) -> str:
        start = match[1][:_SHORT_HASH_LENGTH]
        return start if len(hashes_by_start[start]) == 1 else match[0]

    return _HASH.sub(abbreviate, text)


def truncate(text: str, max_bytes: int) -> str:
    """Cut text to at most `max_bytes` bytes of UTF-8, without splitting a character.

    >>> truncate("café", max_bytes=4)
    'caf'
    """
    return text.encode(errors="replace")[:max_bytes].decode(errors="ignore")
