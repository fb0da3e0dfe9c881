"""Start a private Kubernetes API server: kube-apiserver and etcd, without controllers or nodes.

Foretell sends changed manifests to this server to find out whether a cluster would reject them.
`ApiServers.borrow` is the entry point. It keeps a server running between uses.

The manifests are untrusted. etcd listens on a Unix socket in a private directory. kube-apiserver
listens on the loopback address, needs a random token, and can't open TCP connections to others.
"""

import asyncio
import itertools
import secrets
import socket
import tempfile
from collections.abc import AsyncIterator, Iterator, Mapping, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from dataclasses import dataclass, field
from datetime import timedelta
from functools import partial
from pathlib import Path
from time import monotonic
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from foretell.errors import ForetellError, Unavailable
from foretell.frozen import replace
from foretell.system.cache_keys import Service
from foretell.system.isolation.cpu_time import OutOfTime, limit_cpu_time
from foretell.system.isolation.limit_factor import advise_higher_limit, read_limit_factor
from foretell.system.isolation.process import CompletedProcess, Limits, Supervisor, run
from foretell.system.isolation.scratch import get_scratch_directory
from foretell.system.memory_cache import ContentCache
from foretell.system.net.allowed_servers import UNRESTRICTED, can_restrict_ports
from foretell.system.output import tail
from foretell.system.schema_catalog import SchemaCatalog
from foretell.system.toolchain import ETCD, KUBE_APISERVER, Toolchain
from foretell.text.versions import KUBE_VERSION, read_minor_version

if TYPE_CHECKING:
    from foretell.system.net.http import HttpClient

CERTIFICATE_FILE: Final = "certificates/apiserver.crt"
_KEY_FILE: Final = "certificates/apiserver.key"
_ETCD_URL: Final = "unix://etcd:0"
"""A socket in the working directory. etcd 3.4 needs a name that looks like a host and a port."""
_LIMITS: Final = Limits(
    timeout=timedelta(days=1),
    memory_bytes=2 * 1024**3,
    output_bytes=32 * 1024**2,
    network=True,
    grace_period=timedelta(0),
)
_START_TIMEOUT: Final = timedelta(seconds=90)
_RETRY_SECONDS: Final = 60
"""How long a failed start isn't repeated. Otherwise, each target of a plan would wait for it."""
IDLE_SECONDS: Final = 60
"""After this time without a user, the servers stop. Even an idle one takes memory and CPU."""
_POLL_SECONDS: Final = 0.1
_MAX_RUNNING: Final = 2
"""How many versions run at the same time. Each takes about 300 MB."""
_DISABLED_PLUGINS: Final = (
    # These call the URLs that manifests name.
    "MutatingAdmissionWebhook",
    "ValidatingAdmissionWebhook",
    # These need objects or controllers that exist in a real cluster, but often not in git.
    "ServiceAccount",
    "Priority",
    "RuntimeClass",
    "DefaultIngressClass",
    "StorageObjectInUseProtection",
)
_PRIVATE_OPTIONS: Final = (
    f"--disable-admission-plugins={','.join(_DISABLED_PLUGINS)}",
    "--anonymous-auth=false",
    "--service-cluster-ip-range=10.0.0.0/16,fd00::/112",
    "--allow-privileged",
    # These save CPU time.
    "--watch-cache=false",
    "--enable-priority-and-fairness=false",
    "--etcd-count-metric-poll-period=0",
    "--profiling=false",
)
_BETA_OPTIONS: Final = ("--feature-gates=AllBeta=true", "--runtime-config=api/beta=true")
"""A cluster may have turned on any beta feature. Some versions, such as 1.31, then don't start."""


class CannotStart(Unavailable):
    """The tools are missing, or don't start. No manifest has reached them."""


def make_etcd_command(tool: Path) -> list[str]:
    """Return the command for an etcd that keeps its data and socket in its working directory."""
    peer_url = "unix://etcd-peer:0"
    return [
        str(tool),
        "--data-dir=etcd",
        f"--listen-client-urls={_ETCD_URL}",
        f"--advertise-client-urls={_ETCD_URL}",
        f"--listen-peer-urls={peer_url}",
        f"--initial-advertise-peer-urls={peer_url}",
        f"--initial-cluster=default={peer_url}",
        "--unsafe-no-fsync",
    ]


def prepare_api_server(
    tool: Path, directory: Path, port: int, *, user: str, token: str
) -> list[str]:
    """Make `user` an administrator, and return the command to run in `directory`, next to etcd."""
    tokens = directory / "tokens.csv"
    tokens.touch(0o600)
    tokens.write_text(f"{token},{user},{user},system:masters\n")
    return [
        str(tool),
        f"--etcd-servers={_ETCD_URL}",
        "--bind-address=127.0.0.1",
        "--advertise-address=127.0.0.1",
        f"--secure-port={port}",
        "--endpoint-reconciler-type=none",  # the default rejects a loopback address
        "--cert-dir=certificates",
        # The server generates this key for its certificate before it reads it for these options.
        f"--service-account-key-file={_KEY_FILE}",
        f"--service-account-signing-key-file={_KEY_FILE}",
        "--service-account-issuer=https://kubernetes.default.svc",
        f"--token-auth-file={tokens}",
        "--feature-gates=WatchList=false",  # it needs a newer etcd than the pinned one
    ]


