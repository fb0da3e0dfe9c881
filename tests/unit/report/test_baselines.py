"""A report names each deployed version that it compares with."""

import pytest

from foretell.frozen import replace
from foretell.model.results.baseline import Baseline, ComparedRevisions
from foretell.model.status.commit_report import CommitReport
from foretell.model.status.state import InvocationState
from foretell.report.layout import ReportLayout
from foretell.report.sections.baselines import describe_baselines
from tests.support.report.commits import invoke, make_plan

OLD, NEW = "04e7f92c5b" * 4, "9b1d3a77e0" * 4


def compare_with_main(commit: str) -> InvocationState:
    invocation = invoke()
    compared = ComparedRevisions(Baseline.DEPLOYED, "main", commit)
    return replace(invocation, evidence=replace(invocation.evidence, compared=compared))


@pytest.mark.parametrize(
    ("commits", "expected"),
    [
        ((OLD, OLD), "the deployed version main"),
        (
            (OLD, NEW),
            "the deployed version main at 04e7f92 (web0) and "
            "the deployed version main at 9b1d3a7 (web1)",
        ),
    ],
)
def test_a_tag_at_different_commits_is_not_one_version(
    commits: tuple[str, str], expected: str
) -> None:
    report = CommitReport.from_plan(make_plan("web", *map(compare_with_main, commits)))

    assert describe_baselines(report.targets, ReportLayout(report).destinations) == expected
