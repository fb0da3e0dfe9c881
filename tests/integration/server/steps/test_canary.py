"""A secret of an agent is in no row, document, comment or log of its plan."""

import asyncio

import pytest

from foretell.inventory.secrets import SecretResolver
from foretell.model.inputs.dispatch import DispatchContext
from foretell.model.invocation import Status
from foretell.model.plan import JsonObject
from foretell.model.results.result import Outcome, Pending
from foretell.model.status.commit_report import CommitReport
from foretell.report.document.encoding import encode_report
from foretell.report.html.files import render_plan_file
from foretell.report.markdown.comment import format_comment
from foretell.server.store.queue.driver import PostgresQueue
from foretell.server.worker.queue import Queue
from foretell.testing.scripted import ScriptedAgent
from tests.integration.server.steps.crashing_worker import ReportSignal
from tests.support.engine.fakes import FakeAgents
from tests.support.engine.harness import MINUTE, EngineHarness, make_policy
from tests.support.waiting import TIMEOUT

CANARY = "canary-5f0c9d"
SECRETS = SecretResolver({"TOKEN": CANARY}, None)


class LeakingAgent(ScriptedAgent):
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


def install_leaking_agent(harness: EngineHarness) -> EngineHarness:
    harness.agents = FakeAgents(LeakingAgent(Pending({"run": 1}, MINUTE)))
    harness.specs = [
        type(harness.specs[0])(
            harness.specs[0].id, "agent", "scripted", {"token": {"env": "TOKEN"}, "url": "u"}
        )
    ]
    harness.policies = [make_policy("rule")]
    return harness


@pytest.mark.slow
async def test_a_secret_in_an_agents_error_is_never_stored(
    harness: EngineHarness, capfd: pytest.CaptureFixture[str]
) -> None:
    await install_leaking_agent(harness).save_inventory()
    plan, report = await harness.run_plan()
    await harness.tasks.sweep()
    state = await harness.get_invocation(plan)
    assert (state.status, state.reason) == (Status.ERRORED, "internal")
    assert "RuntimeError" in state.message
    stored = harness.dump()
    assert '"env": "TOKEN"' in stored or '"env":"TOKEN"' in stored.replace("\\", "")
    outputs = [
        stored,
        encode_report(report).decode(),
        format_comment(report),
        render_plan_file(CommitReport.from_plan(report)),
    ]
    assert CANARY not in "".join([*outputs, *capfd.readouterr()])


@pytest.mark.slow
async def test_the_worker_logs_no_secret(
    harness: EngineHarness, capfd: pytest.CaptureFixture[str]
) -> None:
    await install_leaking_agent(harness).save_inventory()
    agent = harness.agents.find("scripted")
    assert isinstance(agent, LeakingAgent)
    agent.script[:] = [Pending({"run": 1}, 0 * MINUTE)]
    plan = await harness.submit()
    reports = ReportSignal()
    queue = Queue(PostgresQueue(harness.dsn), reports.watch(harness))
    running = asyncio.create_task(queue.run())
    async with asyncio.timeout(TIMEOUT):
        await reports.all_reported.wait()
        await queue.stop()
        await running
    assert "RuntimeError" in (await harness.get_invocation(plan)).message
    assert CANARY not in "".join([harness.dump(), *capfd.readouterr()])
