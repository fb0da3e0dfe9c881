"""A server runs with the allocator that can return its memory. `bench memory` shows the effect."""

import sys
from pathlib import Path

import pytest

from tests.e2e.program import Installation


@pytest.mark.skipif(sys.platform != "linux", reason="other systems keep Python's allocator")
def test_a_server_restarts_with_the_system_allocator(installation: Installation) -> None:
    server = installation.serve()
    assert b"PYTHONMALLOC=malloc\0" in Path(f"/proc/{server.process.pid}/environ").read_bytes()
