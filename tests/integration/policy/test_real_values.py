"""Rules see real values, and no real value leaves the job that evaluates them."""

from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from foretell.kubernetes.agent.compare import compare_renders
from foretell.kubernetes.agent.manifests import DiffConfig, Manifests
from foretell.kubernetes.helm.values_diff import compare_values
from foretell.model.digest import Key
from foretell.model.inputs.inventory import CompareSettings, Policy, PolicyRule
from foretell.model.results.result import Done, KindResult
from foretell.model.verdict import Verdict, VerdictStatus
from foretell.policy.input import make_policy_input
from foretell.secrets.masking import Secrets
from foretell.server.store.queue import Step
from foretell.system.ids import new_id
from foretell.terraform.plan.parse import parse
from foretell.terraform.plan.redaction import MaskingRules
from foretell.terraform.plan.result import make_plan_result
from foretell.testing.scripted import ScriptedAgent
from tests.support.canary import assert_absent
from tests.support.engine.fakes import FakeAgents
from tests.support.engine.harness import EngineHarness, open_harness
from tests.support.kubernetes.manifests import config_map, deployment, secret, stream
from tests.support.terraform.plan_samples import change, document
from tests.support.tools.downloads import make_opa

pytestmark = pytest.mark.slow


CANARY = "q8Zt1VnR4kLw9XbC2mYd"
KEY = Key(bytes(32))


@pytest.fixture
async def harness(database: str, opa_tool: Path) -> AsyncIterator[EngineHarness]:
    async with open_harness(database) as new_harness:
        new_harness.validator = make_opa(opa_tool)
        yield new_harness


def compare_objects(*objects: Any) -> KindResult:
    config = DiffConfig(CompareSettings(), frozenset(), "the chart")
    sides = Manifests(""), Manifests(stream(*objects))
    return compare_renders(*sides, config, KEY, is_same_render=False).result


async def evaluate(harness: EngineHarness, result: KindResult, rego: str) -> Verdict:
    """Plan on a server and in memory, check that neither keeps CANARY, and return the verdict."""
    harness.agents = FakeAgents(ScriptedAgent(Done((result,))))
    harness.policies = [Policy(new_id(), "gate", "", (PolicyRule("rule", f"package x\n{rego}"),))]
    await harness.save_inventory()
    plan = await harness.fan_out()
    await harness.run_jobs(Step.INVOKE)
    state = await harness.get_invocation(plan)
    async with harness.store.begin() as tx:
        inputs = await tx.get_plan_inputs(plan)
        stored = await tx.get_invocation_with_results(plan.id, state.id)
    assert stored is not None
    local_report = await harness.plan_in_memory(inputs)
    assert local_report.targets[0].verdicts == state.verdicts
    shown_input = make_policy_input(stored.context, stored.results)
    assert_absent(CANARY[:8], f"{harness.dump()} {local_report} {shown_input} {result}")
    (verdict,) = state.verdicts
    return verdict


@pytest.mark.parametrize("source", ["proposed[_]", "changes[_].after[_]"])
@pytest.mark.parametrize("value", ["cluster-admin", "web-7f3:latest"])
async def test_a_secret_does_not_hide_a_value_from_a_rule(
    harness: EngineHarness, value: str, source: str
) -> None:
    result = compare_objects(secret(stringData={"password": value}), deployment(value=value))
    assert value not in result.proposed
    rego = f'deny contains "forbidden" if input.manifest.{source}.spec.value == "{value}"'
    assert (await evaluate(harness, result, rego)).status is VerdictStatus.DENIED


async def test_denials_and_warnings_are_masked(harness: EngineHarness) -> None:
    result = compare_objects(config_map("web", run=CANARY), secret(stringData={"a": CANARY}))
    verdict = await evaluate(
        harness,
        result,
        """run := input.manifest.proposed[0].data.run
        deny contains {"msg": sprintf("Secret db-password: has %s", [run]), "all": input.manifest}
        warn contains sprintf("data %s", [input.manifest.proposed[1].data.a])
        warn contains sprintf("hex %s", [hex.encode(run)])
        warn contains base64.encode(base64.encode(run))""",
    )
    assert [denial.message for denial in verdict.denials] == ["Secret db-password: has ***"]
    assert sorted(verdict.warnings) == ["***", "data ***", "hex ***"]


async def test_a_plain_word_is_masked_as_the_password_of_a_url(harness: EngineHarness) -> None:
    result = compare_objects(config_map("web", url="postgres://shop:sunshine@db/shop"))
    verdict = await evaluate(harness, result, "deny contains input.manifest.proposed[0].data.url")
    assert [denial.message for denial in verdict.denials] == ["postgres://shop:***@db/shop"]


@pytest.mark.parametrize(
    "rego",
    [
        "deny contains to_number(input.manifest.proposed[0].data.run)",
        "deny contains [input.manifest.proposed[0].data.run]",
    ],
)
async def test_an_error_is_masked_before_it_is_shortened(harness: EngineHarness, rego: str) -> None:
    repeated = config_map("web", run=" ".join([CANARY] * 500))
    result = compare_objects(repeated, secret(stringData={"a": CANARY}))
    verdict = await evaluate(harness, result, rego)
    assert verdict.status is VerdictStatus.ERRORED
    assert all(word not in CANARY for word in verdict.message.split() if word.startswith("q"))
    assert len(verdict.message) <= 1_001


async def test_rules_see_real_helm_values(harness: EngineHarness) -> None:
    result = compare_values(None, {"password": CANARY}, Secrets(), KEY)
    rego = """deny contains sprintf("%d: %s", [count(password), password]) if {
        password := input.values.proposed[0].password
    }"""
    (denial,) = (await evaluate(harness, result, rego)).denials
    assert denial.message == "20: ***"


async def test_rules_see_a_real_terraform_plan_without_secret_references(
    harness: EngineHarness,
) -> None:
    reference = "Xw3pLm82KdQz7"
    plan = document(
        change("a_b.c", "create", None, {"key": CANARY}, after_sensitive={"key": True}),
        change("a_b.d", "delete", {"note": f"uses {reference}"}),
    )
    result = make_plan_result(
        parse(plan), rules=MaskingRules(secrets=frozenset({reference}))
    ).result
    rego = """key := input.plan.proposed.resource_changes[0].change.after.key
    deny contains sprintf("%d: %s", [count(key), key])
    deny contains change.name if {
        some change in input.plan.changes
        contains(sprintf("%v", [change.after]), key)
    }
    deny contains upper(input.plan.proposed.resource_changes[1].change.before.note)"""
    denials = (await evaluate(harness, result, rego)).denials
    assert [denial.message for denial in denials] == ["20: ***", "USES ***", "a_b.c"]
