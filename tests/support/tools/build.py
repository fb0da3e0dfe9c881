"""The tools for the tests in `tests/real`.

Run as a script, it downloads or builds each tool that a test needs, in a directory outside of the
repository. The directory's name contains the version, so a second run finds it. A tool that isn't
available is skipped with a reason, or is an error in CI.
"""

import asyncio
import fcntl
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import assert_never

from foretell.errors import Unavailable
from foretell.system.conda import Channel, download, open_tar
from foretell.system.settings import read_settings
from foretell.system.toolchain import (
    PackageFile,
    Pin,
    download_executable,
    read_pins,
    verify_checksum,
)

TOOLS_DIRECTORY = Path(__file__).parent
TESTS_DIRECTORY = TOOLS_DIRECTORY.parents[1]
GO_MODULE = TOOLS_DIRECTORY / "go"
_PINS = read_pins() | read_pins(TOOLS_DIRECTORY / "tools.json")
_NODE_VERSION = "26.10.0"
# For machines without Go. It's the newest in conda-forge, and itself downloads the version that
# go.mod names. It isn't in tools.json, which has only single executables.
_GO = Pin(
    "go",
    "1.26.3",
    (
        PackageFile(
            "linux-64",
            "go-1.26.3-h1a1113d_0.conda",
            "79ca91d63d14f0eb151a6e3e199b880e277e8485083f7001321b6c3178f877da",
        ),
    ),
)


class MissingTool(Exception):
    """The tool isn't available. The message says why, and what to do."""


@dataclass(frozen=True, slots=True)
class FromGo:
    """Built with the versions in `go/go.mod`. The tools share it, so libraries compile once.

    `data_directory` is a directory of the tool's module that is copied next to the tool.
    """

    package: str
    ldflags: str = ""
    data_directory: str = ""


@dataclass(frozen=True, slots=True)
class FromGoModule:
    """A directory with the files of a Go module that match `patterns`. Nothing is compiled.

    `checksum` is the module's hash, as in a go.sum.
    """

    module: str
    checksum: str
    patterns: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class FromChannel:
    """Downloaded from the channel conda-forge."""

    pin: Pin


@dataclass(frozen=True, slots=True)
class FromEnvironment:
    """Installed from conda-forge with its dependencies. `package` includes the version."""

    package: str
    executable: str


@dataclass(frozen=True, slots=True)
class FromNpm:
    """Installed from the package-lock.json in `directory`, with Node.js from conda-forge.

    For a library, the tool is a Node.js whose scripts can `require` it.
    """

    directory: str
    is_library: bool = False


@dataclass(frozen=True, slots=True)
class FromSystem:
    """Installed by the system's package manager. `locate` returns None if it's missing."""

    locate: Callable[[], Path | None]
    debian_packages: tuple[str, ...] = ()


CachedRecipe = FromGo | FromGoModule | FromChannel | FromEnvironment | FromNpm


@dataclass(frozen=True, slots=True)
class ExternalTool:
    """A tool. `version` is exact, or "system" if the system provides the tool.

    `version_arguments` make the tool print its version. They're empty if it can't.
    """

    version: str
    recipe: CachedRecipe | FromSystem
    version_arguments: tuple[str, ...] = ()


def _find_postgres() -> Path | None:
    """Return the server of the newest installed PostgreSQL, which isn't on the PATH on Debian."""
    directories = list(Path("/usr/lib/postgresql").glob("[0-9]*/bin"))
    directories.sort(key=lambda directory: int(directory.parent.name))
    pg_config = shutil.which("pg_config")
    if pg_config and not directories:
        process = subprocess.run(
            [pg_config, "--bindir"], capture_output=True, text=True, check=True
        )
        directories.append(Path(process.stdout.strip()))
    installed = [
        directory / "postgres" for directory in directories if (directory / "initdb").exists()
    ]
    return installed[-1] if installed else None


