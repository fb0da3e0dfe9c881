"""One report for all deployments of a commit."""

import json
import re
from pathlib import Path

import pytest

from foretell.cli.shared.options import Output
from foretell.cli.shared.output import write_report
from foretell.frozen import replace
from foretell.kubernetes.unrendered import ChangedInputs, diff_inputs
from foretell.model.invocation import Status
from foretell.model.plan import CommitRef, PlanStatus, ResultId
from foretell.model.results.evidence import Evidence
from foretell.model.results.update import Update
from foretell.model.status.changed_file import ChangedFile, Coverage
from foretell.model.status.commit_report import CommitReport, Risk
from foretell.model.status.conclusion import Conclusion
from foretell.model.status.state import ResultState
from foretell.model.status.summary_text import format_target_name
from foretell.report.changes.change_groups import group_by_changes
from foretell.report.document.encoding import encode_report
from foretell.report.markdown.check import make_commit_check, make_plan_check
from foretell.report.markdown.commit import format_commit_comment
from foretell.secrets.names import SecretNames
from tests.support.documents import read_report
from tests.support.everyday.plans import validate_plan_output
from tests.support.report.commits import UNAFFECTED, invoke, make_plan, update
from tests.support.report.golden_plans import (
    CHANGED,
    Scenario,
    make_deletion,
    make_invocation,
    make_result,
    make_target,
    update_image,
)
from tests.support.report.markdown import assert_well_formed
from tests.support.report.random_reports import HOSTILE_TEXTS, RandomValues

JSONNET = ChangedFile("envs/main.jsonnet", Coverage.NOT_COVERED, note="Jsonnet")
READABLE = [Output.TABLE, Output.MARKDOWN, Output.HTML]


def show(report: CommitReport, output: Output, capsys: pytest.CaptureFixture[str]) -> str:
    write_report(report, output)
    return capsys.readouterr().out


@pytest.mark.parametrize("output", READABLE)
def test_unaffected_targets_are_one_line(output: Output, capsys) -> None:
    plan = make_plan("web", CHANGED, UNAFFECTED)
    text = show(
        CommitReport("1", (plan, make_plan("idle", UNAFFECTED)), lists_files=True), output, capsys
    )
    assert text.count("Nothing changes on web1 and idle0") == 1
    assert "web1" not in make_plan_check(plan).summary
    assert "1 other target is unaffected" in make_plan_check(plan).summary


@pytest.mark.parametrize(("tag", "footer"), [("a" * 40, "aaaaaaa"), ("v2", "v2 at aaaaaaa")])
def test_a_commit_that_is_the_version_is_named_once(tag: str, footer: str) -> None:
    ref = CommitRef("acme", "shop", "a" * 40, 7)
    comment = format_commit_comment(
        CommitReport(tag, (make_plan("web", CHANGED),), github=ref, lists_files=True)
    )
    assert comment.endswith(f"<sub>{footer}</sub>\n")


def test_json_tells_which_targets_are_affected() -> None:
    plan = make_plan(
        "web", replace(CHANGED, evidence=Evidence(changed_files=("a.yaml",))), UNAFFECTED
    )
    document = json.loads(encode_report(plan))
    assert [target["affected"] for target in document["targets"]] == [True, False]
    assert (document["summary"]["unchanged"], document["summary"]["unaffected"]) == (1, 1)
    changed, unaffected = read_report(document).targets
    assert changed.agents[0].invocation.evidence.changed_files == ("a.yaml",)
    assert not unaffected.is_affected


def test_a_commit_that_affects_nothing_succeeds() -> None:
    readme = ChangedFile("README.md", Coverage.NO_INPUT)
    report = CommitReport("1", (make_plan("web", UNAFFECTED),), (readme,), lists_files=True)
    check = make_commit_check(report)
    assert (check.title, check.conclusion) == ("No changes", Conclusion.SUCCESS)
    assert "Nothing changes on web0" in check.summary
    assert report.choose_exit_code(detailed=True) == 0
    assert not report.needs_comment


