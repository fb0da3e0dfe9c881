"""An agent that never masks anything still leaks no secret through its messages."""

from collections.abc import Callable
from datetime import timedelta

import pytest
import structlog

from foretell.engine.agent.interface import Agent
from foretell.errors import AgentError, AgentRejected, AgentUnavailable, InvalidRequest
from foretell.frozen import replace
from foretell.inventory.secrets import SecretResolver
from foretell.model.diagnostic import Diagnostic
from foretell.model.inputs.dispatch import DispatchContext
from foretell.model.plan import JsonObject
from foretell.model.results.result import Done, Outcome, Pending, Unmasked, Unsupported
from foretell.reasons import Reason
from foretell.system.log import configure_logging
from foretell.system.settings import Settings
from foretell.system.target_secrets import (
    add_target_secrets,
    collect_target_secrets,
    exempt_request_values,
    list_target_secrets,
)
from foretell.testing.agents import make_context, make_side
from foretell.testing.scripted import make_result
from tests.support.notes import list_notes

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
        lambda text: Done((), diagnostics=(Diagnostic(Reason.NOTE, text, text),)),
        lambda text: Done((), applications={"web": Done((), failure=text)}),
    ],
)
async def test_a_resolved_secret_is_masked(respond: Respond) -> None:
    text = str(await plan(respond))

    assert "refused ***" in text
    assert "canary" not in text
    assert not list_target_secrets()


async def test_a_render_can_neither_hide_a_note_nor_test_a_guess_with_a_rule() -> None:
    result = replace(make_result(), unmasked=Unmasked({}, {}, secrets=frozenset({"Harbor7!x"})))

    done = await plan(lambda _: Done((result,), notes=("found Harbor7!x",)))

    assert isinstance(done, Done)
    assert list_notes(done) == ("found Harbor7!x",)
    assert done.results[0].unmasked == result.unmasked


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


async def test_a_secret_in_the_request_is_masked_by_default() -> None:
    assert "canary" not in str(await plan(AgentRejected, guess=CANARY))


@pytest.mark.parametrize("password", ["pepper-51c7", "pep\\per-51c7", "pep'per\"51c7", "pép\n51c7"])
@pytest.mark.parametrize("is_key", [False, True])
def test_an_agent_can_keep_a_mask_from_confirming_a_guess(password: str, is_key: bool) -> None:
    values = {password: ""} if is_key else {"guess": f"is it {password}?"}
    side = replace(make_side({}), request_config={"values": values})

    with collect_target_secrets():
        exempt_request_values(make_context("helm", current=None, proposed=side))
        add_target_secrets([password, "other-9d2e"])

        assert list_target_secrets() == {"other-9d2e"}
