"""The engine with a real database."""

from collections.abc import AsyncIterator

import pytest

from tests.support.engine.harness import EngineHarness, open_harness


@pytest.fixture
async def harness(database: str) -> AsyncIterator[EngineHarness]:
    async with open_harness(database) as harness:
        yield harness