def _search_path(name: str) -> Callable[[], Path | None]:
    def locate() -> Path | None:
        tool = shutil.which(name)
        return Path(tool) if tool else None

    return locate


def _from_channel(name: str, *version_arguments: str) -> ExternalTool:
    return ExternalTool(_PINS[name].version, FromChannel(_PINS[name]), version_arguments)


# A test checks that the versions of the Go programs match their go.mod.
TOOLS: Mapping[str, ExternalTool] = {
    "git": ExternalTool("system", FromSystem(_search_path("git"), ("git",)), ("--version",)),
    "buildah": ExternalTool(
        "system", FromSystem(_search_path("buildah"), ("buildah",)), ("--version",)
    ),
    "debootstrap": ExternalTool(
        "system", FromSystem(_search_path("debootstrap"), ("debootstrap",))
    ),
    "chromium": ExternalTool(
        "system",
        # Playwright's own choice. It starts much faster than the browser with windows.
        FromSystem(
            _search_path("chromium-headless-shell"), ("chromium-headless-shell", "fonts-liberation")
        ),
        ("--version",),
    ),
    "redis-server": ExternalTool(
        "system",
        FromSystem(_search_path("redis-server"), ("redis-server",)),
        ("--version",),
    ),
    "postgres": ExternalTool("system", FromSystem(_find_postgres, ("postgresql",)), ("--version",)),
    "terraform": ExternalTool(
        "system",
        FromSystem(_search_path("terraform")),  # Debian has no package
        ("version",),
    ),
    "terraform-old": ExternalTool(
        "1.5.7", FromEnvironment("terraform=1.5.7", "terraform"), ("version",)
    ),
    "terraform-new": ExternalTool(
        "1.15.5", FromEnvironment("terraform=1.15.5", "terraform"), ("version",)
    ),
    "image-python": ExternalTool(
        "3.14.8", FromEnvironment("python=3.14.8", "python3"), ("--version",)
    ),
    "mise": ExternalTool("2026.4.3", FromEnvironment("mise=2026.4.3", "mise"), ("--version",)),
    "git-crypt": ExternalTool(
        "system", FromSystem(_search_path("git-crypt"), ("git-crypt",)), ("version",)
    ),
    "act": _from_channel("act", "--version"),
    "gitlab-ci-local": ExternalTool("4.75.1", FromNpm("gitlab-ci-local"), ("--version",)),
    "oidc-provider": ExternalTool("9.17.0", FromNpm("oidc-provider", is_library=True)),
    "micromamba": _from_channel("micromamba", "--version"),
    "rsync": ExternalTool("system", FromSystem(_search_path("rsync"), ("rsync",)), ("--version",)),
    "tinyproxy": ExternalTool("system", FromSystem(_search_path("tinyproxy"), ("tinyproxy-bin",))),
    "docker-registry": ExternalTool(
        "system", FromSystem(_search_path("docker-registry"), ("docker-registry",)), ("--version",)
    ),
    "zizmor": _from_channel("zizmor", "--version"),
    "actionlint": _from_channel("actionlint", "-version"),
    "promtool": ExternalTool(
        "system", FromSystem(_search_path("promtool"), ("prometheus",)), ("--version",)
    ),
    "helm3": _from_channel("helm3", "version", "--short"),
    "helm4": _from_channel("helm", "version", "--short"),
    "helmfile": _from_channel("helmfile", "--version"),
    "kustomize": _from_channel("kustomize", "version"),
    "kyverno": _from_channel("kyverno", "version"),
    "opa": _from_channel("opa", "version"),
    "conftest": _from_channel("conftest", "--version"),
    "tofu": _from_channel("tofu", "version"),
    "tofu-old": ExternalTool("1.9.1", FromEnvironment("opentofu=1.9.1", "tofu"), ("version",)),
    "checkov": ExternalTool("3.2.489", FromEnvironment("checkov=3.2.489", "checkov")),
    "terragrunt": _from_channel("terragrunt", "--version"),
    "kubectl": _from_channel("kubectl", "version", "--client"),
    "etcd": _from_channel("etcd", "--version"),
    "kube-apiserver": _from_channel("kube-apiserver", "--version"),
    "kube-controller-manager": _from_channel("kube-controller-manager", "--version"),
    "gitea": _from_channel("gitea", "--version"),
    "argocd": ExternalTool(
        "3.6.7",
        FromGo(
            "github.com/argoproj/argo-cd/v3/cmd",
            "-X github.com/argoproj/argo-cd/v3/common.version=3.6.7",
            data_directory="manifests/crds",
        ),
        ("version", "--client", "--short"),
    ),
    # Later releases of the next two need modules that our Go proxy doesn't serve.
    "clusterctl": ExternalTool(
        "1.14.2",
        FromGo(
            "sigs.k8s.io/cluster-api/cmd/clusterctl",
            "-X sigs.k8s.io/cluster-api/version.gitVersion=v1.14.2",
        ),
        ("version", "--output=short"),
    ),
    "kustomize-controller": ExternalTool(
        "1.10.3",
        FromGo(
            "github.com/fluxcd/kustomize-controller",
            data_directory="config/crd/bases",
        ),
    ),
    # The module of the Flux Operator has its own CRDs, and those of all controllers of Flux.
    # The version of Flux is the one that the allow-lists describe.
    "flux-crds": ExternalTool(
        "2.10.2",
        FromGoModule(
            "github.com/controlplaneio-fluxcd/flux-operator@v0.66.0",
            "h1:oK5Yyi3lP2r7926fiyVhALrZr/I0aHcJu4GrlqzeZFo=",
            ("config/crd/bases/*.yaml", "config/data/flux/v2.10.2/*.yaml"),
        ),
    ),
}


