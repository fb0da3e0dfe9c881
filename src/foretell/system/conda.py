"""Read a conda channel: find a package's build, download it, and unpack one file.

A *channel*, such as conda-forge, is a package repository. It has a directory for each platform,
with the packages and their index, `repodata.json`. See "Package specification" and "Channels and
generating an index" in conda's documentation. `toolchain.py` downloads tools this way.

- This module doesn't verify downloads. Call `toolchain.verify_checksum` before `unpack_file`.
- An archive can't choose where files are written: `unpack_file` copies the content of one regular
  file to a path from the caller.
- A mirror's URL can have a token in its credentials or its path, so errors never contain the URL.
"""

import asyncio
import base64
import io
import re
import shutil
import tarfile
import zipfile
from collections.abc import Iterator
from compression import zstd
from contextlib import ExitStack, contextmanager
from datetime import timedelta
from pathlib import Path
from typing import Any, Final

import msgspec
from packageurl import PackageURL
from packageurl.contrib.purl2url import get_download_url

from foretell.errors import AgentError, InvalidRequest, Unavailable
from foretell.frozen import Frozen, NoRepr
from foretell.system.net.allowed_servers import Network
from foretell.system.net.download import Downloader
from foretell.text.urls import Url, parse_url

_MAX_BYTES: Final = 512 * 1024**2
_TIMEOUT: Final = timedelta(minutes=15)
_CHANNEL_NAME: Final = re.compile(r"[\w-]+")
_INVALID_CHANNEL: Final = "FORETELL_TOOL_CHANNEL: expected a name or an http(s) URL"
_URL: Final = re.compile(r"\b\w++://\S+")
_ZIP_MAGIC: Final = b"PK"


class IndexRecord(msgspec.Struct, frozen=True):
    """One build of a package."""

    name: str
    version: str
    build_number: int = 0
    sha256: str | None = None
    depends: tuple[str, ...] = ()


class _Index(msgspec.Struct):
    """The undecoded records of `repodata.json` by file name, for `.tar.bz2` and `.conda` files."""

    packages: dict[str, msgspec.Raw] = {}
    conda_packages: dict[str, msgspec.Raw] = msgspec.field(default={}, name="packages.conda")


class Channel(Frozen):
    """A channel's name, or the URL of a mirror. No conda configuration is read.

    Methods raise Unavailable. Its message has no URL, because a mirror's path can contain a token.
    """

    location: NoRepr[str]
    _indexes: NoRepr[dict[str, bytes]] = msgspec.field(default_factory=dict)

    async def find_builds(self, platform: str, name: str, version: str) -> dict[str, IndexRecord]:
        """Return the builds of a version by file name. Downloads each platform's index once."""
        index = self._indexes.get(platform) or await self._download_index(platform)
        builds = await asyncio.to_thread(_read_builds, index, name, version)
        self._indexes[platform] = index  # only now, so that an invalid index isn't cached
        return builds

    async def _download_index(self, platform: str) -> bytes:
        try:
            return await download(self.locate(platform, "repodata.json.zst"))
        except Unavailable:  # some mirrors have no compressed index
            return await download(self.locate(platform, "repodata.json"))

    def locate(self, platform: str, file: str) -> str:
        """Return the URL of a file in a platform's directory, such as `osx-arm64`."""
        if "://" in self.location:
            return f"{self.location.rstrip('/')}/{platform}/{file}"
        if not _CHANNEL_NAME.fullmatch(self.location):
            # This may be a mirror's URL without its scheme. As a channel name, it would be sent
            # to the public server, including any credentials.
            raise Unavailable(_INVALID_CHANNEL)

        # packageurl computes only the URLs of packages. All files of a platform are in the same
        # directory, so take the directory from the URL of a made-up package.
        qualifiers = {"channel": self.location, "subdir": platform, "type": "conda"}
        package = PackageURL("conda", name="any", version="1", qualifiers=qualifiers)
        package_url = get_download_url(str(package))  # type: ignore[no-untyped-call]
        directory_url = package_url.rpartition("/")[0]
        return f"{directory_url}/{file}"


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
    downloader = Downloader(
        Network(uses_proxy=True, private_hosts=None), _MAX_BYTES, authorization, timeout=_TIMEOUT
    )

    try:
        return await downloader.read(url)
    except AgentError as error:
        file = url.path.rpartition("/")[2]
        reason = _get_text_after_urls(error.message)
        # `from None`, because the original error contains the URL.
        raise Unavailable(f"{file} from {url.server}: {reason}") from None


def _get_text_after_urls(message: str) -> str:
    """Return the part of a message after its last URL, or all of it if it has none.

    >>> _get_text_after_urls("cannot read https://mirror.example.com/t/TOKEN/a.conda: timed out")
    'timed out'
    >>> _get_text_after_urls("unknown host mirror.example.com")
    'unknown host mirror.example.com'
    """
    return _URL.split(message)[-1].strip()


def _read_builds(content: bytes, name: str, version: str) -> dict[str, IndexRecord]:
    """Return the builds of a version from an index, which may be compressed."""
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

    # A file name only suggests the package, because package names can contain dashes too.
    return {
        file: build
        for file, build in builds.items()
        if build.name == name and build.version == version
    }


def unpack_file(archive: bytes, member: str, destination: Path) -> None:
    """Write one regular file of a `.conda` package or a tar archive. Raises Unavailable."""
    try:
        with open_tar(archive) as tar:
            matches = (entry for entry in tar if entry.name == member and entry.isfile())
            first_match = next(matches, None)
            content = tar.extractfile(first_match) if first_match else None
            if content is None:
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
        if archive.startswith(_ZIP_MAGIC):
            package = stack.enter_context(zipfile.ZipFile(stream))
            # The first name that starts with `pkg-`, or else the first name.
            name = max(package.namelist(), key=lambda name: name.startswith("pkg-"))
            stream = stack.enter_context(zstd.open(package.open(name)))
        yield stack.enter_context(tarfile.open(fileobj=stream, mode="r|*", bufsize=1024**2))
