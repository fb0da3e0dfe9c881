"""Fixtures: a server with pages."""

from collections.abc import AsyncIterator

import pytest

from tests.support.server.fleet import Fleet, open_fleet


@pytest.fixture
async def fleet(database: str) -> AsyncIterator[Fleet]:
    async with open_fleet(database) as fleet:
        yield fleet
