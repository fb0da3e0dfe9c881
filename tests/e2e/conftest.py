"""A separate data directory for each test that stops or breaks servers."""

from collections.abc import Iterator

import pytest

from tests.support.server.installation import Installation, open_installation


def pytest_itemcollected(item: pytest.Item) -> None:
    item.add_marker("slow")


@pytest.fixture
def installation() -> Iterator[Installation]:
    with open_installation() as installation:
        yield installation
