"""A check's title says that its plan was stopped, and doesn't blame the change."""

import pytest

from foretell.frozen import replace
from foretell.model.invocation import Status
from foretell.model.plan import PlanReason, PlanStatus
from foretell.model.status.commit_report import CommitReport
from foretell.model.status.plan_report import PlanReport
from foretell.report.markdown.check import make_commit_check, make_plan_check, make_target_check
from tests.support.report.golden_plans import CHANGED, Scenario, make_invocation, make_target


def make_errored(name: str, reason: str, plan_reason: PlanReason | None = None) -> PlanReport:
    invocation = replace(make_invocation(status=Status.ERRORED, message="stopped"), reason=reason)
    status = PlanStatus.FAILED if plan_reason else PlanStatus.COMPLETED
    return Scenario(
        [make_target("prod", name, invocation)], status, plan_reason, name=name
    ).report()


def get_title(*plans: PlanReport) -> str:
    return make_commit_check(CommitReport("v1", plans)).title


@pytest.mark.parametrize(
    ("reason", "title", "ending"),
    [
        (PlanReason.CANCELED, "This plan was canceled", "was canceled"),
        (PlanReason.SUPERSEDED, "A newer plan superseded this one", "was superseded"),
        (PlanReason.DEADLINE, "This plan missed its deadline", "missed its deadline"),
    ],
)
def test_each_check_says_why_its_plan_stopped(reason: PlanReason, title: str, ending: str) -> None:
    web, db = make_errored("web", reason, reason), make_errored("db", reason, reason)
    changed = Scenario([make_target("prod", "eu", CHANGED)]).report()

    assert make_target_check(web, web.targets[0]).title == title
    assert make_plan_check(web).title == get_title(web) == title
    assert get_title(changed, web) == f"The plan of web {ending}"
    assert get_title(web, db) == f"The plan of web {ending} (and 1 other plan didn't finish)"


def test_an_error_that_fails_the_check_outranks_a_cancellation() -> None:
    canceled = make_errored("web", PlanReason.CANCELED, PlanReason.CANCELED)
    title = get_title(canceled, make_errored("db", "rejected"))
    assert title == "db can't be rendered (and 1 other problem)"


def test_a_timeout_is_no_render_error() -> None:
    assert get_title(make_errored("web", "timeout")) == "The plan of web timed out"
