"""Search the files of a checkout for words and patterns, with a cache.

A *word* is a run of ASCII letters and digits: `web-db` has the words `web` and `db`.
"""

import os
import re
import zlib
from collections import defaultdict
from collections.abc import Callable
from contextlib import suppress
from functools import cache, lru_cache, partial
from pathlib import Path

from foretell.system.reads import FrozenCheckout
from foretell.text.decoding import decode_for_search

Extractor = Callable[[bytes], frozenset[str]]

_MAX_FILE_BYTES = 64 * 1024**2
_GZIP_MAGIC = b"\x1f\x8b"
_GZIP_WBITS = zlib.MAX_WBITS | 16  # makes zlib expect a gzip header
ONLY_WORDS = bytes(byte if bytes([byte]).isalnum() else ord(" ") for byte in range(256))
"""A table for `bytes.translate` that turns everything but ASCII letters and digits into spaces."""


class SearchableCheckout(FrozenCheckout):
    """Searches each file only once for each word or pattern, however many sources read it."""

    def __init__(self, root: Path) -> None:
        super().__init__(root)
        self.extract = cache(partial(_extract, root))
        self._read_words = cache(partial(_read_words, root))
        self.select_by_name = lru_cache(maxsize=64)(_select_by_name)

        # By word or pattern: the files searched so far, and those of them that contain it.
        self._searched = defaultdict[object, set[str]](set)
        self._matching = defaultdict[object, set[str]](set)

    def search(self, paths: frozenset[str], needle: bytes | re.Pattern[bytes]) -> bool:
        """Return whether one of the files has a word, or matches a pattern."""
        searched, matching = self._searched[needle], self._matching[needle]
        if not matching.isdisjoint(paths):
            return True
        for path in paths - searched:
            searched.add(path)
            if self._has(path, needle):
                matching.add(path)
                return True
        return False

    def _has(self, path: str, needle: bytes | re.Pattern[bytes]) -> bool:
        if isinstance(needle, bytes):
            return pad_word(needle) in self._read_words(path)
        return bool(needle.search(read_input(self.root, path)))


def _extract(root: Path, path: str, find: Extractor) -> frozenset[str]:
    return find(read_input(root, path))


def _read_words(root: Path, path: str) -> bytes:
    return join_words(read_input(root, path))


def _select_by_name(paths: frozenset[str], endings: tuple[str, ...]) -> frozenset[str]:
    return frozenset(path for path in paths if path.endswith(endings))


def split_words(text: str) -> list[bytes]:
    """Return the words of a text."""
    return text.encode(errors="replace").translate(ONLY_WORDS).split()


def join_words(text: bytes) -> bytes:
    """Return the distinct words of a text, each with a space before and after it."""
    return pad_word(b" ".join(set(text.translate(ONLY_WORDS).split())))


def pad_word(word: bytes) -> bytes:
    """Add spaces around a word, so that a search for `web` doesn't find `webhook`."""
    return b" %b " % word


def read_input(root: Path, path: str) -> bytes:
    """Return `read_input_text` in UTF-8, in which words and patterns are found faster."""
    return read_input_text(root, path).encode()


def read_input_text(root: Path, path: str) -> str:
    """Return a file's searchable text, which is empty for links and binary or missing files.

    A gzip file, such as a packed chart, is decompressed. The result is cut at `_MAX_FILE_BYTES`.
    """
    content = read_original(root, path)
    if content.startswith(_GZIP_MAGIC):
        with suppress(zlib.error):
            decompressor = zlib.decompressobj(_GZIP_WBITS)
            return decode_for_search(decompressor.decompress(content, _MAX_FILE_BYTES))

    text = decode_for_search(content)
    return "" if "\0" in text else text


def read_original(root: Path, path: str) -> bytes:
    """Return a file's bytes up to `_MAX_FILE_BYTES`, or none for a link or a missing file."""
    file = f"{root}/{path}"
    if not os.path.isfile(file) or os.path.islink(file):
        return b""
    with open(file, "rb") as stream:
        return stream.read(min(os.path.getsize(file), _MAX_FILE_BYTES))
