"""Wherever a server evaluates a selector, the sandbox stops one that is too expensive."""

from collections.abc import AsyncIterator
from datetime import timedelta
from functools import reduce

import pytest

from foretell.engine.targets.overview import select_all_targets
from foretell.engine.targets.request_config import find_agents
from foretell.errors import InvalidRequest
from foretell.frozen import replace
from foretell.inventory.load import parse_untrusted_inventory
from foretell.inventory.repository import make_repository
from foretell.inventory.selectors import Selectors
from foretell.inventory.template import Templates
from foretell.model.inputs.inventory import Inventory, Variable, VariableValue
from foretell.model.inputs.target import explain_no_targets
from foretell.model.invocation import Status
from foretell.model.plan import PlanRequest, PlanStatus
from foretell.model.verdict import VerdictStatus
from foretell.server.plans.repository_deployments import RepositoryDeployments
from foretell.system.isolation.sandbox import FUNCTION_LIMITS, FunctionSandbox
from tests.support.engine.harness import EngineHarness, make_policy
from tests.support.server.api_harness import PausableAgent, SingleAgentRegistry

pytestmark = pytest.mark.slow

TOO_EXPENSIVE = "too much time or memory"
TEN = str(list(range(10)))
ENDLESS = reduce(lambda body, name: f"{TEN}.all({name}, {body})", "abcdefghijkl", "true")
# Needs terabytes. It passes the check of a request, which has no resource.
HUGE = "[resource.name]" + ".map(x, x + x + x + x + x + x + x + x)" * 14 + " == []"


@pytest.fixture
async def sandbox() -> AsyncIterator[FunctionSandbox]:
    limits = replace(FUNCTION_LIMITS, memory_bytes=400 * 1024**2)
    async with FunctionSandbox(limits, max_processes=1) as sandbox:
        yield sandbox


@pytest.fixture
def harness(harness: EngineHarness, sandbox: FunctionSandbox) -> EngineHarness:
    return replace(harness, selectors=Selectors(sandbox))


async def test_cheap_selectors_work_within_the_limits(harness: EngineHarness) -> None:
    cheap = "resource.name != ''"
    harness.deployment = replace(harness.deployment, job_agent_selector=cheap)
    harness.policies = [make_policy("rule", selector="resource.metadata.missing == 1")]
    await harness.save_inventory()
    request = PlanRequest("v2", config={"size": 1.5, "zones": ["a"]}, resource_selector=cheap)
    plan, _ = await harness.run_plan(request)
    (verdict,) = (await harness.get_invocation(plan)).verdicts
    assert verdict.status is VerdictStatus.PASSED


async def test_a_request_with_an_endless_selector_is_rejected(harness: EngineHarness) -> None:
    await harness.save_inventory()
    async with FunctionSandbox(replace(FUNCTION_LIMITS, timeout=timedelta(seconds=2))) as sandbox:
        harness.selectors = Selectors(sandbox)
        with pytest.raises(InvalidRequest, match=f"resourceSelector: .*{TOO_EXPENSIVE}"):
            await harness.submit(PlanRequest("v2", resource_selector=ENDLESS))


@pytest.mark.parametrize("owner", ["request", "deployment", "environment"])
async def test_a_selector_of_targets_fails_the_plan(harness: EngineHarness, owner: str) -> None:
    if owner == "deployment":
        harness.deployment = replace(harness.deployment, resource_selector=HUGE)
    if owner == "environment":
        harness.environments = [replace(harness.environments[0], resource_selector=HUGE)]
    await harness.save_inventory()
    request = PlanRequest("v2", resource_selector=HUGE if owner == "request" else "")
    plan = await harness.fan_out(request)
    assert plan.status is PlanStatus.FAILED
    assert TOO_EXPENSIVE in plan.message


@pytest.mark.parametrize("owner", ["job agent", "variable"])
async def test_a_selector_within_a_target_is_its_error(harness: EngineHarness, owner: str) -> None:
    if owner == "job agent":
        harness.deployment = replace(harness.deployment, job_agent_selector=HUGE)
    else:
        variable = Variable("size", values=(VariableValue(value=1, resource_selector=HUGE),))
        harness.deployment = replace(harness.deployment, variables=(variable,))
    await harness.save_inventory()
    plan, _ = await harness.run_plan()
    invocation = await harness.get_invocation(plan)
    assert invocation.status is Status.ERRORED
    assert TOO_EXPENSIVE in invocation.message


async def test_a_selector_of_a_policy_is_an_error_of_its_rules(harness: EngineHarness) -> None:
    harness.policies = [make_policy("rule", selector=HUGE)]
    await harness.save_inventory()
    plan, _ = await harness.run_plan()
    (verdict,) = (await harness.get_invocation(plan)).verdicts
    assert verdict.status is VerdictStatus.ERRORED
    assert TOO_EXPENSIVE in verdict.message


@pytest.mark.parametrize(("repo", "is_found"), [("shop", True), ("{{ 'shop' }}", False)])
async def test_the_search_for_a_repository_ends(
    harness: EngineHarness, repo: str, is_found: bool
) -> None:
    config = {"repoURL": f"https://github.com/acme/{repo}"}
    harness.specs = [replace(harness.specs[0], config=config)]
    harness.deployment = replace(harness.deployment, job_agent_selector=HUGE)
    await harness.save_inventory()
    async with Templates() as templates, harness.store.begin() as tx:
        repositories = RepositoryDeployments(harness.selectors, templates)
        deployments = await repositories.find(tx, make_repository("github.com", "acme", "shop"))
    assert bool(deployments) is is_found


async def test_an_uploaded_inventory_is_rejected(
    harness: EngineHarness, sandbox: FunctionSandbox
) -> None:
    text = (
        f"environments: [{{name: prod, resourceSelector: '{HUGE}'}}]\n"
        "resources: [{identifier: eu}]\n"
        "deployments: [{name: web}]\n"
    )
    with pytest.raises(InvalidRequest, match=TOO_EXPENSIVE):
        await parse_untrusted_inventory({"a.yaml": text}, harness.agents, sandbox)


async def test_the_api_and_the_pages_get_an_error(harness: EngineHarness) -> None:
    await harness.save_inventory()
    async with harness.store.begin() as tx:
        inventory = await tx.get_inventory(harness.workspace.id)
    deployment = replace(harness.deployment, resource_selector=HUGE, job_agent_selector="true")
    for function in (find_agents, explain_no_targets):
        with pytest.raises(InvalidRequest, match=TOO_EXPENSIVE):
            await harness.selectors.run(function, deployment, inventory, PlanRequest("v2"))


async def test_an_overview_keeps_the_targets_of_other_deployments(harness: EngineHarness) -> None:
    inventory = Inventory(
        deployments=(replace(harness.deployment, resource_selector=HUGE), harness.deployment),
        environments=tuple(harness.environments),
        resources=tuple(harness.resources),
    )
    agents = SingleAgentRegistry(PausableAgent())

    expensive, cheap = await select_all_targets(inventory, agents, harness.selectors)

    assert TOO_EXPENSIVE in str(expensive.error)
    assert cheap.needs_record
