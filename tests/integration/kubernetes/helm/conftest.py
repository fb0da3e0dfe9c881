"""A server to download charts from."""

from collections.abc import Iterator

import pytest

from tests.support.helm.chart_server import Server, serve


@pytest.fixture
def server() -> Iterator[Server]:
    with serve() as server:
        yield server
