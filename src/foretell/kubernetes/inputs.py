"""Find out, without rendering a source, what it reads and which objects it may define.

See docs/adr/0023-render-only-what-a-commit-can-affect.md.
"""

import asyncio
import codecs
import json
import os
import re
import zlib
from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass, fields, is_dataclass
from pathlib import Path
from typing import Any, TypeVar

from foretell.model.digest import digest
from foretell.system.memory_cache import MemoryCache
from foretell.system.reads import Changes, Reads
from foretell.system.sandbox import Isolation
from foretell.system.tree import list_entries

T = TypeVar("T")
_MAX_FILE_BYTES = 64 * 1024**2
_BYTES_PER_PATH = 64
"""The memory that one entry of a set needs. Sets share the paths themselves."""
_GZIP_MAGIC = b"\x1f\x8b"
_API_GROUP = re.compile(rb"(?<![a-z0-9.])[a-z0-9.]++(?=/[v{$<])")
"""The start of an `apiVersion`. The version may be a template or a variable."""
_ONLY_WORDS = bytes(byte if bytes([byte]).isalnum() else ord(" ") for byte in range(256))


@dataclass(frozen=True, slots=True)
class Inputs:
    """What a source reads in one revision. `paths` and `searched` are as in `Reads`.

    `words` are texts with each word and API group of its files and settings, between spaces.
    `has_remote_charts` and `has_remote_files` mean that it has more inputs, whose words are
    unknown. A change in one of the files and folders in `watched` affects the source, although it
    doesn't read them.
    """

    paths: frozenset[str] = frozenset()
    searched: frozenset[str] = frozenset()
    words: tuple[bytes, ...] = ()
    has_remote_charts: bool = False
    has_remote_files: bool = False
    watched: frozenset[str] = frozenset()

    @classmethod
    def from_settings(cls, settings: object) -> "Inputs":
        """Return the inputs that aren't files, such as inline Helm values."""
        return cls(words=(_join_words([encode(settings).replace("\\n", " ").encode()]),))

    def __or__(self, other: "Inputs") -> "Inputs":
        return Inputs(
            self.paths | other.paths,
            self.searched | other.searched,
            self.words + other.words,
            self.has_remote_charts or other.has_remote_charts,
            self.has_remote_files or other.has_remote_files,
            self.watched | other.watched,
        )

    def estimate_bytes(self) -> int:
        """Return the size of the paths and the words."""
        return _BYTES_PER_PATH * (len(self.paths) + len(self.searched)) + sum(map(len, self.words))

    def mentions(self, *names: str) -> bool:
        """Return whether each word of `names` occurs somewhere: `web` and `db` for `web-db`."""
        words = " ".join(names).encode(errors="replace").translate(_ONLY_WORDS).split()
        return all(any(b" %b " % word in text for text in self.words) for word in words)

    def mentions_api_group(self, group: str) -> bool:
        """Return whether an `apiVersion` with this group occurs somewhere."""
        return any(b" %b " % group.encode() in text for text in self.words)


@dataclass(frozen=True, slots=True)
class InputFinder:
    """Runs the steps that read a source's files, once for all targets.

    `validates` says whether an API server judges the change, which needs more sources.
    """

    changes: Changes
    isolation: Isolation
    cache: MemoryCache
    validates: bool = False

    async def run(self, root: Path, step: Callable[..., T], *args: object) -> tuple[Inputs, T]:
        """Return what `step(reads, *args)` reads in the base or the head, and its result."""
        await asyncio.sleep(0)  # otherwise, a loop over cached results would block the worker
        changes = self.changes
        if root != changes.head:
            inputs, result = await self.run(changes.head, step, *args)
            if not (inputs.paths & changes.paths or inputs.searched & changes.folders):
                return inputs, result  # in the base, the step would read the same
        key = digest("inputs", str(root), step.__qualname__, encode(args))
        return await self.cache.get_or_create(
            key, lambda: self.isolation.run(_record_inputs, root, step, args)
        )

    async def list_chart_names(self) -> frozenset[str]:
        """Return the last segment of each path that may be a chart in the base or the head."""
        changes = self.changes
        return await self.cache.get_or_create(
            digest("chart-names", str(changes.base), str(changes.head)),
            lambda: self.isolation.run(_list_chart_names, changes.head, sorted(changes.files)),
        )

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
    if not is_dataclass(value):
        return str(value)
    return [type(value).__name__, *(getattr(value, field.name) for field in fields(value))]


def _list_chart_names(head: Path, changed_files: Iterable[str]) -> frozenset[str]:
    """Links, submodules and deleted files count too, because they may stand for a chart."""
    names = set()
    for path in {*list_entries(head, ""), *changed_files}:
        *folders, name = "", *path.split("/")
        file = f"{head}/{path}"
        if name == "Chart.yaml":
            names.add(folders[-1])
        elif name.endswith((".tgz", ".gz")) or os.path.islink(file) or not os.path.isfile(file):
            names.add(name)
    return frozenset(names)


def _record_inputs(root: Path, step: Callable[..., T], args: Iterable[object]) -> tuple[Inputs, T]:
    reads = Reads(root.resolve())
    result = step(reads, *args)
    words = _join_words(read_input(reads.root, path) for path in reads.paths)
    return Inputs(frozenset(reads.paths), frozenset(reads.searched), (words,)), result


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


def _join_words(texts: Iterable[bytes]) -> bytes:
    words = set[bytes]()
    for text in texts:
        words.update(text.translate(_ONLY_WORDS).split(), _API_GROUP.findall(text))
    return b" %b " % b" ".join(words)
