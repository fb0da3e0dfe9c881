"""Tools are found by setting, then on PATH, and are otherwise downloaded from a mirror."""

import asyncio
import base64
import hashlib
import io
import platform
import shutil
import subprocess
import tarfile
import zipfile
from collections.abc import AsyncIterator
from compression import zstd
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any

import msgspec
import pytest
from structlog.testing import capture_logs

from foretell.errors import ToolUnusable, Unavailable
from foretell.system import cache_entries
from foretell.system.conda import Channel
from foretell.system.settings import Settings
from foretell.system.toolchain import (
    ETCD,
    HELM,
    HELMFILE,
    KUBE_APISERVER,
    KUSTOMIZE,
    KYVERNO,
    OPA,
    PLATFORMS,
    TERRAGRUNT,
    TOFU,
    PackageFile,
    Pin,
    Toolchain,
    read_pins,
)
from tests.support.cache_damage import DAMAGES, damage_files
from tests.support.waiting import TIMEOUT

CANARY = "c4n4ry-t0ken"
TAR = shutil.which("tar") or "tar"
FILE = "kustomize-1.2.3-0.tar.bz2"


def make_package(content: bytes, directory: str = "bin", compression: Any = "w:bz2") -> bytes:
    package = io.BytesIO()
    with tarfile.open(fileobj=package, mode=compression) as archive:
        member = tarfile.TarInfo(f"{directory}/kustomize")
        member.size = len(content)
        archive.addfile(member, io.BytesIO(content))
    return package.getvalue()


SHA256 = hashlib.sha256(make_package(b"pinned")).hexdigest()


def write_executable(path: Path) -> Path:
    path.parent.mkdir(exist_ok=True)
    path.touch(0o755)
    return path


