"""A missing or failing engine, invalid manifests and invalid selectors never pass a check."""

from collections.abc import Sequence
from datetime import timedelta
from pathlib import Path

import pytest

from foretell.domain.errors import InvalidRequest, Problem
from foretell.domain.inventory import PolicyRule
from foretell.domain.plan import JsonObject, PlanStatus
from foretell.domain.summary import Conclusion, choose_conclusion, choose_exit_code
from foretell.domain.verdict import Rule, Verdict
from foretell.policy.opa import Opa
from foretell.policy.runtime import OpaCli
from foretell.ports import Validator
from tests.integration.policy.gate import Gate, policy

POLLS_AT_MAX_DELAY = timedelta(days=1)
CONFIG = {"kinds": {"case": {"manifest": False}}}
DENIES = PolicyRule("denies", 'package main\ndeny contains "no"')
RULE = PolicyRule("r", 'package main\ndeny contains "no" if input.manifest.has_changes')


class AwayEngine:
    """A rule engine that is never available."""

    async def check(self, rules: Sequence[Rule]) -> Sequence[Problem]:
        raise InvalidRequest("away")

    async def evaluate(self, rules: Sequence[Rule], document: JsonObject) -> Sequence[Verdict]:
        raise ConnectionError("away")


class ForgetfulEngine(AwayEngine):
    """A rule engine that leaves out a rule."""

    async def evaluate(self, rules: Sequence[Rule], document: JsonObject) -> Sequence[Verdict]:
        return []


@pytest.mark.parametrize(
    ("engine", "cause"),
    [
        (Opa(OpaCli(Path("/nonexistent/opa"))), "was not found"),
        (ForgetfulEngine(), "did not return a verdict for each rule"),
    ],
    ids=["missing program", "forgetful"],
)
async def test_without_a_working_engine_rules_are_errored(
    gate: Gate, engine: Validator, cause: str
) -> None:
    gate.validator = engine
    await gate.write(["case"], policy("guard", RULE))
    report = await gate.plan(CONFIG)
    (verdict,) = report.targets[0].verdicts
    assert (verdict.rule, verdict.status.value) == ("r", "errored")
    assert cause in verdict.message
    assert choose_exit_code(report.status, report.summary) == 1
    assert choose_conclusion(report.status, report.reason, report.summary) is Conclusion.FAILURE


async def test_an_engine_that_raises_leaves_the_invocation_open(gate: Gate) -> None:
    gate.validator = AwayEngine()
    await gate.write(["case"], policy("guard", RULE))
    with pytest.raises(ConnectionError):
        await gate.plan(CONFIG)
    ((status,),) = await gate.rows("SELECT status FROM deployment_plan")
    assert status == PlanStatus.COMPUTING
    async with gate.store.begin() as tx:
        (plan,) = await tx.list_overdue_plans(gate.clock.now() + POLLS_AT_MAX_DELAY)
    assert len(await gate.computing(plan)) == 1


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ("kind: [A\n", "invalid YAML"),
        ("- c4n4ry\n", "document 1 is not an object"),
        ("c4n4ry", "document 1 is not an object"),
        ("a: 1\na: 2\n", "is repeated"),
        ('{"kind"', "document 1"),
    ],
    ids=["an open list", "a list", "a text", "a key twice", "half JSON"],
)
async def test_invalid_manifests_are_an_error_of_every_rule(
    gate: Gate, text: str, cause: str
) -> None:
    """A rule wouldn't find any object in text."""
    finds = PolicyRule("r", 'package main\ndeny contains "no" if input.manifest.proposed[_]')
    await gate.write(["case"], policy("guard", finds))
    report = await gate.plan({"kinds": {"case": {"manifest": text}}})
    (verdict,) = report.targets[0].verdicts
    assert verdict.status.value == "errored", verdict
    assert "the 'manifest' text can't be parsed as Kubernetes objects" in verdict.message
    assert cause in verdict.message
    assert "c4n4ry" not in verdict.message
    assert choose_exit_code(report.status, report.summary) == 1


@pytest.mark.parametrize(
    "selector",
    [
        'resource.metadata.tier != "gold"',
        '!(resource.metadata.tier == "gold")',
        'resource.metadata.tier == "gold"',
        'environment.name == "production" && resource.metadata.tier.startsWith("g")',
    ],
)
async def test_a_policy_applies_if_its_selector_depends_on_a_missing_key(
    gate: Gate, selector: str
) -> None:
    """A misspelled key or a missing label must not disable a policy."""
    await gate.write(["case"], policy("guard", DENIES, selector=selector))
    report = await gate.plan(CONFIG)
    assert [verdict.status.value for verdict in report.targets[0].verdicts] == ["denied"]


async def test_a_selector_can_check_whether_a_key_exists(gate: Gate) -> None:
    selector = 'has(resource.metadata.tier) && resource.metadata.tier == "gold"'
    await gate.write(["case"], policy("guard", DENIES, selector=selector))
    assert (await gate.plan(CONFIG)).targets[0].verdicts == ()


async def test_an_invalid_selector_is_an_error_of_its_own_policy_only(
    gate: Gate,
) -> None:
    broken = policy("a-broken", DENIES, RULE, selector="resource.name > 3")
    await gate.write(["case"], broken, policy("b-sound", DENIES))
    report = await gate.plan(CONFIG)
    verdicts = report.targets[0].verdicts
    assert [(verdict.policy, verdict.rule, verdict.status.value) for verdict in verdicts] == [
        ("a-broken", "denies", "errored"),
        ("a-broken", "r", "errored"),
        ("b-sound", "denies", "denied"),
    ]
    assert "cannot evaluate the policy's selector: selector" in verdicts[0].message
    assert choose_conclusion(report.status, report.reason, report.summary) is Conclusion.FAILURE
