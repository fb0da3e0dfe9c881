"""The schema is created once, also by simultaneous migrations."""

import asyncio
from uuid import uuid4

import psycopg
import pytest

from foretell.cli.app import run
from foretell.errors import InvalidRequest, Unavailable
from foretell.server.store.migrate import migrate, migrate_async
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


@pytest.mark.slow
def test_migrating_twice_changes_nothing(new_database: str) -> None:
    before = _list_columns(new_database)
    migrate(new_database)
    assert _list_columns(new_database) == before


@pytest.mark.slow
async def test_simultaneous_migrations_are_applied_once(
    empty_database: str, new_database: str
) -> None:
    await asyncio.gather(migrate_async(empty_database), migrate_async(empty_database))
    assert _list_columns(empty_database) >= REQUIRED_COLUMNS


@pytest.mark.slow
@pytest.mark.parametrize("revision", ["0001", "0012_newer_heads", "0014_delivery"])
def test_a_database_from_before_the_first_release_is_left_untouched(
    empty_database: str, revision: str
) -> None:
    execute(empty_database, f"CREATE TABLE alembic_version AS SELECT '{revision}' AS version_num")
    before = _list_columns(empty_database)

    with pytest.raises(InvalidRequest, match=r"Nothing was changed.*start with an empty one"):
        migrate(empty_database)

    assert _list_columns(empty_database) == before
    assert execute(empty_database, "TABLE alembic_version") == [(revision,)]


@pytest.mark.slow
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


@pytest.mark.slow
def test_the_command_reports_whether_it_migrated(empty_database: str, monkeypatch, capsys) -> None:
    monkeypatch.setenv("FORETELL_DATABASE_URL", empty_database)

    assert run(["migrate"]) == 0
    assert "migrated the database to the schema 0" in capsys.readouterr().out

    assert run(["migrate"]) == 0
    assert "already up to date" in capsys.readouterr().out
