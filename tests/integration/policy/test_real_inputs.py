"""`foretell policy eval` and `foretell policy test --record` with the input of a plan."""

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from foretell.cli.app import run
from foretell.frozen import replace
from foretell.model.inputs.inventory import PolicyRule
from foretell.model.roles import Role
from foretell.model.status.plan_report import PlanReport
from foretell.system.isolation.sandbox import FUNCTION_LIMITS, FunctionSandbox
from foretell.system.net.http_server import serve_app
from foretell.text.yaml import load_documents
from tests.support.policy.harness import PolicyApi, PolicyHarness, make_policy

SCOPE_OPTIONS = ["-w", "shop", "-d", "web"]
RULE = """package finds
deny contains sprintf("%s becomes %s", [input.resource.name, object.kind]) if {
	some object in input.manifest.proposed
}
"""
INVALID_YAML = "kind: [A\n"


@pytest.fixture
async def server(harness: PolicyHarness, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[None]:
    await harness.save_inventory(
        ["eu-1", "us-1"], make_policy("guard", PolicyRule("quiet", "package q\nwarn := []"))
    )
    api = PolicyApi(harness)
    async with (
        api.open_client("reader", Role.VIEWER) as client,
        serve_app(api.app, "127.0.0.1", 0) as address,
    ):
        token = client.headers["Authorization"].removeprefix("Bearer ")
        monkeypatch.setenv("FORETELL_URL", address)
        monkeypatch.setenv("FORETELL_TOKEN", token)
        yield


async def plan_targets(harness: PolicyHarness, **kinds: bool | str) -> PlanReport:
    return await harness.run_plan(
        {"kinds": {name: {"manifest": has_changes} for name, has_changes in kinds.items()}}
    )


async def run_cli(*arguments: str) -> int:
    return await asyncio.to_thread(run, [*arguments, *SCOPE_OPTIONS])


def read_output(capsys: pytest.CaptureFixture[str]) -> list[str]:
    lines = capsys.readouterr().out.splitlines()
    return [line for line in lines if "[info" not in line and "[debug" not in line]


@pytest.mark.slow
async def test_eval_evaluates_a_rule_on_every_target_of_a_plan(
    harness: PolicyHarness, server: None, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    plan = await plan_targets(harness, **{"eu-1": True, "us-1": False})
    rule = tmp_path / "finds.rego"
    rule.write_text(RULE)
    assert await run_cli("policy", "eval", str(rule), "--plan", plan.id) == 3
    assert read_output(capsys) == [
        "production / eu-1: denied by finds.rego: eu-1 becomes B",
        "production / us-1: denied by finds.rego: us-1 becomes A",
    ]
    rule.write_text(RULE.replace("input.manifest.proposed", "[]"))
    assert await run_cli("policy", "eval", str(rule), "--plan", plan.id) == 0
    assert "production / eu-1: finds.rego passed" in read_output(capsys)
    rule.write_text("package finds\ndeny contains 1 + input.agent_type")
    arguments = ["policy", "eval", str(rule), "--plan", plan.id, "--target", "production / us-1"]
    assert await run_cli(*arguments) == 1
    (line,) = read_output(capsys)
    assert line.startswith("production / us-1: finds.rego failed to evaluate: line 2")
    assert await run_cli(*arguments[:-1], "production/none") == 1


@pytest.mark.slow
async def test_eval_uses_the_selectors_of_an_inventory(
    harness: PolicyHarness, server: None, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    plan = await plan_targets(harness, **{"eu-1": True, "us-1": True})
    inventory = tmp_path / "foretell.yaml"
    inventory.write_text(
        "policies: [{name: p, selector: 'resource.identifier == \"eu-1\"', rules: "
        "[{planValidationOpa: {name: r, file: r.rego, enforcement: advisory}}]}]"
    )
    (tmp_path / "r.rego").write_text(RULE)
    assert await run_cli("policy", "eval", str(inventory), "--plan", plan.id) == 0
    assert read_output(capsys) == ["production / eu-1: denied by r: eu-1 becomes B"]


@pytest.mark.slow
async def test_eval_of_invalid_manifests_is_an_error(
    harness: PolicyHarness, server: None, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    content: dict[str, Any] = {"eu-1": INVALID_YAML, "us-1": True}
    plan = await plan_targets(harness, **content)
    rule = tmp_path / "finds.rego"
    rule.write_text(RULE)
    assert await run_cli("policy", "eval", str(rule), "--plan", plan.id) == 1
    first, second = read_output(capsys)
    assert "the 'manifest' text can't be parsed as Kubernetes objects" in first
    assert second == "production / us-1: denied by finds.rego: us-1 becomes B"


@pytest.mark.slow
async def test_a_recorded_example_has_the_input_and_the_messages(
    harness: PolicyHarness, server: None, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    plan = await plan_targets(harness, **{"eu-1": True, "us-1": False})
    (tmp_path / "finds.rego").write_text(RULE)
    (tmp_path / "other.rego").write_text("package other\ndeny := []")
    record = ["policy", "test", str(tmp_path), "--record", plan.id, "--rule", "finds"]
    assert await run_cli(*record, "--target", "production/eu-1") == 0
    (path,) = tmp_path.glob("*.yaml")
    assert path.name == "finds.production-eu-1.yaml"
    ((document,),) = [load_documents(path.read_text(), source="x")]
    assert document.value["deny"] == ["eu-1 becomes B"]
    assert document.value["input"]["manifest"]["proposed"] == [{"kind": "B"}]
    assert document.value["input"]["proposed_version"]["tag"] == "v2"
    assert f"pass  {path.name}: has the expected messages" in read_output(capsys)
    assert await run_cli(*record) == 1
    assert "already exists" in capsys.readouterr().err
    assert await run_cli("policy", "test", str(tmp_path), "--record", plan.id, "--rule", "no") == 1


@pytest.mark.slow
async def test_targets_that_differ_only_in_punctuation_get_their_own_examples(
    harness: PolicyHarness, server: None, tmp_path: Path
) -> None:
    await harness.save_inventory(["eu-1", "eu.1"])
    plan = await plan_targets(harness, **{"eu-1": True, "eu.1": True})
    (tmp_path / "finds.rego").write_text(RULE)
    assert await run_cli("policy", "test", str(tmp_path), "--record", plan.id) == 0
    names = {path.name for path in tmp_path.glob("*.yaml")}
    assert names == {"finds.production-eu-1.yaml", "finds.production-eu-1_2.yaml"}


@pytest.mark.slow
async def test_the_api_returns_the_policy_input(harness: PolicyHarness, server: None) -> None:
    plan = await plan_targets(harness, **{"eu-1": True, "us-1": True})
    invocation = plan.targets[0].agents[0].invocation
    api = PolicyApi(harness)
    path = f"/v1/workspaces/shop/deployments/web/plan/{plan.id}/invocations"
    async with api.open_client("reader", Role.VIEWER) as client:
        response = await client.get(f"{path}/{invocation.id}/policy-input")
        cached = await client.get(
            f"{path}/{invocation.id}/policy-input",
            headers={"If-None-Match": response.headers["ETag"]},
        )
        missing = await client.get(f"{path}/{plan.id}/policy-input")
    assert (response.status_code, cached.status_code, missing.status_code) == (200, 304, 404)
    assert response.json()["manifest"]["has_changes"] is True


@pytest.mark.slow
async def test_the_api_parses_manifests_within_limits(harness: PolicyHarness, server: None) -> None:
    plan = await plan_targets(harness, **{"eu-1": True, "us-1": True})
    invocation = plan.targets[0].agents[0].invocation
    api = PolicyApi(harness)
    path = f"/v1/workspaces/shop/deployments/web/plan/{plan.id}/invocations/{invocation.id}"
    async with (
        FunctionSandbox(replace(FUNCTION_LIMITS, output_bytes=10)) as isolation,
        api.open_client("reader", Role.VIEWER) as client,
    ):
        api.app.state.services = replace(api.app.state.services, isolation=isolation)
        response = await client.get(f"{path}/policy-input")
    assert response.status_code == 409
    assert "more than 10 bytes" in response.json()["detail"]
