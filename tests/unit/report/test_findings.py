"""Findings come first in every output, grouped over targets."""

import json
from collections.abc import Callable
from io import StringIO
from pathlib import Path

import pytest
from rich.console import Console

from foretell.engine.coverage.lines import locate_findings
from foretell.frozen import replace
from foretell.model.diagnostic import Diagnostic
from foretell.model.finding import Finding, Severity
from foretell.model.invocation import Status
from foretell.model.plan import ResultId
from foretell.model.results.change import Action, ResourceChange
from foretell.model.results.evidence import Evidence
from foretell.model.results.result import Kind
from foretell.model.results.version_fields import NewVersions
from foretell.model.status.changed_file import ChangedFile, Coverage
from foretell.model.status.commit_report import CommitReport
from foretell.model.status.conclusion import Conclusion
from foretell.model.status.plan_report import PlanReport
from foretell.model.status.rollup import aggregate_targets
from foretell.model.status.state import ResultState, TargetState
from foretell.model.verdict import evaluate_findings
from foretell.report.changes.change_groups import group_by_changes
from foretell.report.changes.sentences import format_predicate, list_facts
from foretell.report.document.encoding import encode_report
from foretell.report.html.files import render_plan_file
from foretell.report.html.plan_view import PlanView
from foretell.report.html.render import make_environment
from foretell.report.layout import ReportLayout
from foretell.report.markdown.annotations import ANNOTATIONS_LIMIT, Level
from foretell.report.markdown.check import make_commit_check, make_plan_check, make_target_check
from foretell.report.markdown.comment import format_comment
from foretell.report.markdown.commit import format_commit_comment
from foretell.report.sections.findings import describe_findings
from foretell.report.sections.standing_notes import list_standing_notes
from foretell.report.terminal import print_report
from foretell.text.diff.fields import FieldAction, FieldChange, LocatedValue, find_field_changes
from tests.support.documents import read_report
from tests.support.report.golden_plans import Scenario, make_invocation, make_result, make_target

FAILS = Finding(
    Severity.FAILS,
    "immutable-field",
    "Job/ns/seed",
    "spec",
    "Job/seed: `spec` is fixed",
    kind="Job",
    name="seed",
)
BREAKS = Finding(Severity.BREAKS, "missing-object", "Ingress/ns/edge", "", "Ingress/edge is lost")


def restart(title: str) -> Finding:
    return Finding(Severity.NOTE, "restart", title, "", f"{title} restarts")


def target_with(name: str, *findings: Finding, fields: tuple[FieldChange, ...] = ()) -> TargetState:
    change = ResourceChange("Job", "seed", Action.MODIFY, "ns", file="seed.yaml", fields=fields)
    result = ResultState(
        ResultId(name),
        Kind("manifest"),
        Status.COMPLETED,
        True,
        resources=(change,),
        findings=findings,
    )
    return make_target("prod", name, make_invocation(result, verdicts=evaluate_findings([result])))


def make_plan() -> PlanReport:
    restarts = map(restart, ("Deployment/ns/a", "StatefulSet/ns/db", "Deployment/ns/b"))
    targets = [
        target_with("eu", *restarts, BREAKS, FAILS),
        *(target_with(name, FAILS) for name in "ab"),
    ]
    return Scenario(targets).report()


def print_to_text(report: CommitReport) -> str:
    output = StringIO()
    print_report(Console(file=output, width=200), report)
    return output.getvalue()


def list_lines(plan: PlanReport) -> list[str]:
    return list(map(str, ReportLayout.of_plan(plan).finding_alerts))


def test_lines_are_grouped_and_the_worst_come_first() -> None:
    assert list_lines(make_plan()) == [
        "Will fail on a, b and eu: Job `seed`: `spec` is fixed (immutable-field)",
        "Breaks on eu: Ingress `edge` is lost (missing-object)",
    ]


def test_line_has_the_check_and_the_server_in_one_pair_of_brackets() -> None:
    validator = "kube-apiserver 1.34.3"
    finding = replace(
        FAILS, check="refused", message=f"Job/seed: too long ({validator})", validator=validator
    )
    (line,) = list_lines(Scenario([target_with("eu", finding)]).report())
    assert str(line).endswith(": Job `seed`: too long (refused, kube-apiserver 1.34.3)")


def test_many_unchecked_objects_with_one_reason_share_a_line() -> None:
    def unchecked(name: str, reason: str) -> Finding:
        title, message = f"Cage/ns/{name}", f"Cage/{name}: {reason}"
        return Finding(
            Severity.NOTE, "not-checked", title, "", message, reason, is_preexisting=True
        )

    targets = [target_with(name, unchecked(name, "no CRD")) for name in "ab"]
    targets.append(target_with("d", unchecked("d", "unresolved")))
    assert list_standing_notes(Scenario(targets).report().targets) == [
        "Not checked: Cage `a` and Cage `b`: no CRD",
        "Not checked: Cage `d`: unresolved",
    ]


