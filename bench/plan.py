"""Compare a plan of many targets and an instant agent with the same number of bare jobs."""

import asyncio
import tempfile
import time
from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any
from uuid import uuid4

import httpx

from bench import Line
from bench.queue_floor import run_bare_jobs
from foretell.model.inventory import AgentSpec, Deployment, Environment, InventoryItem, Resource
from foretell.model.plan import AgentId, DeploymentId, EnvironmentId, ResourceId, WorkspaceId
from foretell.server.auth.tokens import ensure_first_token
from foretell.server.setup import Backend, open_backend, serve_api
from foretell.server.store.inventory import Workspace
from foretell.system.ids import new_id
from foretell.system.settings import Settings

TARGETS = 1000
ROUNDS = 2
GOAL = 2.5


def run() -> Iterable[Line]:
    """Measure the time from POST to completion, with the API and the worker in one process."""
    yield asyncio.run(_measure())


async def _measure() -> Line:
    with tempfile.TemporaryDirectory(prefix="foretell-bench-") as directory:
        settings = Settings(data_dir=Path(directory), port=0)
        async with open_backend(settings) as backend:
            await create_inventory(backend)
            async with serve(backend) as client:
                before = await _count_commits(backend.dsn)
                ours = [await _time_plan(client) for _ in range(ROUNDS)]
                commits = (await _count_commits(backend.dsn) - before) / ROUNDS
                statements = await _count_statements(client)
            baselines = [await run_bare_jobs(backend.dsn, TARGETS) for _ in range(ROUNDS)]
    best, baseline = min(ours), min(baselines)
    note = (
        f"{TARGETS} targets: {best:.2f} s, {TARGETS / best:.0f} targets/s, "
        f"{statements / TARGETS:.1f} statements and {commits / TARGETS:.1f} commits per target; "
        f"baseline {baseline:.2f} s (best of {ROUNDS} each)"
    )
    return Line("plan-1000-targets", best / baseline, GOAL, note)


@asynccontextmanager
async def serve(backend: Backend) -> AsyncIterator[httpx.AsyncClient]:
    """Run the API and a worker as `foretell serve` does, and yield an authenticated client."""
    token = await ensure_first_token(backend.store, backend.clock)
    queue = backend.make_queue()
    worker = asyncio.create_task(queue.run())
    await queue.listening.wait()
    headers = {"Authorization": f"Bearer {token}", "Prefer": "wait=30"}
    async with (
        serve_api(backend) as address,
        httpx.AsyncClient(base_url=address, headers=headers, timeout=60) as client,
    ):
        yield client
    await queue.stop()
    await worker


async def create_inventory(backend: Backend) -> None:
    """Create the workspace `bench`, whose deployment `api` has `TARGETS` targets."""
    workspace = Workspace(WorkspaceId(new_id()), "bench", "Bench")
    items: list[InventoryItem] = [
        Deployment(DeploymentId(new_id()), "api", "API"),
        Environment(EnvironmentId(new_id()), "production"),
        AgentSpec(AgentId(new_id()), "instant", "test-runner"),
        *(
            Resource(ResourceId(new_id()), f"cluster-{number}", f"cluster-{number}")
            for number in range(TARGETS)
        ),
    ]
    async with backend.store.begin() as tx:
        await tx.put_workspace(workspace)
        await tx.put_items(workspace.id, items)


async def request_plan(client: httpx.AsyncClient) -> httpx.Response:
    """Request a plan, and wait until it's completed."""
    path, key = "/v1/workspaces/bench/deployments/api/plan", {"Idempotency-Key": str(uuid4())}
    response = await client.post(path, json={"tag": "v2"}, headers=key)
    while response.status_code == 202:  # a slow machine: the same request waits for the same plan
        response = await client.post(path, json={"tag": "v2"}, headers=key)
    assert response.status_code == 200, response.text[:1000]
    return response


async def _time_plan(client: httpx.AsyncClient) -> float:
    started = time.perf_counter()
    response = await request_plan(client)
    elapsed = time.perf_counter() - started
    assert response.json()["summary"]["changed"] == TARGETS
    return elapsed


async def _count_statements(client: httpx.AsyncClient) -> int:
    """Count the SQL statements of one more plan, including BEGIN and COMMIT."""
    import psycopg

    sent = 0
    execute = psycopg.AsyncCursor.execute

    def count_and_execute(*args: Any, **kwargs: Any) -> Any:
        nonlocal sent
        sent += 1
        return execute(*args, **kwargs)

    psycopg.AsyncCursor.execute = count_and_execute  # type: ignore[method-assign]
    try:
        await request_plan(client)
    finally:
        psycopg.AsyncCursor.execute = execute  # type: ignore[method-assign]
    return sent


async def _count_commits(dsn: str) -> int:
    """Count the database's commits. PostgreSQL publishes this number with a delay."""
    import psycopg

    await asyncio.sleep(1.2)
    async with await psycopg.AsyncConnection.connect(dsn, autocommit=True) as connection:
        cursor = await connection.execute(
            "SELECT xact_commit FROM pg_stat_database WHERE datname = current_database()"
        )
        row = await cursor.fetchone()
    return int(row[0]) if row else 0
