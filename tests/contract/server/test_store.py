"""The store contract with PostgreSQL."""

from collections.abc import AsyncIterator
from datetime import timedelta

import psycopg
import pytest

from foretell.server.store.postgres import Store, open_store
from foretell.server.store.queue import Step
from tests.support.store_contract import QueueReader, StoreContract

SELECT_QUEUED_JOBS = """
SELECT entrypoint, convert_from(payload, 'UTF8'),
    date_trunc('minute', GREATEST(execute_after - now(), '0 s') + '30 s')
FROM pgqueuer WHERE status = 'queued'
"""


class TestPostgresStore(StoreContract):
    @pytest.fixture
    async def store(self, database: str) -> AsyncIterator[Store]:
        store = await open_store(database, size=5)
        yield store
        await store.close()

    @pytest.fixture
    def read_queue(self, database: str) -> QueueReader:
        async def read() -> dict[tuple[Step, str], timedelta]:
            async with await psycopg.AsyncConnection.connect(database) as connection:
                rows = await (await connection.execute(SELECT_QUEUED_JOBS)).fetchall()
            return {(Step(step), id): after for step, id, after in rows}

        return read