@dataclass(slots=True)
class ApiServer:
    """A running server.

    Attributes:
        version: The version of Kubernetes, such as `1.34.3`.
        api_versions: The versions of each built-in API group, such as `{"apps": ["apps/v1"]}`.
        pids: The processes of kube-apiserver and etcd, to limit their time.
        numbers: A counter that all borrowers share, so that it never repeats a number.
        marker_name: A random name for Foretell's own objects, which no manifest can guess.
        crds: The CRDs that the last borrower has left for the next to reuse or remove, by URL path.
        is_reusable: A borrower that leaves other objects must clear this, which stops the server.
    """

    version: str
    api_versions: Mapping[str, Sequence[str]]
    http: HttpClient
    pids: Sequence[int] = ()
    numbers: Iterator[int] = field(default_factory=lambda: itertools.count(1))
    marker_name: str = field(default_factory=lambda: f"foretell-{secrets.token_hex(8)}")
    crds: dict[str, dict[str, Any]] = field(default_factory=dict, repr=False)
    is_reusable: bool = True


class _RunningServer(NamedTuple):
    server: ApiServer
    cleanup: AsyncExitStack


class _StartFailure(NamedTuple):
    retry_at: float  # in seconds of `time.monotonic`
    reason: str


class ApiServers(Service):
    """Starts a server when it's first needed, and lends it to one borrower at a time.

    Attributes:
        catalog: Schemas for custom resources whose CRD is missing, if a catalog is configured.
        results: A cache in which borrowers can keep their validation results.
        toolchain: Also finds the tools that stand in for the webhooks of a cluster.
    """

    def __init__(self, toolchain: Toolchain, crd_schemas: str | None = None) -> None:
        self.catalog = SchemaCatalog(crd_schemas) if crd_schemas else None
        self.results = ContentCache(max_results=4096)
        self.toolchain = toolchain
        self._lock = asyncio.Lock()
        # Both are keyed by the kube-apiserver executable, of which each version has its own.
        self._running: dict[Path, _RunningServer] = {}
        self._failures: dict[Path, _StartFailure] = {}
        self._idle_timer: asyncio.Task[None] | None = None
        self._early_start: asyncio.Task[None] | None = None

    @property
    def is_idle(self) -> bool:
        """Whether no server is running or starting."""
        is_starting = self._early_start is not None and not self._early_start.done()
        return not (self._running or self._lock.locked() or is_starting)

    def start_early(self, kube_version: str) -> None:
        """Download and start a server in the background, so that its first borrower waits less."""
        if self.is_idle:
            self._early_start = asyncio.create_task(self._borrow_and_return(kube_version))

    async def _borrow_and_return(self, kube_version: str) -> None:
        with suppress(CannotStart):  # the failure is remembered for the first borrower
            async with self.borrow(kube_version):
                pass

    @asynccontextmanager
    async def borrow(self, kube_version: str) -> AsyncIterator[ApiServer]:
        """Yield the server for a version of Kubernetes, or else for the one that is available.

        If the block raises, the server is stopped. Raises CannotStart.
        """
        async with self._lock:
            tool = await self._ensure_running(kube_version)
            server = self._running[tool].server
            try:
                yield server
            except BaseException:
                server.is_reusable = False
                raise
            finally:
                self._restart_idle_timer()
                if not server.is_reusable:
                    await self._stop(tool)

    async def aclose(self) -> None:
        """Stop all servers, and delete their data."""
        if self._early_start:  # first, because it restarts the timer
            await _cancel([self._early_start])
        if self._idle_timer:
            await _cancel([self._idle_timer])
        await self._stop_all()

    async def _ensure_running(self, kube_version: str) -> Path:
        """Start the server for a version unless it's running, and return its executable."""
        try:
            variant = f"1.{read_minor_version(kube_version)}"
            tool = await self.toolchain.find(KUBE_APISERVER, variant)
            if tool not in self._running:
                await self._start(tool, await self.toolchain.find(ETCD))
        except ForetellError as error:
            raise CannotStart(error.message) from error
        return tool

    def _restart_idle_timer(self) -> None:
        if self._idle_timer:
            self._idle_timer.cancel()
        self._idle_timer = asyncio.create_task(self._stop_when_idle())

    async def _stop_when_idle(self) -> None:
        await asyncio.sleep(IDLE_SECONDS)
        async with self._lock:
            await self._stop_all()

    async def _stop_all(self) -> None:
        for tool in list(self._running):
            await self._stop(tool)

    async def _start(self, tool: Path, etcd: Path) -> None:
        """Start a server with all beta features, or without them if that fails."""
        if len(self._running) >= _MAX_RUNNING:
            oldest = next(iter(self._running))
            await self._stop(oldest)

        failure = self._failures.get(tool)
        if failure and monotonic() < failure.retry_at:
            raise Unavailable(failure.reason)

        for options in (_BETA_OPTIONS, ()):
            cleanup = AsyncExitStack()
            try:
                server = await cleanup.enter_async_context(_serve(tool, etcd, options))
            except ForetellError as error:
                self._failures[tool] = _StartFailure(monotonic() + _RETRY_SECONDS, error.message)
            else:
                self._running[tool] = _RunningServer(server, cleanup)
                self._failures.pop(tool, None)
                return
        raise Unavailable(self._failures[tool].reason)

    async def _stop(self, tool: Path) -> None:
        if running := self._running.pop(tool, None):
            await running.cleanup.aclose()


