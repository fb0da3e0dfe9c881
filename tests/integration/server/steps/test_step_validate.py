"""Evaluate the rules. An error never counts as a pass."""

import asyncio
from collections.abc import Sequence
from pathlib import Path

import pytest

from foretell.errors import Unavailable
from foretell.frozen import replace
from foretell.model.invocation import Status
from foretell.model.plan import JsonObject, PlanStatus
from foretell.model.results.change import Action, ResourceChange
from foretell.model.results.result import Done, KindResult, PolicySides
from foretell.model.status.conclusion import Conclusion, choose_conclusion, choose_exit_code
from foretell.model.verdict import Denial, Rule, Verdict, VerdictStatus
from foretell.server.store.queue import Step
from foretell.system.isolation.sandbox import FUNCTION_LIMITS, FunctionSandbox
from foretell.testing.scripted import ScriptedAgent, make_result
from tests.support.engine.fakes import FakeAgents, ScriptedValidator
from tests.support.engine.harness import EngineHarness, make_policy, make_resources
from tests.support.tools.downloads import make_opa

pytestmark = pytest.mark.slow


DENIED = Verdict(
    "gate", "no", VerdictStatus.DENIED, denials=(Denial("not on Fridays", {"day": "Fri"}),)
)


async def plan_and_get_verdicts(harness: EngineHarness) -> Sequence[Verdict]:
    plan, _ = await harness.run_plan()
    return (await harness.get_invocation(plan)).verdicts


async def test_an_invocation_without_rules_has_no_verdict(harness: EngineHarness) -> None:
    harness.policies = [make_policy("rule", selector="environment.name == 'staging'")]
    validator = harness.validator = ScriptedValidator()
    await harness.save_inventory()
    plan, _ = await harness.run_plan()
    state = await harness.get_invocation(plan)
    assert (state.status, state.verdicts) == (Status.COMPLETED, ())
    assert validator.documents == []


async def test_every_rule_has_its_verdict_in_order(harness: EngineHarness) -> None:
    harness.policies = [make_policy("yes", "no")]
    harness.validator = ScriptedValidator({"no": DENIED})
    await harness.save_inventory()
    assert await plan_and_get_verdicts(harness) == (
        DENIED,
        Verdict("gate", "yes", VerdictStatus.PASSED),
    )


async def test_a_denial_fails_the_check_and_not_the_plan(harness: EngineHarness) -> None:
    harness.policies = [make_policy("no")]
    harness.validator = ScriptedValidator({"no": DENIED})
    harness.resources = make_resources(3)
    await harness.save_inventory()
    plan, report = await harness.run_plan()
    assert plan.status is PlanStatus.COMPLETED
    assert report.summary is not None
    assert (report.summary.changed, report.summary.violations) == (3, 3)
    assert choose_conclusion(plan.status, plan.reason, report.summary) is Conclusion.FAILURE
    assert choose_exit_code(plan.status, report.summary, detailed=True) == 3


async def test_a_server_without_a_rule_engine_passes_nothing(harness: EngineHarness) -> None:
    harness.policies = [make_policy("rule")]
    harness.validator = make_opa(Path("/nonexistent/opa"))
    await harness.save_inventory()
    plan, report = await harness.run_plan()
    (verdict,) = (await harness.get_invocation(plan)).verdicts
    assert verdict.status is VerdictStatus.ERRORED
    assert choose_exit_code(plan.status, report.summary) == 1


class FixedValidator(ScriptedValidator):
    """A rule engine that always returns these verdicts."""

    def __init__(self, *verdicts: Verdict) -> None:
        super().__init__()
        self._fixed_verdicts = verdicts

    async def evaluate(self, rules: Sequence[Rule], document: JsonObject) -> Sequence[Verdict]:
        return self._fixed_verdicts


A, B = (Verdict("gate", name, VerdictStatus.PASSED) for name in "ab")


@pytest.mark.parametrize(
    "verdicts",
    [(), (A,), (B, A), (A, A), (A, B, B), (A, replace(B, policy="other"))],
)
async def test_all_rules_are_errored_if_the_verdicts_do_not_match_them(
    harness: EngineHarness, verdicts: tuple[Verdict, ...]
) -> None:
    harness.policies = [make_policy("a", "b")]
    harness.validator = FixedValidator(*verdicts)
    await harness.save_inventory()
    assert [verdict.status for verdict in await plan_and_get_verdicts(harness)] == [
        VerdictStatus.ERRORED
    ] * 2


@pytest.mark.parametrize(
    ("error_count", "status"), [(2, VerdictStatus.PASSED), (3, VerdictStatus.ERRORED)]
)
async def test_a_failing_rule_engine_is_tried_again_without_calling_the_agent(
    harness: EngineHarness, error_count: int, status: VerdictStatus
) -> None:
    harness.policies = [make_policy("rule")]
    harness.validator = ScriptedValidator({}, *[Unavailable("away: canary")] * error_count)
    await harness.save_inventory()
    plan = await harness.fan_out()
    await harness.run_jobs(Step.INVOKE)
    assert await harness.list_queued_steps() == [Step.SETTLE]
    assert [verdict.status for verdict in (await harness.get_invocation(plan)).verdicts] == [status]
    assert "canary" not in harness.dump()


