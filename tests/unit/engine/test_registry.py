"""A broken agent is reported, and the others work."""

from collections.abc import AsyncIterator
from importlib.metadata import EntryPoint

import pytest

from foretell.engine.agent.interface import Agent, AgentTools, describe_missing_agent
from foretell.engine.agent.registry import GROUP, Registry
from foretell.model.inputs.dispatch import DispatchContext
from foretell.model.plan import JsonObject
from foretell.model.results.result import Outcome, Unsupported
from foretell.testing.agents import agent_tools


class GoodAgent(Agent):
    type = "good"

    def __init__(self, tools: AgentTools) -> None:
        self.tools = tools

    async def plan(self, context: DispatchContext, state: JsonObject | None) -> Outcome:
        return Unsupported("never")


class FailingInitAgent(GoodAgent):
    def __init__(self, tools: AgentTools) -> None:
        raise RuntimeError("token=https://u:hunter2@example.test/ is gone")


class NotAnAgent:
    def __init__(self, tools: AgentTools) -> None:
        self.tools = tools


def make_entry_point(name: str, value: str) -> EntryPoint:
    return EntryPoint(name, f"{__name__}:{value}", GROUP)


@pytest.fixture
async def tools() -> AsyncIterator[AgentTools]:
    async with agent_tools() as tools:
        yield tools


def make_registry(tools: AgentTools, *entry_points: EntryPoint) -> Registry:
    return Registry(tools, entry_points)


async def test_an_agent_is_found_by_its_type(tools: AgentTools) -> None:
    agents = make_registry(tools, make_entry_point("good", "GoodAgent"))
    assert isinstance(agents.find("good"), GoodAgent)
    assert agents.list_types() == ["good"]
    assert agents.find("other") is None
    assert agents.list_problems() == {}


@pytest.mark.parametrize(
    ("broken", "reason"),
    [
        (EntryPoint("bad", "no.such.module:Agent", GROUP), "ModuleNotFoundError"),
        (make_entry_point("bad", "Missing"), "AttributeError"),
        (
            make_entry_point("bad", "FailingInitAgent"),
            "RuntimeError: token=https://***@example.test/ is gone",
        ),
        (
            make_entry_point("bad", "NotAnAgent"),
            "is not a subclass of foretell.engine.agent.interface.Agent",
        ),
        (make_entry_point("bad", "GoodAgent"), "its type is 'good', but its entry point is 'bad'"),
    ],
)
async def test_a_broken_agent_is_reported_and_the_others_work(
    tools: AgentTools, broken: EntryPoint, reason: str
) -> None:
    agents = make_registry(tools, broken, make_entry_point("good", "GoodAgent"))
    assert agents.list_types() == ["good"]
    (problem,) = agents.list_problems().values()
    assert reason in problem
    assert "hunter2" not in problem
    assert describe_missing_agent("bad", agents).endswith(problem)
    assert "install its plug-in" in describe_missing_agent("ba", agents)


async def test_a_second_agent_of_the_same_type_is_a_problem(tools: AgentTools) -> None:
    agents = make_registry(
        tools, make_entry_point("good", "GoodAgent"), EntryPoint("good", "zzz:Other", GROUP)
    )
    assert agents.list_types() == ["good"]
    assert list(agents.list_problems()) == ["good = zzz:Other"]


async def test_the_packages_own_agents_are_installed(tools: AgentTools) -> None:
    agents = Registry(tools)
    assert {"helm", "test-runner"} <= set(agents.list_types())
    assert agents.list_problems() == {}


class ClosableAgent(GoodAgent):
    type = "closable"
    closed = False

    async def close(self) -> None:
        self.closed = True


class FailingCloseAgent(GoodAgent):
    type = "cannot-close"

    async def close(self) -> None:
        raise RuntimeError("no")


async def test_every_agent_is_closed_even_if_another_fails(tools: AgentTools) -> None:
    entry_points = (
        make_entry_point("cannot-close", "FailingCloseAgent"),
        make_entry_point("closable", "ClosableAgent"),
    )
    async with make_registry(tools, *entry_points) as agents:
        agent = agents.find("closable")
        assert isinstance(agent, ClosableAgent)
        assert not agent.closed
    assert agent.closed