@pytest.mark.parametrize(
    "render",
    [
        print_to_text,
        render_plan_file,
        format_commit_comment,
        lambda report: format_comment(report.plans[0]),
        lambda report: make_commit_check(report).summary,
        lambda report: make_plan_check(report.plans[0]).summary,
    ],
)
def test_output_starts_with_findings(render: Callable[[CommitReport], str]) -> None:
    text = render(CommitReport.from_plan(make_plan()))
    assert text.index("Will fail") < text.index("Breaks")
    assert "StatefulSet" not in text
    assert "violation" not in text
    assert "denied by" not in text.lower()


@pytest.mark.parametrize("is_preexisting", [True, False])
def test_a_standing_note_is_only_on_the_page_and_in_the_json(is_preexisting: bool) -> None:
    note = Diagnostic.note("the sky is blue", is_preexisting=is_preexisting)
    finding = Finding(
        Severity.NOTE,
        "policy-not-evaluated",
        "",
        "",
        "grass is green",
        is_preexisting=is_preexisting,
    )
    (invocation,) = target_with("eu", finding).invocations
    invocation = replace(invocation, evidence=Evidence(diagnostics=(note,)))
    plan = Scenario([make_target("prod", "eu", invocation)]).report()
    report = CommitReport.from_plan(plan)

    quiet_texts = [print_to_text(report), format_commit_comment(report), format_comment(plan)]
    quiet_texts += [make_commit_check(report).summary, make_plan_check(plan).summary]
    for words in ("sky is blue", "grass is green"):
        assert [words in text for text in quiet_texts] == [not is_preexisting] * 5
        assert words in render_plan_file(report)
        assert words in encode_report(plan).decode()


@pytest.mark.parametrize(
    ("finding", "exit_code", "conclusion", "level"),
    [(FAILS, 3, Conclusion.FAILURE, Level.FAILURE), (BREAKS, 0, Conclusion.NEUTRAL, Level.WARNING)],
)
def test_only_fails_blocks(
    finding: Finding, exit_code: int, conclusion: Conclusion, level: Level
) -> None:
    report = CommitReport.from_plan(Scenario([target_with("eu", finding)]).report())
    assert (report.choose_exit_code(), report.conclusion) == (exit_code, conclusion)
    first = make_commit_check(report).annotations[0]
    label = "Will fail" if exit_code else "Breaks"
    assert (first.path, first.level) == ("seed.yaml", level)
    assert first.title == f"{label}: {finding.check}"


def test_check_of_a_target_says_that_it_breaks_without_naming_it_again() -> None:
    plan = Scenario([target_with("eu", BREAKS)]).report()
    check = make_target_check(plan, plan.targets[0])
    assert check.title.startswith("Breaks something")
    assert "**Breaks**: Ingress `edge`" in check.summary


def test_page_shows_code_and_the_check_that_breaks() -> None:
    page = render_plan_file(CommitReport.from_plan(make_plan()))
    assert "`spec`" not in page
    assert ">immutable-field, missing-object</td>" in page


def test_target_that_breaks_has_its_own_group() -> None:
    targets = Scenario([target_with("eu", BREAKS), target_with("us")]).report().targets
    assert len(group_by_changes(targets)) == 2


def test_json_has_the_findings_of_each_target() -> None:
    plan = make_plan()
    document = json.loads(encode_report(plan))
    assert list(document["targets"][0]["findings"][0]) == [
        "severity",
        "check",
        "object",
        "field",
        "message",
        "reason",
        "validator",
        "snippet",
        "kind",
        "name",
        "application",
        "about",
        "text",
    ]
    assert list_lines(read_report(document)) == list_lines(plan)


def test_message_cannot_add_markup() -> None:
    finding = replace(BREAKS, message="<b>@all</b> `a``b` [x](y)\n# z")
    comment = format_comment(Scenario([target_with("eu", finding)]).report())
    assert "&lt;b&gt;@\u200ball&lt;/b&gt; `a` `b` " in comment
    assert "\\[x\\](y) #\u200b z" in comment


SEED = """\
kind: ConfigMap
metadata: {name: seed}
---
kind: Job
metadata:
  name: seed
spec:
  containers:
    - name: first
    - name: main
      image: a
"""


@pytest.mark.parametrize(
    ("text", "field", "line"),
    [
        (SEED, "spec.containers[main].image", 11),
        (SEED, "spec.containers[1].ports[0]", 10),
        (SEED, "spec", 7),
        (SEED, "", 4),
        (SEED.replace("  name: seed", "  name: without-prefix"), "spec", 7),
        (SEED.replace("- name: first", "{{- if .Values.first }}"), "spec", 9),
        ("kind: ConfigMap\n", "spec", 1),
    ],
)
def test_an_annotation_is_at_the_field_or_else_at_the_first_changed_line(
    text: str, field: str, line: int, tmp_path: Path
) -> None:
    for side, content in (("base", SEED.replace("image: a", "image: b")), ("head", text)):
        (tmp_path / side).mkdir()
        (tmp_path / side / "seed.yaml").write_text(content)
    plan = Scenario([target_with("eu", replace(FAILS, field=field))]).report()
    changed = [ChangedFile("seed.yaml", Coverage.PLANNED)]
    files = locate_findings(changed, plan.targets, tmp_path / "base", tmp_path / "head")
    first = make_commit_check(CommitReport("1", (plan,), files, lists_files=True)).annotations[0]
    assert (first.line, first.end_line) == (line, line)


