"""Find out, without rendering a source, what it reads and which objects it may define.

See docs/adr/0023-render-only-what-a-commit-can-affect.md.
"""

import asyncio
import codecs
import json
import os
import re
import zlib
from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, fields, is_dataclass, replace
from functools import cache, cached_property, lru_cache
from pathlib import Path
from types import FunctionType
from typing import Any, TypeVar

from foretell.model.digest import digest
from foretell.system.ids import new_id
from foretell.system.memory_cache import MemoryCache
from foretell.system.reads import Changes, FrozenCheckout, Reads
from foretell.system.sandbox import Isolation
from foretell.system.tree import list_entries

GIT_CRYPT_HEADER = b"\0GITCRYPT\0"
T = TypeVar("T")
Extractor = Callable[[bytes], frozenset[str]]
_MAX_FILE_BYTES = 64 * 1024**2
_MAX_CACHED_STEPS, _MAX_CACHED_BYTES = 20_000, 64 * 1024**2
_BYTES_PER_PATH = 64
"""The memory that one entry of a set needs. Sets share the paths themselves."""
_GZIP_MAGIC = b"\x1f\x8b"
_ONLY_WORDS = bytes(byte if bytes([byte]).isalnum() else ord(" ") for byte in range(256))


@dataclass(frozen=True, slots=True)
class Inputs:
    """What a source reads in one revision. `paths`, `searched` and `excluded` are as in `Reads`.

    `settings` is the text of the inputs that aren't files, such as inline Helm values.
    `has_remote_charts` and `has_remote_files` mean that it has more inputs, whose content is
    unknown. A change in one of the files and directories in `watched` affects the source, although
    it doesn't read them.
    """

    paths: frozenset[str] = frozenset()
    searched: frozenset[str] = frozenset()
    settings: str = field(default="", repr=False)
    has_remote_charts: bool = False
    has_remote_files: bool = False
    watched: frozenset[str] = frozenset()
    excluded: frozenset[str] = frozenset()

    def __or__(self, other: "Inputs") -> "Inputs":
        return Inputs(
            _unite(self.paths, other.paths),
            _unite(self.searched, other.searched),
            self.settings + other.settings,
            self.has_remote_charts or other.has_remote_charts,
            self.has_remote_files or other.has_remote_files,
            self.watched | other.watched,
            self.excluded | other.excluded,
        )

    def estimate_bytes(self) -> int:
        """Return the size of the paths and the settings."""
        return _BYTES_PER_PATH * (len(self.paths) + len(self.searched)) + len(self.settings)

    def are_changed_by(self, changes: Changes) -> bool:
        """Return whether one of the inputs differs between the revisions."""
        is_watched = any(
            path in changes.files or path in changes.directories for path in self.watched
        )
        return is_watched or not self.paths.isdisjoint(changes.paths)


def _unite(first: frozenset[str], second: frozenset[str]) -> frozenset[str]:
    """Return one of the sets if possible. A set that many sources share is pickled only once."""
    if second <= first:
        return first
    return second if first <= second else first | second


class _Checkout(FrozenCheckout):
    """Searches each file only once for each word or pattern, however many sources read it."""

    def __init__(self, root: Path) -> None:
        super().__init__(root)
        self.extract = cache(lambda path, find: find(read_input(root, path)))
        self._read_words = cache(lambda path: _join_words(read_input(root, path)))
        self.select_by_name = lru_cache(64)(_select_by_name)
        self._searched = defaultdict[object, set[str]](set)
        self._matching = defaultdict[object, set[str]](set)

    def has_any(self, paths: frozenset[str], needle: bytes | re.Pattern[bytes]) -> bool:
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
            return b" %b " % needle in self._read_words(path)
        return bool(needle.search(read_input(self.root, path)))


def _select_by_name(paths: frozenset[str], endings: tuple[str, ...]) -> frozenset[str]:
    return frozenset(path for path in paths if path.endswith(endings))


class TokenIndex:
    """The words in the `inputs` of a source. Its objects are made of them."""

    def __init__(self, inputs: Inputs, checkout: _Checkout) -> None:
        self.inputs, self._checkout = inputs, checkout
        self._extracts: dict[Extractor, frozenset[str]] = {}
        self._has_word = cache(self._find_word)

    @cached_property
    def _settings(self) -> bytes:
        """The settings, with the texts in them as they are written."""
        return self.inputs.settings.replace("\\n", "\n").replace('\\"', '"').encode()

    @cached_property
    def _words_of_settings(self) -> bytes:
        return _join_words(self._settings)

    def mentions(self, *names: str) -> bool:
        """Return whether each word of `names` occurs somewhere: `web` and `db` for `web-db`."""
        words = " ".join(names).encode(errors="replace").translate(_ONLY_WORDS).split()
        return all(map(self._has_word, words))

    def _find_word(self, word: bytes) -> bool:
        is_in_settings = b" %b " % word in self._words_of_settings
        return is_in_settings or self._checkout.has_any(self.inputs.paths, word)

    def has_match(self, pattern: re.Pattern[bytes], file_names: tuple[str, ...] = ()) -> bool:
        """Return whether the settings, or a file whose name ends like this, match the pattern."""
        paths = self.inputs.paths
        if file_names:
            paths = self._checkout.select_by_name(paths, file_names)
        return bool(pattern.search(self._settings)) or self._checkout.has_any(paths, pattern)

    def extract(self, find: Extractor) -> frozenset[str]:
        """Return all that a function finds in the settings and in the files."""
        if find not in self._extracts:
            in_files = (self._checkout.extract(path, find) for path in self.inputs.paths)
            self._extracts[find] = find(self._settings).union(*in_files)
        return self._extracts[find]