@dataclass
class Mirror:
    """A channel that answers a request for an archive with `package`, or 404 if that's empty."""

    directory: Path
    package: bytes = field(default=make_package(b"pinned"))
    url: str = ""
    requests: list[str] = field(default_factory=list)
    index: bytes = b""
    index_name: str = "repodata.json"
    heads: list[str] = field(default_factory=list)

    async def respond(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.heads.append((await reader.readuntil(b"\r\n\r\n")).decode())
        self.requests.append(self.heads[-1].split()[1])
        name = self.requests[-1].rpartition("/")[2]
        body = {FILE: self.package, self.index_name: self.index}.get(name, b"")
        head = f"HTTP/1.1 {200 if body else 404} X\r\nConnection: close\r\n"
        writer.write(f"{head}Content-Length: {len(body)}\r\n\r\n".encode() + body)
        writer.close()

    def make_tools(
        self, *, on_server: bool = False, pin: tuple[str, ...] = (FILE, SHA256), **values: Any
    ) -> Toolchain:
        archives = tuple(PackageFile(name, *pin) for name in PLATFORMS.values() if pin)
        pins_file = self.directory / "pins.json"
        pins_file.write_bytes(
            msgspec.json.encode({"kustomize": Pin("kustomize", "1.2.3", archives)})
        )
        settings = Settings(cache_dir=self.directory / "cache", tool_channel=self.url, **values)
        return Toolchain(settings, on_server=on_server, pins_file=pins_file)

    def list_cached_files(self) -> list[Path]:
        files = filter(Path.is_file, (self.directory / "cache").rglob("*"))
        return [path for path in files if not cache_entries.is_seal(path)]


@pytest.fixture
async def mirror(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Mirror]:
    monkeypatch.setenv("PATH", str(tmp_path / "bin"))
    channel = Mirror(tmp_path)
    async with await asyncio.start_server(channel.respond, "127.0.0.1", 0) as server:
        port = server.sockets[0].getsockname()[1]
        channel.url = f"http://user:{CANARY}@127.0.0.1:{port}/{CANARY}/forge"
        yield channel


async def test_the_setting_comes_first_and_then_path(mirror: Mirror, tmp_path: Path) -> None:
    kubectl = write_executable(tmp_path / "bin" / "kubectl")
    assert await mirror.make_tools().find(KUSTOMIZE) == kubectl
    kustomize = write_executable(tmp_path / "bin" / "kustomize")
    assert await mirror.make_tools().find(KUSTOMIZE) == kustomize
    assert await mirror.make_tools(kustomize="/opt/own").find(KUSTOMIZE) == Path("/opt/own")
    assert mirror.requests == []


async def test_a_downloaded_kustomize_is_preferred_to_kubectl(
    mirror: Mirror, tmp_path: Path
) -> None:
    downloaded = await mirror.make_tools().find(KUSTOMIZE)
    write_executable(tmp_path / "bin" / "kubectl")
    assert await mirror.make_tools().find(KUSTOMIZE) == downloaded


@pytest.mark.parametrize("entry", [".", "", "bin/.."])
async def test_a_tool_in_the_working_directory_is_not_used(
    mirror: Mirror, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, entry: str
) -> None:
    write_executable(tmp_path / "kustomize")
    (tmp_path / "bin").mkdir()
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PATH", f"{entry}:/nonexistent")
    assert (await mirror.make_tools().find(KUSTOMIZE)).read_bytes() == b"pinned"


async def test_a_missing_tool_is_downloaded_once(
    mirror: Mirror, capsys: pytest.CaptureFixture[str]
) -> None:
    toolchain = mirror.make_tools()
    (path,) = set(await asyncio.gather(*(toolchain.find(KUSTOMIZE) for _ in range(5))))
    assert await mirror.make_tools().find(KUSTOMIZE) == path
    assert (path.read_bytes(), path.stat().st_mode & 0o777) == (b"pinned", 0o755)
    assert mirror.list_cached_files() == [path]
    assert [request.rpartition("/")[2] for request in mirror.requests] == [FILE]
    before, after = capsys.readouterr().err.splitlines()
    assert before.rstrip("0123456789") == "Downloading kustomize 1.2.3 from 127.0.0.1:"
    assert after == f"Downloaded 0.0 MB to {path}"


async def test_a_download_does_not_wait_for_that_of_another_tool(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    both_started = asyncio.Barrier(2)
    started = []

    async def download(_: Toolchain, tool: object, *__: object) -> None:
        started.append(tool)
        await both_started.wait()

    monkeypatch.setattr(Toolchain, "_download", download)
    toolchain = Toolchain(Settings(cache_dir=tmp_path))
    async with asyncio.timeout(TIMEOUT):
        await asyncio.gather(toolchain.find_pinned(ETCD), toolchain.find_pinned(HELM))
    assert started == [ETCD, HELM]


@pytest.mark.parametrize("damage", DAMAGES)
async def test_a_damaged_tool_is_downloaded_again(mirror: Mirror, damage: str) -> None:
    toolchain = mirror.make_tools(on_server=True)
    path = await toolchain.find(KUSTOMIZE)
    damage_files(path.parent, damage)

    with pytest.raises(ToolUnusable, match="FORETELL_DOWNLOAD_TOOLS is false"):
        await mirror.make_tools(download_tools=False).find(KUSTOMIZE)
    assert (await toolchain.find(KUSTOMIZE)).read_bytes() == b"pinned"
    assert await mirror.make_tools(download_tools=False).find(KUSTOMIZE) == path


async def test_a_tool_that_tar_restores_behind_a_link_is_not_downloaded(
    mirror: Mirror, tmp_path: Path
) -> None:
    await mirror.make_tools().find(KUSTOMIZE)
    programs = tmp_path / "cache" / "programs"
    archive = shutil.make_archive(str(tmp_path / "saved"), "tar", programs)
    shutil.rmtree(programs)
    (tmp_path / "restored").mkdir()
    subprocess.run([TAR, "-xf", archive, "-C", tmp_path / "restored"], check=True)
    programs.symlink_to(tmp_path / "restored")

    path = await mirror.make_tools(download_tools=False).find(KUSTOMIZE)
    assert path.read_bytes() == b"pinned"


async def test_an_unusable_cache_is_named_with_its_setting(mirror: Mirror, tmp_path: Path) -> None:
    (tmp_path / "cache").touch()
    with pytest.raises(ToolUnusable, match=f"{tmp_path}/cache.*FORETELL_CACHE_DIR") as raised:
        await mirror.make_tools().find(KUSTOMIZE)
    assert CANARY not in raised.value.message


async def test_workers_can_download_at_the_same_time_and_log_it(mirror: Mirror) -> None:
    workers = [mirror.make_tools(on_server=True) for _ in range(3)]
    with capture_logs() as logs:
        (path,) = set(await asyncio.gather(*(worker.find(KUSTOMIZE) for worker in workers)))
    assert path.read_bytes() == b"pinned"
    assert (
        sorted(log["event"] for log in logs) == ["tool.downloaded"] * 3 + ["tool.downloading"] * 3
    )


@pytest.mark.parametrize(
    ("package", "reason"),
    [(make_package(b"forged"), "has the SHA-256"), (b"", "404")],
    ids=["forged", "missing"],
)
async def test_a_failed_download_leaves_nothing_and_is_not_repeated(
    mirror: Mirror, package: bytes, reason: str
) -> None:
    mirror.package = package
    toolchain = mirror.make_tools()
    for _ in range(2):
        with pytest.raises(ToolUnusable, match=f"{reason}.*Install kustomize") as raised:
            await toolchain.find(KUSTOMIZE)
        assert CANARY not in raised.value.message
    assert len(mirror.requests) == 1
    assert mirror.list_cached_files() == []


@pytest.mark.parametrize("content", [b"pinned", b"forged"])
async def test_without_a_checksum_the_index_provides_one(mirror: Mirror, content: bytes) -> None:
    record = {"name": "kustomize", "version": "1.2.3", "build": "0", "build_number": 0}
    record |= {"sha256": SHA256, "depends": ["__osx >=11"]}
    other = {**record, "build": "1", "build_number": 1, "depends": ["openssl"]}
    mirror.index = msgspec.json.encode({"packages": {FILE: record, f"other-{FILE}": other}})
    mirror.package, toolchain = make_package(content), mirror.make_tools(pin=())
    if content == b"pinned":
        assert (await toolchain.find(KUSTOMIZE)).read_bytes() == content
    else:
        with pytest.raises(ToolUnusable, match="has the SHA-256"):
            await toolchain.find(KUSTOMIZE)


async def test_a_conda_package_is_found_in_a_compressed_index(mirror: Mirror) -> None:
    package = io.BytesIO()
    with zipfile.ZipFile(package, "w") as archive:
        for part, content in (("info", b"other"), ("pkg", b"pinned")):
            files = zstd.compress(make_package(content, compression="w"))
            archive.writestr(f"{part}-kustomize-1.2.3-0.tar.zst", files)
    mirror.package, mirror.index_name = package.getvalue(), "repodata.json.zst"
    checksum = hashlib.sha256(mirror.package).hexdigest()
    record = {"name": "kustomize", "version": "1.2.3", "sha256": checksum}
    mirror.index = zstd.compress(msgspec.json.encode({"packages.conda": {FILE: record}}))
    assert (await mirror.make_tools(pin=()).find(KUSTOMIZE)).read_bytes() == b"pinned"
    credentials = base64.b64encode(f"user:{CANARY}".encode()).decode()
    assert [f"Basic {credentials}" in head for head in mirror.heads] == [True, True]


async def test_only_a_valid_index_is_remembered(mirror: Mirror) -> None:
    find_builds = partial(Channel(mirror.url).find_builds, "osx-arm64", "kustomize", "1.2.3")
    mirror.index = b"<html>The proxy is starting</html>"
    with pytest.raises(Unavailable, match="index is invalid"):
        await find_builds()
    record = {"name": "kustomize", "version": "1.2.3"}
    mirror.index = msgspec.json.encode({"packages": {FILE: record}})
    assert list(await find_builds()) == [FILE]
    mirror.index = b""
    assert list(await find_builds()) == [FILE]


@pytest.mark.parametrize("package", [make_package(b"pinned", "lib"), b"PK", b"text"])
async def test_a_package_without_the_tool_is_an_error(mirror: Mirror, package: bytes) -> None:
    mirror.package, pin = package, (FILE, hashlib.sha256(package).hexdigest())
    with pytest.raises(ToolUnusable, match=r"the package (has no file|is invalid)"):
        await mirror.make_tools(pin=pin).find(KUSTOMIZE)
    assert mirror.list_cached_files() == []


@pytest.mark.slow
@pytest.mark.parametrize(
    ("scheme", "reason"), [("http://", "127.0.0.1:1: no response"), ("", "expected a name or")]
)
async def test_the_error_for_a_wrong_mirror_has_no_token(
    mirror: Mirror, scheme: str, reason: str
) -> None:
    mirror.url = f"{scheme}user:{CANARY}@127.0.0.1:1/my%20feed/{CANARY}"
    with pytest.raises(ToolUnusable, match=reason) as raised:
        await mirror.make_tools().find(KUSTOMIZE)
    assert CANARY not in raised.value.message


async def test_an_archive_of_envtest_is_unpacked(mirror: Mirror) -> None:
    mirror.package = make_package(b"pinned", "controller-tools/envtest")
    pin = f"{mirror.url}/{FILE}", hashlib.sha512(mirror.package).hexdigest()
    assert (await mirror.make_tools(pin=pin).find(KUSTOMIZE)).read_bytes() == b"pinned"


async def test_a_shim_is_followed(
    mirror: Mirror, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    write_executable(tmp_path / "shims" / "kustomize")
    tool = write_executable(tmp_path / "installs" / "kustomize")
    script = '#!/bin/sh\n[ "$1" = which ] && echo "$VERSIONS/$2"'
    write_executable(tmp_path / "bin" / "asdf").write_text(script)
    monkeypatch.setenv("PATH", f"{tmp_path}/shims:{tmp_path}/bin")
    monkeypatch.setenv("VERSIONS", str(tool.parent))
    assert await mirror.make_tools().find(KUSTOMIZE) == tool


async def test_downloads_can_be_forbidden(mirror: Mirror) -> None:
    with pytest.raises(ToolUnusable, match=r"FORETELL_DOWNLOAD_TOOLS.*Install kustomize"):
        await mirror.make_tools(download_tools=False).find(KUSTOMIZE)
    assert mirror.requests == []


async def test_nothing_is_downloaded_for_a_platform_without_a_pin(
    mirror: Mirror, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(platform, "machine", lambda: "riscv64")
    with pytest.raises(ToolUnusable, match=r"exists for \w+ riscv64. Install kustomize"):
        await mirror.make_tools().find(KUSTOMIZE)
    assert mirror.requests == []


@pytest.mark.parametrize(("system", "machine"), [("Darwin", "arm64"), ("Linux", "aarch64")])
async def test_terragrunt_has_to_be_installed_on_arm(
    mirror: Mirror, monkeypatch: pytest.MonkeyPatch, system: str, machine: str
) -> None:
    # conda-forge/terragrunt-feedstock builds 1.0.6 only for linux-64, osx-64 and win-64.
    mirror.index = b'{"packages": {}}'
    monkeypatch.setattr(platform, "system", lambda: system)
    monkeypatch.setattr(platform, "machine", lambda: machine)
    toolchain = Toolchain(Settings(cache_dir=mirror.directory, tool_channel=mirror.url))
    with pytest.raises(ToolUnusable, match=f"for {system} {machine}.*brew install terr") as raised:
        await toolchain.find(TERRAGRUNT)
    assert CANARY not in raised.value.message

    installed = write_executable(mirror.directory / "bin" / "terragrunt")
    assert await toolchain.find(TERRAGRUNT) == installed


def test_the_pinned_archives_have_the_pinned_versions() -> None:
    pins = read_pins()
    toolchain = (ETCD, HELM, HELMFILE, KUBE_APISERVER, KUSTOMIZE, KYVERNO, OPA, TERRAGRUNT, TOFU)
    assert {name.partition("-1.")[0] for name in pins} == {tool.name for tool in toolchain}
    for pin in pins.values():
        assert pin.archives
        files = (archive.file for archive in pin.archives if archive.is_in_channel)
        assert all(file.startswith(f"{pin.package}-{pin.version}-") for file in files)
        if pin.package in ("etcd", "kubernetes-server"):
            assert [archive.platform for archive in pin.archives] == list(PLATFORMS.values())


@pytest.mark.parametrize(("variant", "version"), [("1.32", "1.32.3"), ("1.20", "1.34.3")])
async def test_a_pinned_variant_comes_before_the_default(
    tmp_path: Path, variant: str, version: str
) -> None:
    path = tmp_path / "programs" / f"kube-apiserver-{version}" / "kube-apiserver"
    path.parent.mkdir(parents=True)
    path.touch()
    cache_entries.reseal(path)
    toolchain = Toolchain(Settings(cache_dir=tmp_path, download_tools=False))
    assert await toolchain.find_pinned(KUBE_APISERVER, variant) == path