@pytest.mark.parametrize("output", Output)
def test_a_file_that_is_not_covered_is_never_no_changes(output: Output, capsys) -> None:
    report = CommitReport(
        "1", (make_plan("web", UNAFFECTED),), (JSONNET,), ("Is eu a site?",), lists_files=True
    )
    text = show(report, output, capsys)
    assert JSONNET.path in text
    assert "Is eu a site?" in text
    assert output is Output.JSON or "no plan covers" in text
    assert output is Output.JSON or "No changes" not in text
    assert report.conclusion is Conclusion.NEUTRAL
    assert (report.choose_exit_code(), report.choose_exit_code(detailed=True)) == (0, 2)


def test_without_a_deployment_a_file_that_is_not_covered_is_reported(capsys) -> None:
    report = CommitReport("1", (), (JSONNET,), lists_files=True)
    document = json.loads(show(report, Output.JSON, capsys))
    assert (document["plans"], document["changedFiles"][0]["coverage"]) == ([], "not-covered")
    assert (report.choose_exit_code(), report.choose_exit_code(detailed=True)) == (0, 2)
    assert all(JSONNET.path in show(report, output, capsys) for output in READABLE)


@pytest.mark.parametrize("output", READABLE)
def test_without_a_deployment_a_report_names_no_selection(output: Output, capsys) -> None:
    text = show(CommitReport("1", (), lists_files=True), output, capsys)
    assert "There is no deployment to plan" in text
    assert "target selected" not in text
    assert ("foretell inventory discover" in text) is (output is Output.TABLE)


@pytest.mark.parametrize("names", [(), ("web",), ("api", "web")])
def test_json_is_one_object_for_any_number_of_plans(names: tuple[str, ...], capsys) -> None:
    plans = tuple(make_plan(name, CHANGED) for name in names)
    report = CommitReport("1", plans, (JSONNET,), risk=Risk.UNKNOWN, lists_files=True)

    document = json.loads(show(report, Output.JSON, capsys))

    validate_plan_output(document)
    assert list(document) == [
        "formatVersion",
        "headline",
        "conclusion",
        "risk",
        "changedFiles",
        "tag",
        "plans",
        "github",
        "filesUrl",
        "listsFiles",
        "hasGuessedStacks",
    ]
    assert (document["risk"], len(document["plans"])) == ("unknown", len(names))
    assert [file["path"] for file in document["changedFiles"]] == [JSONNET.path]


@pytest.mark.parametrize(("name", "group_count"), [("checksum/config", 1), ("key", 2)])
def test_checksums_of_each_target_share_a_group(name: str, group_count: int) -> None:
    template = f"spec:\n  template:\n    metadata:\n      annotations:\n        {name}: %s\n"
    changes = (update("Deployment/a/web", template, a * 64, b * 64) for a, b in ("ab", "cd"))
    assert len(group_by_changes(make_plan("web", *map(invoke, changes)).targets)) == group_count


def test_the_headline_has_the_worst_risk_of_all_deployments() -> None:
    stopped = [update(f"Deployment/a/{name}", "spec:\n  replicas: %s\n", 2, 0) for name in "ab"]
    plans = (
        make_plan("web", invoke(update_image("web", "v2"), *stopped)),
        make_plan("db", invoke(make_deletion("Namespace//data"))),
        make_plan("api", make_invocation(status=Status.ERRORED)),
        Scenario(status=PlanStatus.FAILED, message="bad selector", name="dns").report(),
    )
    report = CommitReport("1", plans, lists_files=True)
    titles = [
        make_commit_check(CommitReport("1", plans[:count], lists_files=True)).title
        for count in (1, 2, 3, 4)
    ]
    assert titles == [
        "Deployment `a` and Deployment `b` are scaled to 0, and Deployment `web` changes",
        "Namespace `data` is deleted on db0, Deployment `a` and Deployment `b` are scaled to 0 on "
        "web0, and Deployment `web` changes",
        "api can't be rendered on api0",
        "api can't be rendered on api0 (and 1 other problem)",
    ]
    comment = format_commit_comment(report)
    texts = ("**Error** on api0", "dns: bad selector")
    assert all(text in comment.partition("[!WARNING]")[0] for text in texts)
    assert "**Downtime** on web0: Deployment `a` and Deployment `b` are scaled to 0" in comment
    assert (report.conclusion, report.choose_exit_code()) == (Conclusion.FAILURE, 1)


