"""Step 3: call an agent until it finishes or times out."""

import asyncio
from datetime import timedelta
from typing import Any, cast

import pytest

from foretell.errors import AgentRejected, AgentUnavailable
from foretell.model.inputs.dispatch import DispatchContext
from foretell.model.invocation import Status
from foretell.model.plan import CommitRef, JsonObject, Plan, PlanRequest, PlanStatus
from foretell.model.results.result import Done, Outcome, Pending, Unsupported
from foretell.model.rule_input import RESERVED_INPUT_KEYS
from foretell.server.store.queue import Step
from foretell.testing.scripted import CHANGED, UNCHANGED, ScriptedAgent, ScriptEntry, make_result
from tests.support.engine.fakes import FakeAgents
from tests.support.engine.harness import MINUTE, SECOND, EngineHarness, make_resources, with_agents

pytestmark = pytest.mark.slow


CANARY = "canary-7f3a"


def install_agent(harness: EngineHarness, *script: ScriptEntry, **options: Any) -> ScriptedAgent:
    agent = ScriptedAgent(*script, **options)
    harness.agents = FakeAgents(agent)
    return agent


async def test_a_pending_outcome_is_saved_with_the_next_job(harness: EngineHarness) -> None:
    state = {"run": "r-1", "n": [1, 2.5, None]}
    agent = install_agent(harness, Pending(state, 7 * SECOND, "queued behind two"), CHANGED)
    await harness.save_inventory()
    plan = await harness.fan_out()
    await harness.run_jobs(Step.INVOKE)
    (job,) = await harness.list_jobs()
    assert (job.step, job.after_seconds) == (Step.INVOKE, 7)
    assert (await harness.get_invocation(plan)).message == "queued behind two"
    await harness.drain()
    assert [previous_state for _, previous_state in agent.plan_calls] == [None, state]
    assert (await harness.get_plan(plan.id)).status is PlanStatus.COMPLETED


async def test_all_kinds_of_an_outcome_are_saved_together(harness: EngineHarness) -> None:
    outcome = Done(
        (
            make_result("manifest"),
            make_result("values", has_changes=False),
            make_result("cr", text="ü\x00"),
        ),
        notes=("rendered",),
    )
    install_agent(harness, outcome)
    await harness.save_inventory()
    plan, report = await harness.run_plan()
    state = await harness.get_invocation(plan)
    assert [(result.kind, result.has_changes) for result in state.results] == [
        ("manifest", True),
        ("values", False),
        ("cr", True),
    ]
    assert (state.status, state.message) == (Status.COMPLETED, "rendered")
    assert report.targets[0].has_changes is True
    async with harness.store.begin() as tx:
        stored = await tx.get_result(plan.id, state.results[2].id)
    assert stored == (Status.COMPLETED, outcome.results[2])


@pytest.mark.parametrize(
    ("results", "message"),
    [
        ((), "no result"),
        ((make_result(""),), "without a kind"),
        ((make_result(sorted(RESERVED_INPUT_KEYS)[0]),), "reserved name"),
        ((make_result("plan"), make_result("plan")), "two results of the kind 'plan'"),
    ],
)
async def test_missing_reserved_and_duplicate_kinds_are_errors(
    harness: EngineHarness, results: Any, message: str
) -> None:
    install_agent(harness, Done(results))
    await harness.save_inventory()
    plan, _ = await harness.run_plan()
    state = await harness.get_invocation(plan)
    assert (state.status, state.reason) == (Status.ERRORED, "rejected")
    assert message in state.message
    assert state.results == ()


async def test_the_delay_grows_while_an_agent_is_unavailable(harness: EngineHarness) -> None:
    agent = install_agent(harness, *[AgentUnavailable("502 from the gateway")] * 9, CHANGED)
    await harness.save_inventory()
    plan = await harness.fan_out()
    delays = []
    for _ in range(9):
        await harness.run_jobs(Step.INVOKE)
        (job,) = await harness.list_jobs()
        delays.append(job.after_seconds)
    assert delays == [1, 2, 4, 8, 16, 32, 60, 60, 60]
    assert (await harness.get_invocation(plan)).message == "502 from the gateway"
    await harness.drain()
    assert (await harness.get_invocation(plan)).status is Status.COMPLETED
    assert len(agent.plan_calls) == 10