@asynccontextmanager
async def _serve(tool: Path, etcd: Path, options: Sequence[str]) -> AsyncIterator[ApiServer]:
    """Run etcd and kube-apiserver during the block. Raises Unavailable if they don't start."""
    async with AsyncExitStack() as stack:
        directory = Path(
            stack.enter_context(tempfile.TemporaryDirectory(dir=get_scratch_directory()))
        )
        port = _find_free_port()
        token = secrets.token_urlsafe()
        server_command = [
            *prepare_api_server(tool, directory, port, user="foretell", token=token),
            *_PRIVATE_OPTIONS,
            *options,
        ]

        limits = replace(_LIMITS, allowed_port=port if can_restrict_ports() else None)
        pids: list[int] = []
        supervisor = Supervisor(on_start=pids.append)
        start = partial(run, limits=limits, cwd=directory, supervisor=supervisor)
        processes = [
            asyncio.create_task(start(command, env={"GOGC": "150"}))
            for command in (make_etcd_command(etcd), server_command)
        ]
        stack.push_async_callback(_cancel, processes)

        # Wait until the server is ready, a process exits, or the time is up.
        connecting = asyncio.create_task(_connect(directory, port, token, stack))
        try:
            async with limit_cpu_time(pids, _START_TIMEOUT * read_limit_factor()):
                await asyncio.wait([connecting, *processes], return_when=asyncio.FIRST_COMPLETED)
        except OutOfTime as error:
            message = f"kube-apiserver wasn't ready after {error}: {advise_higher_limit()}"
            raise Unavailable(message) from error
        finally:
            await _cancel([connecting])

        for name, process in zip((ETCD.name, KUBE_APISERVER.name), processes, strict=True):
            if process.done():
                raise Unavailable(_describe_exit(name, process.result()))
        yield replace(connecting.result(), pids=pids)


async def _connect(directory: Path, port: int, token: str, stack: AsyncExitStack) -> ApiServer:
    """Wait until the server is ready. The caller limits the time, and closes `stack`."""
    from foretell.system.net.http import HttpClient, HttpOptions, RetryPolicy  # slow to import

    # The server generates its certificate and key when it starts.
    while not (directory / _KEY_FILE).exists():
        await asyncio.sleep(_POLL_SECONDS)
    options = HttpOptions(
        headers={"Authorization": f"Bearer {token}", "Accept-Encoding": "identity"},
        secrets=frozenset({token}),
        ca_file=str(directory / CERTIFICATE_FILE),
        retry_policy=RetryPolicy(attempts=1, read_timeout=_LIMITS.timeout),
        network=UNRESTRICTED,
    )
    http = await stack.enter_async_context(HttpClient(f"https://127.0.0.1:{port}", options))

    while not await _is_ready(http):
        await asyncio.sleep(_POLL_SECONDS)
    return ApiServer(await _read_version(http), await _read_api_versions(http), http)


async def _is_ready(http: HttpClient) -> bool:
    with suppress(Unavailable):
        return (await http.request("GET", "/readyz")).body == b"ok"
    return False


async def _read_version(http: HttpClient) -> str:
    git_version: str = (await http.request("GET", "/version")).json()["gitVersion"]
    match = KUBE_VERSION.match(git_version)
    return (match[0] if match else git_version).removeprefix("v")


async def _read_api_versions(http: HttpClient) -> dict[str, list[str]]:
    response = await http.request("GET", "/apis")
    api_versions = {"": ["v1"]}  # `/apis` doesn't list the core group
    for group in response.json()["groups"]:
        api_versions[group["name"]] = [version["groupVersion"] for version in group["versions"]]
    return api_versions


def _describe_exit(name: str, process: CompletedProcess) -> str:
    last_line = tail(process.stderr, 300).strip().rpartition("\n")[2]
    return f"{name} exited with code {process.returncode} at its start: {last_line}".rstrip(": ")


async def _cancel(tasks: Sequence[asyncio.Task[object]]) -> None:
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)


def _find_free_port() -> int:
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return int(probe.getsockname()[1])
