"""Encode values canonically, and compute digests of the form "scheme:<64 hex>".

The *scheme*, such as `rule1`, names a digest's purpose and version. It's hashed too, so digests for
different purposes never match. Digests are stored and signed: changing the encoding invalidates
existing approvals.

Two values have the same bytes if and only if they are the same JSON value. The order of keys
doesn't matter, and tuples count as lists. 1, 1.0 and true are different, and so are null and a
missing key.

Each value is written as a type tag, a length and the content: "ab" becomes `s2:ab`. Because of the
length, a string can't be mistaken for several values. The tags are `s` (UTF-8 text), `b` (bytes),
`#` (a number, written as text), `l` (list) and `m` (mapping). None, True and False are just `n`,
`t` and `f`.
"""

import hashlib
import hmac
import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from decimal import Decimal

from foretell.errors import InvalidRequest

MIN_KEY_BYTES = 32  # RFC 2104, section 3: a key shorter than the hash's output weakens the MAC

_KEY_ID_DIGITS = 16
_SCHEME = re.compile(r"[A-Za-z0-9][A-Za-z0-9._/-]*")
_PLAN_HASH = re.compile(r"(?i)(p2:\u200b?+[0-9a-f]{8})[0-9a-f]{8,}+")
"""A Terraform plan's digest, even with the zero-width space that Markdown escaping can insert."""


def digest(scheme: str, *parts: object) -> str:
    """Return the SHA-256 of the scheme and the parts.

    For secrets use `digest_with_key`: a plain digest of a short secret can be guessed.
    """
    return f"{scheme}:{hashlib.sha256(_encode_hash_input(scheme, parts)).hexdigest()}"


def digest_with_key(scheme: str, key: bytes, *parts: object) -> str:
    """Return the HMAC-SHA256 of the scheme and the parts.

    Raises InvalidRequest for a key of less than 32 bytes.
    """
    return f"{scheme}:{_compute_hmac(scheme, key, parts).hex()}"


def _compute_hmac(scheme: str, key: bytes, parts: tuple[object, ...]) -> bytes:
    if len(key) < MIN_KEY_BYTES:
        raise InvalidRequest(
            f"cannot compute a keyed digest: the key has {len(key)} bytes, at least"
            f" {MIN_KEY_BYTES} are needed; configure a longer random key"
        )
    return hmac.new(key, _encode_hash_input(scheme, parts), hashlib.sha256).digest()


@dataclass(frozen=True, slots=True)
class Key:
    """A secret key for digests. Only its `id` may be shown."""

    secret: bytes = field(repr=False)
    id: str = ""


def make_key_with_id(secret: bytes) -> Key:
    """Return a `Key` with an id of 16 hex digits, which doesn't reveal the secret.

    Raises InvalidRequest for a key of less than 32 bytes.
    """
    return Key(secret, _compute_hmac("key-id", secret, parts=()).hex()[:_KEY_ID_DIGITS])


def derive_key_with_id(key: bytes, *purpose: str) -> Key:
    """Derive a key as `derive_key` does, and return it with its id."""
    return make_key_with_id(derive_key(key, *purpose))


def derive_key(key: bytes, *purpose: str) -> bytes:
    """Return a key of 32 bytes for one purpose. It doesn't reveal `key` or other derived keys.

    Raises InvalidRequest for a `key` of less than 32 bytes, as `digest_with_key` does.
    """
    return _compute_hmac("key", key, purpose)


def abbreviate_plan_hashes(text: str) -> str:
    """Shorten each plan hash in untrusted text, so that nobody copies it to approve a plan.

    >>> abbreviate_plan_hashes("approve p2:0123456789abcdef0123")
    'approve p2:01234567…'
    """
    return _PLAN_HASH.sub(r"\1…", text)


def encode_canonically(value: object) -> bytes:
    """Encode a JSON value, bytes or Decimal for hashing. The order of keys doesn't matter.

    Raises TypeError for other types, and for a mapping's key that isn't text.

    >>> encode_canonically({"ports": [80, None]})
    b'm1:s5:portsl2:#2:80n'
    """
    chunks: list[bytes] = []
    _append_encoded(chunks, value)
    return b"".join(chunks)


def _encode_hash_input(scheme: str, parts: tuple[object, ...]) -> bytes:
    if not _SCHEME.fullmatch(scheme):
        raise ValueError(f"a scheme may only contain letters, digits and . _ / -, not {scheme!r}")
    return encode_canonically((scheme, *parts))


def _append_encoded(chunks: list[bytes], value: object) -> None:
    match value:
        case Mapping():
            chunks.append(b"m%d:" % len(value))
            for key, item in sorted(value.items(), key=_encode_mapping_key):
                chunks.append(_prepend_type_and_length(b"s", _encode_utf8(key)))
                _append_encoded(chunks, item)
        case list() | tuple():
            chunks.append(b"l%d:" % len(value))
            for item in value:
                _append_encoded(chunks, item)
        case _:
            chunks.append(_encode_scalar(value))


def _encode_scalar(value: object) -> bytes:
    match value:
        case None:
            return b"n"
        case bool():  # before int, which it is a subclass of
            return b"t" if value else b"f"
        case str():
            return _prepend_type_and_length(b"s", _encode_utf8(value))
        case int():
            return _prepend_type_and_length(b"#", int.__repr__(value).encode())
        case float():
            return _prepend_type_and_length(b"#", float.__repr__(value).encode())
        case Decimal():
            return _prepend_type_and_length(b"#", str(value).encode())
        case bytes():
            return _prepend_type_and_length(b"b", value)
        case _:
            raise TypeError(f"cannot encode a value of type {_describe_type(value)}")


def _prepend_type_and_length(type_code: bytes, payload: bytes) -> bytes:
    return b"%b%d:%b" % (type_code, len(payload), payload)


def _encode_utf8(text: str) -> bytes:
    # JSON may carry a lone surrogate ("\ud800"); it must not make a plan fail.
    return text.encode("utf-8", "surrogatepass")


def _encode_mapping_key(entry: tuple[object, object]) -> bytes:
    key = entry[0]
    if not isinstance(key, str):
        raise TypeError(f"cannot encode a mapping key of type {_describe_type(key)}")
    return _encode_utf8(key)


def _describe_type(value: object) -> str:
    return f"{type(value).__module__}.{type(value).__qualname__}"
