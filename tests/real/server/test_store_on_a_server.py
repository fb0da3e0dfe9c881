"""The store contract with a PostgreSQL server of the system."""

from collections.abc import AsyncIterator, Iterator
from datetime import timedelta
from itertools import count
from urllib.parse import urlsplit

import psycopg
import pytest

from foretell.server.store.migrate import migrate
from foretell.server.store.postgres import Store, open_store
from foretell.server.store.queue import Step
from tests.support.store_contract import QueueReader, StoreContract

TEMPLATE = "foretell_server_template"
SELECT_QUEUED_JOBS = """
SELECT entrypoint, convert_from(payload, 'UTF8'),
    date_trunc('minute', GREATEST(execute_after - now(), '0 s') + '30 s')
FROM pgqueuer WHERE status = 'queued'
"""
_numbers = count(1)


def replace_database(dsn: str, database: str) -> str:
    return urlsplit(dsn)._replace(path=f"/{database}").geturl()


def execute(dsn: str, statement: str) -> None:
    with psycopg.connect(dsn, autocommit=True) as connection:
        connection.execute(statement.encode())


@pytest.fixture(scope="module")
def migrated_server(server_postgres: str) -> Iterator[str]:
    """Return the server's DSN, and create a template with all migrations."""
    execute(server_postgres, f"CREATE DATABASE {TEMPLATE}")
    migrate(replace_database(server_postgres, TEMPLATE))
    yield server_postgres
    execute(server_postgres, f"DROP DATABASE {TEMPLATE} WITH (FORCE)")


class TestPostgresStoreOnAServer(StoreContract):
    @pytest.fixture
    def server_database(self, migrated_server: str) -> Iterator[str]:
        name = f"foretell_server_test_{next(_numbers)}"
        execute(migrated_server, f"CREATE DATABASE {name} TEMPLATE {TEMPLATE}")
        yield replace_database(migrated_server, name)
        execute(migrated_server, f"DROP DATABASE {name} WITH (FORCE)")

    @pytest.fixture
    async def store(self, server_database: str) -> AsyncIterator[Store]:
        store = await open_store(server_database, size=5)
        yield store
        await store.close()

    @pytest.fixture
    def read_queue(self, server_database: str) -> QueueReader:
        async def read() -> dict[tuple[Step, str], timedelta]:
            async with await psycopg.AsyncConnection.connect(server_database) as connection:
                rows = await (await connection.execute(SELECT_QUEUED_JOBS)).fetchall()
            return {(Step(step), id): after for step, id, after in rows}

        return read

    async def test_both_ends_notice_a_network_failure(self, store: Store) -> None:
        """`make chaos` shows the effect: the locks of a worker that is cut off are released."""
        async with store._pool.connection() as connection:
            cursor = await connection.execute("SHOW tcp_keepalives_idle")
            assert await cursor.fetchone() == ("10",)
            assert connection.info.get_parameters()["keepalives_idle"] == "10"
