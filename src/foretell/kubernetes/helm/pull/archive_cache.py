"""Store downloaded archives on disk (ADR 42).

An archive is named after its content, as `SHA256.tgz`. A *pointer* is a file that is named after a
cache key, and contains the name of an archive. Using a pointer doesn't renew it, so a version is
downloaded again after `CACHE_TTL`, in case it was overwritten on the server.
"""

import hashlib
import os
import time
from contextlib import suppress
from pathlib import Path

from foretell.kubernetes.helm.cache import CACHE_TTL, prune_charts
from foretell.system.isolation.scratch import make_staging_dir


def find_archive(cache: Path, key: str) -> Path | None:
    """Return the archive for a key, or None if it's missing, expired or corrupt."""
    pointer = cache / key
    with suppress(OSError, ValueError):
        if time.time() - pointer.stat().st_mtime < CACHE_TTL.total_seconds():
            path = cache / pointer.read_text()
            if path.name == _name_archive(path.read_bytes()):
                os.utime(path)  # protects it from pruning
                return path
    return None


def store_archive(cache: Path, key: str, content: bytes) -> Path:
    """Write an archive and then its pointer, each atomically. Return the archive's path."""
    archive_name = _name_archive(content)
    with make_staging_dir(cache) as staging_dir:
        for name, data in ((archive_name, content), (key, archive_name.encode())):
            (staging_dir / name).write_bytes(data)
            os.replace(staging_dir / name, cache / name)
    prune_charts(cache)
    return cache / archive_name


def _name_archive(content: bytes) -> str:
    return f"{hashlib.sha256(content).hexdigest()}.tgz"