async def test_only_consecutive_errors_make_the_delay_grow(harness: EngineHarness) -> None:
    error = AgentUnavailable("502 from the gateway")
    script: list[ScriptEntry] = [error, *[Pending({}, 5 * SECOND)] * 7, error, error]
    install_agent(harness, *script)
    await harness.save_inventory()
    await harness.fan_out()

    delays = []
    for _ in script:
        await harness.run_jobs(Step.INVOKE)
        delays += [job.after_seconds for job in await harness.list_jobs()]

    assert delays == [1, *[5] * 7, 1, 2]


async def test_a_requested_retry_delay_is_used(harness: EngineHarness) -> None:
    install_agent(harness, AgentUnavailable("429", retry_after=17 * SECOND), CHANGED)
    await harness.save_inventory()
    await harness.fan_out()
    await harness.run_jobs(Step.INVOKE)
    (job,) = await harness.list_jobs()
    assert job.after_seconds == 17


async def test_an_unavailable_agent_times_out_with_its_last_error(
    harness: EngineHarness,
) -> None:
    agent = install_agent(harness, AgentUnavailable("502 from the gateway"), timeout=5 * MINUTE)
    await harness.save_inventory()
    started_at = harness.clock.now()
    plan, report = await harness.run_plan()
    state = await harness.get_invocation(plan)
    assert (state.status, state.reason) == (Status.ERRORED, "timeout")
    assert "502 from the gateway" in state.message
    assert "300 s" in state.message
    assert harness.clock.now() - started_at == 5 * MINUTE
    assert len(agent.abandon_calls) == 1
    assert plan.status is PlanStatus.COMPLETED
    assert report.summary is not None
    assert report.summary.errored == 1


@pytest.mark.parametrize(
    "entry",
    [
        Pending({}, timedelta(days=1)),
        AgentUnavailable("maintenance", retry_after=timedelta(days=1)),
    ],
)
async def test_the_next_attempt_is_never_after_the_deadline(
    harness: EngineHarness, entry: ScriptEntry
) -> None:
    install_agent(harness, entry, timeout=5 * MINUTE)
    await harness.save_inventory()
    started_at = harness.clock.now()
    plan, _ = await harness.run_plan()
    assert (await harness.get_invocation(plan)).reason == "timeout"
    assert harness.clock.now() - started_at == 5 * MINUTE


async def test_the_timeout_starts_with_the_first_attempt(harness: EngineHarness) -> None:
    agent = install_agent(harness, Pending({}, MINUTE), timeout=3 * MINUTE)
    await harness.save_inventory()
    await harness.fan_out()
    harness.clock.advance(10 * MINUTE)
    await harness.drain()
    assert len(agent.plan_calls) == 3


async def test_the_deadline_of_the_plan_ends_its_invocations(harness: EngineHarness) -> None:
    install_agent(harness, Pending({"run": 1}, MINUTE), timeout=timedelta(days=1))
    await harness.save_inventory()
    started_at = harness.clock.now()
    plan, _ = await harness.run_plan()
    state = await harness.get_invocation(plan)
    assert state.reason == "timeout"
    assert state.message.startswith("timed out at the plan's deadline (")
    assert harness.clock.now() - started_at == harness.limits.deadline


async def test_an_agent_that_hangs_is_interrupted_and_abandoned(harness: EngineHarness) -> None:
    async def hang(context: DispatchContext, state: JsonObject | None) -> Outcome:
        await asyncio.Event().wait()
        raise AssertionError

    agent = install_agent(harness, hang, timeout=timedelta(milliseconds=50))
    await harness.save_inventory()
    plan, _ = await harness.run_plan()
    assert (await harness.get_invocation(plan)).reason == "timeout"
    assert len(agent.abandon_calls) == 1


