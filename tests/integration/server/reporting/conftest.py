"""A reporter with a real store and a stand-in for GitHub."""

from collections.abc import AsyncIterator

import pytest

from tests.support.forges.reporter_harness import ReporterHarness, open_harness


@pytest.fixture
async def harness(database: str) -> AsyncIterator[ReporterHarness]:
    async with open_harness(database) as harness:
        yield harness


@pytest.fixture
async def token_harness(database: str) -> AsyncIterator[ReporterHarness]:
    async with open_harness(database, token="ghp_1") as harness:
        permissions = {"pull_requests": "write", "statuses": "write"}
        harness.fake.add_token("ghp_1", "octocat", permissions)
        yield harness
