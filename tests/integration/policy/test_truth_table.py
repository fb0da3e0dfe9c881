"""Denials and errors reach every report, whatever else the plan has."""

import json
from itertools import product
from typing import Any

import pytest

from foretell.model.inputs.inventory import PolicyRule
from foretell.model.status.conclusion import Conclusion, choose_conclusion, choose_exit_code
from foretell.model.status.plan_report import PlanReport
from foretell.report.document.encoding import encode_report
from foretell.report.markdown.comment import format_comment
from tests.support.policy.harness import KINDS, PolicyHarness, make_policy

RULE = """package main

said := input.proposed_version.config.says[input.resource.identifier]

deny contains sprintf("%s may not", [input.resource.name]) if said == "violates"

deny contains "never" if {
	said == "errs"
	said + 1 == 2
}
"""

CHANGES = {"changed": True, "unchanged": False, "unknown": None}
OUTCOMES = ("passes", "violates", "errs")
OTHER_TARGETS = {"a-first": ("changed", "passes"), "z-last": ("unchanged", "passes")}


def _make_config(cases: dict[str, tuple[str, str]], kinds: int) -> dict[str, Any]:
    """Return a config in which only the last kind has the case's changes."""
    unchanged = dict.fromkeys(KINDS[: kinds - 1], False)
    return {
        "kinds": {
            name: {**unchanged, KINDS[kinds - 1]: CHANGES[changes]}
            for name, (changes, _) in cases.items()
        },
        "says": {name: outcome for name, (_, outcome) in cases.items()},
    }


def _predict_conclusions(
    cases: dict[str, tuple[str, str]], *, mandatory: bool
) -> tuple[int, int, Conclusion]:
    """Return the exit codes without and with --detailed-exitcode, and the check's conclusion."""
    outcomes = {outcome for _, outcome in cases.values()}
    if "errs" in outcomes:
        return 1, 1, Conclusion.FAILURE
    is_incomplete = any(changes == "unknown" for changes, _ in cases.values())
    if mandatory and ("violates" in outcomes or is_incomplete):
        return 3, 3, Conclusion.FAILURE
    if {changes for changes, _ in cases.values()} <= {"unchanged"}:
        return 0, 0, Conclusion.SUCCESS
    return 0, 2, Conclusion.NEUTRAL


def _get_conclusions(report: PlanReport) -> tuple[int, int, Conclusion]:
    status, summary = report.status, report.summary
    return (
        choose_exit_code(status, summary),
        choose_exit_code(status, summary, detailed=True),
        choose_conclusion(status, report.reason, summary),
    )


@pytest.mark.slow
@pytest.mark.parametrize("mandatory", [True, False], ids=["mandatory", "advisory"])
async def test_every_report_has_the_denials_and_errors(
    harness: PolicyHarness, mandatory: bool, subtests: pytest.Subtests
) -> None:
    rule = PolicyRule("nocase", RULE, mandatory=mandatory)
    await harness.save_inventory(["a-first", "case", "z-last"], make_policy("guard", rule))
    for changes, outcome, (targets, kinds) in product(CHANGES, OUTCOMES, [(1, 1), (3, 3)]):
        with subtests.test(f"{changes}, {outcome}, {targets} targets, {kinds} kinds"):
            cases = {"case": (changes, outcome)} | (OTHER_TARGETS if targets > 1 else {})
            selector = 'resource.identifier == "case"' if targets == 1 else ""
            report = await harness.run_plan(_make_config(cases, kinds), resources=selector)
            assert _get_conclusions(report) == _predict_conclusions(cases, mandatory=mandatory)
            is_incomplete = mandatory and (changes, outcome) == ("unknown", "passes")
            _check_reports(report, "incomplete" if is_incomplete else outcome, mandatory=mandatory)


def _check_reports(report: PlanReport, outcome: str, *, mandatory: bool) -> None:
    document = json.loads(encode_report(report))
    (target,) = (row for row in document["targets"] if row["resourceName"] == "case")
    ((verdict,),) = [agent["validations"] for agent in target["agents"]]
    statuses = {"passes": "passed", "violates": "denied", "incomplete": "denied", "errs": "errored"}
    assert (verdict["policy"], verdict["rule"]) == ("guard", "nocase")
    assert (verdict["status"], verdict["mandatory"]) == (statuses[outcome], mandatory)
    text = format_comment(report)
    match outcome:
        case "violates":
            assert [denial["message"] for denial in verdict["denials"]] == ["case may not"]
            assert "by `nocase`: case may not" in text
        case "incomplete":
            assert "see all changes of this target" in text
        case "errs":
            assert "line 9" in verdict["message"]
            assert "`nocase` can't be evaluated: line 9" in text
        case _:
            assert "nocase" not in text
    assert document["summary"]["violations"] == (statuses[outcome] == "denied")
    assert document["summary"]["validationErrors"] == (outcome == "errs")


