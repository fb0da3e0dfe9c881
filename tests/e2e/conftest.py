"""A separate data folder for each test that stops or breaks servers."""

from collections.abc import Iterator

import pytest

from tests.support.server.installation import Installation, open_installation


@pytest.fixture
def installation() -> Iterator[Installation]:
    with open_installation() as installation:
        yield installation
