"""Third-party tools for tests outside of `tests/real`."""

import asyncio
import os
from pathlib import Path

import pytest

from foretell.errors import InvalidRequest
from foretell.policy.opa import Opa
from foretell.policy.runtime import LIMITS
from foretell.system.isolation.process import Limits
from foretell.system.settings import Settings, read_settings
from foretell.system.toolchain import ExternalTool, Toolchain


def find_tool(tool: ExternalTool) -> Path:
    """Find or download a tool as Foretell does. If that fails, skip the test, or fail in CI."""
    try:
        return asyncio.run(Toolchain(read_settings()).find(tool))
    except InvalidRequest as error:
        if os.environ.get("CI") == "true":
            pytest.fail(error.message, pytrace=False)
        pytest.skip(error.message)


def make_opa(executable: Path, limits: Limits = LIMITS, *, has_plugins: bool = False) -> Opa:
    return Opa(Toolchain(Settings(opa=executable)), limits, has_plugins=has_plugins)
