"""A shortened value or list states what it leaves out, and differs from every other one."""

import json

import pytest

from foretell.frozen import replace
from foretell.kubernetes.diff.comparison import compare
from foretell.model.finding import Check, Finding, Severity
from foretell.model.invocation import Status
from foretell.model.results.change_summary import shorten_value
from foretell.model.results.images import describe_image_change
from foretell.model.status.changed_file import ChangedFile, Coverage
from foretell.model.status.commit_report import CommitReport
from foretell.report.changes.quoting import format_code, quote_change
from foretell.report.html.files import render_plan_file
from foretell.report.markdown.commit import format_commit_comment
from foretell.report.markdown.escape import TEXT_LIMIT, to_single_line, truncate_lines
from foretell.report.sections.target_tables import TARGET_COLUMNS
from foretell.terraform.plan.result import make_plan_result
from foretell.text.wording import abbreviate_hashes
from tests.support.report.commits import invoke, make_plan
from tests.support.report.golden_plans import make_invocation, make_result
from tests.support.terraform import plan_samples

LONG_PATH = "apps/" * 40


def format_comment(old_spec: object, new_spec: object) -> str:
    header = {"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": "web"}}
    old, new = (json.dumps({**header, "spec": spec}) for spec in (old_spec, new_spec))
    plan = make_plan("web", invoke(*compare(old, new).changes))
    return format_commit_comment(CommitReport.from_plan(plan))


def test_a_long_message_counts_the_characters_that_it_omits() -> None:
    line = to_single_line("x" * 800)
    assert line == "x" * 477 + "… (323 more characters)"
    assert len(line) == TEXT_LIMIT


def test_a_cut_text_counts_the_lines_that_it_omits() -> None:
    assert truncate_lines("line\n" * 100, 41) == "line\nline\n… cut to fit: 98 more lines\n"


def test_two_long_paths_stay_different() -> None:
    staging, prod = (format_code(f"{LONG_PATH}{name}.yaml") for name in ("test", "prod"))
    assert staging != prod
    assert "(120 more characters)" in prod


def test_a_change_at_the_end_of_a_long_value_is_shown() -> None:
    assert quote_change(f"{LONG_PATH}test/values.yaml", f"{LONG_PATH}prod/values.yaml") == (
        "`apps/apps/a…pps/test/values.yaml`",
        "`apps/apps/a…pps/prod/values.yaml`",
    )


def test_a_value_that_a_sentence_would_alter_is_not_quoted() -> None:
    assert (shorten_value("a b"), shorten_value("a  b")) == ("a b", None)


@pytest.mark.parametrize("length", [40, 120])
def test_two_long_image_tags_stay_different(length: int) -> None:
    tags = ["release-".ljust(length, "x") + number for number in ("1", "2")]
    assert len({describe_image_change("a.io/web:1", f"a.io/web:{tag}") for tag in tags}) == 2


def test_two_hashes_with_the_same_start_stay_whole() -> None:
    first, second, other = "04e7f92" + "a" * 33, "04e7f92" + "b" * 33, "5d77023" + "c" * 33
    assert abbreviate_hashes(f"{first} {second} {other}") == f"{first} {second} 5d77023"


def test_two_ciphertexts_with_the_same_start_stay_different() -> None:
    old, new = (f"ENC[AES256_GCM,data:YWJjZGVm{end},iv:aXY=,tag:dGFn,type:str]" for end in "AB")
    comment = format_comment({"value": old}, {"value": new})
    assert old in comment
    assert new in comment


def test_two_hunks_whose_paths_shorten_alike_get_their_line() -> None:
    def make_spec(value: str) -> object:
        leaf = {"c" * 90: {"value": value, **dict.fromkeys("wxyz", 0)}, **dict.fromkeys("wxyz", 0)}
        return {"a" * 50: {"first": leaf, "second": leaf}}

    lines = format_comment(make_spec("old"), make_spec("new")).splitlines()

    first, second = (line for line in lines if line.startswith("@@"))
    assert first != second


def test_failed_checks_beyond_the_first_are_counted() -> None:
    checks = [
        {"address": {"kind": "check", "to_display": f"check.c{number}"}, "status": "fail"}
        for number in range(7)
    ]
    assert make_plan_result(plan_samples.plan(checks=checks)).notes[-1] == (
        "2 more checks have failed"
    )


def test_a_finding_counts_the_edits_that_it_does_not_point_to() -> None:
    finding = Finding(Severity.FAILS, Check.IMMUTABLE_FIELD, "Service/web", "", "it's immutable")
    invocation = make_invocation(replace(make_result("manifest"), findings=(finding,)))
    causes = tuple((finding.message, line) for line in range(1, 6))
    report = replace(
        CommitReport.from_plan(make_plan("web", invocation)),
        files=(ChangedFile("a.yaml", Coverage.PLANNED, causes=causes),),
    )

    assert "`a.yaml:2` and 3 more lines" in format_commit_comment(report)
    assert "a.yaml:2</code> and 3 more lines" in render_plan_file(report)


@pytest.mark.parametrize(
    ("message", "expected"),
    [("x" * 200, "x" * 97 + "… (103 more characters)"), ("it fails:\n  no b", "it fails: no b")],
)
def test_a_row_shows_its_message_or_counts_the_rest(message: str, expected: str) -> None:
    (target,) = make_plan("web", make_invocation(status=Status.ERRORED, message=message)).targets
    assert [part.text for part in TARGET_COLUMNS[-1].cell(target).parts] == [expected]


def test_a_sentence_counts_the_fields_that_it_does_not_name() -> None:
    old, new = (dict.fromkeys("abcdefg", f"{value}\n" * 50) for value in ("old", "new"))
    assert "changes `a`, `b`, `c` and 4 other fields" in format_comment(old, new)
