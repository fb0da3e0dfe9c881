"""Read a completed plan of 1,000 targets over HTTP, compared with the same bytes from memory."""

import asyncio
import gc
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import AsyncIterator, Iterator, Mapping, Sequence
from contextlib import asynccontextmanager, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from bench import Line
from foretell.api.app import create_app
from foretell.api.server import serve_app
from foretell.api.services import Services
from foretell.auth.tokens import Grant, create_token
from foretell.cli.log import configure_logging
from foretell.cli.memory import restart_with_system_allocator
from foretell.domain.context import DispatchContext
from foretell.domain.diff import diff_texts
from foretell.domain.inventory import AgentSpec, Deployment, Environment, Resource
from foretell.domain.plan import (
    AgentId,
    DeploymentId,
    EnvironmentId,
    InvocationId,
    JsonObject,
    PlanRequest,
    ResourceId,
    WorkspaceId,
)
from foretell.domain.result import Action, Done, Kind, KindResult, Outcome, ResourceChange
from foretell.engine.fan_out import fan_out
from foretell.engine.invoke import invoke
from foretell.engine.repository_deployments import RepositoryDeployments
from foretell.engine.settle import settle
from foretell.engine.submit import Submission, submit
from foretell.inventory.selectors import CelSelectors
from foretell.kit.clock import RandomIds, SystemClock
from foretell.policy.opa import Opa
from foretell.policy.runtime import InstalledOpa
from foretell.ports import Agent, PlanLimits, Role, Workspace
from foretell.settings import read_settings
from foretell.store.embedded import EmbeddedPostgres
from foretell.store.migrate import migrate_async
from foretell.store.postgres import PostgresStore, open_store
from foretell.web.app import add_pages

TARGETS = 1000
REQUESTS = 2000
CONNECTIONS = 8
GOAL = 1.5
"""Besides sending the bytes, each request reads the token and the plan's row from the database,
because both can change at any time."""

_CLOCK, _IDS = SystemClock(), RandomIds()
_BEFORE, _AFTER = "image: v1\nreplicas: 2\n", "image: v2\nreplicas: 2\n"


class InstantAgent(Agent):
    """Answers at once with one changed object."""

    type = "instant"

    async def plan(self, context: DispatchContext, state: JsonObject | None) -> Outcome:
        diff = diff_texts(_BEFORE, _AFTER).text
        change = ResourceChange(
            "Deployment", "web", Action.MODIFY, "shop", "apps/v1", _BEFORE, _AFTER, diff, 1, 1
        )
        result = KindResult(Kind("manifest"), _BEFORE, _AFTER, True, diff=diff, resources=(change,))
        return Done((result,))


class InstantAgents:
    """The Agents port with `InstantAgent` as its only agent."""

    def find(self, type: str) -> Agent | None:
        return InstantAgent()

    def list_types(self) -> Sequence[str]:
        return [InstantAgent.type]

    def list_problems(self) -> Mapping[str, str]:
        return {}


@dataclass(frozen=True, slots=True)
class Load:
    """The throughput and latency of a server."""

    per_second: float
    p50_ms: float
    p99_ms: float
    body_bytes: int

    def __str__(self) -> str:
        return (
            f"{self.per_second:,.0f} requests/s, p50 {self.p50_ms:.1f} ms, p99 {self.p99_ms:.1f} ms"
        )


def run() -> Iterator[Line]:
    """Compare the API's time per request with that of a server that only sends the bytes."""
    with (
        tempfile.TemporaryDirectory(prefix="foretell-bench-") as data,
        tempfile.TemporaryDirectory(prefix="foretell-bench-") as folder,
    ):
        yield asyncio.run(_measure(Path(data), Path(folder) / "document.json"))


async def _measure(data: Path, file: Path) -> Line:
    async with EmbeddedPostgres(data, ephemeral=True) as dsn:
        path, token, document = await create_finished_plan(dsn)
        file.write_bytes(document)
        headers = f"Authorization: Bearer {token}\r\n"
        with start_server("memory", str(file)) as port:
            baseline = await measure_load(port, path, headers)
        with start_server("api", dsn) as port:
            ours = await measure_load(port, path, headers)
    note = f"{TARGETS} targets, {ours.body_bytes:,} bytes, {CONNECTIONS} connections: {ours}"
    return Line(
        "api-get-plan",
        baseline.per_second / ours.per_second,
        GOAL,
        f"{note}\nfrom memory: {baseline}",
    )


async def create_finished_plan(dsn: str) -> tuple[str, str, bytes]:
    """Return the path of a completed plan, a token for it, and its bytes."""
    await migrate_async(dsn)
    store = await open_store(dsn, bytes(32))
    try:
        workspace = Workspace(WorkspaceId(_IDS.new()), "bench", "Bench")
        deployment = Deployment(DeploymentId(_IDS.new()), "web", "Web")
        async with store.begin() as tx:
            await tx.put_workspace(workspace)
            await tx.put_items(workspace.id, [deployment, *_make_items()])
        plan_id = await _complete_plan(store, workspace, deployment)
        async with store.begin() as tx:
            document = await tx.get_document(plan_id)
        assert document is not None
        grant = Grant("bench", Role.VIEWER, workspace.id)
        token, _ = await create_token(store, _CLOCK, _IDS, grant)
    finally:
        await store.close()
    return f"/v1/workspaces/bench/deployments/web/plan/{plan_id}", token, document


