"""The engine with a real database and OPA."""

from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from foretell.server.store.postgres import open_store
from tests.support.policy.harness import PolicyHarness
from tests.support.tools.downloads import make_opa


@pytest.fixture
async def harness(database: str, opa_tool: Path) -> AsyncIterator[PolicyHarness]:
    store = await open_store(database)
    yield PolicyHarness(store, database, make_opa(opa_tool))
    await store.close()
