"""An agent that never masks anything still leaks no secret through its messages."""

from collections.abc import Callable
from dataclasses import replace
from datetime import timedelta

import pytest
import structlog

from foretell.engine.agent.interface import Agent
from foretell.errors import AgentError, AgentRejected, AgentUnavailable, InvalidRequest
from foretell.inventory.secrets import SecretResolver
from foretell.model.context import DispatchContext
from foretell.model.diagnostic import Diagnostic
from foretell.model.plan import JsonObject
from foretell.model.result import Done, Outcome, Pending, Unmasked, Unsupported
from foretell.reasons import Reason
from foretell.system.log import configure_logging
from foretell.system.settings import Settings
from foretell.system.target_secrets import list_target_secrets
from foretell.testing.agents import make_context, make_side
from foretell.testing.scripted import make_result

CANARY = 'canary"Plüm7'
Respond = Callable[[str], Outcome | Exception]


class CarelessAgent(Agent):
    type = "careless"

    def __init__(self, respond: Respond) -> None:
        self._respond = respond

    async def plan(self, context: DispatchContext, state: JsonObject | None) -> Outcome:
        token = SecretResolver({"TOKEN": CANARY}, roots=()).resolve({"env": "TOKEN"}).value
        response = self._respond(f"refused {token}")
        if isinstance(response, Exception):
            raise response
        return response


async def plan(respond: Respond, **request_config: object) -> object:
    side = replace(make_side({}), request_config=request_config)
    context = make_context("careless", current=None, proposed=side)
    try:
        return await CarelessAgent(respond).plan_masked(context, None)
    except AgentError as error:
        return error


@pytest.mark.parametrize(
    "respond",
    [
        AgentRejected,
        AgentUnavailable,
        InvalidRequest,
        Unsupported,
        lambda text: Pending({}, timedelta(0), text),
        lambda text: Done((), failure=text, notes=(text,)),
        lambda text: Done((), diagnostics=(Diagnostic(Reason.NOTE, text, text, suggestion=text),)),
        lambda text: Done((), applications={"web": Done((), failure=text)}),
    ],
)
async def test_a_resolved_secret_is_masked(respond: Respond) -> None:
    text = str(await plan(respond))

    assert "refused ***" in text
    assert "canary" not in text
    assert not list_target_secrets()


async def test_notes_and_rules_share_the_secrets_of_the_config_and_the_render() -> None:
    result = replace(make_result(), unmasked=Unmasked({}, {}, secrets=frozenset({"Harbor7!x"})))

    done = await plan(lambda _: Done((result,), notes=("found Harbor7!x",)))

    assert isinstance(done, Done)
    assert done.notes == ("found ***",)
    assert done.results[0].unmasked == Unmasked({}, {}, secrets=frozenset({"Harbor7!x", CANARY}))


async def test_a_log_line_is_masked(capsys: pytest.CaptureFixture[str]) -> None:
    def log(text: str) -> Outcome:
        structlog.get_logger().warning("failed", error=text)
        return Done(())

    previous = structlog.get_config()
    configure_logging(Settings())
    try:
        await plan(log)
    finally:
        structlog.configure(**previous)

    assert "refused ***" in capsys.readouterr().err


@pytest.mark.parametrize("values", [{"guess": CANARY}, {CANARY: 1}])
async def test_a_mask_does_not_confirm_a_guess_in_the_request(values: JsonObject) -> None:
    assert CANARY in str(await plan(AgentRejected, values=values))