def _make_items() -> list[Any]:
    resources = [
        Resource(ResourceId(_IDS.new()), f"cluster-{number:04d}", f"cluster-{number:04d}")
        for number in range(TARGETS)
    ]
    return [
        Environment(EnvironmentId(_IDS.new()), "production"),
        AgentSpec(AgentId(_IDS.new()), "instant", "instant"),
        *resources,
    ]


async def _complete_plan(store: PostgresStore, workspace: Workspace, deployment: Deployment) -> Any:
    selectors, agents = CelSelectors(), InstantAgents()
    submission = Submission(workspace.id, deployment.id, PlanRequest("v2"))
    plan = await submit(store, selectors, _CLOCK, _IDS, PlanLimits(), submission)
    await fan_out(store, agents, selectors, _CLOCK, _IDS, plan.id)
    async with store.begin() as tx:
        invocations = [
            invocation.id for row in await tx.get_targets(plan.id) for invocation in row.invocations
        ]
    for invocation in invocations:
        await invoke(store, agents, _CLOCK, bytes(32), InvocationId(invocation))
    await settle(store, _CLOCK, bytes(32), plan.id)
    return plan.id


@contextmanager
def start_server(kind: str, argument: str) -> Iterator[int]:
    """Start a server in a child process, and yield its port. Its log is discarded."""
    command = [sys.executable, "-m", "bench.api", kind, argument]
    with subprocess.Popen(
        command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True
    ) as child:
        try:
            assert child.stdout is not None
            yield int(child.stdout.readline())
        finally:
            child.terminate()


async def measure_load(port: int, path: str, headers: str) -> Load:
    """Request a path on several connections. Each line of `headers` ends with CRLF."""
    request = f"GET {path} HTTP/1.1\r\nHost: bench\r\n{headers}\r\n".encode()
    await _send_requests(port, request, REQUESTS // 10 // CONNECTIONS, [])
    times: list[float] = []
    started = time.perf_counter()
    sizes = await asyncio.gather(
        *(_send_requests(port, request, REQUESTS // CONNECTIONS, times) for _ in range(CONNECTIONS))
    )
    elapsed = time.perf_counter() - started
    percentiles = statistics.quantiles(times, n=100)
    return Load(len(times) / elapsed, percentiles[49] * 1000, percentiles[98] * 1000, sizes[0])


async def _send_requests(port: int, request: bytes, number: int, times: list[float]) -> int:
    """Send requests on one connection, append their durations to `times`, and return the size."""
    reader, writer = await asyncio.open_connection("127.0.0.1", port, limit=2**24)
    size = 0
    for _ in range(number):
        started = time.perf_counter()
        writer.write(request)
        head = await reader.readuntil(b"\r\n\r\n")
        assert head.startswith(b"HTTP/1.1 200"), head
        size = int(head.lower().partition(b"content-length: ")[2].split(b"\r\n")[0])
        await reader.readexactly(size)
        times.append(time.perf_counter() - started)
    writer.close()
    await writer.wait_closed()
    return size


@asynccontextmanager
async def _open_app(kind: str, argument: str) -> AsyncIterator[Any]:
    if kind == "memory":
        yield _serve_from_memory(Path(argument).read_bytes())
        return
    store = await open_store(argument, bytes(32))
    try:
        app = create_app(
            Services(
                store=store,
                selectors=CelSelectors(),
                validator=Opa(InstalledOpa(None, Path("/nonexistent"))),
                clock=_CLOCK,
                ids=_IDS,
                limits=PlanLimits(),
                agents=InstantAgents(),
                repositories=RepositoryDeployments(CelSelectors()),
            )
        )
        add_pages(app)
        yield app
    finally:
        await store.close()


def _serve_from_memory(document: bytes) -> Any:
    length = str(len(document)).encode()
    media_type = b"text/html" if document.startswith(b"<") else b"application/json"
    headers = [(b"content-type", media_type), (b"content-length", length)]

    async def app(scope: Any, receive: Any, send: Any) -> None:
        if scope["type"] != "http":
            return
        await send({"type": "http.response.start", "status": 200, "headers": headers})
        await send({"type": "http.response.body", "body": document})

    return app


async def _serve(kind: str, argument: str) -> None:
    configure_logging(read_settings())
    async with _open_app(kind, argument) as app, serve_app(app, "127.0.0.1", 0) as url:
        gc.freeze()  # as `foretell serve` does
        print(urlsplit(url).port, flush=True)
        await asyncio.Event().wait()


if __name__ == "__main__":
    restart_with_system_allocator()  # as `foretell serve` does
    asyncio.run(_serve(*sys.argv[1:3]))
