"""Rules are checked when they are saved through the API."""

from pathlib import Path
from typing import Any

import httpx
import pytest

from foretell.api.app import create_app
from foretell.api.services import Services
from foretell.auth.tokens import Grant, create_token
from foretell.domain.inventory import PolicyRule
from foretell.engine.repository_deployments import RepositoryDeployments
from foretell.inventory.selectors import CelSelectors
from foretell.policy.opa import Opa
from foretell.policy.runtime import OpaCli
from foretell.ports import Role
from foretell.testing.scripted import ScriptedAgent
from tests.integration.policy.gate import LIMITS, WORKSPACE, Gate, OneAgent, policy

GOOD = 'package main\ndeny contains "no" if input.manifest.has_changes'
PATH = f"/v1/workspaces/{WORKSPACE.slug}"


async def _client(gate: Gate) -> httpx.AsyncClient:
    app = create_app(
        Services(
            store=gate.store,
            selectors=CelSelectors(),
            validator=gate.validator,
            clock=gate.clock,
            ids=gate.ids,
            limits=LIMITS,
            agents=OneAgent(ScriptedAgent()),
            repositories=RepositoryDeployments(CelSelectors()),
        )
    )
    grant = Grant("admin", Role.ADMIN, WORKSPACE.id)
    token, _ = await create_token(gate.store, gate.clock, gate.ids, grant)
    return httpx.AsyncClient(
        transport=httpx.ASGITransport(app),
        base_url="http://foretell.test",
        headers={"Authorization": f"Bearer {token}"},
    )


def _body(rego: str) -> dict[str, Any]:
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
    gate: Gate, rego: str, line: int, cause: str
) -> None:
    await gate.write(["case"], policy("guard", PolicyRule("r", GOOD)))
    async with await _client(gate) as client:
        refused = await client.put(f"{PATH}/policies/guard", json=_body(rego))
        stored = await client.get(f"{PATH}/policies/guard")
    assert refused.status_code == 422, refused.text
    (error,) = refused.json()["errors"]
    assert error["where"] == f"guard/r:{line}"
    assert cause in error["message"]
    assert stored.json()["rules"][0]["planValidationOpa"]["rego"] == GOOD


async def test_a_saved_rule_is_evaluated(gate: Gate) -> None:
    await gate.write(["case"])
    async with await _client(gate) as client:
        saved = await client.put(f"{PATH}/policies/guard", json=_body(GOOD))
    assert saved.status_code == 201, saved.text
    report = await gate.plan({"kinds": {"case": {"manifest": True}}})
    assert [verdict.status.value for verdict in report.targets[0].verdicts] == ["denied"]


async def test_saving_returns_warnings(gate: Gate) -> None:
    rule = 'package main\ndeny contains "no" if input.enviroment.name == "production"'
    items = {"deployments": [{"name": "Web"}], "policies": [{"name": "guard", **_body(rule)}]}
    await gate.write(["case"])
    async with await _client(gate) as client:
        saved = await client.put(f"{PATH}/inventory", json=items)
    assert saved.status_code == 200, saved.text
    (warning,) = saved.json()["warnings"]
    assert (warning["where"], warning["field"]) == ("guard/r:2", "rego")
    assert "did you mean 'environment'?" in warning["message"]


async def test_rules_can_not_be_saved_without_opa(gate: Gate) -> None:
    gate.validator = Opa(OpaCli(Path("/nonexistent/opa")))
    await gate.write(["case"])
    async with await _client(gate) as client:
        refused = await client.put(f"{PATH}/policies/guard", json=_body(GOOD))
    assert refused.status_code == 422
    assert "opa was not found" in refused.text
