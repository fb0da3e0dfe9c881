"""What is secret on one target is masked on all targets of the plan."""

import asyncio
from collections.abc import Sequence
from dataclasses import replace
from importlib.resources import files

import psycopg
import pytest

from foretell.domain.context import DispatchContext
from foretell.domain.errors import AgentRejected
from foretell.domain.plan import JsonObject, Plan, PlanStatus
from foretell.domain.result import Done, Kind, Outcome, Status
from foretell.domain.verdict import Denial, Rule, Verdict, VerdictStatus
from foretell.formats.document import encode_report
from foretell.formats.markdown.check import make_target_check
from foretell.formats.markdown.comment import format_comment
from foretell.ports import Step
from foretell.testing.scripted import ScriptedAgent
from tests.database_dump import dump_database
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
        self.documents.append(document)
        denials = (Denial(str(document["manifest"]["proposed"]).upper()),)
        return [Verdict(r.policy, r.name, VerdictStatus.DENIED, denials=denials) for r in rules]


@pytest.fixture
async def plan(world: World) -> Plan:
    world.resources, world.policies = some_resources(3), [a_policy("quote")]
    world.agents, world.validator = FakeAgents(ScriptedAgent(answer)), QuotingRules()
    await world.write()
    return await world.fanned_out()


def list_rule_inputs(world: World) -> Sequence[JsonObject]:
    assert isinstance(world.validator, QuotingRules)
    return world.validator.documents


def assert_masked(document: bytes) -> None:
    assert PASSWORD not in document.decode().lower()
    for text in ("start", "note", "cannot use"):
        assert f"{text} (sensitive value 1)" in document.decode()
    assert b"START (SENSITIVE VALUE 1)" in document


@pytest.mark.parametrize("order", [1, -1], ids=["secret first", "secret last"])
async def test_no_report_row_or_rule_input_has_the_secret(
    world: World, plan: Plan, order: int
) -> None:
    reporter = RecordingReporter()
    world.reporters = [reporter]
    for invocation in (await world.invocations(plan))[::order]:
        await world.tasks.invoke(invocation.id)
        assert PASSWORD not in dump_database(world.dsn, None)
        await world.tasks.validate(invocation.id)
        await world.tasks.report(plan.id)
    await world.drain()
    *progress, final = (report for _, report in reporter.calls)
    assert PASSWORD not in repr(progress).lower()
    assert "ConfigMap/web" in format_comment(progress[-1])
    assert final.status is PlanStatus.COMPLETED
    assert_masked(encode_report(final))
    assert PASSWORD not in world.dump().lower()
    assert len(list_rule_inputs(world)) == 2
    assert PASSWORD not in str(list_rule_inputs(world))


async def test_only_fingerprints_are_stored_and_they_differ_by_plan(
    world: World, plan: Plan
) -> None:
    for each_plan in (plan, await world.fanned_out()):
        await world.tasks.invoke((await world.invocations(each_plan))[0].id)
    assert PASSWORD not in world.dump().lower()
    assert len(await world.rows("SELECT DISTINCT fingerprints FROM secret_fingerprint")) == 2


async def test_parallel_jobs_wait_for_the_verdicts(world: World, plan: Plan) -> None:
    await world.run(Step.INVOKE)
    await asyncio.gather(*(world.tasks.settle(plan.id) for _ in range(3)))
    assert (await world.plan(plan.id)).status is PlanStatus.COMPUTING
    assert await world.run(Step.VALIDATE) == 2
    await world.drain()
    assert_masked(encode_report(await world.report(plan)))


async def test_a_stopped_plan_is_masked_and_skips_the_rules(world: World, plan: Plan) -> None:
    for invocation in (await world.invocations(plan))[:2]:
        await world.tasks.invoke(invocation.id)
    await world.cancel(plan)
    await world.run(Step.INVOKE)
    await world.take()  # the sweep recovers the lost job
    await world.tasks.sweep()
    await world.drain()
    assert {(row.status, row.reason) for row in await world.targets(plan)} == {
        (Status.ERRORED, "cancelled")
    }
    assert list_rule_inputs(world) == []
    assert await world.rows("SELECT FROM secret_fingerprint") == []
    assert PASSWORD not in world.dump().lower()


async def test_a_plan_in_memory_is_masked_before_rules_read_it(world: World, plan: Plan) -> None:
    async with world.store.begin() as tx:
        inputs = await tx.get_plan_inputs(plan)
    assert_masked(encode_report(await world.plan_in_memory(inputs)))


