"""What is secret on one target is masked on all targets of the plan."""

import asyncio
from collections.abc import Sequence
from dataclasses import replace

import pytest

from foretell.domain.context import DispatchContext
from foretell.domain.errors import AgentRejected
from foretell.domain.plan import JsonObject, Plan, PlanStatus
from foretell.domain.result import Done, Kind, Outcome
from foretell.domain.verdict import Denial, Rule, Verdict, VerdictStatus
from foretell.formats.document import encode_report
from foretell.formats.markdown import format_comment
from foretell.ports import Step
from foretell.testing.scripted import ScriptedAgent
from tests.fakes import FakeAgents, RecordingReporter, ScriptedValidator
from tests.integration.engine.engine_world import World, a_policy, some_resources
from tests.unit.formats.manifests import config_map, secret
from tests.unit.formats.test_secrets_across_targets import make_manifest_result

PASSWORD = "blue-horse-9"


async def answer(context: DispatchContext, state: JsonObject | None) -> Outcome:
    """Only r00 has the password in a Secret."""
    match context.side.resource["name"]:
        case "r00":
            return Done((make_manifest_result([], [secret("db", stringData={"a": PASSWORD})]),))
        case "r01":
            copy = make_manifest_result([], [config_map("web", run=f"start {PASSWORD}")])
            return Done((copy, replace(copy, kind=Kind("other"))), f"note {PASSWORD}")
        case _:
            raise AgentRejected(f"cannot use {PASSWORD}")


class QuotingRules(ScriptedValidator):
    """Denies with its input in upper case, which no search for the password would find."""

    async def evaluate(self, rules: Sequence[Rule], document: JsonObject) -> Sequence[Verdict]:
        denials = (Denial(str(document["manifest"]["proposed"]).upper()),)
        return [Verdict(r.policy, r.name, VerdictStatus.DENIED, denials=denials) for r in rules]


@pytest.fixture
async def plan(world: World) -> Plan:
    world.resources, world.policies = some_resources(3), [a_policy("quote")]
    world.agents, world.validator = FakeAgents(ScriptedAgent(answer)), QuotingRules()
    await world.write()
    return await world.fanned_out()


async def dump_database(world: World) -> str:
    tables = await world.rows("SELECT tablename FROM pg_tables WHERE schemaname = current_schema")
    return str([await world.rows(f"SELECT * FROM {table}") for (table,) in tables]).lower()


def assert_masked(document: bytes) -> None:
    assert PASSWORD not in document.decode().lower()
    for text in ("start", "note", "cannot use"):
        assert f"{text} (sensitive value 1)" in document.decode()
    assert b"START (SENSITIVE VALUE 1)" in document


@pytest.mark.parametrize("order", [1, -1], ids=["secret first", "secret last"])
async def test_no_report_and_no_row_has_the_secret(world: World, plan: Plan, order: int) -> None:
    reporter = RecordingReporter()
    world.reporters = [reporter]
    for invocation in (await world.invocations(plan))[::order]:
        await world.tasks.invoke(invocation.id)
        await world.tasks.validate(invocation.id)
        await world.tasks.report(plan.id)
    await world.drain()
    *progress, final = (report for _, report in reporter.calls)
    assert PASSWORD not in repr(progress).lower()
    assert "ConfigMap/web" in format_comment(progress[-1])
    assert final.status is PlanStatus.COMPLETED
    assert_masked(encode_report(final))
    assert PASSWORD not in await dump_database(world)
    assert await world.rows("SELECT * FROM secret_fingerprint") == []


async def test_only_fingerprints_are_stored_and_they_differ_by_plan(
    world: World, plan: Plan
) -> None:
    for each_plan in (plan, await world.fanned_out()):
        await world.tasks.invoke((await world.invocations(each_plan))[0].id)
    assert PASSWORD not in await dump_database(world)
    assert len(await world.rows("SELECT DISTINCT fingerprints FROM secret_fingerprint")) == 2


async def test_parallel_jobs_wait_for_the_new_verdicts(world: World, plan: Plan) -> None:
    await world.run(Step.INVOKE)
    await world.run(Step.VALIDATE)
    await asyncio.gather(*(world.tasks.settle(plan.id) for _ in range(3)))
    assert (await world.plan(plan.id)).status is PlanStatus.COMPUTING
    assert await world.run(Step.VALIDATE) == 1
    await world.drain()
    assert_masked(encode_report(await world.report(plan)))


async def test_a_stopped_plan_is_masked_too(world: World, plan: Plan) -> None:
    for invocation in (await world.invocations(plan))[:2]:
        await world.tasks.invoke(invocation.id)
    await world.cancel(plan)
    await world.drain()
    assert PASSWORD not in await dump_database(world)


async def test_a_plan_in_memory_is_masked_before_rules_read_it(world: World, plan: Plan) -> None:
    async with world.store.begin() as tx:
        basis = await tx.get_basis(plan)
    assert_masked(encode_report(await world.plan_in_memory(basis)))