def list_required() -> list[str]:
    """Return the tools whose names are quoted in a test or a helper."""
    tests = [path for path in TESTS_DIRECTORY.rglob("*.py") if path.parent != TOOLS_DIRECTORY]
    texts = [path.read_text(encoding="utf-8") for path in tests]
    return [name for name in TOOLS if any(f'"{name}"' in text for text in texts)]


def get_cache_directory() -> Path:
    base = os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache"
    return Path(base) / "foretell" / "real"


def find(name: str) -> Path:
    """Return the path of the tool. Raises MissingTool if it isn't built or installed."""
    tool = TOOLS[name]
    match tool.recipe:
        case FromSystem(locate, packages):
            located = locate()
            if located is None:
                remedy = f"apt-get install {' '.join(packages)}" if packages else "add it to PATH"
                raise MissingTool(f"{name} is not installed: {remedy}")
            return located
        case FromGo() | FromGoModule() | FromChannel() | FromEnvironment() | FromNpm():
            path = _get_cache_path(name, tool)
            if not path.exists():
                raise MissingTool(f"{name} {tool.version} is not built: make real-tools")
            return path
        case _:
            assert_never(tool.recipe)


def is_built(name: str) -> bool:
    """Return whether the tool has been downloaded or built already."""
    return _get_cache_path(name, TOOLS[name]).exists()


@cache
def read_version(name: str) -> str:
    """Return the line with the version that the tool prints, or else the pinned version."""
    if not TOOLS[name].version_arguments:
        return TOOLS[name].version
    process = subprocess.run(
        [find(name), *TOOLS[name].version_arguments],
        env=os.environ | {"CLUSTERCTL_DISABLE_VERSIONCHECK": "true"},
        capture_output=True,
        text=True,
        check=True,
        timeout=60,
    )
    lines = process.stdout.strip().splitlines()
    return next((line for line in lines if re.search(r"\d+\.\d+", line)), lines[0])


def find_or_build(name: str) -> Path:
    """Find or build the tool. Raises MissingTool if that isn't possible."""
    tool = TOOLS[name]
    destination = _get_cache_path(name, tool)
    if isinstance(tool.recipe, FromSystem) or destination.exists():
        return find(name)
    destination.parent.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=destination.parent.parent, prefix=f".{name}-") as work:
        work_directory = Path(work) / destination.parent.name
        work_directory.mkdir()
        _run_recipe(work_directory / destination.name, tool.recipe)
        _move_into_place(work_directory, destination.parent)
    return destination


