"""A running plan shows what each target is waiting for."""

from collections.abc import AsyncIterator
from datetime import timedelta

import pytest

from foretell.errors import AgentUnavailable
from foretell.model.inputs.dispatch import DispatchContext
from foretell.model.plan import JsonObject
from foretell.model.results.result import Outcome, Pending
from foretell.system.target_secrets import add_target_secrets
from foretell.testing.scripted import CHANGED
from tests.support.kubernetes.gitops import CANARY
from tests.support.server.stepped_server import SteppedServer, open_stepped_server


@pytest.fixture
async def server(database: str, monkeypatch) -> AsyncIterator[SteppedServer]:
    monkeypatch.setattr("foretell.server.plans.waits.SAMPLE_SECONDS", 3600)
    async with open_stepped_server(database, checks_limit=20) as server:
        yield server


async def fail_with_secret(context: DispatchContext, state: JsonObject | None) -> Outcome:
    add_target_secrets([CANARY])
    raise AgentUnavailable(f"no answer for {CANARY}")


@pytest.mark.slow
async def test_each_stage_has_its_cause_and_start(server: SteppedServer) -> None:
    polling = Pending({}, timedelta(seconds=1), "run-1 is queued")
    server.agent.script = [fail_with_secret, polling, polling, CHANGED]
    request = {"tag": "v2", "environmentSelector": 'environment.name == "lab"'}
    plan = await server.call("POST", "deployments/web/plan", request)

    waits = []
    while plan["status"] == "computing":
        waits += plan["waiting"]
        await server.run_job()
        plan = await server.call("GET", f"deployments/web/plan/{plan['id']}")

    assert [(wait["target"], wait["kind"], wait["message"]) for wait in waits] == [
        (None, "queue", ""),
        ("lab/r00", "queue", ""),
        ("lab/r00", "retry", "no answer for ***"),
        ("lab/r00", "remote-run", "run-1 is queued"),
        ("lab/r00", "remote-run", "run-1 is queued"),
        (None, "queue", ""),
    ]
    assert waits[2]["since"] < waits[3]["since"] == waits[4]["since"]
    assert "waiting" not in plan


async def test_a_fast_target_writes_nothing(server: SteppedServer) -> None:
    await server.call("POST", "deployments/web/plan", {"tag": "v2"})
    await server.drain()

    assert not await server.engine.query("SELECT subject FROM plan_wait")
