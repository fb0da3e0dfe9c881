"""The `argo-cd` agent with a fake Argo CD."""

from collections.abc import AsyncIterator

import pytest

from tests.support.argocd.harness import ArgoCdHarness, open_argocd


@pytest.fixture
async def harness() -> AsyncIterator[ArgoCdHarness]:
    async with open_argocd() as harness:
        yield harness
