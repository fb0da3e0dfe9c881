"""Rules are checked when they are saved through the API."""

from pathlib import Path
from typing import Any

import pytest

from foretell.model.inputs.inventory import PolicyRule
from tests.support.policy.harness import WORKSPACE, PolicyApi, PolicyHarness, make_policy
from tests.support.tools.downloads import make_opa

VALID_RULE = 'package main\ndeny contains "no" if input.manifest.has_changes'
PATH = f"/v1/workspaces/{WORKSPACE.slug}"


def _make_body(rego: str) -> dict[str, Any]:
    return {"rules": [{"planValidationOpa": {"name": "r", "rego": rego}}]}


@pytest.mark.parametrize(
    ("rego", "line", "cause"),
    [
        ('package main\n\ndeny contains "x" if {', 3, "expect"),
        ('package main\ndeny contains "x" if {\n\tinput.a == b\n}', 3, "unsafe"),
        ('package main\ndeny contains "x" if {\n\thttp.send({})\n}', 3, "http.send"),
        ("package main\ndeny contains msg { msg := 1 }", 2, "if"),
    ],
)
async def test_saving_an_invalid_rule_fails_and_keeps_the_old_one(
    harness: PolicyHarness, rego: str, line: int, cause: str
) -> None:
    await harness.save_inventory(["case"], make_policy("guard", PolicyRule("r", VALID_RULE)))
    async with PolicyApi(harness).open_client("admin") as client:
        response = await client.put(f"{PATH}/policies/guard", json=_make_body(rego))
        stored = await client.get(f"{PATH}/policies/guard")
    assert response.status_code == 422, response.text
    (error,) = response.json()["errors"]
    assert error["where"] == f"guard/r:{line}"
    assert cause in error["message"]
    assert stored.json()["rules"][0]["planValidationOpa"]["rego"] == VALID_RULE


@pytest.mark.slow
async def test_a_saved_rule_is_evaluated(harness: PolicyHarness) -> None:
    await harness.save_inventory(["case"])
    async with PolicyApi(harness).open_client("admin") as client:
        response = await client.put(f"{PATH}/policies/guard", json=_make_body(VALID_RULE))
    assert response.status_code == 201, response.text
    report = await harness.run_plan({"kinds": {"case": {"manifest": True}}})
    assert [verdict.status.value for verdict in report.targets[0].verdicts] == ["denied"]


@pytest.mark.slow
async def test_saving_warns_about_a_kind_that_only_a_plugin_could_have(
    harness: PolicyHarness, opa_tool: Path
) -> None:
    harness.validator = make_opa(opa_tool, has_plugins=True)
    rule = 'package main\ndeny contains "no" if input.manifests.has_changes'
    items = {"deployments": [{"name": "Web"}], "policies": [{"name": "guard", **_make_body(rule)}]}
    await harness.save_inventory(["case"])
    async with PolicyApi(harness).open_client("admin") as client:
        response = await client.put(f"{PATH}/inventory", json=items)
        single = await client.put(f"{PATH}/policies/other", json=_make_body(rule))
    assert "did you mean 'manifest'?" in single.headers["Warning"]
    assert response.status_code == 200, response.text
    (warning,) = response.json()["warnings"]
    assert (warning["where"], warning["field"]) == ("guard/r:2", "rego")
    assert "did you mean 'manifest'?" in warning["message"]


async def test_rules_cannot_be_saved_without_opa(harness: PolicyHarness) -> None:
    harness.validator = make_opa(Path("/nonexistent/opa"))
    await harness.save_inventory(["case"])
    async with PolicyApi(harness).open_client("admin") as client:
        response = await client.put(f"{PATH}/policies/guard", json=_make_body(VALID_RULE))
    assert response.status_code == 422
    assert "opa was not found" in response.text
