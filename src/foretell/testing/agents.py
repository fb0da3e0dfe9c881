"""The tests that every agent must pass, and helpers that build an agent's tools and contexts.

Foretell calls an agent's `plan` until that returns `Done`, and passes the `state` of each `Pending`
outcome to the next call. These calls for one target are an invocation. Two optional methods clean
up: `abandon` stops one invocation and deletes its temporary objects, and `sweep` deletes those of
invocations that no longer run.

To test an agent, subclass `AgentContract` and give it the fixture `case`. Run it with pytest
and pytest-asyncio in automatic mode:

    class TestMyAgent(AgentContract):
        @pytest.fixture
        async def case(self) -> AsyncIterator[AgentCase]:
            async with agent_tools(environ={"TOKEN": "canary"}) as tools:
                yield AgentCase(MyAgent(tools), valid, invalid, ("canary",))
"""

import json
from collections import Counter
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import aclosing, asynccontextmanager
from dataclasses import dataclass
from datetime import timedelta
from typing import Any

import pytest

from foretell.engine.agent.interface import Agent, AgentTools
from foretell.errors import AgentError, AgentRejected
from foretell.inventory.secrets import SecretResolver
from foretell.inventory.template import Templates
from foretell.inventory.template_child import render
from foretell.model.inputs.context import AgentRef, Checkout, Side, Version
from foretell.model.inputs.dispatch import DispatchContext
from foretell.model.plan import AgentId, InvocationId, JsonObject, PlanId, WorkspaceId
from foretell.model.results.result import Done, Pending, Unsupported, find_kind_problem
from foretell.model.rule_input import RESERVED_INPUT_KEYS
from foretell.system.clock import SystemClock
from foretell.system.isolation.sandbox import CopyingIsolation
from foretell.system.memory_cache import ContentCache
from foretell.system.settings import Settings, make_agent_settings
from foretell.system.toolchain import Toolchain

MAX_CALLS = 100
"""After this many calls of `plan`, a test stops waiting for the agent's result."""


class FakeRateLimiter:
    """A rate limit that never waits. For each key, it counts calls and records the last pause."""

    def __init__(self) -> None:
        self.calls: Counter[str] = Counter()
        self.pauses: dict[str, timedelta] = {}

    async def acquire(self, key: str, *, per_second: float, burst: int = 1) -> None:
        self.calls[key] += 1

    async def pause(self, key: str, delay: timedelta) -> None:
        self.pauses[key] = delay


class _LocalTemplates(Templates):
    """Render in this process: starting a child process for each test is slow."""

    async def _render_in_sandbox(
        self, templates: Sequence[tuple[str, str]], variables: Mapping[str, Any]
    ) -> list[Any]:
        request = {"templates": templates, "variables": variables}
        try:
            # Convert to JSON and back in both directions, as the real sandbox does.
            rendered = render(json.loads(json.dumps(request)))
            return list(json.loads(json.dumps(rendered)))
        except Exception as error:
            raise AgentRejected(f"template {error}") from error


@asynccontextmanager
async def agent_tools(
    settings: Settings | None = None,
    *,
    trusted: bool = False,
    environ: Mapping[str, str] | None = None,
) -> AsyncIterator[AgentTools]:
    """Yield the `AgentTools` for a test. Secret references read `environ`, not `os.environ`.

    With `trusted`, as in a local plan, agents may read every file and reach every host.
    """
    settings = settings or Settings(private_hosts=("127.0.0.1", "localhost"))
    async with _LocalTemplates(size=1) as templates:
        tools = AgentTools(
            clock=SystemClock(),
            secrets=SecretResolver(environ or {}, None if trusted else settings.secret_roots),
            templates=templates,
            cache=ContentCache(),
            isolation=CopyingIsolation(),
            toolchain=Toolchain(settings),
            rate_limiter=FakeRateLimiter(),
            secret_key=b"a key of this test installation, 40 bytes",
            settings=make_agent_settings(settings, trusted=trusted),
        )
        async with aclosing(tools):
            yield tools


def make_side(
    config: JsonObject,
    *,
    tag: str = "v1",
    variables: JsonObject | None = None,
    resource: JsonObject | None = None,
    checkout: Checkout | None = None,
    version_config: JsonObject | None = None,
) -> Side:
    """Return a current or proposed side for deployment `web` on the target production/eu-1."""
    defaults: dict[str, Any] = {"id": "r-1", "identifier": "eu-1", "name": "eu-1", "kind": ""}
    return Side(
        version=Version(tag, config=version_config or {}),
        agent_config=config,
        variables=variables or {},
        deployment={"id": "d-1", "slug": "web", "name": "Web", "metadata": {}},
        environment={"id": "e-1", "name": "production", "metadata": {}},
        resource={**defaults, "config": {}, "metadata": {}, **(resource or {})},
        checkout=checkout,
    )


