"""Fixtures: the API with and without a worker."""

from collections.abc import AsyncIterator

import pytest

from foretell.server.store.postgres import Store, open_store
from tests.support.server.api_harness import ApiHarness, make_api_harness, run_worker


@pytest.fixture
async def store(database: str) -> AsyncIterator[Store]:
    new_store = await open_store(database)
    yield new_store
    await new_store.close()


@pytest.fixture
async def idle_api(store: Store, database: str) -> ApiHarness:
    """The API without a worker: its plans never start."""
    return await make_api_harness(store, database)


@pytest.fixture
async def api(idle_api: ApiHarness) -> AsyncIterator[ApiHarness]:
    """The API with a running worker."""
    async with run_worker(idle_api):
        yield idle_api
