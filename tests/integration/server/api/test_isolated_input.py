"""A server reads inventories and the selectors of requests in child processes with limits."""

from datetime import timedelta

import pytest

from foretell.errors import InvalidRequest
from foretell.frozen import replace
from foretell.inventory.load import parse_inventory, parse_untrusted_inventory
from foretell.inventory.selectors import Selectors
from foretell.model.inputs.target import select_inventory_targets
from foretell.model.plan import PlanRequest
from foretell.system.isolation.sandbox import FUNCTION_LIMITS, FunctionSandbox
from tests.support.engine.fakes import FakeAgents
from tests.support.server.api_harness import ApiHarness

INVENTORY = """\
environments: [{name: prod}]
jobAgents: [{name: ci, type: github-actions}]
resources:
  - {identifier: eu-1, config: {day: 2026-01-01, size: 1e3, data: !!binary aGk=, "on": y}}
  - {identifier: us-1}
deployments: [{name: web, plan: {timeout: 1m, ignore: [{jq: [.a]}]}}]
policies: [{name: p, rules: [{planValidationOpa: {name: r, rego: package x}}]}]
"""


@pytest.mark.slow
async def test_a_child_process_returns_the_same_inventory_errors_and_targets(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    expected = parse_inventory({"a.yaml": INVENTORY}, agents=FakeAgents())
    monkeypatch.delattr("foretell.inventory.selectors.compile_selector")
    monkeypatch.delattr("foretell.inventory.load.read.parse_source_file")
    async with FunctionSandbox(max_processes=1) as sandbox:
        loaded = await parse_untrusted_inventory({"a.yaml": INVENTORY}, FakeAgents(), sandbox)
        for old, new in (("github-actions", "missing"), ("type", "typo")):
            files = {"a.yaml": INVENTORY.replace(old, new)}
            with pytest.raises(InvalidRequest, match=r"a\.yaml:2: jobAgents"):
                await parse_untrusted_inventory(files, FakeAgents(), sandbox)
        selectors, inventory = Selectors(sandbox), loaded.inventory
        request = PlanRequest("v1", resource_selector="resource.name.matches('^us')")
        await selectors.check(request.resource_selector)
        (target,) = await selectors.run(
            select_inventory_targets, inventory.deployments[0], inventory, request
        )
    assert loaded == replace(expected, targets={})
    assert [warning.where for warning in loaded.warnings] == ["a.yaml:2"]
    assert target.key == ("prod", "us-1")


async def test_an_inventory_that_exceeds_a_limit_is_invalid(idle_api: ApiHarness) -> None:
    limits, state = replace(FUNCTION_LIMITS, timeout=timedelta(0)), idle_api.app.state
    async with FunctionSandbox(limits) as sandbox, idle_api.client("admin") as client:
        state.services = replace(state.services, isolation=sandbox)
        response = await client.put("/v1/workspaces/shop/inventory", content=INVENTORY)
    assert response.status_code == 422
    assert "too much time or memory" in response.json()["detail"]
