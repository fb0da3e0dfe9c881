"""Invalid configs of job agents are found when the inventory is loaded."""

from collections.abc import Sequence

import pytest

from foretell.engine.agent.interface import Agent
from foretell.errors import InvalidRequest
from foretell.inventory.load import parse_inventory
from foretell.inventory.validation import FieldError
from foretell.model.inputs.dispatch import DispatchContext
from foretell.model.plan import JsonObject
from foretell.model.results.result import Outcome, Unsupported
from tests.support.engine.fakes import FakeAgents

_KEYS = ("chart", "size")


class PickyAgent(Agent):
    """An agent whose merged config requires `chart`, allows `size`, and rejects other keys."""

    type = "picky"
    request_keys = frozenset({"size"})
    optional_request_keys = frozenset({"color"})

    async def plan(self, context: DispatchContext, state: JsonObject | None) -> Outcome:
        return Unsupported("only here to be asked about its config")

    def find_config_errors(self, config: JsonObject, *, partial: bool) -> Sequence[FieldError]:
        unknown = [FieldError((key,), "unknown key") for key in config if key not in _KEYS]
        missing = [] if partial or "chart" in config else [FieldError(("chart",), "missing")]
        return [*unknown, *missing]


AGENTS = FakeAgents(PickyAgent())
INVENTORY = """\
jobAgents:
  - name: one
    type: picky
    config: {AGENT}
environments: [{name: e}]
resources: [{identifier: r}]
deployments:
  - name: web
    jobAgentConfig: {DEPLOYMENT}
"""


def make_yaml(agent: str = "{}", deployment: str = "{}") -> str:
    return INVENTORY.replace("{AGENT}", agent).replace("{DEPLOYMENT}", deployment)


def test_unknown_config_keys_are_errors_in_agents_and_deployments() -> None:
    for content, field, line in [
        (make_yaml(agent="{chrt: a}"), "jobAgents[0].config.chrt", 4),
        (make_yaml(deployment="{chrt: a}"), "deployments[0].jobAgentConfig.chrt", 9),
    ]:
        with pytest.raises(InvalidRequest) as caught:
            parse_inventory({"a.yaml": content}, agents=AGENTS)
        (problem,) = caught.value.problems
        assert (problem.where, problem.field) == (f"a.yaml:{line}", field)


def test_a_required_config_key_can_be_in_the_agent_or_the_deployment() -> None:
    for content in (make_yaml(agent="{chart: a}"), make_yaml(deployment="{chart: a}")):
        assert parse_inventory({"a.yaml": content}, agents=AGENTS).warnings == ()


def test_a_missing_required_config_key_is_a_warning() -> None:
    (warning,) = parse_inventory({"a.yaml": make_yaml()}, agents=AGENTS).warnings
    assert warning.message == "with job agent 'one': chart: missing"


def test_an_unknown_type_is_an_error_that_suggests_the_nearest_one() -> None:
    for typo, suggestion in (("pciky", "did you mean 'picky'?"), ("x", "expected one of picky")):
        with pytest.raises(InvalidRequest) as caught:
            parse_inventory(
                {"a.yaml": make_yaml().replace("type: picky", f"type: {typo}")}, agents=AGENTS
            )
        (problem,) = caught.value.problems
        assert str(problem) == (
            f"a.yaml:3: jobAgents[0].type: no agent of type {typo!r} is installed; {suggestion}"
        )


def test_a_type_that_deploys_without_a_plan_is_a_warning() -> None:
    content = make_yaml().replace("type: picky", "type: github-actions")
    (warning,) = parse_inventory({"a.yaml": content}, agents=AGENTS).warnings
    assert "their targets are unsupported" in str(warning)


def test_an_inventory_allows_only_request_keys_that_the_agent_declares() -> None:
    allowed = make_yaml("{chart: a}\n    requestKeys: [size, color]")
    inventory = parse_inventory({"a.yaml": allowed}, agents=AGENTS).inventory
    assert inventory.agents[0].request_keys == ("size", "color")
    refused = make_yaml("{chart: a}\n    requestKeys: [size, chart]")
    with pytest.raises(InvalidRequest) as error:
        parse_inventory({"a.yaml": refused}, agents=AGENTS)
    message = str(error.value)
    assert "jobAgents[0].requestKeys[1]: a request can't set 'chart'" in message
    assert "allowed keys: color, size" in message
