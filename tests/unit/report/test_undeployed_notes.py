"""The notes about problems that the target branch has too."""

from foretell.frozen import replace
from foretell.model.diagnostic import Diagnostic
from foretell.model.results.evidence import Evidence
from foretell.model.status.commit_report import CommitReport
from foretell.reasons import Reason
from foretell.report.markdown.commit import format_commit_comment
from tests.support.report.commits import make_plan
from tests.support.report.golden_plans import make_invocation, make_result


def test_further_problems_are_counted() -> None:
    diagnostics = tuple(Diagnostic(Reason.NOT_FETCHED, f"cannot fetch {name}") for name in "abc")
    invocation = replace(
        make_invocation(replace(make_result("manifest"), has_changes=None)),
        evidence=Evidence(diagnostics=diagnostics, matches_target_branch=True),
    )

    comment = format_commit_comment(CommitReport("1", (make_plan("web", invocation),)))

    assert "Pre-existing problem: cannot fetch a and 2 more" in comment
