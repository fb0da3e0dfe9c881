"""Run helm with limits, and without the server's environment."""

import re
import signal
import sys
from collections.abc import Mapping
from datetime import timedelta
from pathlib import Path

from foretell.engine.agent.interface import AgentTools
from foretell.errors import (
    AgentRejected,
    AgentUnavailable,
    InvalidRequest,
    ToolUnusable,
    Unavailable,
)
from foretell.frozen import Frozen, NoRepr, replace
from foretell.system.isolation.limit_factor import read_limit_factor
from foretell.system.isolation.process import (
    CompletedProcess,
    Limits,
    OutputTooLarge,
    ProcessError,
    run,
)
from foretell.system.net.allowed_servers import Network
from foretell.system.output import tail
from foretell.system.toolchain import HELM

MAX_OUTPUT_BYTES = 20 * 1024 * 1024
MAX_MEMORY_BYTES = 1024**3
RENDER_TIMEOUT = timedelta(seconds=60)
MAKE_RELATIVE = ""
"""In `format_helm_error`, makes the paths below a directory relative to it."""
_NETWORK_TIMEOUT = timedelta(minutes=2)
_MINIMUM_VERSION = (3, 17)
_MAX_ERROR_LENGTH = 1500
_MAX_VERSION_OUTPUT_BYTES = 65_536
_DEBUG_HINT = "Use --debug flag to render out invalid YAML"
"""Removed from helm's errors, because users of Foretell can't pass that option."""
_UNKNOWN_ANCHOR = re.compile(r"unknown anchor '[\w-]*' referenced")
"""For the unquoted password `*abc`, helm reports "unknown anchor 'abc' referenced". Masking looks
for `*abc` and would miss `abc`, so this error text is replaced."""
_VERSION = re.compile(r"v?(\d+)\.(\d+)\.(\d+\S*)")


class HelmBinary(Frozen):
    """An installed helm with its version, such as 4.3.1."""

    path: Path
    version: str


async def get_helm(tools: AgentTools) -> HelmBinary:
    """Return helm. Raises ToolUnusable if it's missing or too old."""
    path = await tools.toolchain.find(HELM)
    if version := tools.toolchain.get_pinned_version(path):
        return HelmBinary(path, version)  # `helm version` takes as long as a small render
    return await tools.facts.call(inspect_helm, path)


async def inspect_helm(path: Path) -> HelmBinary:
    """Return helm with its version. Raises ToolUnusable if it doesn't run or is too old."""
    limits = Limits(
        timedelta(seconds=20), MAX_MEMORY_BYTES, _MAX_VERSION_OUTPUT_BYTES, network=False
    )
    try:
        completed = await run([str(path), "version", "--template", "{{.Version}}"], limits=limits)
    except ProcessError as error:
        raise ToolUnusable(f"cannot run helm at {path}: {error.message}") from error

    version = _VERSION.match(completed.stdout.decode("utf-8", "replace").strip())
    if completed.returncode != 0 or version is None:
        raise ToolUnusable(f"{path} is not a working helm: {tail(completed.stderr, 300)}")
    if (int(version[1]), int(version[2])) < _MINIMUM_VERSION:
        major, minor = _MINIMUM_VERSION
        raise ToolUnusable(f"helm at {path} is {version[0]}: install {major}.{minor} or newer")
    return HelmBinary(path, version[0].removeprefix("v"))


class HelmClient(Frozen):
    """Runs helm commands in the scratch directory `directory`.

    `network` decides which hosts helm may connect to. If it's None, helm has no network access.
    `credentials` are sent to helm's standard input: see `create_credentials_file`.
    """

    binary: HelmBinary
    directory: Path
    timeout: timedelta = RENDER_TIMEOUT
    network: Network | None = None
    credentials: NoRepr[bytes | None] = None

    async def run(self, *arguments: str, stdin: bytes | None = None) -> CompletedProcess:
        """Run helm and return the result, whatever its exit status.

        Raises MachineFailure, AgentUnavailable, or AgentRejected if helm prints too much. The error
        doesn't include helm's output, which may contain secrets.
        """
        limits = Limits(
            self.timeout,
            MAX_MEMORY_BYTES,
            MAX_OUTPUT_BYTES,
            network=self.network is not None,
            stop_signal=signal.SIGKILL,  # helm has nothing to clean up
        )
        argv = [str(self.binary.path), *arguments]
        run_process = run if self.network is None else self.network.run
        env = _make_environment(self.directory)
        if self.network:
            env = {**env, **self.network.make_go_env()}
        stdin = stdin or self.credentials

        try:
            return await run_process(argv, limits=limits, cwd=self.directory, env=env, stdin=stdin)
        except Unavailable as error:
            raise AgentUnavailable(error.message) from error
        except InvalidRequest as error:
            raise AgentRejected(error.message) from error
        except OutputTooLarge as error:
            raise AgentRejected(f"{error.message} (helm {arguments[0]})") from error

    def create_credentials_file(self, file: Path, text: str) -> HelmClient:
        """Return a client whose helm process finds the credentials `text` at the path `file`.

        On Linux, `file` is a link to standard input, which keeps the credentials off the disk.
        Other systems can't open standard input twice, so there it is a real file.
        """
        file.parent.mkdir(parents=True, exist_ok=True)
        if sys.platform == "linux":
            file.symlink_to("/proc/self/fd/0")
        else:
            file.write_text(text)
        return replace(self, credentials=text.encode())

    def with_network(self, network: Network) -> HelmClient:
        """Return a copy with network access and a longer timeout."""
        return replace(self, timeout=max(self.timeout, _NETWORK_TIMEOUT), network=network)


def make_go_memory_env() -> dict[str, str]:
    """Make a Go program collect garbage rarely, but before its memory limit."""
    return {"GOMEMLIMIT": str(round(MAX_MEMORY_BYTES * read_limit_factor() * 0.9)), "GOGC": "400"}


def _make_environment(directory: Path) -> Mapping[str, str]:
    """Return variables that isolate helm from the user's plug-ins, credentials and repositories."""
    home = directory / "home"
    return {
        "HOME": str(home),
        "HELM_CACHE_HOME": str(home / "cache"),
        "HELM_CONFIG_HOME": str(home / "config"),
        "HELM_DATA_HOME": str(home / "data"),
        "HELM_PLUGINS": str(home / "plugins"),
        "KUBECONFIG": str(home / "no-kubeconfig"),
        "TMPDIR": str(directory),
        **make_go_memory_env(),
    }


def format_helm_error(completed: CompletedProcess, paths: Mapping[Path, str] | None = None) -> str:
    """Return helm's error output, shortened and without credentials. Values aren't masked.

    `paths` maps local paths to the names to show instead, or to `MAKE_RELATIVE`.
    """
    text = completed.stderr.decode("utf-8", "replace").replace(_DEBUG_HINT, "")
    text = _UNKNOWN_ANCHOR.sub("unknown anchor: quote the value that starts with *", text)

    # Replace the longest path first, because a chart's path starts with that of its repository.
    names = {str(path): name for path, name in (paths or {}).items()}
    for path in sorted(names, key=len, reverse=True):
        name = names[path]
        if name == MAKE_RELATIVE:
            text = text.replace(f"{path}/", "").replace(path, ".")
        else:
            text = text.replace(f"{path}/", f"{name}/").replace(path, name)
    return tail(text, _MAX_ERROR_LENGTH)
