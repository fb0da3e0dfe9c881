"""Convert dataclasses to JSON text and back, without loss.

The dataclasses are the schema, with their field names as keys. A missing key gets the field's
default, and an unknown key is ignored, so that older and newer versions of Foretell can read each
other's rows. A renamed field keeps its key: see `stored_names.py`.

PostgreSQL's text can't contain NUL and surrogates, but an agent's message or a file can. Each such
character is stored as U+E000 and four hexadecimal digits, and so is U+E000 itself. A float that
JSONB would alter is stored as a string: U+E000, the letter `n`, and the number.

Write with `dump`, or `dump_jsonb` for a JSONB column. Read with `decode`, `decode_all` or `load`.
"""

import json
import re
from collections.abc import Mapping
from dataclasses import fields, is_dataclass
from datetime import datetime, timedelta
from enum import Enum
from typing import Any, Final, TypeVar

import msgspec

from foretell.errors import InvalidRequest
from foretell.server.store.stored_names import from_stored_names, to_stored_names

ESCAPE_CHAR: Final = "\ue000"
_NEEDS_ESCAPE = re.compile("[\x00\ud800-\udfff\ue000]")
_ESCAPE_SEQUENCE = re.compile("\ue000([0-9a-f]{4})")
_ESCAPE_BYTES = ESCAPE_CHAR.encode()
_FLOAT_PREFIX = f"{ESCAPE_CHAR}n"
_MAX_PLAIN_FLOAT = 1e16
"""Floats this large are written with an exponent (`1e+16`), which JSONB turns into an integer."""

T = TypeVar("T")


def escape_text(text: str) -> str:
    r"""Return `text` in a form that PostgreSQL can store.

    >>> escape_text("a\x00b") == "a" + ESCAPE_CHAR + "0000b"
    True
    """
    return _NEEDS_ESCAPE.sub(lambda match: f"{ESCAPE_CHAR}{ord(match[0]):04x}", text)


def unescape_text(text: str) -> str:
    """Reverse `escape_text`."""
    if ESCAPE_CHAR not in text:
        return text
    return _ESCAPE_SEQUENCE.sub(lambda match: chr(int(match[1], 16)), text)


def dump(value: Any) -> bytes:
    """Serialize a value for a JSON column. Such a column preserves large floats, unlike JSONB.

    Falls back to the slower `dump_jsonb` if msgspec fails or the value contains `ESCAPE_CHAR`.
    """
    stored = to_stored_names(value)
    try:
        # This first call only validates. msgspec would silently turn the key 80 into "80", but
        # raises TypeError if it has to sort such keys. `dump_jsonb` then reports the key.
        msgspec.json.encode(stored, enc_hook=_json_default, order="deterministic")
        dumped = msgspec.json.encode(stored, enc_hook=_json_default)
    except (TypeError, UnicodeEncodeError):
        return dump_jsonb(value)
    return dump_jsonb(value) if _ESCAPE_BYTES in dumped else dumped


def dump_jsonb(value: Any) -> bytes:
    """Serialize for a JSONB column. Escape floats such as 1e22, which JSONB turns into integers."""
    escaped = _escape(to_stored_names(value))
    return json.dumps(escaped, ensure_ascii=False, separators=(",", ":")).encode()


def load(text: bytes | str) -> Any:
    """Deserialize the output of `dump` or `dump_jsonb`. Dataclasses become dictionaries."""
    value = json.loads(text)
    return _unescape(value) if _has_escapes(text) else value


def decode(type_: type[T], text: bytes | str) -> T:
    """Deserialize `text` into a value of `type_`."""
    return msgspec.convert(from_stored_names(load(text), type_), type_)


def decode_all(type_: type[T], text: bytes | str | None) -> tuple[T, ...]:
    """Deserialize a JSON list into values of `type_`. Returns () if `text` is None."""
    if text is None:
        return ()
    return tuple(msgspec.convert(from_stored_names(item, type_), type_) for item in load(text))


def _has_escapes(text: bytes | str) -> bool:
    # ASCII-only JSON encoders write ESCAPE_CHAR as \ue000.
    if isinstance(text, str):
        return ESCAPE_CHAR in text or "\\ue000" in text
    return _ESCAPE_BYTES in text or b"\\ue000" in text


def _json_default(value: Any) -> Any:
    """Convert a timedelta or a Mapping. Raises TypeError for any other type."""
    if isinstance(value, timedelta):
        return msgspec.to_builtins(value)
    if isinstance(value, Mapping):
        return dict(value)
    raise TypeError(f"{type(value).__name__} is not JSON serializable")


def _escape(value: Any) -> Any:
    """Convert a value to JSON data. Escape the text and floats that PostgreSQL can't preserve."""
    match value:
        case Enum():
            return value.value
        case str():
            return escape_text(value)
        case float() if not abs(value) < _MAX_PLAIN_FLOAT:  # unlike `>=`, this includes NaN
            return f"{_FLOAT_PREFIX}{value!r}"
        case Mapping():
            return {_escape_key(key): _escape(item) for key, item in value.items()}
        case list() | tuple():
            return [_escape(item) for item in value]
        case None | bool() | int() | float():
            return value
        case _:
            return _escape_object(value)


def _escape_object(value: Any) -> Any:
    if isinstance(value, datetime):
        return value.isoformat()
    if is_dataclass(value):
        return {field.name: _escape(getattr(value, field.name)) for field in fields(value)}
    if isinstance(value, msgspec.Struct):
        return _escape(msgspec.to_builtins(value))
    return _json_default(value)


def _escape_key(key: Any) -> str:
    if not isinstance(key, str):
        raise InvalidRequest(f"the key {key!r} of an object is not text: write it in quotes")
    return escape_text(key)


def _unescape(value: Any) -> Any:
    """Reverse the escapes of `_escape` in parsed JSON."""
    match value:
        case str() if value.startswith(_FLOAT_PREFIX):
            return float(value.removeprefix(_FLOAT_PREFIX))
        case str():
            return unescape_text(value)
        case dict():
            return {unescape_text(key): _unescape(item) for key, item in value.items()}
        case list():
            return [_unescape(item) for item in value]
        case _:
            return value
