"""Where reports show approvals, and when they don't."""

from datetime import UTC, datetime

import pytest

from foretell.frozen import replace
from foretell.model.override import Override, OverrideRequirement
from foretell.model.status.commit_report import CommitReport
from foretell.model.verdict import Denial, Verdict, VerdictStatus
from foretell.report.document.encoding import encode_report
from foretell.report.html.files import render_plan_file
from foretell.report.markdown.check import make_commit_check, make_plan_check, make_target_check
from foretell.report.markdown.comment import COMMENT_LIMIT, format_comment
from foretell.report.markdown.next_steps import list_server_steps
from tests.support.report.commits import APPROVAL, make_approved_report, make_plan
from tests.support.report.golden_plans import CHANGED

DENIED = Verdict("p", "r", VerdictStatus.DENIED, override_requirement=OverrideRequirement("admin"))
OVERRIDE = Override("alice", "reviewed", datetime(2026, 1, 1, tzinfo=UTC))


@pytest.mark.parametrize(
    ("verdict", "is_shown"),
    [
        (DENIED, False),
        (replace(DENIED, status=VerdictStatus.ERRORED), False),
        (replace(DENIED, mandatory=False), True),
        (replace(DENIED, overrides=(OVERRIDE,)), True),
    ],
)
def test_no_output_has_the_approval_of_a_blocked_target(verdict: Verdict, is_shown: bool) -> None:
    report = make_approved_report(1, verdict)
    page = render_plan_file(CommitReport.from_plan(report))
    for output in (format_comment(report), encode_report(report).decode(), page):
        assert (APPROVAL in output) is is_shown


@pytest.mark.slow
def test_approvals_end_the_comment_and_other_hashes_are_cut_short() -> None:
    fake = f"p2:{'b' * 64}"
    comment = format_comment(make_approved_report(500, message=f"{fake} {fake}: {fake.upper()}"))
    report, approvals = comment.split("\n\n#### Approvals\n\n")
    assert len(comment) <= COMMENT_LIMIT
    assert "b" * 9 not in report.lower()
    assert approvals.startswith(f"- production / cluster-0000: plan hash: {APPROVAL}\n")
    assert approvals.endswith("more, which `--output json` lists")


def test_checks_cut_hashes_short() -> None:
    fake = f"p2:{'b' * 64}"
    verdict = replace(DENIED, denials=(Denial(fake, {"file": "main.tf"}),))
    report = make_approved_report(1, verdict, message=fake)
    for check in (
        make_target_check(report, report.targets[0]),
        make_plan_check(report),
        make_commit_check(CommitReport.from_plan(report)),
    ):
        assert "b" * 8 in check.summary
        assert "b" * 9 not in repr(check)


def test_omitted_override_commands_are_counted() -> None:
    verdicts = tuple(replace(DENIED, rule=f"rule-{number}") for number in range(10))
    plan = make_plan("web", replace(CHANGED, verdicts=verdicts))

    (step,) = list_server_steps(CommitReport.from_plan(plan))
    assert step.count("foretell policy override") == 8
    assert "# and 2 more overrides" in step