def make_context(
    agent_type: str, *, current: Side | None, proposed: Side | None, plan: str = "p-1"
) -> DispatchContext:
    """Return the context of one invocation. Use a new `plan` id to bypass an agent's cache."""
    return DispatchContext(
        invocation_id=InvocationId("i-1"),
        plan_id=PlanId(plan),
        workspace_id=WorkspaceId("w-1"),
        agent=AgentRef(AgentId("a-1"), "agent", agent_type),
        current=current,
        proposed=proposed,
    )


@dataclass(frozen=True, slots=True)
class AgentCase:
    """The agent under test, and two contexts for it.

    Attributes:
        valid: A context that the agent can plan.
        invalid: A context whose config makes the agent raise AgentError.
        secrets: The values that the secret references in `valid` resolve to. They must not appear
            in any result, state or error.
    """

    agent: Agent
    valid: DispatchContext
    invalid: DispatchContext
    secrets: tuple[str, ...] = ()


async def plan_until_done(agent: Agent, context: DispatchContext) -> tuple[Done, list[Pending]]:
    """Call `plan` with no delays until it returns Done. Also return the Pending outcomes."""
    return await _resume_until_done(agent, context, state=None)


async def _resume_until_done(
    agent: Agent, context: DispatchContext, state: JsonObject | None
) -> tuple[Done, list[Pending]]:
    pending_outcomes: list[Pending] = []
    for _ in range(MAX_CALLS):
        match await agent.plan_masked(context, state):
            case Done() as done:
                return done, pending_outcomes
            case Pending() as pending:
                pending_outcomes.append(pending)
                state = pending.state
            case Unsupported(message=message):
                raise AssertionError(f"the agent doesn't support this context: {message}")
    raise AssertionError(f"the agent isn't done after {MAX_CALLS} calls")


def _get_results_and_message(done: Done) -> tuple[Any, ...]:
    return done.results, done.message


class AgentContract:
    """Tests that every `Agent` must pass. Subclass it and override `case`."""

    @pytest.fixture
    def case(self) -> AgentCase:
        """Return the agent under test and its contexts."""
        raise NotImplementedError("override the fixture `case`")

    async def test_the_agent_finishes_with_results(self, case: AgentCase) -> None:
        done, _ = await plan_until_done(case.agent, case.valid)
        assert done.results

    async def test_result_kinds_are_unique_not_empty_and_not_reserved(
        self, case: AgentCase
    ) -> None:
        done, _ = await plan_until_done(case.agent, case.valid)
        assert find_kind_problem(done.results, RESERVED_INPUT_KEYS) is None

    async def test_the_same_context_gives_the_same_result(self, case: AgentCase) -> None:
        first, _ = await plan_until_done(case.agent, case.valid)
        second, _ = await plan_until_done(case.agent, case.valid)
        assert _get_results_and_message(first) == _get_results_and_message(second)

    async def test_planning_can_resume_from_any_earlier_state(self, case: AgentCase) -> None:
        done, pending_outcomes = await plan_until_done(case.agent, case.valid)
        for pending in pending_outcomes:
            resumed, _ = await _resume_until_done(case.agent, case.valid, pending.state)
            assert _get_results_and_message(resumed) == _get_results_and_message(done)

    async def test_states_are_json_and_delays_are_not_negative(self, case: AgentCase) -> None:
        _, pending_outcomes = await plan_until_done(case.agent, case.valid)
        for pending in pending_outcomes:
            assert json.loads(json.dumps(dict(pending.state))) == dict(pending.state)
            assert pending.after >= timedelta(0)

    async def test_abandon_can_be_repeated(self, case: AgentCase) -> None:
        outcome = await case.agent.plan_masked(case.valid, None)
        state = outcome.state if isinstance(outcome, Pending) else None
        await case.agent.abandon(case.valid, state)
        await case.agent.abandon(case.valid, state)

    async def test_abandon_without_a_plan_does_nothing(self, case: AgentCase) -> None:
        await case.agent.abandon(case.valid, None)

    async def test_sweep_keeps_the_objects_of_running_invocations(self, case: AgentCase) -> None:
        context = case.valid
        await case.agent.plan_masked(context, None)
        leftovers = await case.agent.sweep(
            context.side.agent_config, timedelta(0), frozenset({context.invocation_id})
        )
        assert leftovers.removed == 0
        await plan_until_done(case.agent, context)

    async def test_a_refused_config_raises_an_agent_error(self, case: AgentCase) -> None:
        with pytest.raises(AgentError) as raised:
            await plan_until_done(case.agent, case.invalid)
        assert raised.value.message.strip()
        assert raised.value.reason

    async def test_results_states_and_errors_contain_no_secret(self, case: AgentCase) -> None:
        done, pending_outcomes = await plan_until_done(case.agent, case.valid)
        states = [dict(pending.state) for pending in pending_outcomes]
        output = f"{done!r}{pending_outcomes!r}{states!r}"

        with pytest.raises(AgentError) as raised:
            await plan_until_done(case.agent, case.invalid)
        output += f"{raised.value.message}{raised.value!r}"

        for secret in case.secrets:
            assert secret not in output
