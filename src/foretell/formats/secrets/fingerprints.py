"""Find secrets in a text by their keyed fingerprints, without knowing the secrets (ADR 16)."""

import struct
from collections.abc import Iterable, Iterator
from hashlib import blake2s
from typing import Final

from foretell.formats.secrets.readable import MIN_SECRET_LENGTH
from foretell.formats.secrets.search import Span, list_line_forms

_START_BYTES: Final = 3
_HASH_BYTES: Final = 13
_FINGERPRINT: Final = struct.Struct(f">{_START_BYTES}sI{_HASH_BYTES}s")
"""A short hash of the first characters, the number of all characters, and their hash.

The first two say which parts of a text are worth hashing.
"""
_MAX_HASHED_PER_CHARACTER: Final = 2_000
"""Limits the time for a line that was made to resemble many long secrets."""


def make_fingerprints(secrets: Iterable[str], key: bytes) -> bytes:
    """Return the fingerprints of the secrets, sorted and joined. `key` has 32 bytes."""
    hasher = blake2s(key=key, digest_size=_HASH_BYTES)
    forms = {form for secret in secrets for form in list_line_forms(secret)}
    fingerprints = (
        _FINGERPRINT.pack(_hash(hasher, form[:MIN_SECRET_LENGTH]), len(form), _hash(hasher, form))
        for form in forms
        if len(form) >= MIN_SECRET_LENGTH
    )
    return b"".join(sorted(fingerprints))


class Fingerprints:
    """The union of several results of `make_fingerprints` with the same key."""

    def __init__(self, groups: Iterable[bytes], key: bytes) -> None:
        self._hasher = blake2s(key=key, digest_size=_HASH_BYTES)
        self._lengths: dict[bytes, tuple[int, ...]] = {}
        self._hashes: set[bytes] = set()
        for group in set(groups):
            for start, length, whole in _FINGERPRINT.iter_unpack(group):
                self._hashes.add(whole)
                if length not in (lengths := self._lengths.get(start, ())):
                    self._lengths[start] = tuple(sorted((*lengths, length)))

    def has_more_than(self, group: bytes) -> bool:
        """Return whether other groups have a secret that this one doesn't have."""
        return len(self._hashes) > len(group) // _FINGERPRINT.size

    def find_spans(self, line: str) -> Iterator[Span]:
        """Yield where secrets are, or the whole line if that takes too long. Spans may overlap."""
        hasher, budget = self._hasher, _MAX_HASHED_PER_CHARACTER * len(line)
        for start in range(len(line) - MIN_SECRET_LENGTH + 1):
            start_hash = _hash(hasher, line[start : start + MIN_SECRET_LENGTH])[:_START_BYTES]
            for length in self._lengths.get(start_hash, ()):
                if start + length > len(line):
                    break
                candidate = line[start : start + length]
                budget -= len(candidate) + hasher.block_size
                if budget < 0:
                    yield 0, len(line)
                    return
                if _hash(hasher, candidate) in self._hashes:
                    yield start, start + len(candidate)


def _hash(keyed_hasher: blake2s, text: str) -> bytes:
    hasher = keyed_hasher.copy()
    hasher.update(text.encode("utf-8", "surrogatepass"))
    return hasher.digest()
