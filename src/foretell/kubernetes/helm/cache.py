"""Store charts, downloaded archives and unpacked artifacts in the cache directory.

Several processes share the cache, so each entry is written to a staging directory and then renamed
into place. Each use updates the entry's modification time, which `_prune_charts` checks.
A directory is used only if it matches its seal: see `system/cache_entries.py`.

A downloaded archive is named after its content, as `SHA256.tgz`, so its name is its seal. A
*pointer* is a file that is named after a cache key, and contains the name of an archive, and for
an OCI artifact the digest of its manifest. Using a pointer doesn't renew it, so a version is
downloaded again after `_CACHE_TTL`, in case it was overwritten on the server.
"""

import hashlib
import os
import time
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from datetime import timedelta
from pathlib import Path
from typing import NamedTuple

from foretell.errors import AgentRejected
from foretell.kubernetes.helm.chart_info import ChartInfo, read_chart
from foretell.kubernetes.helm.files.archives import ChartReader
from foretell.system import cache_entries
from foretell.system.cache import CHART_GLOB
from foretell.system.cache_errors import explain_write_errors
from foretell.system.isolation.scratch import make_staging_dir
from foretell.system.tree import safe_join

_CACHE_TTL = timedelta(days=7)


class CachedArchive(NamedTuple):
    """The content of a pointer. `manifest_digest` is "" if it has none."""

    path: Path
    manifest_digest: str


@contextmanager
def stage_in(cache: Path) -> Iterator[Path]:
    """Yield a staging directory. Raises MachineFailure if the cache is full or read-only."""
    with explain_write_errors(cache), make_staging_dir(cache) as staging_dir:
        yield staging_dir


def store_chart(files: Mapping[str, bytes], cache: Path) -> tuple[Path, ChartInfo]:
    """Return a chart in `cache` that has these files. Raises AgentRejected if it's invalid."""
    with stage_in(cache) as staging_dir:
        copy = staging_dir / "chart"
        _write_files(files.items(), copy)
        return add_to_cache(copy, cache)


def add_to_cache(copy: Path, cache: Path) -> tuple[Path, ChartInfo]:
    """Move a staged chart into the cache, under its content digest, and prune the cache."""
    info = read_chart(copy)
    cached = cache / info.content_digest
    if not cache_entries.find(cached):
        cache_entries.publish(copy, cached)
    _prune_charts(cache)
    return cached, info


def find_archive(cache: Path, key: str) -> CachedArchive | None:
    """Return the archive for a key, or None if it's missing, expired or corrupt."""
    pointer = cache / key
    with suppress(OSError, ValueError):
        if time.time() - pointer.stat().st_mtime < _CACHE_TTL.total_seconds():
            name, _, manifest_digest = pointer.read_text().partition(" ")
            path = cache / name
            if path.name == _name_archive(path.read_bytes()):
                os.utime(path)  # protects it from pruning
                return CachedArchive(path, manifest_digest)
    return None


def store_archive(cache: Path, key: str, content: bytes, manifest_digest: str = "") -> Path:
    """Write an archive and then its pointer, each atomically. Return the archive's path."""
    archive_name = _name_archive(content)
    pointer = f"{archive_name} {manifest_digest}".rstrip()
    with stage_in(cache) as staging_dir:
        for name, data in ((archive_name, content), (key, pointer.encode())):
            (staging_dir / name).write_bytes(data)
            os.replace(staging_dir / name, cache / name)
    _prune_charts(cache)
    return cache / archive_name


def unpack_artifact(archive: Path) -> Path:
    """Unpack a cached OCI artifact next to it, and return the directory. Like Flux, skip links."""
    directory = archive.with_suffix(".files")
    with explain_write_errors(archive.parent):
        if not cache_entries.find(directory):
            with make_staging_dir(archive.parent) as staging_dir:
                copy = staging_dir / "files"
                members = ChartReader().read_archive(archive)
                _write_files(((os.path.normpath(name), data) for name, data in members), copy)
                cache_entries.publish(copy, directory)
    return directory


def _prune_charts(cache: Path) -> None:
    """Delete the cached charts that were unused for longer than `_CACHE_TTL`."""
    for path in cache.glob(CHART_GLOB):
        with suppress(OSError):  # another process deleted it first
            if time.time() - path.stat().st_mtime > _CACHE_TTL.total_seconds():
                cache_entries.remove(path)


def _name_archive(content: bytes) -> str:
    return f"{hashlib.sha256(content).hexdigest()}.tgz"


def _write_files(files: Iterable[tuple[str, bytes]], directory: Path) -> None:
    directory.mkdir(mode=0o700)
    for name, content in files:
        path = safe_join(directory, name)
        try:
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(content)
        except FileExistsError, IsADirectoryError, NotADirectoryError:
            raise AgentRejected(f"{name} of a chart is both a file and a directory") from None
