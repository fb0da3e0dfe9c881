"""How the `opa` process is started, and what happens if it fails."""

import asyncio
from pathlib import Path

import pytest

from foretell.policy.opa import Opa
from foretell.system.settings import Settings
from foretell.system.toolchain import Toolchain
from tests.support.policy.opa_contract import ALWAYS_DENY, make_rule
from tests.support.tools.downloads import make_opa


def write_tool(path: Path, script: str) -> Path:
    path.write_text(f"#!/bin/sh\n{script}\n")
    path.chmod(0o755)
    return path


async def test_without_opa_rules_fail(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    opa = Opa(Toolchain(Settings(cache_dir=tmp_path, download_tools=False)))
    assert (await opa.evaluate([], {}), await opa.check([])) == ((), [])
    (verdict,) = await opa.evaluate([make_rule(ALWAYS_DENY)], {})
    assert verdict.blocks
    assert "Install opa" in verdict.message


async def test_a_tool_that_fails_without_output_is_an_error(tmp_path: Path) -> None:
    """For example because the system killed it."""
    script = """[ $1 = capabilities ] && echo '{"features": ["rego_v1"]}' || kill -9 $$"""
    opa = make_opa(write_tool(tmp_path / "opa", script))
    (verdict,) = await opa.evaluate([make_rule(ALWAYS_DENY)], {})
    assert verdict.blocks
    assert "killed by SIGKILL" in verdict.message


@pytest.mark.slow
async def test_concurrent_targets_compile_a_rule_once(tmp_path: Path, opa_tool: Path) -> None:
    # OPA can't write to files, so each call creates a directory.
    script = f'mkdir {tmp_path}/$1-$$ && exec {opa_tool} "$@"'
    opa = make_opa(write_tool(tmp_path / "opa", script))
    await asyncio.gather(*(opa.evaluate([make_rule(ALWAYS_DENY)], {}) for _ in range(3)))
    assert len(list(tmp_path.glob("capabilities-*"))) == 1
    assert len(list(tmp_path.glob("eval-*"))) == 1 + 3
