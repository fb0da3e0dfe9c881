"""Control characters in the log of a server."""

import subprocess
import sys

import pytest

TOOL = r"""
import structlog
from foretell.system.log import configure_logging
from foretell.system.settings import Settings

configure_logging(Settings())
structlog.get_logger().info("request", path="/\x1b[2J\u202e")
"""


@pytest.mark.slow
def test_control_characters_are_escaped() -> None:
    """Runs in a child process, because the configuration of the log is global."""
    result = subprocess.run([sys.executable, "-c", TOOL], capture_output=True, check=True)
    assert rb"path='/\\u001b[2J\\u202e'" in result.stderr
