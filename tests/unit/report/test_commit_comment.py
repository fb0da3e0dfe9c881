"""The layout of a commit's report. Typical comments are in tests/golden/commits."""

import re
from collections.abc import Callable, Sequence
from dataclasses import replace
from io import StringIO
from pathlib import Path

import pytest
from rich.console import Console

from foretell.model.commit import CommitReport, Risk
from foretell.model.doubt import Doubt
from foretell.model.finding import Check, Finding, Severity
from foretell.model.impact import assess_change
from foretell.model.result import Action, ResourceChange
from foretell.model.rollup import ASSUMED, TargetState
from foretell.model.verdict import Denial, Verdict, VerdictStatus, judge_findings
from foretell.reasons import Reason
from foretell.report.markdown.commit import format_commit_comment
from foretell.report.terminal import print_report
from tests.unit.report.golden_plans import (
    CLOUD,
    Scenario,
    make_change,
    make_deletion,
    make_invocation,
    make_result,
    make_target,
)
from tests.unit.report.test_commit import UNAFFECTED, update
from tests.unit.report.test_markdown_golden import assert_golden

GOLDEN = Path(__file__).parents[2] / "golden" / "commits"
POD = "spec:\n  template:\n    spec:\n      containers:\n      - name: {}\n        {}: %s\n"
IMAGE = update("Deployment/shop/web", POD.format("web", "image"), "web:1.8.2", "web:1.9.0")
RESTART = Finding(Severity.NOTE, Check.RESTART, IMAGE.title, "", "")


def deploy(name: str, *changes: ResourceChange, findings: Sequence[Finding] = ()) -> TargetState:
    result = make_result("manifest", *map(assess_change, changes))
    result = replace(result, findings=tuple(findings))
    environment, _, resource = name.partition("/")
    invocation = make_invocation(result, verdicts=judge_findings([result]))
    return make_target(environment, resource or "web", invocation)


def commit(risk: Risk, *targets: TargetState) -> CommitReport:
    return CommitReport("04e7f92" * 4, (Scenario(targets).report(),), risk=risk)


def routine_update() -> CommitReport:
    message = "Deployment/web is down while it restarts: its strategy is `Recreate`"
    findings = RESTART, Finding(Severity.NOTE, Check.DOWNTIME, IMAGE.title, "", message)
    release = update("HelmRelease/shop/web", "spec:\n  values:\n    tag: %s\n", "1.8.2", "1.9.0")
    others = (make_target(name, "web", UNAFFECTED) for name in ("dev", "staging"))
    return commit(Risk.ROUTINE, deploy("prod", IMAGE, release, findings=findings), *others)


def refactoring() -> CommitReport:
    return commit(Risk.NONE, *(deploy(f"prod/{name}") for name in ("ap", "eu", "us")))


def failing_release() -> CommitReport:
    selector = update(IMAGE.title, "spec:\n  selector:\n    tier: %s\n", "web", "edge")
    message = "Deployment/web: `spec.selector` is immutable"
    fails = Finding(Severity.FAILS, Check.IMMUTABLE_FIELD, IMAGE.title, "spec.selector", message)
    unchecked = Finding(Severity.NOTE, Check.NOT_CHECKED, "", "", "Cage/web: no CRD")
    edge = (deploy(f"edge/e{i}", selector, findings=[fails, unchecked]) for i in range(3))
    production = (deploy(f"production/p{i}", IMAGE, findings=[RESTART]) for i in range(4))
    return commit(Risk.BLOCKED, *edge, *production)


def assumption() -> CommitReport:
    target = deploy(f"{ASSUMED}/apps/web", IMAGE, findings=[RESTART])
    doubt = Doubt(Reason.RENDERED_ALONE, "it was rendered on its own")
    invocation = replace(target.invocations[0], doubts=(doubt,))
    return commit(Risk.REVIEW, replace(target, invocations=(invocation,)))


def terraform() -> CommitReport:
    def plan(name: str, change: ResourceChange, *verdicts: Verdict) -> TargetState:
        result = make_result("plan", assess_change(change))
        return make_target("prod", name, make_invocation(result, agent=CLOUD, verdicts=verdicts))

    def recreate(title: str) -> ResourceChange:
        return make_change(Action.REPLACE, title, "size = 1\n" * 20, "size = 2\n" * 20)

    denial = Verdict("p", "keep-databases", VerdictStatus.DENIED, denials=(Denial("keep it"),))
    unaffected = make_target("prod", "dns", replace(UNAFFECTED, agent=CLOUD))
    data = plan("data", recreate("aws_db_instance//orders"), denial)
    return commit(Risk.BLOCKED, data, plan("app", recreate("aws_instance//web")), unaffected)


@pytest.mark.parametrize(
    "example", [routine_update, refactoring, failing_release, assumption, terraform]
)
def test_a_comment_equals_its_golden_file(example: Callable[[], CommitReport]) -> None:
    assert_golden(GOLDEN / f"{example.__name__}.md", format_commit_comment(example()))


@pytest.mark.parametrize(("other_value", "count"), [("2", 1), ("3", 2)])
def test_the_same_edit_of_other_containers_is_shown_once(other_value: str, count: int) -> None:
    web, api = (
        update(f"Deployment/shop/{name}", POD.format(name, "workingDir"), "a1", f"a{value}")
        for name, value in (("web", "2"), ("api", other_value))
    )
    comment = format_commit_comment(commit(Risk.REVIEW, deploy("eu", web), deploy("us", api)))
    assert comment.count("-        workingDir: a1") == count
    assert re.search("Deployment/(shop/)?api", comment)


def test_a_replaced_job_is_neither_the_headline_nor_red() -> None:
    job = make_deletion("Job/shop/migrate-1.8.2")
    comment = format_commit_comment(commit(Risk.REVIEW, deploy("prod", IMAGE, job)))
    assert comment.startswith("### Foretell: web 1.8.2 → 1.9.0\n\n> [!NOTE]\n> - **Deletes** `Job/")


def test_a_cut_comment_says_so_outside_its_folds() -> None:
    changes = (update(f"ConfigMap/a/c{i}", "data:\n  a: %s\n", 0, i + 1) for i in range(99))
    comment = format_commit_comment(commit(Risk.REVIEW, deploy("prod", *changes)), 4_000)
    assert re.search(r"\d\d diffs left out", comment.rpartition("</details>")[2])


def test_a_terminal_wraps_at_words_and_has_the_hunks_in_the_order_of_the_file() -> None:
    text = (
        "metadata:\n  labels:\n    a: %s\n"
        + "".join(f"k{i}: 0\n" for i in range(9))
        + "image: %s\n"
    )
    change = make_change(Action.MODIFY, IMAGE.title, text % (1, "web:1"), text % (2, "web:2"))
    note = Finding(Severity.NOTE, Check.DOWNTIME, "", "", "downtime " * 20)
    output = StringIO()
    report = commit(Risk.REVIEW, deploy("eu", change, findings=[note]), deploy("us", IMAGE))
    console = Console(file=output, width=50, force_terminal=True, color_system=None, soft_wrap=True)
    print_report(console, report)
    lines = output.getvalue().splitlines()
    assert lines.count(" ".join(["downtime"] * 5)) >= 2
    assert not any(line.endswith(" ") for line in lines)
    assert lines.index("+    a: 2") < lines.index("+image: web:2")
