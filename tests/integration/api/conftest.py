"""Fixtures: an installation with and without a worker."""

from collections.abc import AsyncIterator

import pytest

from foretell.store.postgres import PostgresStore, open_store
from tests.integration.api.harness import ApiHarness, make_api_harness, working


@pytest.fixture
async def store(database: str) -> AsyncIterator[PostgresStore]:
    new_store = await open_store(database)
    yield new_store
    await new_store.close()


@pytest.fixture
async def quiet_site(store: PostgresStore, database: str) -> ApiHarness:
    """An installation whose worker is not running."""
    return await make_api_harness(store, database)


@pytest.fixture
async def site(quiet_site: ApiHarness) -> AsyncIterator[ApiHarness]:
    """An installation with a worker."""
    async with working(quiet_site):
        yield quiet_site
