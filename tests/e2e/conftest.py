"""A separate data folder for each test that stops or breaks servers."""

from collections.abc import Iterator

import pytest

from tests.e2e.program import Home, open_home


@pytest.fixture
def own_home() -> Iterator[Home]:
    with open_home() as new_home:
        yield new_home
