"""Share downloaded providers between plans.

Terraform's own plugin cache isn't safe for that: `init` overwrites providers that another plan is
running. Instead, the first plan that uses a given `.terraform.lock.hcl` downloads the providers.
Later plans with the same lock file use a read-only copy of them. Code can run during `init`, so
providers are only shared if they match the lock file's checksums.
"""

import asyncio
import base64
import hashlib
import os
import shutil
import stat
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

from foretell.model.digest import digest
from foretell.system import cache_entries, tree
from foretell.system.cache_errors import explain_write_errors
from foretell.system.isolation.scratch import make_staging_dir
from foretell.terraform.cli import TerraformCli
from foretell.terraform.installation import LOCK_FILE
from foretell.terraform.working_directory import WorkingDirectory
from foretell.text.decoding import decode_for_search


class ProviderCache:
    """Downloaded providers below `directory`, in a directory for each lock file.

    A provider of several lock files is stored once, with hard links.
    """

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self._download_locks: dict[str, asyncio.Lock] = {}
        self._uncacheable_lock_digests: set[str] = set()

    @asynccontextmanager
    async def use_cache(
        self, cli: TerraformCli, directory: WorkingDirectory
    ) -> AsyncIterator[Path | None]:
        """Yield the directory with the cached providers, or None if `init` has to download them.

        If several plans need the same providers, one downloads them and the others wait. Run
        `init` inside the block: on exit, the downloaded providers are added to the cache.
        """
        lock_file = directory.module / LOCK_FILE
        lock_text = await asyncio.to_thread(_read_text_or_empty, lock_file)
        if not lock_text:  # without a lock file, the providers' versions aren't pinned
            yield None
            return

        key = digest("terraform-providers", cli.name, cli.version, lock_text)
        cache_entry = self.directory / key.replace(":", "-")
        async with self._download_locks.setdefault(key, asyncio.Lock()):
            is_cached = await asyncio.to_thread(cache_entries.find, cache_entry)
            if not is_cached and key not in self._uncacheable_lock_digests:
                yield None  # `init` downloads while the lock is held, so other plans wait

                # If `init` rewrote the lock file, the providers don't match the cache key.
                if await asyncio.to_thread(_read_text_or_empty, lock_file) == lock_text:
                    is_cached = await asyncio.to_thread(
                        _cache_providers, directory, cache_entry, lock_text
                    )
                if not is_cached:
                    self._uncacheable_lock_digests.add(key)
                return

        # Nothing is added to the cache, so `init` runs without the lock.
        yield cache_entry if is_cached else None

    def prune(self, older_than_s: float) -> int:
        """Remove cache entries unused for `older_than_s` seconds, and return their number."""
        now = time.time()
        entries = (path for path in self.directory.glob("*") if not cache_entries.is_seal(path))
        expired = [path for path in entries if now - path.stat().st_mtime > older_than_s]
        for path in expired:
            cache_entries.remove(path)
        return len(expired)


def _read_text_or_empty(path: Path) -> str:
    try:
        return decode_for_search(path.read_bytes())
    except OSError:
        return ""


def _cache_providers(directory: WorkingDirectory, cache_entry: Path, lock_text: str) -> bool:
    """Copy the plan's providers to `cache_entry`. Return False if they aren't the locked ones."""
    providers = directory.data_dir / "providers"
    packages = list(filter(Path.is_dir, providers.glob("*/*/*/*/*")))  # …/TYPE/VERSION/PLATFORM
    cache = cache_entry.parent
    with explain_write_errors(cache), make_staging_dir(cache) as staging_dir:
        content = staging_dir / "providers"
        try:
            checksums = {path.relative_to(providers): _hash_package(path) for path in packages}
            are_locked = all(f'"{checksum}"' in lock_text for checksum in checksums.values())
            if not packages or not are_locked:
                return False

            for name, checksum in checksums.items():
                candidates = (entry / name for entry in cache.iterdir())
                copies = (path for path in candidates if _is_copy(path, providers / name, checksum))
                if cached_copy := next(copies, None):
                    shutil.copytree(cached_copy, content / name, copy_function=tree.link_or_copy)
                else:
                    # Don't link to the plan's own files, because it could still change them.
                    shutil.copytree(providers / name, content / name)
        except OSError:
            return False
        tree.protect_content(content)
        cache_entries.publish(content, cache_entry, read_only=True)
    return True


def _is_copy(copy: Path, package: Path, checksum: str) -> bool:
    """Return whether a cached package has the same content and permissions as `package`.

    The checksum doesn't cover permissions, so the code of an earlier plan could have changed them.
    """
    read_and_execute = stat.S_IRUSR | stat.S_IXUSR
    return (
        copy.is_dir()
        and _hash_package(copy) == checksum
        and not any(
            ((copy / name).stat().st_mode ^ (package / name).stat().st_mode) & read_and_execute
            for name in tree.list_entries(package, "")
        )
    )


def _hash_package(package: Path) -> str:
    """Return a provider's `h1:` checksum. Source: Go's package `golang.org/x/mod/sumdb/dirhash`."""
    summary = hashlib.sha256()
    for name in sorted(tree.list_entries(package, "")):
        with open(package / name, "rb") as file:
            summary.update(
                os.fsencode(f"{hashlib.file_digest(file, 'sha256').hexdigest()}  {name}\n")
            )
    return f"h1:{base64.b64encode(summary.digest()).decode()}"