async def test_a_rejected_invocation_is_not_tried_again(harness: EngineHarness) -> None:
    agent = install_agent(harness, AgentRejected("no such chart", reason="conflict"))
    await harness.save_inventory()
    plan, _ = await harness.run_plan()
    state = await harness.get_invocation(plan)
    assert (state.status, state.reason, state.message) == (
        Status.ERRORED,
        "conflict",
        "no such chart",
    )
    assert len(agent.plan_calls) == 1


@pytest.mark.parametrize(
    "bug", [ValueError(CANARY), TimeoutError(CANARY), KeyError(CANARY), RecursionError(CANARY)]
)
async def test_an_unexpected_error_of_an_agent_is_reported_by_its_type_only(
    harness: EngineHarness, bug: Exception
) -> None:
    harness.resources = make_resources(2)

    async def fail_first_target(context: DispatchContext, state: JsonObject | None) -> Outcome:
        if context.side.resource["identifier"] == "r00":
            raise bug
        return CHANGED

    install_agent(harness, fail_first_target)
    await harness.save_inventory()
    plan, _ = await harness.run_plan()
    broken, healthy = await harness.list_invocations(plan)
    assert (broken.status, broken.reason) == (Status.ERRORED, "internal")
    assert type(bug).__name__ in broken.message
    assert CANARY not in broken.message
    assert healthy.status is Status.COMPLETED


async def test_an_outcome_of_a_wrong_type_is_an_error(harness: EngineHarness) -> None:
    async def return_none(context: DispatchContext, state: JsonObject | None) -> Outcome:
        return cast(Outcome, None)

    install_agent(harness, return_none)
    await harness.save_inventory()
    plan, _ = await harness.run_plan()
    state = await harness.get_invocation(plan)
    assert (state.status, state.reason) == (Status.ERRORED, "internal")


async def test_an_agent_that_is_not_installed_is_unsupported(
    harness: EngineHarness,
) -> None:
    harness.agents = FakeAgents(ScriptedAgent(type="other"))
    await harness.save_inventory()
    plan, _ = await harness.run_plan()
    state = await harness.get_invocation(plan)
    assert state.status is Status.UNSUPPORTED
    assert "'scripted'" in state.message
    assert "Installed: other" in state.message


async def test_an_unsupported_target_has_the_agents_reason(harness: EngineHarness) -> None:
    install_agent(harness, Unsupported("this source can't be planned"))
    await harness.save_inventory()
    plan, _ = await harness.run_plan()
    state = await harness.get_invocation(plan)
    assert (state.status, state.message) == (Status.UNSUPPORTED, "this source can't be planned")


async def test_a_failing_agent_does_not_stop_the_other_one(harness: EngineHarness) -> None:
    broken = ScriptedAgent(AgentRejected("no"), type="a-broken")
    harness = with_agents(harness, broken, ScriptedAgent(UNCHANGED, type="b-fine"))
    await harness.save_inventory()
    plan, report = await harness.run_plan()
    assert [invocation.status for invocation in await harness.list_invocations(plan)] == [
        Status.ERRORED,
        Status.COMPLETED,
    ]
    (row,) = report.targets
    assert (row.status, row.has_changes, row.message) == (Status.ERRORED, None, "no")


GITHUB_REQUEST = PlanRequest("v2", github=CommitRef("acme", "shop", "abc", 7))


async def stop_plan(harness: EngineHarness, reason: str, plan: Plan) -> None:
    if reason == "cancelled":
        await harness.cancel(plan)
    else:
        await harness.submit(GITHUB_REQUEST)