def install(name: str) -> Path:
    """Return the tool's path, after downloading, building or installing it if necessary.

    Raises:
        MissingTool: The download failed, or the tool is a system package and this process
            can't run apt-get.
    """
    with suppress(MissingTool):
        return find(name)

    get_cache_directory().mkdir(parents=True, exist_ok=True)
    # Several pytest workers can need the same tool, and apt-get can't run concurrently.
    with (get_cache_directory() / "install.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        recipe = TOOLS[name].recipe
        if isinstance(recipe, FromSystem) and recipe.debian_packages:
            _install_debian_packages(recipe.debian_packages)
        return find_or_build(name)


def _install_debian_packages(packages: Sequence[str]) -> None:
    if os.geteuid() != 0 or shutil.which("apt-get") is None:
        return

    env = os.environ | {"DEBIAN_FRONTEND": "noninteractive"}
    for arguments in (["update"], ["install", "--yes", "--no-install-recommends", *packages]):
        subprocess.run(["apt-get", "-qq", *arguments], env=env, check=True)


def _get_cache_path(name: str, tool: ExternalTool) -> Path:
    # Only the directory has the version, because helm reads the name of its executable.
    executable = name.rstrip("34") if name.startswith("helm") else name
    return get_cache_directory() / f"{name}-{tool.version}" / executable


def _move_into_place(built: Path, destination: Path) -> None:
    try:
        built.rename(destination)
    except OSError:
        if not destination.exists():  # otherwise a concurrent run has built it
            raise


def _run_recipe(path: Path, recipe: CachedRecipe) -> None:
    match recipe:
        case FromGo():
            _build(path, recipe)
        case FromGoModule():
            _copy_from_module(path, recipe)
        case FromChannel():
            _download(path, recipe)
        case FromEnvironment():
            _install_environment(path, recipe)
        case FromNpm():
            _install_from_npm(path, recipe)
        case _:
            assert_never(recipe)


def find_go() -> str:
    """Return the path of the installed Go, or else download Go. Raises MissingTool."""
    if installed := shutil.which("go") or shutil.which("/usr/local/go/bin/go"):
        return installed
    directory = get_cache_directory() / f"go-{_GO.version}"
    if not directory.exists():
        try:
            package = asyncio.run(_download_go())
        except Unavailable as error:
            raise MissingTool(
                f"Go is not installed, and can't be downloaded: {error.message}. "
                "Install Go 1.27 or later"
            ) from error
        _unpack_go(package, directory)
    return str(directory / "bin" / "go")


async def _download_go() -> bytes:
    channel = Channel(read_settings().tool_channel)
    archive = await _GO.find_archive(channel)
    package = await download(channel.locate(archive.platform, archive.file))
    verify_checksum(package, archive)
    return package


def _unpack_go(package: bytes, destination: Path) -> None:
    """Unpack the package's directory `go`, which has the compiler and the standard library."""
    destination.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=destination.parent, prefix=".go-") as work:
        with open_tar(package) as tar:
            for entry in tar:
                if entry.isfile() and (content := tar.extractfile(entry)):
                    file = Path(work, entry.name)
                    file.parent.mkdir(parents=True, exist_ok=True)
                    file.write_bytes(content.read())
                    file.chmod(entry.mode)
        _move_into_place(Path(work, "go"), destination)


