"""Complete comments and checks, compared with the files in tests/golden.

`make snapshots` writes them.
"""

import re
from collections import Counter
from html import unescape

import pytest
from markdown_it import MarkdownIt

from foretell.frozen import replace
from foretell.model.invocation import Status
from foretell.model.results.change import Action
from foretell.model.status.rollup import aggregate_targets
from foretell.model.status.summary import summarize
from foretell.model.status.summary_text import describe_changes, format_summary_line
from foretell.report.changes.change_groups import group_by_changes
from foretell.report.diffs.diff_groups import group_diffs
from foretell.report.layout import ReportLayout
from foretell.report.markdown.check import (
    CHECK_LIMIT,
    CheckContent,
    make_plan_check,
    make_target_check,
)
from foretell.report.markdown.comment import COMMENT_LIMIT, format_comment
from foretell.report.markdown.escape import escape_inline
from foretell.report.markdown.table import format_target_table
from foretell.report.sections.target_tables import TARGET_COLUMNS
from tests.support.golden import GOLDEN, assert_golden
from tests.support.report.golden_plans import (
    SCENARIOS,
    make_change,
    make_invocation,
    make_result,
    make_target,
)

PARSER = MarkdownIt("commonmark", {"html": True}).enable(["table", "strikethrough"])
HTML_TOKEN = re.compile(
    r"<(?P<closes>/?)(?P<tag>[a-z0-9]+)(?: class=\"[a-z-]+\")?>|(?P<text>[^<]+)"
)
TABLE_TAGS = ("table", "thead", "tbody", "tr", "th", "td")
ALLOWED_TAGS = {
    *TABLE_TAGS,
    "h3",
    "h4",
    "p",
    "strong",
    "em",
    "code",
    "pre",
    "ul",
    "li",
    "details",
    "summary",
    "blockquote",
}
all_scenarios = pytest.mark.parametrize("name", SCENARIOS)
LARGE_SCENARIOS = ("huge_diff", "eight_hundred", "distinct_hundred")
all_scenarios_with_large_ones_slow = pytest.mark.parametrize(
    "name",
    [
        pytest.param(name, marks=pytest.mark.slow) if name in LARGE_SCENARIOS else name
        for name in SCENARIOS
    ],
)


class ParsedHtml:
    """The tags and table rows of an HTML text. Fails on an unexpected or unclosed tag."""

    def __init__(self, html: str) -> None:
        self.tags: list[str] = []
        self.rows: list[list[str]] = []
        self._open: list[str] = []
        for token in HTML_TOKEN.finditer(html):
            if token["text"]:
                self._add_text(unescape(token["text"]))
            elif token["closes"]:
                assert self._open.pop() == token["tag"]
            else:
                self._open_tag(token["tag"])
        assert self._open == []
        assert HTML_TOKEN.sub("", html) == ""

    def _open_tag(self, tag: str) -> None:
        assert tag in ALLOWED_TAGS, tag
        self.tags.append(tag)
        self._open.append(tag)
        if tag == "tr":
            self.rows.append([])
        elif tag == "td":
            self.rows[-1].append("")

    def _add_text(self, text: str) -> None:
        if "td" in self._open:
            self.rows[-1][-1] += text


def format_check(check: CheckContent) -> str:
    status = check.conclusion or "in progress"
    return f"{check.title}\n{status}\n\n{check.summary}\n\n{check.text}\n"


@all_scenarios
def test_a_comment_equals_its_golden_file(name: str) -> None:
    text = format_comment(SCENARIOS[name]().report())
    assert len(text) <= COMMENT_LIMIT
    assert_golden(GOLDEN / name / "comment.md", text)


@all_scenarios
def test_a_check_equals_its_golden_file(name: str) -> None:
    report = SCENARIOS[name]().report()
    check = make_plan_check(report)
    assert max(len(check.summary), len(check.text)) <= CHECK_LIMIT
    assert_golden(GOLDEN / name / "check.md", format_check(check))
    if report.targets:
        first = make_target_check(report, report.targets[0])
        assert_golden(GOLDEN / name / "target_check.md", format_check(first))