@pytest.mark.parametrize("reason", ["cancelled", "superseded"])
async def test_stopping_a_plan_abandons_its_pending_invocations(
    harness: EngineHarness, reason: str
) -> None:
    agent = install_agent(harness, Pending({"run": 1}, 30 * MINUTE))
    await harness.save_inventory()
    plan = await harness.fan_out(GITHUB_REQUEST)
    await harness.run_jobs(Step.INVOKE)
    await stop_plan(harness, reason, plan)
    is_due = "SELECT execute_after <= now() FROM pgqueuer WHERE entrypoint = 'invoke'"
    assert await harness.query(is_due) == [(True,)]
    await harness.run_jobs(Step.INVOKE)
    assert len(agent.plan_calls) == 1
    assert [state for _, state in agent.abandon_calls] == [{"run": 1}]
    state = await harness.get_invocation(plan)
    assert (state.status, state.reason) == (Status.ERRORED, reason)
    await harness.tasks.settle(plan.id)
    stopped = await harness.get_plan(plan.id)
    assert (stopped.status, stopped.reason) == (PlanStatus.FAILED, reason)


@pytest.mark.parametrize("reason", ["cancelled", "superseded"])
async def test_stopping_a_plan_abandons_its_running_invocations(
    harness: EngineHarness, reason: str
) -> None:
    started, may_finish = asyncio.Event(), asyncio.Event()

    async def plan_slowly(context: DispatchContext, state: JsonObject | None) -> Outcome:
        started.set()
        await may_finish.wait()
        return Pending({"run": 2}, MINUTE)

    agent = install_agent(harness, plan_slowly)
    await harness.save_inventory()
    plan = await harness.fan_out(GITHUB_REQUEST)
    (job,) = await harness.take_jobs(Step.INVOKE)
    invoke_task = asyncio.create_task(harness.tasks.invoke(job.id))
    await started.wait()
    await stop_plan(harness, reason, plan)
    may_finish.set()
    await invoke_task
    await harness.run_jobs(Step.INVOKE)
    assert [state for _, state in agent.abandon_calls] == [{"run": 2}]
    assert (await harness.get_invocation(plan)).reason == reason
    assert (await harness.get_plan(plan.id)).status is PlanStatus.FAILED


async def test_a_late_outcome_does_not_overwrite_a_settled_invocation(
    harness: EngineHarness,
) -> None:
    """A job can run twice if its worker was considered dead. The first outcome is kept."""
    started, may_finish = asyncio.Event(), asyncio.Event()

    async def plan_slowly(context: DispatchContext, state: JsonObject | None) -> Outcome:
        started.set()
        await may_finish.wait()
        return Pending({"late": True}, MINUTE)

    agent = install_agent(harness, plan_slowly)
    await harness.save_inventory()
    plan = await harness.fan_out()
    (job,) = await harness.take_jobs(Step.INVOKE)
    late_task = asyncio.create_task(harness.tasks.invoke(job.id))
    await started.wait()
    agent.script[:] = [CHANGED]
    await harness.tasks.invoke(job.id)
    before = await harness.get_invocation(plan)
    may_finish.set()
    await late_task
    assert await harness.get_invocation(plan) == before
    assert before.status is Status.COMPLETED
    assert len(agent.abandon_calls) == 1


@pytest.mark.parametrize("fault", [AgentUnavailable("away"), ValueError("bug")])
async def test_an_error_in_abandon_does_not_keep_the_invocation_open(
    harness: EngineHarness, fault: Exception
) -> None:
    agent = install_agent(harness, Pending({}, MINUTE), timeout=3 * MINUTE)
    agent.abandon_error = fault
    await harness.save_inventory()
    plan, _ = await harness.run_plan()
    assert (await harness.get_invocation(plan)).reason == "timeout"
    assert plan.status is PlanStatus.COMPLETED


async def test_without_rules_an_outcome_settles_the_invocation(harness: EngineHarness) -> None:
    await harness.save_inventory()
    plan = await harness.fan_out()
    await harness.run_jobs(Step.INVOKE)
    assert [(job.step, job.id) for job in await harness.list_jobs()] == [(Step.SETTLE, plan.id)]
    assert (await harness.get_invocation(plan)).status is Status.COMPLETED
