"""Read a conda channel: find a package's build, download it, and unpack one file.

Source of the formats: conda's documentation, "Package specification" and "Channels and generating
an index".
"""

import asyncio
import base64
import io
import re
import shutil
import sys
import tarfile
import zipfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from datetime import timedelta
from pathlib import Path
from typing import Any, Final

import msgspec
from packageurl import PackageURL
from packageurl.contrib.purl2url import get_download_url

from foretell.errors import AgentError, InvalidRequest, Unavailable
from foretell.system.download import Downloader
from foretell.system.network import Network
from foretell.text.urls import Url, parse_url

if sys.version_info >= (3, 14):
    from compression import zstd
else:
    from backports import zstd

_MAX_BYTES: Final = 512 * 1024**2
_TIMEOUT: Final = timedelta(minutes=15)
_NAME: Final = re.compile(r"[\w-]+")
_INVALID_CHANNEL: Final = "FORETELL_TOOL_CHANNEL: expected a name or an http(s) URL"
_URL: Final = re.compile(r"\b\w++://\S+")


class IndexRecord(msgspec.Struct, frozen=True):
    """One build of a package."""

    name: str
    version: str
    build_number: int = 0
    sha256: str | None = None
    depends: tuple[str, ...] = ()


class _Index(msgspec.Struct):
    packages: dict[str, msgspec.Raw] = {}
    conda_packages: dict[str, msgspec.Raw] = msgspec.field(default={}, name="packages.conda")


@dataclass(frozen=True, slots=True)
class Channel:
    """A channel's name, or the URL of a mirror. No conda configuration is read.

    Methods raise Unavailable. Its message has no URL, because a mirror's path can contain a token.
    """

    location: str = field(repr=False)
    _indexes: dict[str, bytes] = field(default_factory=dict, repr=False)

    async def find_builds(self, platform: str, name: str, version: str) -> dict[str, IndexRecord]:
        """Return the builds of a version by file name. Downloads each platform's index once."""
        if not (index := self._indexes.get(platform)):
            try:
                index = await download(self.locate(platform, "repodata.json.zst"))
            except Unavailable:  # some mirrors have no compressed index
                index = await download(self.locate(platform, "repodata.json"))
        builds = await asyncio.to_thread(_read_builds, index, name, version)
        self._indexes[platform] = index
        return builds

    def locate(self, platform: str, file: str) -> str:
        """Return the URL of a file in a platform's directory, such as `osx-arm64`."""
        if "://" in self.location:
            return f"{self.location.rstrip('/')}/{platform}/{file}"
        if not _NAME.fullmatch(self.location):
            # Otherwise, a mirror's credentials would go to the public server.
            raise Unavailable(_INVALID_CHANNEL)
        # The library resolves only packages, and all files of a platform are in one directory.
        qualifiers = {"channel": self.location, "subdir": platform}
        package = PackageURL("conda", name="any", version="1", qualifiers=qualifiers)
        return f"{get_download_url(str(package)).rpartition('/')[0]}/{file}"  # type: ignore[no-untyped-call]


def read_host(address: str) -> str:
    """Return the server of a URL, without its credentials and its path. Raises Unavailable."""
    return _parse_address(address).server


def _parse_address(address: str) -> Url:
    try:
        return parse_url(address)
    except InvalidRequest:
        raise Unavailable(_INVALID_CHANNEL) from None


async def download(address: str) -> bytes:
    """Return a file of up to 512 MiB. The URL can have credentials. Raises Unavailable."""
    url = _parse_address(address)
    credentials = base64.b64encode(f"{url.user}:{url.password}".encode()).decode()
    authorization = f"Basic {credentials}" if url.user or url.password else ""
    downloader = Downloader(Network(uses_proxy=True), _MAX_BYTES, authorization, timeout=_TIMEOUT)
    try:
        return await downloader.read(url)
    except AgentError as error:
        source = f"{url.path.rpartition('/')[2]} from {url.server}:"
        reason = _URL.split(error.message)[-1].strip()
        raise Unavailable(f"{source} {reason}") from None


def _read_builds(content: bytes, name: str, version: str) -> dict[str, IndexRecord]:
    try:
        is_plain = content.lstrip().startswith(b"{")
        index = msgspec.json.decode(content if is_plain else zstd.decompress(content), type=_Index)
        builds = {
            file: msgspec.json.decode(record, type=IndexRecord)
            for file, record in (index.packages | index.conda_packages).items()
            if file.startswith(f"{name}-{version}-")
        }
    except (msgspec.DecodeError, zstd.ZstdError) as error:
        raise Unavailable(f"the channel's index is invalid: {error}") from None
    return {file: x for file, x in builds.items() if (x.name, x.version) == (name, version)}


def unpack_file(archive: bytes, member: str, destination: Path) -> None:
    """Write one regular file of a `.conda` package or a tar archive. Raises Unavailable."""
    try:
        with open_tar(archive) as tar:
            entry = next((x for x in tar if x.name == member and x.isfile()), None)
            if not (content := entry and tar.extractfile(entry)):
                raise Unavailable(f"the package has no file {member}")
            with destination.open("wb") as output:
                shutil.copyfileobj(content, output)
    except (EOFError, tarfile.TarError, zipfile.BadZipFile, zstd.ZstdError) as error:
        raise Unavailable(f"the package is invalid: {error}") from None


@contextmanager
def open_tar(archive: bytes) -> Iterator[tarfile.TarFile]:
    """Open the files as a stream. A `.conda` package is a ZIP archive with `pkg-NAME.tar.zst`."""
    with ExitStack() as stack:
        stream: Any = io.BytesIO(archive)
        if archive.startswith(b"PK"):
            package = stack.enter_context(zipfile.ZipFile(stream))
            name = max(package.namelist(), key=lambda name: name.startswith("pkg-"))
            stream = stack.enter_context(zstd.open(package.open(name)))
        yield stack.enter_context(tarfile.open(fileobj=stream, mode="r|*", bufsize=1024**2))
