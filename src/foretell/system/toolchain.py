"""Find a third-party tool: the setting, then PATH, then a pinned download.

Downloads come from the channel conda-forge, and some API servers from the releases of
controller-tools. `tools.json` pins each version. Where it has a checksum, neither the channel
nor a mirror has to be trusted. See ADR 21.
"""

import asyncio
import hashlib
import os
import platform
import sys
from collections import defaultdict
from contextlib import suppress
from datetime import timedelta
from functools import cached_property
from pathlib import Path
from time import monotonic
from typing import TYPE_CHECKING, Final, NamedTuple

import msgspec

from foretell.errors import MachineFailure, ToolUnusable, Unavailable
from foretell.frozen import Frozen
from foretell.system import cache_entries
from foretell.system.cache_errors import explain_write_errors
from foretell.system.cache_keys import Service
from foretell.system.isolation.process import Limits, ProcessError, run, search_path
from foretell.system.isolation.scratch import make_staging_dir
from foretell.system.quiet import IS_QUIET, get_log
from foretell.system.tool_log import report_activity

if TYPE_CHECKING:
    from foretell.system.conda import Channel
    from foretell.system.settings import Settings

PINS_FILE: Final = Path(__file__).with_name("tools.json")
PLATFORMS: Final = {
    "Linux x86_64": "linux-64",
    "Linux aarch64": "linux-aarch64",
    "Darwin x86_64": "osx-64",
    "Darwin arm64": "osx-arm64",
}
"""The channel's name for each system and processor."""
_RETRY_SECONDS: Final = 60.0
"""How long a failed download isn't repeated. Otherwise, each target of a plan would wait for it."""
_IGNORABLE_DEPENDENCIES: Final = {
    *("__glibc", "__osx", "libgcc", "libgcc-ng"),
    *("git", "kubernetes-helm", "kubernetes-node", "terraform"),
}
"""The packages that a usable build may depend on: system libraries, and other executables.

Foretell unpacks only one executable, and installs no dependencies.
"""
_SHIM_LIMITS: Final = Limits(
    timeout=timedelta(seconds=30), memory_bytes=1024**3, output_bytes=65_536, network=True
)


class ExternalTool(Frozen):
    """A third-party executable.

    Attributes:
        advice: How to install it, for the error that it's missing.
        alternatives: Executables that are used if `name` is neither on PATH nor downloaded.
        directory_variable: An environment variable with a directory to search before PATH.
    """

    name: str
    advice: str
    alternatives: tuple[str, ...] = ()
    directory_variable: str = ""


HELM: Final = ExternalTool("helm", "Install helm 3.17 or newer on PATH, or set FORETELL_HELM")
HELMFILE: Final = ExternalTool(
    "helmfile", "Install helmfile 1.5 or newer on PATH, or set FORETELL_HELMFILE"
)
KUSTOMIZE: Final = ExternalTool(
    "kustomize", "Install kustomize 5 or kubectl on PATH, or set FORETELL_KUSTOMIZE", ("kubectl",)
)
KYVERNO: Final = ExternalTool("kyverno", "Install the Kyverno CLI 1.17 or newer on PATH")
OPA: Final = ExternalTool("opa", "Install opa 1.0 or newer on PATH, or set FORETELL_OPA")
TOFU: Final = ExternalTool("tofu", "Install OpenTofu on PATH")
TERRAGRUNT: Final = ExternalTool(
    "terragrunt",
    "Install terragrunt 1.0 or newer on PATH, with `brew install terragrunt` or from "
    "https://github.com/gruntwork-io/terragrunt/releases",
)
_ENVTEST_ADVICE: Final = "Install it on PATH, or set KUBEBUILDER_ASSETS"
KUBE_APISERVER: Final = ExternalTool(
    "kube-apiserver", _ENVTEST_ADVICE, directory_variable="KUBEBUILDER_ASSETS"
)
ETCD: Final = ExternalTool("etcd", _ENVTEST_ADVICE, directory_variable="KUBEBUILDER_ASSETS")


class PackageFile(Frozen):
    """The file of a package for one platform, such as `osx-arm64`.

    Attributes:
        file: A file name in the conda channel, or the URL of an envtest archive. These are the
            releases of controller-tools that contain kube-apiserver and etcd.
        checksum: A SHA-256 or a SHA-512 in hexadecimal.
    """

    platform: str
    file: str
    checksum: str

    @property
    def is_in_channel(self) -> bool:
        """Whether it's a conda package."""
        return "://" not in self.file

    def locate(self, channel: Channel) -> str:
        """Return its URL, which can have credentials. Raises Unavailable."""
        return channel.locate(self.platform, self.file) if self.is_in_channel else self.file


