"""Find a third-party program: the setting, then PATH, then a pinned download.

Downloads come from the channel conda-forge. `programs.json` pins each package by version and
SHA-256, so neither the channel nor a mirror has to be trusted. See ADR 22.
"""

import asyncio
import hashlib
import os
import platform
import re
import sys
from dataclasses import dataclass
from pathlib import Path
from time import monotonic
from typing import TYPE_CHECKING, Final

import msgspec

from foretell.errors import ProgramUnusable, Unavailable
from foretell.system.process import search_path
from foretell.system.scratch import make_staging_dir

if TYPE_CHECKING:
    from foretell.system.settings import Settings

PINS_FILE: Final = Path(__file__).with_suffix(".json")
PLATFORMS: Final = {
    "Linux x86_64": "linux-64",
    "Linux aarch64": "linux-aarch64",
    "Darwin x86_64": "osx-64",
    "Darwin arm64": "osx-arm64",
}
"""The channel's name for each system and processor."""
_DOWNLOAD_TIMEOUT_SECONDS: Final = 300
_RETRY_SECONDS: Final = 60.0
"""How long a failed download isn't repeated. Otherwise, each target of a plan would wait for it."""
_URL: Final = re.compile(r"\b\w++://[^\s)]+")


@dataclass(frozen=True, slots=True)
class Program:
    """`name` is the executable. `alternatives` are used if they're on PATH and `name` isn't.

    `folder_variable` is an environment variable with a folder that is searched before PATH.
    """

    name: str
    advice: str
    alternatives: tuple[str, ...] = ()
    folder_variable: str = ""


HELM: Final = Program("helm", "Install helm 3.17 or newer on PATH, or set FORETELL_HELM")
HELMFILE: Final = Program(
    "helmfile", "Install helmfile 1.5 or newer on PATH, or set FORETELL_HELMFILE"
)
KUSTOMIZE: Final = Program(
    "kustomize", "Install kustomize 5 or kubectl on PATH, or set FORETELL_KUSTOMIZE", ("kubectl",)
)
OPA: Final = Program("opa", "Install opa 1.0 or newer on PATH, or set FORETELL_OPA")
TOFU: Final = Program("tofu", "Install OpenTofu on PATH")
TERRAGRUNT: Final = Program("terragrunt", "Install terragrunt 1.0 or newer on PATH")
KUBE_APISERVER, ETCD = (
    Program(name, "Install it on PATH, or set KUBEBUILDER_ASSETS", (), "KUBEBUILDER_ASSETS")
    for name in ("kube-apiserver", "etcd")
)


@dataclass(frozen=True, slots=True)
class PackageFile:
    """The file of a package for one platform, such as `osx-arm64`."""

    platform: str
    file: str
    sha256: str


@dataclass(frozen=True, slots=True)
class Pin:
    """One version of a package."""

    package: str
    version: str
    archives: tuple[PackageFile, ...]

    def get_archive(self) -> PackageFile:
        """Return the archive for this machine. Raises Unavailable if there is none."""
        machine = f"{platform.system()} {platform.machine()}"
        for archive in self.archives:
            if archive.platform == PLATFORMS.get(machine):
                return archive
        raise Unavailable(f"no package of {self.package} is pinned for {machine}")


def read_pins(file: Path = PINS_FILE) -> dict[str, Pin]:
    """Return the pinned packages by program."""
    return msgspec.json.decode(file.read_bytes(), type=dict[str, Pin])


