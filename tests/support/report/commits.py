"""Build the plans that the report of a commit combines."""

from foretell.frozen import replace
from foretell.model.results.change import Action, ResourceChange
from foretell.model.results.change_summary import assess_change
from foretell.model.results.evidence import Evidence
from foretell.model.status.plan_report import PlanReport
from foretell.model.status.rollup import aggregate_targets
from foretell.model.status.state import InvocationState
from foretell.model.verdict import Verdict
from tests.support.report.golden_plans import (
    UNCHANGED,
    Scenario,
    make_change,
    make_invocation,
    make_result,
    make_target,
)
from tests.support.report.markdown import make_report

UNAFFECTED = replace(UNCHANGED, evidence=Evidence(is_affected=False, changed_files=()))


def make_plan(name: str, *invocations: InvocationState) -> PlanReport:
    targets = [make_target("prod", f"{name}{i}", item) for i, item in enumerate(invocations)]
    return Scenario(targets, name=name).report()


def invoke(*changes: ResourceChange) -> InvocationState:
    return make_invocation(make_result("manifest", *map(assess_change, changes)))


def update(title: str, template: str, old: object, new: object) -> ResourceChange:
    return make_change(Action.MODIFY, title, template % old, template % new)


APPROVAL = f"p2:{'a' * 64}"


def make_approved_report(count: int, *verdicts: Verdict, message: str = "") -> PlanReport:
    report = make_report(count)
    (invocation,) = report.targets[0].target.invocations
    result = replace(invocation.results[0], approval=APPROVAL, content_hash=APPROVAL)
    invocation = replace(invocation, results=(result,), verdicts=verdicts, message=message)
    targets = [replace(rollup.target, invocations=(invocation,)) for rollup in report.targets]
    return replace(report, targets=aggregate_targets(targets))
