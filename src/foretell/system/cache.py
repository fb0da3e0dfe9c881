"""Limit the disk space that mirrors, checkouts and charts take in a server's cache."""

import asyncio
import json
import os
import time
from collections.abc import Iterable
from contextlib import suppress
from datetime import timedelta
from pathlib import Path
from typing import Final, NamedTuple, Self

import msgspec

from foretell.errors import AgentRejected
from foretell.frozen import Frozen
from foretell.system import cache_entries
from foretell.system.agent_settings import AgentSettings

MIN_EVICTION_AGE: Final = timedelta(hours=1)
"""An entry is deleted to make room only after it has been unused for this long."""
CHART_GLOB: Final = "[0-9a-f]" * 64 + "*"
"""The entries of `charts` are named after a SHA-256. Anything else there is the user's."""
_MIRROR_GLOB: Final = "checkouts/mirrors/*.git"
_ENTRY_GLOBS: Final = (_MIRROR_GLOB, "checkouts/trees/*/[!.]*", f"charts/{CHART_GLOB}")
"""Names that start with a dot are seals and unfinished entries."""
_SIZES_FILE: Final = "sizes.json"
_MIN_FILE_BYTES: Final = 4096
"""Each file or directory counts as at least this size, because even an empty one uses an inode."""


class _Entry(NamedTuple):
    """A mirror, checkout or chart. Entries sort by `used_at`, their modification time."""

    used_at: float
    size_bytes: int
    path: Path


class CacheLimit(Frozen):
    """The size limit of `cache_dir`. If `max_bytes` is None, there is no limit.

    The limit is checked before an entry is written, so new entries can push the cache over it.
    """

    cache_dir: Path
    max_bytes: int | None

    @classmethod
    def from_settings(cls, settings: AgentSettings) -> Self:
        """Return the cache size limit. Local plans have no limit, because measuring is slow."""
        return cls(settings.cache_dir, None if settings.trusted else settings.max_cache_bytes)

    async def evict_if_full(self) -> None:
        """Make room for a new cache entry by deleting the least recently used entries.

        Raises AgentRejected if the cache is full of entries that may still be in use.
        """
        if self.max_bytes is not None:
            await asyncio.to_thread(_evict, self.cache_dir, self.max_bytes)

    def record_size(self, entry: Path, file_sizes: Iterable[int]) -> None:
        """Save the size of a new entry from those of its files, so that it's never measured."""
        if self.max_bytes is not None:
            name = entry.relative_to(self.cache_dir).as_posix()
            size = sum(max(size, _MIN_FILE_BYTES) for size in (0, *file_sizes))
            _write_sizes(self.cache_dir, _read_sizes(self.cache_dir) | {name: size})


NO_CACHE_LIMIT: Final = CacheLimit(Path(), None)


def _evict(cache_dir: Path, max_bytes: int) -> None:
    """Delete unused entries, oldest first. Raises AgentRejected if the cache is still full."""
    entries = sorted(_list_entries(cache_dir))
    total = sum(entry.size_bytes for entry in entries)
    for entry in entries:
        if total >= max_bytes and _delete_if_unused(entry.path):
            total -= entry.size_bytes
    if total >= max_bytes:
        raise AgentRejected(
            f"the server's cache is full: the repositories and charts used in the last hour take "
            f"{total:,} bytes. Plan again later, or raise FORETELL_MAX_CACHE_SIZE"
        )


def _delete_if_unused(path: Path) -> bool:
    """Delete a cache entry unless it was used recently. Return whether it's gone."""
    with suppress(FileNotFoundError):
        if time.time() - path.stat().st_mtime < MIN_EVICTION_AGE.total_seconds():
            return False
        cache_entries.remove(path)
    return True


def _list_entries(cache_dir: Path) -> list[_Entry]:
    """Return all entries. Checkouts and charts never change, so each is measured only once."""
    saved_sizes = _read_sizes(cache_dir)
    sizes_to_save: dict[str, int] = {}
    entries = []
    for pattern in _ENTRY_GLOBS:
        for path in cache_dir.glob(pattern):
            name = path.relative_to(cache_dir).as_posix()
            with suppress(FileNotFoundError):  # another worker deleted it
                size = saved_sizes.get(name) or _measure_bytes(path)
                entries.append(_Entry(path.stat().st_mtime, size, path))
                if pattern != _MIRROR_GLOB:  # a mirror grows with each fetch
                    sizes_to_save[name] = size

    if sizes_to_save != saved_sizes:
        _write_sizes(cache_dir, sizes_to_save)
    return entries


def _read_sizes(cache_dir: Path) -> dict[str, int]:
    try:
        return msgspec.json.decode((cache_dir / _SIZES_FILE).read_bytes(), type=dict[str, int])
    except OSError, msgspec.DecodeError:
        return {}


def _write_sizes(cache_dir: Path, sizes: dict[str, int]) -> None:
    """Save the sizes if possible. If two workers write at once, entries are measured again."""
    with suppress(OSError):
        (cache_dir / _SIZES_FILE).write_bytes(json.dumps(sizes).encode())


def _measure_bytes(path: Path) -> int:
    total = path.stat().st_size
    for parent, directories, files in os.walk(path):
        for name in (*directories, *files):
            size = 0
            with suppress(OSError):  # a temporary file of git, or a path that is too long
                size = os.lstat(os.path.join(parent, name)).st_size
            total += max(size, _MIN_FILE_BYTES)
    return total