class Pin(Frozen):
    """One version of a package."""

    package: str
    version: str
    archives: tuple[PackageFile, ...]

    async def find_archive(self, channel: Channel) -> PackageFile:
        """Return this machine's pinned archive, or else the channel's. Raises Unavailable."""
        machine = f"{platform.system()} {platform.machine()}"
        if platform_name := PLATFORMS.get(machine):
            for archive in self.archives:
                if archive.platform == platform_name:
                    return archive
            if indexed_archive := await self.search_index(channel, platform_name):
                return indexed_archive
        raise Unavailable(f"no package of {self.package} {self.version} exists for {machine}")

    async def search_index(self, channel: Channel, platform_name: str) -> PackageFile | None:
        """Return the channel's latest build that needs no other package. Raises Unavailable."""
        records = await channel.find_builds(platform_name, self.package, self.version)
        usable_builds = []
        for file, build in records.items():
            # A dependency looks like `libgcc >=13`.
            dependencies = {dependency.partition(" ")[0] for dependency in build.depends}
            if build.sha256 and dependencies <= _IGNORABLE_DEPENDENCIES:
                usable_builds.append((build.build_number, file, build.sha256))
        if not usable_builds:
            return None

        _, latest_file, checksum = max(usable_builds)
        return PackageFile(platform_name, latest_file, checksum)


def read_pins(file: Path = PINS_FILE) -> dict[str, Pin]:
    """Return the pinned packages by tool."""
    return msgspec.json.decode(file.read_bytes(), type=dict[str, Pin])


class _DownloadFailure(NamedTuple):
    retry_at: float  # in seconds of `time.monotonic`
    reason: str


class Toolchain(Service):
    """Finds tools, and downloads each at most once.

    A download is announced on standard error, or in the log if `on_server` is set.
    """

    def __init__(
        self, settings: Settings, *, on_server: bool = False, pins_file: Path = PINS_FILE
    ) -> None:
        self._settings = settings
        self._on_server = on_server
        self._pins_file = pins_file
        self._configured_paths = {
            HELM: settings.helm,
            HELMFILE: settings.helmfile,
            KUSTOMIZE: settings.kustomize,
            OPA: settings.opa,
        }
        self._download_locks = defaultdict[Path, asyncio.Lock](asyncio.Lock)
        self._tool_by_shim: dict[Path, Path] = {}
        self._version_by_path: dict[Path, str] = {}
        self._failures: dict[ExternalTool, _DownloadFailure] = {}

    async def find(self, tool: ExternalTool, variant: str = "") -> Path:
        """Return the executable. Raises ToolUnusable if it's missing and can't be downloaded.

        `variant` is the version to download if it's pinned too, such as `1.32`.
        """
        if configured := self._configured_paths.get(tool):
            return configured

        directory = os.environ.get(tool.directory_variable)
        if directory and (installed := search_path(os.path.join(directory, tool.name))):
            return installed

        names = [tool.name]
        if tool.alternatives:
            _, download = self._locate_pinned(tool, variant)
            if not cache_entries.find(download):
                names += tool.alternatives

        for name in names:
            if installed := search_path(name):
                return await self._follow_shim(installed)
        return await self.find_pinned(tool, variant)

    async def _follow_shim(self, path: Path) -> Path:
        """Return the real executable if `path` is a shim of the version manager mise or asdf.

        A shim needs the user's environment, which tools don't get.
        """
        if path.parent.name != "shims":
            return path
        if path not in self._tool_by_shim:
            self._tool_by_shim[path] = await _query_version_managers(path.name) or path
        return self._tool_by_shim[path]

    async def find_pinned(self, tool: ExternalTool, variant: str = "") -> Path:
        """Return the pinned version from the cache, or download it. Raises ToolUnusable."""
        pin, path = self._locate_pinned(tool, variant)
        self._version_by_path[path] = pin.version
        if not cache_entries.find(path):
            async with self._download_locks[path]:
                if not cache_entries.find(path):  # another task may have downloaded it meanwhile
                    await self._download(tool, pin, path)
        return path

    def _locate_pinned(self, tool: ExternalTool, variant: str) -> tuple[Pin, Path]:
        pin = self._pins.get(f"{tool.name}-{variant}") or self._pins[tool.name]
        return pin, self._settings.cache_dir / "programs" / f"{tool.name}-{pin.version}" / tool.name

    @cached_property
    def _pins(self) -> dict[str, Pin]:
        return read_pins(self._pins_file)

    def get_pinned_version(self, path: Path) -> str | None:
        """Return the version of an executable from `find`, or None if the user installed it."""
        return self._version_by_path.get(path)

    @cached_property
    def _channel(self) -> Channel:
        from foretell.system.conda import Channel  # slow to import

        return Channel(self._settings.tool_channel)

    async def _download(self, tool: ExternalTool, pin: Pin, path: Path) -> None:
        from foretell.system.conda import read_host  # slow to import

        if not self._settings.download_tools:
            raise _make_missing_error(tool, path, "FORETELL_DOWNLOAD_TOOLS is false")
        failure = self._failures.get(tool)
        if failure and monotonic() < failure.retry_at:
            raise _make_missing_error(tool, path, failure.reason)

        try:
            archive = await pin.find_archive(self._channel)
            version = pin.version if archive.is_in_channel else f"in {Path(archive.file).name}"
            name = tool.name
            host = read_host(archive.locate(self._channel))
            line = f"Downloading {name} {version} from {host}"
            self._announce(line, "tool.downloading", tool=name, version=version, host=host)

            with report_activity(f"downloading {name}"):
                size = await self._add_to_cache(archive, path)
            line = f"Downloaded {size / 1e6:.1f} MB to {path}"
            self._announce(line, "tool.downloaded", tool=name, bytes=size)
        except (Unavailable, MachineFailure) as error:
            self._failures[tool] = _DownloadFailure(monotonic() + _RETRY_SECONDS, error.message)
            raise _make_missing_error(tool, path, error.message) from error

    async def _add_to_cache(self, archive: PackageFile, path: Path) -> int:
        """Download an executable, and return the package's size in bytes."""
        with explain_write_errors(path.parent.parent), make_staging_dir(path.parent) as staging_dir:
            staged = staging_dir / path.name
            size = await download_executable(self._channel, archive, staged)
            await asyncio.to_thread(cache_entries.publish, staged, path)
        return size

    def _announce(self, line: str, event: str, **fields: object) -> None:
        if self._on_server or IS_QUIET.get():
            get_log().info(event, **fields)
        else:
            print(line, file=sys.stderr)


