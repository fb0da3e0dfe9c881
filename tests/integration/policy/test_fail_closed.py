"""A missing or failing engine, invalid manifests and invalid selectors never pass a check."""

from collections.abc import Sequence
from pathlib import Path

import pytest

from foretell.errors import InvalidRequest, Problem
from foretell.model.inputs.inventory import PolicyRule
from foretell.model.plan import JsonObject
from foretell.model.status.conclusion import Conclusion, choose_conclusion, choose_exit_code
from foretell.model.verdict import Rule, Verdict
from foretell.policy.validator import Validator
from tests.support.policy.harness import PolicyHarness, make_policy
from tests.support.tools.downloads import make_opa

CONFIG = {"kinds": {"case": {"manifest": False}}}
DENYING_RULE = PolicyRule("denies", 'package main\ndeny contains "no"')
RULE = PolicyRule("r", 'package main\ndeny contains "no" if input.manifest.has_changes')


class UnavailableEngine:
    async def check(self, rules: Sequence[Rule]) -> Sequence[Problem]:
        raise InvalidRequest("away")

    async def evaluate(self, rules: Sequence[Rule], document: JsonObject) -> Sequence[Verdict]:
        raise ConnectionError("away")


class NoVerdictEngine(UnavailableEngine):
    async def evaluate(self, rules: Sequence[Rule], document: JsonObject) -> Sequence[Verdict]:
        return []


@pytest.mark.parametrize(
    ("engine", "cause"),
    [
        (make_opa(Path("/nonexistent/opa")), "was not found"),
        (NoVerdictEngine(), "did not return a verdict for each rule"),
    ],
    ids=["missing tool", "missing verdict"],
)
async def test_without_a_working_engine_rules_are_errored(
    harness: PolicyHarness, engine: Validator, cause: str
) -> None:
    harness.validator = engine
    await harness.save_inventory(["case"], make_policy("guard", RULE))
    report = await harness.run_plan(CONFIG)
    (verdict,) = report.targets[0].verdicts
    assert (verdict.rule, verdict.status.value) == ("r", "errored")
    assert cause in verdict.message
    assert choose_exit_code(report.status, report.summary) == 1
    assert choose_conclusion(report.status, report.reason, report.summary) is Conclusion.FAILURE


async def test_an_engine_that_keeps_raising_fails_the_check(harness: PolicyHarness) -> None:
    harness.validator = UnavailableEngine()
    await harness.save_inventory(["case"], make_policy("guard", RULE))
    report = await harness.run_plan(CONFIG)
    (verdict,) = report.targets[0].verdicts
    assert verdict.message == "the rule engine failed 3 times: ConnectionError"
    assert choose_exit_code(report.status, report.summary) == 1
    assert choose_conclusion(report.status, report.reason, report.summary) is Conclusion.FAILURE


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ("kind: [A\n", "invalid YAML"),
        ("- c4n4ry\n", "(line 1) is not an object"),
        ("c4n4ry", "(line 1) is not an object"),
        ("a: 1\na: 2\n", "is repeated"),
        ('{"kind"', "line "),
    ],
    ids=["unclosed list", "list", "string", "duplicate key", "truncated JSON"],
)
async def test_invalid_manifests_are_an_error_of_every_rule(
    harness: PolicyHarness, text: str, cause: str
) -> None:
    """Otherwise, the rule would find no objects in the unparsed text, and pass."""
    rule = PolicyRule("r", 'package main\ndeny contains "no" if input.manifest.proposed[_]')
    await harness.save_inventory(["case"], make_policy("guard", rule))
    report = await harness.run_plan({"kinds": {"case": {"manifest": text}}})
    (verdict,) = report.targets[0].verdicts
    assert verdict.status.value == "errored", verdict
    assert "the 'manifest' text can't be parsed as Kubernetes objects" in verdict.message
    assert cause in verdict.message
    assert "c4n4ry" not in verdict.message
    assert choose_exit_code(report.status, report.summary) == 1


@pytest.mark.slow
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
    harness: PolicyHarness, selector: str
) -> None:
    """A misspelled key or a missing label must not disable a policy."""
    await harness.save_inventory(["case"], make_policy("guard", DENYING_RULE, selector=selector))
    report = await harness.run_plan(CONFIG)
    assert [verdict.status.value for verdict in report.targets[0].verdicts] == ["denied"]


async def test_a_selector_can_check_whether_a_key_exists(harness: PolicyHarness) -> None:
    selector = 'has(resource.metadata.tier) && resource.metadata.tier == "gold"'
    await harness.save_inventory(["case"], make_policy("guard", DENYING_RULE, selector=selector))
    assert (await harness.run_plan(CONFIG)).targets[0].verdicts == ()


@pytest.mark.slow
async def test_an_invalid_selector_is_an_error_of_its_own_policy_only(
    harness: PolicyHarness,
) -> None:
    broken = make_policy("a-broken", DENYING_RULE, RULE, selector="resource.name > 3")
    await harness.save_inventory(["case"], broken, make_policy("b-sound", DENYING_RULE))
    report = await harness.run_plan(CONFIG)
    verdicts = report.targets[0].verdicts
    assert [(verdict.policy, verdict.rule, verdict.status.value) for verdict in verdicts] == [
        ("a-broken", "denies", "errored"),
        ("a-broken", "r", "errored"),
        ("b-sound", "denies", "denied"),
    ]
    assert "cannot evaluate the policy's selector: selector" in verdicts[0].message
    assert choose_conclusion(report.status, report.reason, report.summary) is Conclusion.FAILURE