@pytest.mark.slow
async def test_a_failing_rule_does_not_change_the_verdicts_of_others(
    harness: PolicyHarness,
) -> None:
    fails = PolicyRule("a-errs", "package main\ndeny contains 1 + input.agent_type")
    denies = PolicyRule("b-says", 'package main\ndeny contains "no"')
    loops = PolicyRule(
        "c-crashes", 'package main\nf(x) := f(x)\ndeny contains "x" if f(input) == 1'
    )
    denies_too = PolicyRule("d-says", 'package main\ndeny contains "no"', mandatory=False)
    await harness.save_inventory(["case"], make_policy("guard", fails, denies, loops, denies_too))
    report = await harness.run_plan(_make_config({"case": ("changed", "passes")}, 1))
    verdicts = report.targets[0].verdicts
    assert [(verdict.rule, verdict.status.value) for verdict in verdicts] == [
        ("a-errs", "errored"),
        ("b-says", "denied"),
        ("c-crashes", "errored"),
        ("d-says", "denied"),
    ]
    assert _get_conclusions(report) == (1, 1, Conclusion.FAILURE)


@pytest.mark.slow
async def test_a_saved_rule_that_no_longer_compiles_is_an_error(harness: PolicyHarness) -> None:
    """It was saved with another version of OPA, or directly in the database."""
    broken = PolicyRule("broken", 'package main\ndeny contains "x" if {')
    await harness.save_inventory(["case"], make_policy("guard", broken))
    report = await harness.run_plan(_make_config({"case": ("unchanged", "passes")}, 1))
    assert [verdict.status.value for verdict in report.targets[0].verdicts] == ["errored"]
    assert _get_conclusions(report) == (1, 1, Conclusion.FAILURE)


@pytest.mark.slow
async def test_a_rule_can_read_fields_of_every_kind(harness: PolicyHarness) -> None:
    """The sides are parsed, not text."""
    rego = """package main
deny contains msg if {
	some kind in ["manifest", "cr"]
	some object in input[kind].proposed
	object.kind == "B"
	input[kind].current[0].kind == "A"
	input[kind].has_changes
	msg := sprintf("%s becomes %s for %s", [kind, object.kind, input.environment.name])
}"""
    await harness.save_inventory(["case"], make_policy("guard", PolicyRule("r", rego)))
    report = await harness.run_plan({"kinds": {"case": {"manifest": True, "cr": True}}})
    (verdict,) = report.targets[0].verdicts
    assert [denial.message for denial in verdict.denials] == [
        "cr becomes B for production",
        "manifest becomes B for production",
    ]


async def test_without_matching_policies_there_is_no_verdict(harness: PolicyHarness) -> None:
    rule = PolicyRule("r", 'package main\ndeny contains "no"')
    await harness.save_inventory(
        ["case"], make_policy("guard", rule, selector='environment.name == "staging"')
    )
    report = await harness.run_plan(_make_config({"case": ("unchanged", "passes")}, 1))
    assert report.targets[0].verdicts == ()
    assert _get_conclusions(report) == (0, 0, Conclusion.SUCCESS)


@pytest.mark.slow
async def test_verdicts_are_stored_with_the_first_result_of_an_invocation(
    harness: PolicyHarness,
) -> None:
    rules = [PolicyRule(name, f'package {name}\ndeny contains "no"') for name in ("a", "b")]
    await harness.save_inventory(["case"], make_policy("guard", *rules))
    await harness.run_plan(_make_config({"case": ("changed", "passes")}, 3))
    rows = await harness.query(
        "SELECT part.id = part.invocation_id, verdict.policy, verdict.rule, verdict.status "
        "FROM deployment_plan_target_result_validation AS verdict "
        "JOIN deployment_plan_target_result AS part ON part.id = verdict.result_id "
        "ORDER BY verdict.position"
    )
    assert rows == [(True, "guard", "a", "denied"), (True, "guard", "b", "denied")]
