"""A pending change keeps its mark in each part of a report, and doesn't lead the headline."""

import json
from typing import Any

import pytest

from foretell.frozen import replace
from foretell.model.plan import TargetId
from foretell.model.status.commit_report import CommitReport
from foretell.model.status.plan_report import PlanReport
from foretell.report.layout import ReportLayout
from foretell.report.markdown.commit import format_commit_comment
from foretell.report.sections.headline_model import DisplayStatus
from foretell.terraform.plan.pending import find_pending_changes
from foretell.terraform.plan.pending_notes import mark_pending
from foretell.terraform.plan.redaction import DEFAULT_RULES
from foretell.terraform.plan.result import make_plan_result
from tests.support.report.golden_plans import (
    CLOUD,
    Scenario,
    make_invocation,
    make_result,
    make_target,
)
from tests.support.terraform.plan_samples import change, document, plan

MARK = "also planned on the base"
NEW = change("x.new", "create", None, {"size": 1})
DATABASE = change("aws_db_instance.orders", "delete", {"skip_final_snapshot": True})


def resize(name: str, size: int = 2) -> Any:
    return change(f"x.{name}", "update", {"size": 1}, {"size": size})


def plan_stack(name: str, environment: str, *, own: list[Any], pending: list[Any]) -> PlanReport:
    parsed = plan(*own, *pending)
    documents = (json.dumps(document(*one)).encode() for one in (pending, own + pending))
    marked = mark_pending(
        make_plan_result(parsed).result, parsed, find_pending_changes(*documents), DEFAULT_RULES
    )
    result = replace(make_result("plan", *marked.resources), findings=marked.findings)
    target = make_target(environment, name, make_invocation(result, agent=CLOUD))
    return Scenario([replace(target, id=TargetId(name + environment))], name=name).report()


def commit(*plans: PlanReport) -> CommitReport:
    return CommitReport("04e7f92", plans, lists_files=True)


def test_equal_changes_of_different_origins_are_not_grouped() -> None:
    report = commit(
        plan_stack("dns", "dev", own=[resize("a")], pending=[]),
        plan_stack("dns", "prod", own=[], pending=[resize("a")]),
    )
    comment = format_commit_comment(report)
    assert "`x.a`: size 1 → 2 on dev (also pending: 1 to change)" in comment
    assert "@@ x.a on dev @@" in comment
    assert f"@@ x.a ({MARK}) on prod @@" in comment


@pytest.mark.parametrize("limit", [4_000, 60_000])
def test_no_pending_change_is_shown_without_its_mark(limit: int) -> None:
    own = [resize(f"own{index}", index + 2) for index in range(60)]
    pending = [resize(f"old{index}", index + 2) for index in range(60)]
    comment = format_commit_comment(
        commit(plan_stack("dns", "dev", own=own, pending=pending)), limit
    )

    headline, *lines = comment.splitlines()
    assert headline.endswith(": 60 to change (also pending: 60 to change)")
    titles = [line for line in lines if line.startswith(("@@ ", "- `", "<p><b>", "<summary>x"))]
    assert any("x.old" in line for line in titles)
    assert all(("x.old" in line) == (MARK in line) for line in titles)


def test_lost_data_leads_the_headline_only_if_the_change_causes_it() -> None:
    other = plan_stack("dns", "prod", own=[], pending=[])
    caused = commit(plan_stack("db", "prod", own=[NEW, DATABASE], pending=[]), other)
    assert ReportLayout(caused).headline.text == "`aws_db_instance.orders` loses its data in db"

    layout = ReportLayout(commit(plan_stack("db", "prod", own=[NEW], pending=[DATABASE]), other))
    assert layout.headline.text == "`x.new` is added in db (also pending: 1 to destroy)"
    assert layout.headline.status is DisplayStatus.DELETES
    (alert,) = layout.alerts
    assert (alert.label, alert.note) == ("Loses data", MARK)