@all_scenarios_with_large_ones_slow
def test_a_rendered_comment_has_the_expected_structure(name: str) -> None:
    report = SCENARIOS[name]().report()
    page = ParsedHtml(PARSER.render(format_comment(report)))
    assert page.tags[0] == "h3"
    tables = page.tags.count("table")
    assert tables == (2 if len(report.targets) > 20 else bool(report.targets))
    collapsibles = page.tags.count("pre") + tables - 1 if tables else 0
    diffs = [group_diffs(group_by_changes([target])) for target in report.targets]
    if " diff</summary>" in format_comment(report):  # one section for each target
        collapsibles = sum(map(bool, diffs))
        assert page.tags.count("pre") == sum(map(len, diffs))
    else:
        assert page.tags.count("pre") <= len(group_diffs(group_by_changes(report.targets)))
    assert page.tags.count("details") == page.tags.count("summary") == collapsibles
    rows = [row for row in page.rows if row and len(row) == len(TARGET_COLUMNS)]
    assert len(page.rows) - len(rows) <= (22 if tables == 2 else 0) + tables
    expected = Counter(describe_changes(row) for row in report.targets)
    shown_counts = Counter(row[2] for row in rows if row[0] != "…")
    assert shown_counts <= expected
    if len(report.targets) <= 100:
        assert shown_counts == expected


def test_the_alert_is_above_the_table() -> None:
    for name, expected in (
        ("violations", "\n> - **Denied** on eu and us by `no-fridays`"),
        ("errors", "> [!CAUTION]\n> - **Error**"),
        ("destructive", "> [!WARNING]\n> - **Deletes** on eu: PersistentVolumeClaim `"),
        ("everything_deleted", "> [!WARNING]\n> - **Deletes**"),
    ):
        above = format_comment(SCENARIOS[name]().report()).partition("\n| Environment")[0]
        assert expected in above
    for name in ("rfc", "no_changes", "unsupported", "computing"):
        assert "CAUTION" not in format_comment(SCENARIOS[name]().report())


def test_updates_that_a_cluster_refuses_are_listed() -> None:
    change = replace(
        make_change(Action.MODIFY, "x//a", "v: 1\n", "v: 2\n"), immutable_fields=("spec.a",)
    )
    report = SCENARIOS["rfc"]().report()
    rows = aggregate_targets(
        [make_target("production", "eu", make_invocation(make_result("manifest", change)))]
    )
    text = format_comment(replace(report, targets=rows, summary=summarize(rows)))
    assert (
        "[!WARNING]\n> - **Warning**: x `a` can't be updated in place, because of `spec.a`" in text
    )


def test_an_errored_row_shows_the_error_and_no_objects() -> None:
    proposed = make_result("plan", make_change(Action.ADD, "x//a", "", "v: 1\n"))
    invocation = make_invocation(proposed, status=Status.ERRORED, message="a policy stopped it")
    rows = aggregate_targets([make_target("production", "eu", invocation)])
    text = format_target_table(ReportLayout.of_targets(*rows), 2_000)
    assert text.endswith("| production | eu | Error | a policy stopped it |")


@pytest.mark.slow
@all_scenarios
def test_the_summary_is_the_last_to_be_cut(name: str) -> None:
    report = SCENARIOS[name]().report()
    if report.summary is None:
        return
    line = escape_inline(format_summary_line(report.targets, report.summary))
    for limit in (350, 650, 1_250, 2_750):
        assert line in format_comment(report, limit), limit


def test_the_first_diffs_are_shown_even_with_many_targets() -> None:
    text = format_comment(SCENARIOS["eight_hundred"]().report())
    assert "+  image: payment-api:v1.2.4" in text
    assert "left out" not in text
    summary = text.index("**Summary:**")
    visible = text[:summary].partition("<details>")[0]
    assert visible.count("\n| ") == 6  # the header and four change groups


@all_scenarios_with_large_ones_slow
def test_a_rendered_check_has_the_expected_structure(name: str) -> None:
    report = SCENARIOS[name]().report()
    checks = [
        make_plan_check(report),
        *(make_target_check(report, row) for row in report.targets[:3]),
    ]
    for check in checks:
        ParsedHtml(PARSER.render(check.summary))
        page = ParsedHtml(PARSER.render(check.text))
        diff_count = sum(bool(result.diff) for row in report.targets for result in row.results)
        assert page.tags.count("pre") <= diff_count


def test_a_comment_on_800_targets_has_all_findings() -> None:
    text = format_comment(SCENARIOS["eight_hundred"]().report())
    assert "of 800 targets affected" in text
    assert "**Deletes** on z: Namespace `payments`" in text
    assert text.count("| zz-last | broken-") == 9
    assert "more targets" in text


def test_a_huge_diff_is_cut_and_its_missing_lines_are_counted() -> None:
    text = format_comment(SCENARIOS["huge_diff"]().report())
    added_lines = text.count("\n+rule-")
    # The file and hunk headers don't count as omitted lines.
    assert added_lines > 1_000
    assert f"*… {100_000 - added_lines:,} more lines*" in text
    assert "+  image: web:v2" in text
    assert "1 added, 1 modified" in text
