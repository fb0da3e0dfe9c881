"""The documented permissions are enough, and each one is needed."""

from pathlib import Path
from typing import Any

import pytest

from foretell.domain.errors import AgentRejected, ForetellError
from foretell.testing.agents import plan_until_done
from tests.integration.agents.argocd_world import TOKEN, World, a_source, a_world, chart, deployed
from tests.services.argocd import Policy, make_application, read_policies
from tests.services.argocd.rbac import is_permitted

FILE = Path(__file__).parents[3] / "docs/agents/argo-cd-rbac.csv"
POLICIES = read_policies(FILE.read_text())
AGENT_POLICIES = [policy for policy in POLICIES if policy.resource != "applicationsets"]
"""Only `foretell plan --argocd` reads ApplicationSets."""


async def _everything(world: World) -> None:
    """Make every kind of call: for an original, a new Application, a retry and a sweep."""
    template = await deployed(world, chart())
    context = world.context(template)
    await plan_until_done(world.agent, context)
    (temporary,) = (request.body for request in world.created)
    await world.plan(make_application("new", a_source(revision="head")), invocation="new")
    temporary["metadata"]["annotations"]["ctrlplane.dev/plan-created-at"] = "2026-01-01T11:00:00Z"
    world.argocd.store(temporary)
    again = world.another_agent(remembers=False)
    await plan_until_done(again, context)
    world.argocd.store(temporary)
    config = {**world.config, "apiKey": TOKEN}
    swept = await again.sweep(config, again.timeout, frozenset())
    await again.close()
    assert swept.removed == 1
    if world.temporary:
        raise ForetellError("temporary Applications were left behind")


async def _denied(policies: list[Policy]) -> list[Any]:
    async with a_world(accounts={TOKEN: policies}) as world:
        try:
            await _everything(world)
        except (ForetellError, AssertionError):
            return [str(request) for request in world.argocd.requests if request.status == 403]
        return []


async def test_the_documented_policies_are_enough() -> None:
    assert await _denied(POLICIES) == []


@pytest.mark.parametrize("removed", AGENT_POLICIES, ids=lambda policy: policy.action)
async def test_each_line_is_needed(removed: Policy) -> None:
    assert await _denied([policy for policy in POLICIES if policy != removed]) != []


@pytest.mark.parametrize("action", ["create", "update", "delete", "sync", "override", "action/*"])
def test_no_documented_permission_allows_changing_an_original(action: str) -> None:
    for name in ("default/web", "default/web-plan", "default/argocd/web", "default/plan-web-123"):
        assert not is_permitted(POLICIES, "applications", action, name)


async def test_a_missing_create_permission_is_explained() -> None:
    readers = [policy for policy in POLICIES if policy.action == "get"]
    async with a_world(accounts={TOKEN: readers}) as world:
        template = await deployed(world, chart())
        with pytest.raises(AgentRejected, match=r"create, .* applications default/\*-plan-"):
            await world.plan(template)


def test_no_other_permission_is_used() -> None:
    assert {policy.resource for policy in AGENT_POLICIES} == {"applications", "repositories"}
    assert "sync" not in {policy.action for policy in POLICIES}