@pytest.mark.parametrize("output", [Output.TABLE, Output.MARKDOWN])
def test_a_change_of_several_deployments_is_shown_once(output: Output, capsys) -> None:
    report = CommitReport(
        "1", (make_plan("web", CHANGED), make_plan("api", CHANGED)), lists_files=True
    )
    text = show(report, output, capsys)
    assert text.count("+  image: payment-api:v1.2.4") == 1
    assert "Image `payment-api` v1.2.3 → v1.2.4 on web0 and api0" in text


@pytest.mark.parametrize(
    ("kind", "template", "old", "expected"),
    [
        ("HelmRelease", "spec: {chart: {spec: {version: %s}}}", "1.9.0", True),
        ("OCIRepository", "spec: {ref: {tag: %s}}", "1.9.0", True),
        ("Application", "spec: {sources: [{chart: a, targetRevision: %s}]}", "1.9.0", True),
        ("Application", "spec: {source: {targetRevision: %s}}", "main", False),
        ("Cluster", "spec: {version: %s}", "1.9.0", False),
    ],
)
def test_a_version_comes_from_an_object_and_not_from_a_file(kind, template, old, expected) -> None:
    plan = make_plan("web", invoke(update(f"{kind}/a/redis", template, old, "2.0.0")))
    targets = (plan.targets[0].target.id,)
    file = ChangedFile(
        "Chart.yaml", Coverage.PLANNED, targets, updates=(Update("db", "1.0", "1.1"),)
    )
    text = format_commit_comment(CommitReport("1", (plan,), (file,), lists_files=True))
    assert (f"{kind} `redis` {old} → 2.0.0" in text) is expected
    assert "1.0 → 1.1" not in text


@pytest.mark.parametrize("output", [Output.TABLE, Output.MARKDOWN])
def test_an_unknown_target_shows_each_changed_input(output: Output, tmp_path: Path, capsys) -> None:
    for side, tag in (("base", "1"), ("head", "2")):
        (tmp_path / side).mkdir()
        (tmp_path / side / "a.yaml").write_text(f"image: web:{tag}\npassword: canary-{tag}-x7Qp\n")
        (tmp_path / side / "b.txt").write_text(f"{tag}\n")
    roots, paths = (tmp_path / "base", tmp_path / "head"), ("a.yaml", "b.txt")
    result = diff_inputs(ChangedInputs(roots, paths, {}, SecretNames(), ()))
    unknown = make_invocation(ResultState.from_result(ResultId("r"), result), message="no chart")
    report = CommitReport(
        "1",
        (
            make_plan(
                "web",
                *[replace(unknown, evidence=Evidence(changed_files=paths, notes=("no chart",)))]
                * 3,
            ),
        ),
        lists_files=True,
    )
    text = show(report, output, capsys)
    assert "+image: web:2" in text
    assert text.count("a.yaml (changed input)") == text.count("b.txt (changed input)") == 1
    assert text.count("on web0, web1 and web2: no chart") == 1
    assert "canary" not in text + show(report, Output.JSON, capsys)


def test_a_syntax_error_is_named_instead_of_a_diff_of_the_whole_file(tmp_path: Path) -> None:
    for side, end in (("base", ""), ("head", "c: a: b\n")):
        (tmp_path / side).mkdir()
        (tmp_path / side / "a.yaml").write_text(f"b: 1\na: 1\n{end}")
    roots = tmp_path / "base", tmp_path / "head"
    result = diff_inputs(ChangedInputs(roots, ["a.yaml"], {}, SecretNames(), ()))
    assert (result.diff or "").endswith("+(changed, but line 3 isn't valid YAML)\n")


