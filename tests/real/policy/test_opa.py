"""Rules evaluated by OPA."""

import asyncio
import subprocess
from collections.abc import Callable
from datetime import timedelta
from pathlib import Path

import pytest

from foretell.cli.app import run
from foretell.errors import InvalidRequest
from foretell.frozen import replace
from foretell.policy.opa import Opa
from foretell.policy.runtime import LIMITS
from tests.support.paths import ROOT
from tests.support.policy.opa_contract import ALWAYS_DENY, CASES, OpaContract, make_rule
from tests.support.tools.downloads import make_opa

EXAMPLES = ROOT / "examples" / "policies"


@pytest.mark.usefixtures("shared_renders")  # most tests compile and evaluate the same good rules
class TestOpaTool(OpaContract):
    @pytest.fixture
    def opa(self, real_tool: Callable[[str], Path]) -> Opa:
        return make_opa(real_tool("opa"), replace(LIMITS, timeout=timedelta(seconds=3)))


async def test_schemas_of_annotations_are_not_downloaded(
    real_tool: Callable[[str], Path],
) -> None:
    """This holds even on systems that can't block the network of a child process."""
    connections = []

    def connect(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        connections.append(writer)
        writer.close()

    async with await asyncio.start_server(connect, "127.0.0.1", 0) as server:
        port = server.sockets[0].getsockname()[1]
        schema = f'{{"$ref": "http://127.0.0.1:{port}/schema.json"}}'
        annotation = f"# METADATA\n# scope: package\n# schemas:\n#   - input: {schema}\n"
        opa = make_opa(real_tool("opa"), replace(LIMITS, network=True))
        with pytest.raises(InvalidRequest, match="remote reference loading disabled"):
            await opa.check([make_rule(annotation + ALWAYS_DENY)])
    assert connections == []


def test_every_example_passes_its_own_tests(
    real_tool: Callable[[str], Path],
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    monkeypatch.setenv("FORETELL_OPA", str(real_tool("opa")))
    assert run(["policy", "test", str(EXAMPLES)]) == 0
    output = capsys.readouterr().out
    rules = [path for path in EXAMPLES.glob("*.rego") if not path.stem.endswith("_test")]
    assert len(rules) >= 12
    for rule in rules:
        assert f"pass  {rule.name}: compiles" in output
        assert f"pass  {rule.stem}_test.rego: test_" in output
        assert f"pass  {rule.stem}." in output.replace(f"pass  {rule.name}", "")
    assert "FAIL" not in output


def test_opa_checks_rules_with_the_published_schema(
    real_tool: Callable[[str], Path], tmp_path: Path
) -> None:
    def check(rego: str) -> str:
        (tmp_path / "rule.rego").write_text(rego)
        schema = ROOT / "docs/reference/policy-input.schema.json"
        command = [str(real_tool("opa")), "check", "--schema", str(schema), "rule.rego"]
        return subprocess.run(command, cwd=tmp_path, capture_output=True, text=True).stderr

    rules = [path for path in EXAMPLES.glob("*.rego") if not path.stem.endswith("_test")]
    valid = [*(path.read_text() for path in rules), CASES["null is defined"].text]
    assert list(filter(None, map(check, valid))) == []
    for typo in ("input.plan.chnages[_]", "input.environment.nmae"):
        assert "rule.rego:2" in check(f'package main\ndeny contains "x" if {typo}')