async def test_rules_run_once_and_see_all_kinds(harness: EngineHarness) -> None:
    results = make_result("plan"), make_result("cost", has_changes=False)
    harness.agents = FakeAgents(ScriptedAgent(Done(results)))
    harness.policies = [make_policy("rule")]
    validator = harness.validator = ScriptedValidator()
    await harness.save_inventory()
    await harness.run_plan()
    (document,) = validator.documents
    assert document["plan"]["has_changes"] is True
    assert document["cost"]["has_changes"] is False


async def test_rules_see_parsed_sides_and_changes(harness: EngineHarness) -> None:
    change = ResourceChange("Deployment", "web", Action.MODIFY, before='{"n": 1}', after="text")
    result = KindResult(
        make_result().kind, '{"a": [1]}', "plain text", None, resources=(change,), diff="x"
    )
    harness.agents = FakeAgents(ScriptedAgent(Done((result,))))
    harness.policies = [make_policy("rule")]
    validator = harness.validator = ScriptedValidator()
    await harness.save_inventory()
    await harness.run_plan()
    (document,) = validator.documents
    assert document["plan"] == {
        "current": {"a": [1]},
        "proposed": "plain text",
        "has_changes": None,
        "changes": [
            {
                "kind": "Deployment",
                "name": "web",
                "namespace": "",
                "action": "modify",
                "file": None,
                "before": {"n": 1},
                "after": "text",
                "after_unknown": [],
                "impact": "workload",
                "fields": [],
                "immutable_fields": [],
                "hook_phases": [],
                "effect": "updated",
                "reason": "",
                "deployer": "",
                "kept": False,
                "forgotten": False,
                "regenerated": False,
            }
        ],
    }


async def test_rules_see_the_values_that_the_agent_made_for_them(harness: EngineHarness) -> None:
    sides = PolicySides(None, {"resource_changes": [1]})
    result = KindResult(make_result().kind, "for people", "also", None, policy=sides)
    harness.agents = FakeAgents(ScriptedAgent(Done((result,))))
    harness.policies = [make_policy("rule")]
    validator = harness.validator = ScriptedValidator()
    await harness.save_inventory()
    await harness.run_plan()
    (document,) = validator.documents
    assert (document["plan"]["current"], document["plan"]["proposed"]) == (
        None,
        {"resource_changes": [1]},
    )


async def test_validating_twice_saves_the_verdicts_once(harness: EngineHarness) -> None:
    harness.policies = [make_policy("a", "b")]
    await harness.save_inventory()
    plan = await harness.fan_out()
    (job,) = await harness.take_jobs(Step.INVOKE)
    await asyncio.gather(*(harness.tasks.invoke(job.id) for _ in range(3)))
    await harness.tasks.invoke(job.id)
    assert len((await harness.get_invocation(plan)).verdicts) == 2
    ((rows,),) = await harness.query(
        "SELECT count(*) FROM deployment_plan_target_result_validation"
    )
    assert rows == 2


async def test_a_new_rule_does_not_reopen_a_settled_invocation(harness: EngineHarness) -> None:
    await harness.save_inventory()
    plan, _ = await harness.run_plan()
    harness.policies = [make_policy("late")]
    await harness.save_inventory()
    await harness.tasks.invoke((await harness.get_invocation(plan)).id)
    assert (await harness.get_invocation(plan)).verdicts == ()


@pytest.mark.parametrize(
    ("output_bytes", "status"), [(100_000, VerdictStatus.PASSED), (10, VerdictStatus.ERRORED)]
)
async def test_manifests_are_parsed_within_limits(
    harness: EngineHarness, output_bytes: int, status: VerdictStatus
) -> None:
    harness.policies = [make_policy("rule")]
    harness.validator = ScriptedValidator()
    await harness.save_inventory()
    plan = await harness.fan_out()
    invocation = await harness.get_invocation(plan)
    async with FunctionSandbox(replace(FUNCTION_LIMITS, output_bytes=output_bytes)) as isolation:
        await replace(harness.tasks, isolation=isolation).invoke(invocation.id)
    assert [verdict.status for verdict in (await harness.get_invocation(plan)).verdicts] == [status]


async def test_a_retry_copies_verdicts_unless_one_is_errored(harness: EngineHarness) -> None:
    harness.policies = [make_policy("no")]
    harness.validator = ScriptedValidator({"no": DENIED}, *[Unavailable("away")] * 3)
    await harness.save_inventory()
    plan, _ = await harness.run_plan()
    first, _ = await harness.run_plan(replace(plan.request, retry_of=plan.id))
    assert (await harness.get_invocation(first)).verdicts == (DENIED,)
    second = await harness.fan_out(replace(plan.request, retry_of=first.id))
    assert await harness.list_queued_steps() == [Step.SETTLE]
    assert (await harness.get_invocation(second)).verdicts == (DENIED,)