def _build(path: Path, recipe: FromGo) -> None:
    go = find_go()
    ldflags = f"-s -w {recipe.ldflags}".strip()
    arguments = ["-mod=readonly", "-trimpath", "-ldflags", ldflags, "-o", str(path), recipe.package]
    subprocess.run(
        # Compiling takes far longer than these tools run. It takes a third less without debug
        # information and inlining, with one thread for each package, and with more memory.
        # The limit on memory is for each compiler, so only four run at once.
        [
            go,
            "build",
            f"-p={min(os.process_cpu_count() or 1, 4)}",
            "-gcflags=all=-dwarf=false -l -c=1",
            *arguments,
        ],
        cwd=GO_MODULE,
        env=os.environ | {"CGO_ENABLED": "0", "GOGC": "off", "GOMEMLIMIT": "3GiB"},
        check=True,
    )
    if recipe.data_directory:
        command = [go, "list", "-mod=readonly", "-f", "{{.Module.Dir}}", recipe.package]
        process = subprocess.run(command, cwd=GO_MODULE, capture_output=True, text=True, check=True)
        source = Path(process.stdout.strip()) / recipe.data_directory
        copy = shutil.copytree(source, path.parent / source.name, copy_function=shutil.copyfile)
        Path(copy).chmod(0o755)  # Go's module cache is read-only


def _copy_from_module(path: Path, recipe: FromGoModule) -> None:
    path.mkdir()
    command = [find_go(), "mod", "download", "-json", recipe.module]
    module = json.loads(subprocess.run(command, cwd=path, capture_output=True, check=True).stdout)
    if module["Sum"] != recipe.checksum:
        raise MissingTool(f"{recipe.module} has the hash {module['Sum']}, not {recipe.checksum}")
    for pattern in recipe.patterns:
        for file in Path(module["Dir"]).glob(pattern):
            shutil.copyfile(file, path / file.name)


def _create_environment(prefix: Path, package: str) -> None:
    options = ["--quiet", "--yes", f"--prefix={prefix}", "--channel=conda-forge"]
    subprocess.run([find_or_build("micromamba"), "create", *options, package], check=True)


def _install_environment(path: Path, recipe: FromEnvironment) -> None:
    # An environment can't move, because its scripts have the path of its Python.
    prefix = get_cache_directory() / "environments" / path.parent.name
    shutil.rmtree(prefix, ignore_errors=True)
    _create_environment(prefix, recipe.package)
    path.symlink_to(prefix / "bin" / recipe.executable)


def _install_from_npm(path: Path, recipe: FromNpm) -> None:
    node = path.parent / "node"
    _create_environment(node, f"nodejs={_NODE_VERSION}")

    shutil.copytree(TOOLS_DIRECTORY / recipe.directory, path.parent, dirs_exist_ok=True)
    npm = [node / "bin/node", node / "bin/npm"]
    subprocess.run([*npm, "ci", "--ignore-scripts", "--no-audit"], cwd=path.parent, check=True)

    command = 'exec "${0%/*}/node/bin/node" "${0%/*}/node_modules/.bin/${0##*/}"'
    if recipe.is_library:
        command = 'NODE_PATH="${0%/*}/node_modules" exec "${0%/*}/node/bin/node"'
    path.write_text(f'#!/bin/sh\n{command} "$@"\n')
    path.chmod(0o755)


def _download(path: Path, recipe: FromChannel) -> None:
    try:
        channel = Channel(read_settings().tool_channel)
        archive = asyncio.run(recipe.pin.find_archive(channel))
        asyncio.run(download_executable(channel, archive, path))
    except Unavailable as error:
        raise MissingTool(error.message) from error


def main(names: Sequence[str] = ()) -> int:
    """Build these tools, or else all that a test needs. Return 1 if one is missing in CI."""
    missing_count = 0
    for name in names or list_required():
        started_at = time.monotonic()
        try:
            path = find_or_build(name)
        except MissingTool as error:
            print(f"{name}: skipped, {error}", flush=True)
            missing_count += 1
        except subprocess.CalledProcessError as error:
            print(f"{name}: {error}", file=sys.stderr)
            return 1
        else:
            seconds = time.monotonic() - started_at
            print(f"{name}: {read_version(name)}, {path}, {seconds:.0f} s", flush=True)
    return 1 if missing_count and os.environ.get("CI") == "true" else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