@pytest.mark.parametrize(
    ("values", "cause"),
    [
        ("replicas: 3\nlabels:\n  tier: edge\n", "edge.yaml:3"),
        ("replicas: 2\nzone: edge\n", "edge.yaml:2"),
        ("zone: edge\nlabels: {tier: edge}\n", "edge.yaml:2"),
        ("zone: edge\nregion: edge\n", ""),
        ("replicas: 3\n", ""),
    ],
)
def test_a_finding_names_its_cause_if_that_is_clear(values: str, cause: str, tmp_path: Path):
    """`other.yaml` has the same edit, but the target doesn't read it."""
    sides = {"base": ("replicas: 2\n", ""), "head": (values, "tier: edge\n")}
    for side, texts in sides.items():
        (tmp_path / side).mkdir()
        for name, text in zip(("edge.yaml", "other.yaml"), texts, strict=True):
            (tmp_path / side / name).write_text(text)
    fields = (
        FieldChange("spec.selector.tier", FieldAction.MODIFY, "web", "edge"),
        FieldChange("metadata.labels.replicas", FieldAction.MODIFY, 2, 3),
    )
    plan = Scenario([target_with("eu", FAILS, fields=fields)]).report()
    changed = [
        ChangedFile("edge.yaml", Coverage.PLANNED, (plan.targets[0].target.id,)),
        ChangedFile("other.yaml", Coverage.PLANNED),
    ]
    files = locate_findings(changed, plan.targets, tmp_path / "base", tmp_path / "head")
    report = CommitReport("1", (plan,), files, lists_files=True)
    note = f"(immutable-field) `{cause}`\n" if cause else "(immutable-field)\n"
    assert note in format_commit_comment(report)
    linked = format_commit_comment(replace(report, files_url="https://forge.test/blob/1/"))
    assert (f"[{cause}](https://forge.test/blob/1/{cause.replace(':', '#L')})" in linked) is bool(
        cause
    )
    first = make_commit_check(report).annotations[0]
    assert f"{first.path}:{first.line}" == (cause or "seed.yaml:1")


def test_the_dialog_has_the_warnings_of_the_selected_target() -> None:
    finding = Finding(Severity.NOTE, "more-privileges", "Job/ns/seed", "", "it can read secrets")
    plan = PlanView(Scenario([target_with("eu"), target_with("us", finding)]).report())
    template = make_environment().from_string(
        '{% import "plan/group.html" as body with context %}{{ body.notes(target) }}'
    )

    eu, us = (template.render(plan=plan, target=target) for target in plan.targets.values())
    assert finding.message in us
    assert finding.message not in eu


def test_warnings_do_not_displace_the_annotation_of_a_failure() -> None:
    warnings = (replace(BREAKS, message=str(n)) for n in range(ANNOTATIONS_LIMIT))
    plan = Scenario([target_with("eu", *warnings), target_with("us", FAILS)]).report()

    levels = [annotation.level for annotation in make_plan_check(plan).annotations]
    assert len(levels) == ANNOTATIONS_LIMIT
    assert Level.FAILURE in levels


def test_a_suspension_is_called_downtime_only_if_that_check_blocks() -> None:
    note = Finding(Severity.NOTE, "downtime", "CronJob/ns/feed", "spec.suspend", "It stops")
    lines = describe_findings([note, replace(note, severity=Severity.FAILS)])
    assert [line.note for line in lines] == ["", "downtime"]


@pytest.mark.parametrize(
    ("other", "text"),
    [("DIET", "changes the `DIET` entries in `env`"), ("BED", "loses `DIET` in `env`")],
)
def test_a_variable_is_not_lost_while_its_duplicate_stays(other: str, text: str) -> None:
    env = [{"name": other, "value": "hay"}, {"name": "DIET", "value": "oats"}]
    fields = find_field_changes(LocatedValue({"env": env}), LocatedValue({"env": env[:1]}))
    change = ResourceChange("Job", "feed", Action.MODIFY, fields=fields)
    (fact,) = list_facts(change, "feed", NewVersions([], []))
    assert format_predicate(fact.predicate) == text


def test_a_check_has_each_note_once() -> None:
    invocation = make_invocation(make_result("manifest"), message="it is slow")
    invocation = replace(invocation, evidence=Evidence(notes=("it is slow",)))
    (rollup,) = aggregate_targets([make_target("prod", "eu", invocation)])

    check = make_target_check(make_plan(), rollup)
    assert (check.summary + check.text).count("it is slow") == 1
