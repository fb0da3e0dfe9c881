"""The agent `test-runner`."""

from collections.abc import AsyncIterator
from datetime import timedelta
from typing import Any

import pytest

from foretell.engine.agent.interface import AgentTools
from foretell.errors import AgentRejected
from foretell.frozen import replace
from foretell.inventory.template import Templates
from foretell.model.inputs.context import Side
from foretell.model.plan import JsonObject
from foretell.model.results.change import Action
from foretell.model.results.result import Done, KindResult, Outcome, Pending
from foretell.testing.agents import AgentCase, AgentContract, agent_tools, make_context, make_side
from foretell.testing.test_runner import TestRunner
from tests.support.apply_diff import apply_diff


@pytest.fixture
async def tools() -> AsyncIterator[AgentTools]:
    async with agent_tools() as tools:
        yield tools


class TestContract(AgentContract):
    @pytest.fixture
    def case(self, tools: AgentTools) -> AgentCase:
        config = {"pendingRounds": 3, "size": 500}
        valid = make_context(
            "test-runner", current=make_side(config, tag="v1"), proposed=make_side(config, tag="v2")
        )
        invalid = make_context("test-runner", current=None, proposed=make_side({"fail": True}))
        return AgentCase(TestRunner(tools), valid, invalid)


async def run_plan(tools: AgentTools, config: JsonObject, **sides: str | None) -> Outcome:
    def make_optional_side(name: str, tag: str) -> Side | None:
        side_tag = sides.get(name, tag)
        return None if side_tag is None else make_side(config, tag=side_tag)

    context = make_context(
        "test-runner",
        current=make_optional_side("current", "v1"),
        proposed=make_optional_side("proposed", "v2"),
    )
    return await TestRunner(tools).plan(context, None)


async def get_result(tools: AgentTools, config: JsonObject, **sides: str | None) -> KindResult:
    outcome = await run_plan(tools, config, **sides)
    assert isinstance(outcome, Done)
    (result,) = outcome.results
    return result


async def test_another_tag_is_a_change(tools: AgentTools) -> None:
    changed = await get_result(tools, {})
    assert changed.has_changes is True
    assert (changed.additions, changed.deletions) == (1, 1)
    assert (await get_result(tools, {}, proposed="v1")).has_changes is False


@pytest.mark.parametrize(
    ("sides", "action"),
    [({"current": None}, Action.ADD), ({"proposed": None}, Action.DELETE), ({}, Action.MODIFY)],
)
async def test_a_missing_side_is_an_add_or_a_delete(
    tools: AgentTools, sides: dict[str, Any], action: Action
) -> None:
    (change,) = (await get_result(tools, {}, **sides)).resources
    assert change.action is action


@pytest.mark.parametrize("size", [0, 1, 100, 10_000])
async def test_the_text_has_about_the_requested_size(tools: AgentTools, size: int) -> None:
    document = await get_result(tools, {"size": size})
    assert size - 30 <= len(document.proposed) <= max(size, 60)
    assert document.diff is not None
    assert apply_diff(document.current, document.diff) == document.proposed


async def test_rounds_are_counted_in_the_state(tools: AgentTools) -> None:
    pending = await run_plan(tools, {"pendingRounds": 2, "delay": 3})
    assert pending == Pending({"round": 1}, timedelta(seconds=3), "round 1 of 2")


async def test_every_value_may_be_a_template(tools: AgentTools) -> None:
    agent = TestRunner(tools)
    side = make_side(
        {"fail": "{{ variables.broken }}", "size": "{{ variables.size }}"},
        variables={
            "broken": True,
            "size": 100,
        },
    )
    with pytest.raises(AgentRejected, match="as its config says"):
        await agent.plan_masked(make_context("test-runner", current=None, proposed=side), None)


async def test_a_config_without_templates_is_not_rendered(tools: AgentTools) -> None:
    class FailingTemplates(Templates):
        async def render(self, value: Any, variables: JsonObject, *, where: str = "") -> Any:
            raise AssertionError("a config without templates was rendered")

    strict_tools = replace(tools, templates=FailingTemplates())
    assert isinstance(await run_plan(strict_tools, {"size": 10}), Done)


@pytest.mark.parametrize(
    ("config", "message"),
    [
        ({"sise": 1}, "sise: unknown key; did you mean 'size'?"),
        ({"size": -1}, "size:"),
        ({"delay": "soon"}, "delay:"),
        ({"pendingRounds": 1.5}, "pendingRounds:"),
    ],
)
async def test_a_wrong_key_is_named(
    tools: AgentTools, config: dict[str, Any], message: str
) -> None:
    (error,) = TestRunner(tools).find_config_errors(config, partial=False)
    assert f"{error.field}: {error.message}".startswith(message)
    with pytest.raises(AgentRejected, match=message.partition(":")[0]):
        await run_plan(tools, config)