class InputFinder:
    """Records what the sources of two revisions read, once for all targets.

    `validates` says whether an API server validates the change, which needs more sources.
    """

    def __init__(self, changes: Changes, isolation: Isolation, *, validates: bool = False) -> None:
        self.changes, self.isolation, self.validates = changes, isolation, validates
        self._id = new_id()
        self._cache = MemoryCache(_MAX_CACHED_STEPS, _MAX_CACHED_BYTES)

    async def run(self, root: Path, step: Callable[..., T], *args: object) -> tuple[Inputs, T]:
        """Return what `step(reads, *args)` reads in the base or the head, and its result."""
        await asyncio.sleep(0)  # otherwise, a loop over cached results would block the worker
        changes = self.changes
        if root != changes.head:
            inputs, result = await self.run(changes.head, step, *args)
            if not (inputs.are_changed_by(changes) or inputs.searched & changes.directories):
                return inputs, result  # in the base, the step would read the same
        key = digest("inputs", str(root), encode((step, args)))
        return await self._cache.get_or_create(
            key, lambda: self.isolation.run(_record_inputs, root, self._id, step, args)
        )

    async def compute(self, key: str, step: Callable[..., T], *args: object) -> T:
        """Return the result of a step, without its reads. `key` stands for its arguments."""
        key = digest("step", encode(step), key)
        return await self._cache.get_or_create(key, lambda: self.isolation.run(step, *args))

    async def select(
        self, root: Path, sources: Mapping[str, Inputs], matches: Callable[[TokenIndex], bool]
    ) -> list[str]:
        """Return the keys of the sources whose words match. `matches` runs in the sandbox."""
        if not sources:
            return []
        return await self.isolation.run(_select_sources, root, self._id, sources, matches)

    async def list_charts(self) -> frozenset[str]:
        """Return the last segment of each path that may be a chart in the base or the head."""
        changes = self.changes
        return await self.compute("the change", _list_chart_names, changes.head, changes.files)

    async def find_files(self, root: Path, paths: Iterable[str]) -> Inputs:
        """Return the inputs that consist of these files, which may not exist."""
        inputs = Inputs()
        for path in paths:
            inputs |= (await self.run(root, Reads.add, path))[0]
        return inputs


def encode(value: object) -> str:
    """Return a text that is equal for equal JSON values and dataclasses. 1 differs from true."""
    return json.dumps(value, sort_keys=True, ensure_ascii=True, default=_list_fields)


def _list_fields(value: Any) -> object:
    if isinstance(value, FunctionType):
        return value.__module__, value.__qualname__
    if not is_dataclass(value):
        return str(value)
    return [type(value).__name__, *(getattr(value, field.name) for field in fields(value))]


def _list_chart_names(head: Path, changed_files: Iterable[str]) -> frozenset[str]:
    """Links, submodules and deleted files count too, because they may stand for a chart."""
    names = set()
    for path in {*list_entries(head, ""), *changed_files}:
        *directories, name = "", *path.split("/")
        file = f"{head}/{path}"
        if name == "Chart.yaml":
            names.add(directories[-1])
        elif name.endswith((".tgz", ".gz")) or os.path.islink(file) or not os.path.isfile(file):
            names.add(name)
    return frozenset(names)


@lru_cache(maxsize=4)
def _open_checkout(root: Path, finder_id: str) -> _Checkout:
    """Return the checkout that all steps of one finder share, in this process."""
    return _Checkout(root.resolve())


def _record_inputs(
    root: Path, finder_id: str, step: Callable[..., T], args: Iterable[object]
) -> tuple[Inputs, T]:
    reads = Reads(_open_checkout(root, finder_id))
    result = step(reads, *args)
    inputs = Inputs(frozenset(reads.paths), frozenset(reads.searched))
    return replace(inputs, excluded=frozenset(reads.excluded)), result


def _select_sources(
    root: Path, finder_id: str, sources: Mapping[str, Inputs], matches: Callable[[TokenIndex], bool]
) -> list[str]:
    checkout = _open_checkout(root, finder_id)
    return [key for key, inputs in sources.items() if matches(TokenIndex(inputs, checkout))]


def read_input(root: Path, path: str) -> bytes:
    """Return the content of a recorded path, unpacked. It's empty unless that has text."""
    file = f"{root}/{path}"
    if not os.path.isfile(file) or os.path.islink(file):
        return b""
    with open(file, "rb") as stream:
        content = stream.read(min(os.path.getsize(file), _MAX_FILE_BYTES))
    if content.startswith(_GZIP_MAGIC):
        with suppress(zlib.error):
            return zlib.decompressobj(zlib.MAX_WBITS | 16).decompress(content, _MAX_FILE_BYTES)
    if content.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        return content.replace(b"\0", b"")
    return b"" if b"\0" in content else content


def _join_words(text: bytes) -> bytes:
    """Return each word of a text, between spaces."""
    return b" %b " % b" ".join(set(text.translate(_ONLY_WORDS).split()))
