"""The store contract with a PostgreSQL server of the system."""

from collections.abc import AsyncIterator, Iterator
from datetime import timedelta
from urllib.parse import urlsplit

import psycopg
import pytest

from foretell.server.store.migrate import migrate
from foretell.server.store.postgres import Store, open_store
from foretell.server.store.queue import Step
from tests.support.server.database import EMPTY_TABLES
from tests.support.store_contract import QueueReader, StoreContract

DATABASE = "foretell_store"
SELECT_QUEUED_JOBS = """
SELECT entrypoint, convert_from(payload, 'UTF8'),
    date_trunc('minute', GREATEST(execute_after - now(), '0 s') + '30 s')
FROM pgqueuer WHERE status = 'queued'
"""


@pytest.fixture(scope="module")
def migrated_database(server_postgres: str) -> str:
    with psycopg.connect(server_postgres, autocommit=True) as connection:
        connection.execute(f"CREATE DATABASE {DATABASE}".encode())
    dsn = urlsplit(server_postgres)._replace(path=f"/{DATABASE}").geturl()
    migrate(dsn)
    return dsn


@pytest.fixture(scope="module")
def cleanup_connection(migrated_database: str) -> Iterator[psycopg.Connection]:
    with psycopg.connect(migrated_database, autocommit=True) as connection:
        yield connection


class TestPostgresStoreOnAServer(StoreContract):
    @pytest.fixture
    def server_database(
        self, migrated_database: str, cleanup_connection: psycopg.Connection
    ) -> Iterator[str]:
        yield migrated_database
        cleanup_connection.execute(EMPTY_TABLES.encode())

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