async def _query_version_managers(name: str) -> Path | None:
    """Return the executable that mise or asdf would run for `name`.

    They run in the home directory, because a checkout could name any file as a version.
    """
    for manager in filter(search_path, ("mise", "asdf")):
        with suppress(ProcessError):
            argv = [manager, "which", name]
            completed = await run(argv, limits=_SHIM_LIMITS, cwd=Path.home(), env=os.environ)
            if executable := search_path(os.fsdecode(completed.stdout).strip()):
                return executable
    return None


def _make_missing_error(tool: ExternalTool, path: Path, reason: str) -> ToolUnusable:
    problem = f"{tool.name} not found"
    if os.path.exists(path):
        problem = f"{path} is damaged or was cached by an older Foretell"
    return ToolUnusable(f"{problem}, and it can't be downloaded: {reason}. {tool.advice}")


async def download_executable(channel: Channel, archive: PackageFile, destination: Path) -> int:
    """Download a package, verify it, and atomically move one executable to `destination`.

    The executable is the one with the same name as `destination`. Returns the package's size in
    bytes. Raises Unavailable, or OSError if it can't be written.
    """
    from foretell.system.conda import download, unpack_file

    directory = "bin" if archive.is_in_channel else "controller-tools/envtest"
    content = await download(archive.locate(channel))
    await asyncio.to_thread(verify_checksum, content, archive)

    with make_staging_dir(destination.parent) as staging_dir:
        executable = staging_dir / destination.name
        await asyncio.to_thread(unpack_file, content, f"{directory}/{executable.name}", executable)
        executable.chmod(0o755)
        executable.replace(destination)
    return len(content)


def verify_checksum(content: bytes, archive: PackageFile) -> None:
    """Raise Unavailable unless `content` has the archive's pinned checksum."""
    name = Path(archive.file).name
    bits = len(archive.checksum) * 4  # a hexadecimal digit has 4 bits
    actual = hashlib.new(f"sha{bits}", content).hexdigest()
    if actual != archive.checksum:
        raise Unavailable(f"{name} has the SHA-{bits} {actual}, expected {archive.checksum}")
