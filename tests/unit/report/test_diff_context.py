"""Diffs of a stored plan with another number of context lines."""

import pytest

from foretell.frozen import replace
from foretell.kubernetes.diff import CompareOptions, compare
from foretell.model.inputs.context import AgentRef
from foretell.model.invocation import Status
from foretell.model.plan import AgentId, EnvironmentId, InvocationId, ResourceId, ResultId, TargetId
from foretell.model.results.change import ResourceChange
from foretell.model.results.result import Kind
from foretell.model.status.plan_report import PlanReport
from foretell.model.status.rollup import aggregate_targets
from foretell.model.status.state import InvocationState, ResultState, TargetState
from foretell.report.diffs.context import find_results_to_fetch, with_context_lines
from tests.support.apply_diff import apply_diff
from tests.support.report.random_reports import RandomValues

LINES = "".join(f"  k{number}: v\n" for number in range(40))
BEFORE = f"apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: a}}\ndata:\n{LINES}"
AFTER = BEFORE.replace("k20: v", "k20: other")


@pytest.mark.parametrize("context", [0, 1, 10, 1000])
def test_a_new_diff_equals_a_comparison_with_that_context(context: int) -> None:
    (stored,) = compare(BEFORE, AFTER).changes
    (expected,) = compare(BEFORE, AFTER, CompareOptions(context=context)).changes
    id = ResultId("r")
    report = make_report(id, stored)
    changed_report = with_context_lines(report, {id: (stored,)}, context)
    (change,) = changed_report.targets[0].resources
    assert change.diff == expected.diff
    assert changed_report.targets[0].diff == expected.diff
    assert apply_diff(stored.before, change.diff) == stored.after


@pytest.mark.parametrize("seed", range(30))
def test_results_without_texts_are_not_changed(seed: int) -> None:
    report = RandomValues(seed).report()
    assert with_context_lines(report, {}, 7).targets == report.targets


@pytest.mark.parametrize("seed", range(30))
def test_equal_diffs_are_read_once(seed: int) -> None:
    report = RandomValues(seed).report()
    duplicated = replace(report, targets=(*report.targets, *report.targets))
    assert list(find_results_to_fetch(duplicated)) == list(find_results_to_fetch(report))


def make_report(id: ResultId, stored: ResourceChange) -> PlanReport:
    change = replace(stored, before="", after="")
    result = ResultState(
        id, Kind("manifest"), Status.COMPLETED, True, diff=stored.diff, resources=(change,)
    )
    agent = AgentRef(AgentId("a"), "a", "helm")
    invocation = InvocationState(InvocationId("i"), agent, Status.COMPLETED, results=(result,))
    location = (EnvironmentId("e"), "prod", ResourceId("r"), "eu", "eu")
    target = TargetState(TargetId("t"), *location, (invocation,))
    return replace(RandomValues(1).report(), targets=aggregate_targets([target]))
