"""Read the JSON schemas of custom resources from a directory or a URL.

The layout is that of https://github.com/datreeio/CRDs-catalog: `GROUP/KIND_VERSION.json`.
"""

import asyncio
import re
from pathlib import Path

from foretell.errors import InvalidRequest, Unavailable
from foretell.system.memory_cache import ContentCache
from foretell.system.net.allowed_servers import UNRESTRICTED

_FILE = re.compile(r"[a-z0-9][a-z0-9.-]*+/[a-z0-9]++_[a-z0-9]++\.json")
"""Matches `cert-manager.io/issuer_v1.json`, but no name with `../` or further directories."""
_MAX_BYTES = 8 * 1024**2


class SchemaCatalog:
    """The catalog at `location`, which an administrator has chosen. It reads each file once."""

    def __init__(self, location: str) -> None:
        self._location = location
        self._files = ContentCache()

    async def read(self, api_version: str, kind: str) -> bytes:
        """Return a schema, or b"" if there is none. Raises InvalidRequest or Unavailable."""
        group, _, version = api_version.rpartition("/")
        name = f"{group}/{kind}_{version}.json".lower()
        if not _FILE.fullmatch(name):  # a manifest must not choose any other path
            return b""
        return await self._files.get_or_create(name, lambda: self._read(name))

    async def _read(self, name: str) -> bytes:
        if "://" not in self._location:
            return await asyncio.to_thread(_read_file, Path(self._location), name)

        from foretell.system.net.http import HttpClient, HttpOptions, RetryPolicy  # slow to import

        options = HttpOptions(
            retry_policy=RetryPolicy(attempts=2), max_bytes=_MAX_BYTES, network=UNRESTRICTED
        )
        async with HttpClient(self._location, options) as http:
            response = await http.request("GET", f"/{name}")
        if response.status not in (200, 404):
            raise Unavailable(f"the response has the status {response.status}")
        return response.body if response.status == 200 else b""


def _read_file(directory: Path, name: str) -> bytes:
    try:
        return (directory / name).read_bytes()
    except OSError as error:
        if isinstance(error, FileNotFoundError) and directory.is_dir():
            return b""
        raise InvalidRequest(f"{directory}: {error.strerror}") from error