async def test_rules_wait_for_a_hanging_target_until_the_deadline(world: World, plan: Plan) -> None:
    for invocation in (await world.invocations(plan))[:2]:
        await world.tasks.invoke(invocation.id)
    await world.run(Step.SETTLE)
    await world.take()
    await world.tasks.sweep()
    assert await world.steps() == [Step.INVOKE]
    report = await world.report(plan)
    check = make_target_check(report, report.targets[0])
    assert (check.title, check.conclusion) == ("1 added, rules pending", None)

    world.clock.advance(world.limits.deadline)
    await world.drain()
    rows = await world.targets(plan)
    assert [(row.reason, len(row.verdicts)) for row in rows] == [("", 1), ("", 1), ("timeout", 0)]


class FlakyAgent(ScriptedAgent):
    """Fails on the targets that have no entry in `objects`, and records its calls."""

    def __init__(self, **objects: tuple[list[JsonObject], list[JsonObject]]) -> None:
        super().__init__()
        self.objects = objects
        self.planned: list[str] = []
        self.references: frozenset[str] = frozenset()

    async def plan(self, context: DispatchContext, state: JsonObject | None) -> Outcome:
        name = context.side.resource["name"]
        self.planned.append(name)
        if name not in self.objects:
            raise AgentRejected("out of order")
        return Done((make_manifest_result(*self.objects[name]),))

    async def list_secrets(self, context: DispatchContext) -> frozenset[str]:
        return self.references


async def test_an_errored_target_contributes_its_references(world: World, plan: Plan) -> None:
    agent = FlakyAgent(r00=([], [config_map("web", run=f"restart {PASSWORD}")]))
    agent.references, world.agents = frozenset({PASSWORD, "restart"}), FakeAgents(agent)
    await world.drain()
    async with world.store.begin() as tx:
        inputs = await tx.get_plan_inputs(plan)
    for report in (await world.report(plan), await world.plan_in_memory(inputs)):
        assert "restart (sensitive value 1)" in str(report.targets[0].diff)


async def test_a_chain_of_retries_inherits_the_secrets(world: World, plan: Plan) -> None:
    rotated = "green-zebra-7"
    agent = FlakyAgent(
        r00=([], [secret("db", stringData={"a": PASSWORD})]),
        r01=([config_map("web", run=PASSWORD)], [config_map("web", run=rotated)]),
    )
    world.agents = FakeAgents(agent)
    await world.drain()
    agent.planned.clear()
    first_retry, _ = await world.completed(replace(plan.request, retry_of=plan.id))
    await world.rows(f"DELETE FROM deployment_plan WHERE id = '{plan.id}' RETURNING id")
    objects = [secret("db", stringData={"a": rotated}), config_map("web", run=PASSWORD)]
    agent.objects["r02"] = ([], [*objects])
    last_retry, report = await world.completed(replace(plan.request, retry_of=first_retry.id))

    assert agent.planned == ["r02", "r02"]
    assert PASSWORD not in f"{world.dump()} {list_rule_inputs(world)}"
    assert rotated not in f"{report} {list_rule_inputs(world)[-3:]}"
    assert "-  run: (sensitive value 1)\n+  run: (sensitive value 2)" in str(report.targets[1].diff)
    async with world.store.begin() as tx:
        assert await tx.list_secret_hashes(last_retry.id) == {}


async def test_a_new_installation_key_deletes_the_plans(world: World, plan: Plan) -> None:
    async with world.store.begin() as tx:
        await tx.replace_installation_key_id(await tx.get_or_set_installation_key_id("old"))
        assert await tx.get_plan(plan.id)
        await tx.replace_installation_key_id("new")
        assert await tx.get_plan(plan.id) is None


async def test_without_policies_a_reused_result_completes_at_once(world: World) -> None:
    world.resources, world.agents = some_resources(2), FakeAgents(FlakyAgent(r00=([], [])))
    await world.write()
    plan, _ = await world.completed()
    retry = await world.fanned_out(replace(plan.request, retry_of=plan.id))
    statuses = [target.status for target in await world.targets(retry)]
    assert statuses == [Status.COMPLETED, Status.COMPUTING]


async def test_an_upgrade_discards_the_verdicts_on_unmasked_results(
    world: World, plan: Plan
) -> None:
    # Before migration 0011, rules didn't wait for the masking.
    await world.rows("UPDATE deployment_plan SET is_masked = TRUE RETURNING id")
    for invocation in (await world.invocations(plan))[:2]:
        await world.tasks.invoke(invocation.id)
        await world.tasks.validate(invocation.id)
    migration = files("foretell.store.migrations") / "versions/0011_mask_before_rules.sql"
    with psycopg.connect(world.dsn) as connection:
        connection.execute("ALTER TABLE deployment_plan DROP is_masked, DROP root_plan_id")
        connection.execute("ALTER TABLE deployment_plan_target_result ADD is_reusable BOOLEAN")
        connection.execute(migration.read_bytes())
    await world.drain()
    assert_masked(encode_report(await world.report(plan)))
