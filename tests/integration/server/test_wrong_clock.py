"""A server uses the database's time, even if its own clock is wrong."""

from collections.abc import AsyncIterator
from datetime import UTC, datetime, timedelta
from pathlib import Path

import httpx
import psycopg
import pytest
from pydantic import SecretStr

from foretell.model.inputs.inventory import Deployment
from foretell.model.plan import DeploymentId, PlanRequest, PlanStatus, WorkspaceId
from foretell.model.roles import Role
from foretell.server.auth.tokens import Grant, create_token
from foretell.server.setup import Backend, open_backend, serve_api
from foretell.server.steps.submit import Submission
from foretell.server.store.inventory import Workspace
from foretell.system.ids import new_id
from foretell.system.settings import Settings

HOUR = timedelta(hours=1)


def shift_time(dsn: str, by: timedelta) -> None:
    """Shift the database's clock for all new connections."""
    with psycopg.connect(dsn, autocommit=True) as connection:
        connection.execute("CREATE SCHEMA shifted")
        for name in ("now", "clock_timestamp"):
            connection.execute(
                f"CREATE FUNCTION shifted.{name}() RETURNS timestamptz LANGUAGE sql AS"
                f" $$ SELECT pg_catalog.{name}() + interval '{by.total_seconds()} s' $$".encode()
            )
        (database,) = connection.execute("SELECT current_database()").fetchone() or ("",)
        path = "shifted, pg_catalog, public"
        connection.execute(f"ALTER DATABASE {database} SET search_path = {path}".encode())


@pytest.fixture(params=[-2, 2], ids=["ahead", "behind"])
async def backend(
    request: pytest.FixtureRequest, new_database: str, tmp_path: Path
) -> AsyncIterator[Backend]:
    """A server whose clock is two hours ahead of the database, or behind."""
    shift_time(new_database, request.param * HOUR)
    settings = Settings(database_url=SecretStr(new_database), data_dir=tmp_path, port=0)
    async with open_backend(settings) as backend:
        yield backend


def read_database_time(backend: Backend) -> datetime:
    with psycopg.connect(backend.dsn) as connection:
        (time,) = connection.execute("SELECT clock_timestamp()").fetchone() or (None,)
    assert isinstance(time, datetime)
    return time.astimezone(UTC)


@pytest.mark.slow
async def test_a_sweep_does_not_fail_a_new_plan(backend: Backend) -> None:
    workspace = Workspace(WorkspaceId(new_id()), "shop", "Shop")
    deployment = Deployment(DeploymentId(new_id()), "web", "Web")
    async with backend.store.begin() as tx:
        await tx.put_workspace(workspace)
        await tx.put_items(workspace.id, [deployment])
    plan = await backend.tasks.submit(Submission(workspace.id, deployment.id, PlanRequest("v2")))
    assert abs(plan.created_at - read_database_time(backend)) < HOUR / 2
    await backend.tasks.sweep()
    async with backend.store.begin() as tx:
        swept = await tx.get_plan(plan.id)
    assert swept is not None
    assert swept.status is PlanStatus.COMPUTING


@pytest.mark.slow
async def test_tokens_expire_by_the_time_of_the_database(backend: Backend) -> None:
    now = read_database_time(backend)
    statuses = []
    async with serve_api(backend) as address, httpx.AsyncClient(base_url=address) as client:
        for expires_at in (now + HOUR, now - HOUR):
            grant = Grant("ci", Role.ADMIN, None, expires_at)
            token, _ = await create_token(backend.store, backend.clock, grant)
            response = await client.get("/metrics", headers={"Authorization": f"Bearer {token}"})
            statuses.append(response.status_code)
    assert statuses == [200, 401]
