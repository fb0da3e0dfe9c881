"""Rules evaluated by OPA's C library."""

from collections.abc import AsyncIterator
from dataclasses import replace
from datetime import timedelta
from pathlib import Path

import pytest
import pytest_asyncio

from foretell.policy.opa import Opa
from foretell.policy.runtime import LIMITS, InstalledOpa, OpaCli, OpaLibrary
from tests.opa_contract import ALWAYS_DENY, OpaContract, make_rule


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def library(opa_library: Path) -> AsyncIterator[Opa]:
    """Share the child processes between tests, as a server does."""
    limits = replace(LIMITS, timeout=timedelta(seconds=3))
    async with Opa(OpaLibrary(opa_library, limits)) as opa:
        yield opa


@pytest.mark.asyncio(loop_scope="module")
class TestOpaLibrary(OpaContract):
    @pytest.fixture
    def opa(self, library: Opa) -> Opa:
        return library


async def test_without_opa_and_without_a_package_index_rules_fail(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Nothing is downloaded before the first rule, and a failed download isn't repeated."""
    installer = tmp_path / "uv"
    calls = tmp_path / "calls"
    installer.write_text(f"#!/bin/sh\necho x >> {calls}\necho 'no route to host' >&2\nexit 1\n")
    installer.chmod(0o755)
    monkeypatch.setenv("UV", str(installer))
    monkeypatch.setenv("PATH", "/bin")
    async with Opa(InstalledOpa(None, tmp_path / "cache")) as opa:
        assert (await opa.evaluate([], {}), await opa.check([])) == ((), [])
        assert not (tmp_path / "cache").exists()
        for _ in range(2):
            (verdict,) = await opa.evaluate([make_rule(ALWAYS_DENY)], {})
            assert verdict.blocks
            assert "no route to host" in verdict.message
            assert "Install the opa program" in verdict.message
    assert calls.read_text() == "x\n"


async def test_a_program_that_fails_without_output_is_an_error(tmp_path: Path) -> None:
    """For example because the system killed it."""
    program = tmp_path / "opa"
    capabilities = '{"features": ["rego_v1"]}'
    program.write_text(f"#!/bin/sh\n[ $1 = capabilities ] && echo '{capabilities}' || kill -9 $$\n")
    program.chmod(0o755)
    async with Opa(OpaCli(program)) as opa:
        (verdict,) = await opa.evaluate([make_rule(ALWAYS_DENY)], {})
    assert verdict.blocks
    assert "ended with status -9" in verdict.message