class Programs:
    """Finds programs, and downloads each at most once.

    A download is announced on standard error, or in the log if `on_server` is set.
    """

    def __init__(
        self, settings: "Settings", *, on_server: bool = False, pins_file: Path = PINS_FILE
    ) -> None:
        self._settings, self._on_server, self._pins_file = settings, on_server, pins_file
        self._paths = {
            HELM: settings.helm,
            HELMFILE: settings.helmfile,
            KUSTOMIZE: settings.kustomize,
            OPA: settings.opa,
        }
        self._lock = asyncio.Lock()
        self._failures: dict[Program, tuple[float, str]] = {}

    async def find(self, program: Program, variant: str = "") -> Path:
        """Return the executable. Raises InvalidRequest if it's missing and can't be downloaded.

        `variant` is the version to download if it's pinned too, such as `1.32`.
        """
        if configured := self._paths.get(program):
            return configured
        folder = os.environ.get(program.folder_variable)
        if folder and (installed := search_path(os.path.join(folder, program.name))):
            return installed
        for name in (program.name, *program.alternatives):
            if installed := search_path(name):
                return installed
        return await self.find_pinned(program, variant)

    async def find_pinned(self, program: Program, variant: str = "") -> Path:
        """Return the pinned version from the cache, or download it. Raises InvalidRequest."""
        pins = read_pins(self._pins_file)
        pin = pins.get(f"{program.name}-{variant}") or pins[program.name]
        path = (
            self._settings.cache_dir / "programs" / f"{program.name}-{pin.version}" / program.name
        )
        if not path.exists():
            async with self._lock:
                if not path.exists():
                    await self._download(program, pin, path)
        return path

    async def _download(self, program: Program, pin: Pin, path: Path) -> None:
        if not self._settings.download_programs:
            raise _make_missing_error(program, "FORETELL_DOWNLOAD_PROGRAMS is false")
        retry_at, reason = self._failures.get(program, (0.0, ""))
        if monotonic() < retry_at:
            raise _make_missing_error(program, reason)
        try:
            archive = pin.get_archive()
            self._announce_download(program.name, pin.version, path)
            await download_executable(self._settings.program_channel, archive, path)
        except Unavailable as error:
            self._failures[program] = (monotonic() + _RETRY_SECONDS, error.message)
            raise _make_missing_error(program, error.message) from error

    def _announce_download(self, name: str, version: str, path: Path) -> None:
        if self._on_server:
            import structlog  # slow to import, and each sandbox process imports this module

            structlog.get_logger().info("program.downloading", program=name, version=version)
        else:
            print(f"Downloading {name} {version} to {path}", file=sys.stderr)


def _make_missing_error(program: Program, reason: str) -> ProgramUnusable:
    return ProgramUnusable(
        f"{program.name} not found, and it can't be downloaded: {reason}. {program.advice}"
    )


async def download_executable(channel: str, archive: PackageFile, destination: Path) -> None:
    """Download a package, and atomically move its executable of that name to `destination`.

    `channel` is a name or a URL. No conda configuration is read. Raises Unavailable.
    """
    try:
        # Slow to import, and missing from the container image.
        from rattler import Channel, Client
        from rattler.exceptions import ExtractError, InvalidChannelError
        from rattler.package_streaming import download_to_path, extract
    except ImportError as error:
        raise Unavailable("the package py-rattler isn't installed") from error

    try:
        url = f"{Channel(channel).base_url}{archive.platform}/{archive.file}"
        with make_staging_dir(destination.parent) as folder:
            file = folder / archive.file
            await download_to_path(Client(timeout=_DOWNLOAD_TIMEOUT_SECONDS), url, file)
            await asyncio.to_thread(_verify_checksum, file, archive.sha256)
            await asyncio.to_thread(extract, file, folder / "package")
            executable = folder / "package" / "bin" / destination.name
            executable.chmod(0o755)
            executable.replace(destination)
    except (ExtractError, InvalidChannelError, OSError, RuntimeError) as error:
        # The URL of a mirror can have a token in its path.
        raise Unavailable(_URL.sub(archive.file, str(error))) from None


def _verify_checksum(path: Path, expected: str) -> None:
    with path.open("rb") as file:
        actual = hashlib.file_digest(file, "sha256").hexdigest()
    if actual != expected:
        raise Unavailable(f"{path.name} has the SHA-256 {actual}, expected {expected}")
