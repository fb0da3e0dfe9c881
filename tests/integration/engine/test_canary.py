"""A secret of an agent is in no row, document, comment or log of its plan."""

import asyncio

import pytest

from foretell.domain.context import DispatchContext
from foretell.domain.plan import JsonObject
from foretell.domain.result import Outcome, Pending, Status
from foretell.formats.document import encode_report
from foretell.formats.markdown.comment import format_comment
from foretell.inventory.secrets import SecretResolver
from foretell.store.queue.driver import QueueDatabase
from foretell.testing.scripted import ScriptedAgent
from foretell.web.files import render_plan_file
from foretell.worker.queue import Queue
from tests.fakes import FakeAgents
from tests.integration.engine.engine_world import MINUTE, World, a_policy

CANARY = "canary-5f0c9d"
SECRETS = SecretResolver({"TOKEN": CANARY}, None)


class Leaking(ScriptedAgent):
    """An agent that resolves its config, and then fails in many ways with the secret."""

    async def plan(self, context: DispatchContext, state: JsonObject | None) -> Outcome:
        config = SECRETS.resolve(context.side.agent_config).value
        assert config["token"] == CANARY
        self.abandon_error = ValueError(config)
        self.sweep_error = ValueError(config)
        outcome = await super().plan(context, state)
        if isinstance(outcome, Pending) and state is None:
            return outcome
        try:
            raise KeyError(config["token"])
        except KeyError as error:
            raise RuntimeError(f"cannot log in with {config}") from error


def leaking_world(world: World) -> World:
    world.agents = FakeAgents(Leaking(Pending({"run": 1}, MINUTE)))
    world.specs = [
        type(world.specs[0])(
            world.specs[0].id, "agent", "scripted", {"token": {"env": "TOKEN"}, "url": "u"}
        )
    ]
    world.policies = [a_policy("rule")]
    return world


async def test_a_secret_in_an_agents_error_is_never_stored(
    world: World, capfd: pytest.CaptureFixture[str]
) -> None:
    await leaking_world(world).write()
    plan, report = await world.completed()
    await world.tasks.sweep()
    state = await world.the_invocation(plan)
    assert (state.status, state.reason) == (Status.ERRORED, "internal")
    stored = world.dump()
    assert '"env": "TOKEN"' in stored or '"env":"TOKEN"' in stored.replace("\\", "")
    outputs = [
        stored,
        encode_report(report).decode(),
        format_comment(report),
        render_plan_file([report]),
    ]
    assert CANARY not in "".join([*outputs, *capfd.readouterr()])


async def test_the_worker_logs_no_secret(world: World, capfd: pytest.CaptureFixture[str]) -> None:
    await leaking_world(world).write()
    agent = world.agents.find("scripted")
    assert isinstance(agent, Leaking)
    agent.script[:] = [Pending({"run": 1}, 0 * MINUTE)]
    plan = await world.submit()
    is_canceled = asyncio.Event()

    class Telling:
        async def report(self, *_: object) -> None:
            is_canceled.set()

    world.reporters = [Telling()]
    queue = Queue(QueueDatabase(world.dsn), world.tasks.get_handlers())
    running = asyncio.create_task(queue.run())
    async with asyncio.timeout(20):
        await is_canceled.wait()
        await queue.stop()
        await running
    assert (await world.the_invocation(plan)).reason == "internal"
    assert CANARY not in "".join([world.dump(), *capfd.readouterr()])
