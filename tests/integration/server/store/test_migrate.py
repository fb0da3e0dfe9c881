"""The schema is created once, also by simultaneous migrations."""

import asyncio
from uuid import uuid4

import psycopg
import pytest
from psycopg.conninfo import make_conninfo

from foretell.cli.app import run
from foretell.errors import Unavailable
from foretell.server.store.migrate import LAST_INCOMPATIBLE, migrate, migrate_async
from foretell.server.store.postgres import open_store
from tests.support.server.database import execute

REQUIRED_COLUMNS = {
    ("deployment_plan", "id", "uuid", "NO"),
    ("deployment_plan", "workspace_id", "uuid", "NO"),
    ("deployment_plan", "deployment_id", "uuid", "NO"),
    ("deployment_plan", "status", "text", "NO"),
    ("deployment_plan", "request", "jsonb", "NO"),
    ("deployment_plan", "result", "jsonb", "YES"),
    ("deployment_plan", "created_at", "timestamp with time zone", "NO"),
    ("deployment_plan", "completed_at", "timestamp with time zone", "YES"),
    ("deployment_plan", "expires_at", "timestamp with time zone", "NO"),
    ("deployment_plan_target", "id", "uuid", "NO"),
    ("deployment_plan_target_result", "kind", "text", "NO"),
    ("deployment_plan_target_result_validation", "id", "uuid", "NO"),
}
COLUMNS_QUERY = """
SELECT table_name, column_name, data_type, is_nullable FROM information_schema.columns
WHERE table_schema = 'public'
"""


def _list_columns(dsn: str) -> set[tuple[str, ...]]:
    with psycopg.connect(dsn) as connection:
        return set(connection.execute(COLUMNS_QUERY).fetchall())


@pytest.fixture
def empty_database(new_database: str) -> str:
    """A database without any table."""
    with psycopg.connect(new_database, autocommit=True) as connection:
        connection.execute("DROP SCHEMA public CASCADE")
        connection.execute("CREATE SCHEMA public")
    return new_database


def test_the_schema_has_the_required_columns(new_database: str) -> None:
    assert _list_columns(new_database) >= REQUIRED_COLUMNS


def test_migrating_twice_changes_nothing(new_database: str) -> None:
    before = _list_columns(new_database)
    migrate(new_database)
    assert _list_columns(new_database) == before


async def test_simultaneous_migrations_are_applied_once(
    empty_database: str, new_database: str
) -> None:
    await asyncio.gather(migrate_async(empty_database), migrate_async(empty_database))
    assert _list_columns(empty_database) >= REQUIRED_COLUMNS


async def test_an_old_worker_prevents_an_incompatible_migration(empty_database: str) -> None:
    migrate(empty_database, "0008")
    before = _list_columns(empty_database)

    store = await open_store(empty_database)
    try:
        with pytest.raises(Unavailable, match="Stop all old servers and workers"):
            migrate(empty_database)
    finally:
        await store.close()

    assert _list_columns(empty_database) == before


def test_a_worker_does_not_block_an_empty_or_current_database(empty_database: str) -> None:
    with psycopg.connect(empty_database, application_name="foretell"):
        assert migrate(empty_database)
        assert migrate(empty_database) is None


async def test_other_connections_are_not_old_workers(empty_database: str, postgres: str) -> None:
    migrate(empty_database, "0010")
    dsn = make_conninfo(empty_database, application_name="foretell")

    with psycopg.connect(postgres, application_name="foretell"), psycopg.connect(empty_database):
        await asyncio.gather(migrate_async(dsn), migrate_async(dsn))

    assert execute(empty_database, "TABLE alembic_version")[0][0] >= LAST_INCOMPATIBLE


def test_a_failed_migration_changes_nothing(empty_database: str) -> None:
    with psycopg.connect(empty_database, autocommit=True) as connection:
        connection.execute("CREATE TABLE token (id INTEGER)")
    with pytest.raises(Exception, match='"token" already exists'):
        migrate(empty_database)
    assert _list_columns(empty_database) == {("token", "id", "integer", "YES")}


def test_an_old_result_without_a_kind_has_an_empty_one(new_database: str) -> None:
    query = """
        SELECT column_default FROM information_schema.columns
        WHERE table_name = 'deployment_plan_target_result' AND column_name = 'kind'
    """
    with psycopg.connect(new_database) as connection:
        assert connection.execute(query).fetchone() == ("''::text",)


def test_a_missing_server_is_unavailable() -> None:
    with pytest.raises(Unavailable, match="cannot migrate the database"):
        migrate(f"postgresql://nobody@/none?host=/nowhere-{uuid4()}")


def test_the_command_reports_whether_it_migrated(empty_database: str, monkeypatch, capsys) -> None:
    monkeypatch.setenv("FORETELL_DATABASE_URL", empty_database)

    assert run(["migrate"]) == 0
    assert "migrated the database to the schema 0" in capsys.readouterr().out

    assert run(["migrate"]) == 0
    assert "already up to date" in capsys.readouterr().out
