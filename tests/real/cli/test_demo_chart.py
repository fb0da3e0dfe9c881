"""The demo's chart with the real helm."""

from collections.abc import AsyncIterator, Callable
from pathlib import Path

import pytest

from foretell.cli.demo.repository import BASE_TAG, HEAD_TAG, DemoRepository, make_repository
from foretell.engine.agent.interface import AgentTools
from foretell.inventory.load import load_inventory
from foretell.inventory.selectors import make_matcher
from foretell.kubernetes.gitops.helm_agent import HelmAgent
from foretell.model.context import Checkout, Side, Version
from foretell.model.inventory import Inventory
from foretell.model.plan import PlanRequest
from foretell.model.result import Done
from foretell.model.side_builder import SideBuilder
from foretell.model.target import select_agents, select_targets
from foretell.system.git import Checkouts
from foretell.system.network import UNRESTRICTED
from foretell.system.settings import make_settings
from foretell.testing.agents import agent_tools, make_context

MATCHER = make_matcher()


@pytest.fixture
async def tools(real_tool: Callable[[str], Path], tmp_path: Path) -> AsyncIterator[AgentTools]:
    settings = make_settings(helm=real_tool("helm4"), cache_dir=tmp_path / "cache")
    async with agent_tools(settings) as tools:
        yield tools


async def build_sides(repository: DemoRepository, revision: str, cache: Path) -> dict[str, Side]:
    """Return every target's side at `revision` by the resource's identifier."""
    checkouts = Checkouts(cache, roots=None, network=UNRESTRICTED)
    sha = await checkouts.resolve(repository.path, revision)
    directory = await checkouts.check_out(repository.path, sha)
    inventory: Inventory = load_inventory([directory / "foretell.yaml"]).inventory
    (deployment,) = inventory.deployments
    builder = SideBuilder(deployment, MATCHER, Checkout(str(repository.path), revision))
    targets = select_targets(
        deployment,
        inventory.environments,
        inventory.resources,
        request=PlanRequest(""),
        matches=MATCHER,
    )
    sides = {}
    for target in targets:
        (agent,) = select_agents(deployment, target, inventory.agents, MATCHER)
        sides[target.resource.identifier] = builder.build_side(target, agent, Version(revision))
    return sides


async def test_each_resource_changes_as_described(tools: AgentTools, tmp_path: Path) -> None:
    repository = await make_repository(tmp_path / "shop")
    base = await build_sides(repository, BASE_TAG, tmp_path / "trees")
    head = await build_sides(repository, HEAD_TAG, tmp_path / "trees")
    agent = HelmAgent(tools)
    actions, problems = {}, set()
    for name, side in head.items():
        outcome = await agent.plan_masked(
            make_context("helm", current=base[name], proposed=side), None
        )
        assert isinstance(outcome, Done)
        manifest = outcome.results[0]
        actions[name] = {change.kind: str(change.action) for change in manifest.resources}
        problems |= {
            (name[:4], item.severity) for item in manifest.findings if item.severity != "note"
        }
    assert problems == {("stag", "fails"), ("prod", "breaks")}
    image = {"Deployment": "modify"}
    scaled = {"HorizontalPodAutoscaler": "add", **image}
    assert actions == {
        "dev-1": image,
        "dev-2": image,
        "dev-pinned": {},
        "staging-eu": {"Service": "modify", **image},
        "staging-us": {"Service": "modify", **image},
        **dict.fromkeys(("prod-ap", "prod-eu-1", "prod-eu-2", "prod-us"), scaled),
    }
