"""Third-party programs for tests outside of `tests/real`."""

import asyncio
import os
from pathlib import Path

import pytest

from foretell.errors import InvalidRequest
from foretell.policy.opa import Opa
from foretell.policy.runtime import LIMITS
from foretell.system.process import Limits
from foretell.system.programs import Program, Programs
from foretell.system.settings import Settings, read_settings


def find_program(program: Program) -> Path:
    """Find or download a program as Foretell does. If that fails, skip the test, or fail in CI."""
    try:
        return asyncio.run(Programs(read_settings()).find(program))
    except InvalidRequest as error:
        if os.environ.get("CI") == "true":
            pytest.fail(error.message, pytrace=False)
        pytest.skip(error.message)


def make_opa(executable: Path, limits: Limits = LIMITS, *, has_plugins: bool = False) -> Opa:
    return Opa(Programs(Settings(opa=executable)), limits, has_plugins=has_plugins)
