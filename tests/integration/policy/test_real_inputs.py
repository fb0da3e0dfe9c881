"""`foretell policy eval` and `foretell policy test --record` with the input of a plan."""

import asyncio
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from foretell.api.server import serve_app
from foretell.cli.app import run
from foretell.domain.inventory import PolicyRule
from foretell.domain.summary import PlanReport
from foretell.formats.yaml import load_documents
from foretell.kit.sandbox import FUNCTION_LIMITS, FunctionSandbox
from foretell.ports import Role
from tests.integration.policy.gate import Gate, policy
from tests.integration.policy.test_overrides import People

WHERE = ["-w", "shop", "-d", "web"]
FINDS = """package finds
deny contains sprintf("%s becomes %s", [input.resource.name, object.kind]) if {
	some object in input.manifest.proposed
}
"""
BROKEN = "kind: [A\n"


@pytest.fixture
async def served(gate: Gate, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[None]:
    await gate.write(
        ["eu-1", "us-1"], policy("guard", PolicyRule("quiet", "package q\nwarn := []"))
    )
    people = People(gate)
    async with (
        people.person("reader", Role.VIEWER) as client,
        serve_app(people.app, "127.0.0.1", 0) as address,
    ):
        bearer = client.headers["Authorization"].removeprefix("Bearer ")
        monkeypatch.setenv("FORETELL_URL", address)
        monkeypatch.setenv("FORETELL_TOKEN", bearer)
        yield


async def planned(gate: Gate, **kinds: bool | str) -> PlanReport:
    return await gate.plan(
        {"kinds": {name: {"manifest": has_changes} for name, has_changes in kinds.items()}}
    )


async def foretell(*line: str) -> int:
    return await asyncio.to_thread(run, [*line, *WHERE])


def read_output(capsys: pytest.CaptureFixture[str]) -> list[str]:
    lines = capsys.readouterr().out.splitlines()
    return [line for line in lines if "[info" not in line]


async def test_eval_evaluates_a_rule_on_every_target_of_a_plan(
    gate: Gate, served: None, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    plan = await planned(gate, **{"eu-1": True, "us-1": False})
    rule = tmp_path / "finds.rego"
    rule.write_text(FINDS)
    assert await foretell("policy", "eval", str(rule), "--plan", plan.id) == 3
    assert read_output(capsys) == [
        "production / eu-1: denied by finds.rego: eu-1 becomes B",
        "production / us-1: denied by finds.rego: us-1 becomes A",
    ]
    rule.write_text(FINDS.replace("input.manifest.proposed", "[]"))
    assert await foretell("policy", "eval", str(rule), "--plan", plan.id) == 0
    assert "production / eu-1: finds.rego passed" in read_output(capsys)
    rule.write_text("package finds\ndeny contains 1 + input.agent_type")
    line = ["policy", "eval", str(rule), "--plan", plan.id, "--target", "production / us-1"]
    assert await foretell(*line) == 1
    (only,) = read_output(capsys)
    assert only.startswith("production / us-1: finds.rego failed to evaluate: line 2")
    assert await foretell(*line[:-1], "production/none") == 1


async def test_eval_uses_the_selectors_of_an_inventory(
    gate: Gate, served: None, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    plan = await planned(gate, **{"eu-1": True, "us-1": True})
    inventory = tmp_path / "inventory.yaml"
    inventory.write_text(
        "policies: [{name: p, selector: 'resource.identifier == \"eu-1\"', rules: "
        "[{planValidationOpa: {name: r, file: r.rego, enforcement: advisory}}]}]"
    )
    (tmp_path / "r.rego").write_text(FINDS)
    assert await foretell("policy", "eval", str(inventory), "--plan", plan.id) == 0
    assert read_output(capsys) == ["production / eu-1: denied by r: eu-1 becomes B"]


async def test_eval_of_invalid_manifests_is_an_error(
    gate: Gate, served: None, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    content: dict[str, Any] = {"eu-1": BROKEN, "us-1": True}
    plan = await planned(gate, **content)
    rule = tmp_path / "finds.rego"
    rule.write_text(FINDS)
    assert await foretell("policy", "eval", str(rule), "--plan", plan.id) == 1
    first, second = read_output(capsys)
    assert "the 'manifest' text can't be parsed as Kubernetes objects" in first
    assert second == "production / us-1: denied by finds.rego: us-1 becomes B"


async def test_a_recorded_example_has_the_input_and_the_messages(
    gate: Gate, served: None, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    plan = await planned(gate, **{"eu-1": True, "us-1": False})
    (tmp_path / "finds.rego").write_text(FINDS)
    (tmp_path / "other.rego").write_text("package other\ndeny := []")
    record = ["policy", "test", str(tmp_path), "--record", plan.id, "--rule", "finds"]
    assert await foretell(*record, "--target", "production/eu-1") == 0
    (path,) = tmp_path.glob("*.yaml")
    assert path.name == "finds.production-eu-1.yaml"
    ((document,),) = [load_documents(path.read_text(), source="x")]
    assert document.value["deny"] == ["eu-1 becomes B"]
    assert document.value["input"]["manifest"]["proposed"] == [{"kind": "B"}]
    assert document.value["input"]["proposed_version"]["tag"] == "v2"
    assert f"pass  {path.name}: has the expected messages" in read_output(capsys)
    assert await foretell(*record) == 1
    assert "already exists" in capsys.readouterr().err
    assert await foretell("policy", "test", str(tmp_path), "--record", plan.id, "--rule", "no") == 1


async def test_the_api_returns_the_policy_input(gate: Gate, served: None) -> None:
    plan = await planned(gate, **{"eu-1": True, "us-1": True})
    invocation = plan.targets[0].agents[0].invocation
    people = People(gate)
    path = f"/v1/workspaces/shop/deployments/web/plan/{plan.id}/invocations"
    async with people.person("reader", Role.VIEWER) as client:
        response = await client.get(f"{path}/{invocation.id}/policy-input")
        again = await client.get(
            f"{path}/{invocation.id}/policy-input",
            headers={"If-None-Match": response.headers["ETag"]},
        )
        none = await client.get(f"{path}/{plan.id}/policy-input")
    assert (response.status_code, again.status_code, none.status_code) == (200, 304, 404)
    assert response.json()["manifest"]["has_changes"] is True


async def test_the_api_parses_manifests_within_limits(gate: Gate, served: None) -> None:
    plan = await planned(gate, **{"eu-1": True, "us-1": True})
    invocation = plan.targets[0].agents[0].invocation
    people = People(gate)
    path = f"/v1/workspaces/shop/deployments/web/plan/{plan.id}/invocations/{invocation.id}"
    async with (
        FunctionSandbox(replace(FUNCTION_LIMITS, output_bytes=10)) as isolation,
        people.person("reader", Role.VIEWER) as client,
    ):
        people.app.state.services = replace(people.app.state.services, isolation=isolation)
        response = await client.get(f"{path}/policy-input")
    assert response.status_code == 409
    assert "more than 10 bytes" in response.json()["detail"]