@pytest.mark.parametrize(
    ("old", "new", "lines"),
    [
        ("# the login is root / canary", "c: {{ a }}: b", ["-", "+c: {{ a }}: b"]),
        ("c: a: b", "c: a", ["-c: a: b", "+c: a"]),
        ("c: it's a#b # root's canary", "c: {{ a }}: b", ["-c: it's a#b ", "+c: {{ a }}: b"]),
        ("c: 'a #1'", "c: 'a #2'\n{{ a }} b", ["-c: 'a #1'", "+c: 'a #2'", "+{{ a }} b"]),
        (
            "c: {value: canary, name: PASSWORD}",
            "c: {{ a }}: b",
            ["+(changed, but the content isn't shown)"],
        ),
    ],
)
def test_sorted_yaml_is_not_compared_with_raw_text(
    tmp_path: Path, old: str, new: str, lines: list[str]
) -> None:
    roots = tmp_path / "base", tmp_path / "head"
    for root, last_line in zip(roots, (old, new), strict=True):
        root.mkdir()
        (root / "a.yaml").write_text(f"b: 1\na: 1\n{last_line}\n")
    result = diff_inputs(ChangedInputs(roots, ["a.yaml"], {}, SecretNames(), ()))
    assert (result.diff or "").splitlines()[3:] == lines


def test_a_resource_that_is_named_after_its_deployment_is_not_repeated() -> None:
    rollup = make_plan("web", CHANGED).targets[0]
    assert format_target_name(replace(rollup, deployment="web0")) == "web0 / prod"


def test_a_change_does_not_hide_that_a_chart_was_not_rendered() -> None:
    problem = replace(make_result("unrendered"), has_changes=None)
    report = CommitReport(
        "1", (make_plan("web", make_invocation(*CHANGED.results, problem)),), lists_files=True
    )
    check = make_commit_check(report)
    assert check.title == "Image `payment-api` v1.2.3 → v1.2.4 (partly unknown)"


def test_a_file_shows_the_most_dangerous_group_first(capsys) -> None:
    deletion = invoke(make_deletion("PersistentVolumeClaim/a/data"))
    page = show(
        CommitReport("1", (make_plan("web", CHANGED, CHANGED, deletion),), lists_files=True),
        Output.HTML,
        capsys,
    )
    assert "PersistentVolumeClaim <code>data</code> is deleted" in page.split("<h2")[1]


def test_an_application_is_named_after_its_cluster() -> None:
    eu, us = (
        replace(make_target("prod", name), resource_identifier=f"a/{name}") for name in ("eu", "us")
    )
    application = replace(make_target("prod", "a/eu/web"), parent_id=eu.id, cluster="a/eu")
    names = [
        rollup.target.resource_name for rollup in Scenario([eu, us, application]).report().targets
    ]
    assert names == ["eu", "eu/web", "us"]


@pytest.mark.parametrize(
    ("seed", "limit"), [(0, 4_000), (1, 65_000), (2, 4_000), (3, 16_000), (4, 16_000)]
)
def test_the_comment_and_the_check_fit_and_are_well_formed(seed: int, limit: int) -> None:
    plans = tuple(RandomValues(seed * 10 + number).report() for number in range(4))
    files = tuple(ChangedFile(text * 40, Coverage.NOT_COVERED, note=text) for text in HOSTILE_TEXTS)
    report = CommitReport(
        "1", plans, files, tuple(text * 40 for text in HOSTILE_TEXTS), lists_files=True
    )
    check = make_commit_check(report, limit)
    for text in (format_commit_comment(report, limit), check.summary, check.text):
        assert len(text) <= limit
        assert_well_formed(re.sub(r"(?m)^<sub>(.*)</sub>$", r"\1", text, count=1))
