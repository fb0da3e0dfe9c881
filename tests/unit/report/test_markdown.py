"""Comments on pull requests: length, escaping and content."""

import re

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from foretell.frozen import replace
from foretell.model.plan import PlanStatus
from foretell.model.results.change import Action, ResourceChange
from foretell.model.results.evidence import Evidence
from foretell.model.status.commit_report import CommitReport
from foretell.model.status.rollup import aggregate_targets
from foretell.model.status.summary import TargetCategory, classify_target, summarize
from foretell.model.status.summary_text import describe_changes
from foretell.model.verdict import Denial, Verdict, VerdictStatus
from foretell.report.diffs.diff_groups import DiffGroup
from foretell.report.diffs.lines import format_diff_lines
from foretell.report.html.files import render_plan_file
from foretell.report.markdown.comment import COMMENT_LIMIT, format_comment
from foretell.report.markdown.escape import (
    escape_inline,
    format_code,
    format_code_block,
    truncate_lines,
)
from foretell.report.markdown.truncation import (
    append_diffs_within_limit,
    format_collapsible,
    format_truncated_diff,
)
from foretell.terraform.plan.plan_text import format_plan_text
from foretell.terraform.plan.redaction import redact
from foretell.terraform.plan.verdict import classify_plan
from foretell.text.diff.hunks import Patch
from foretell.text.diff.unified import diff_texts
from tests.support.report.markdown import (
    PARSER,
    assert_well_formed,
    hostile_texts,
    make_report,
    seeds,
)
from tests.support.report.random_reports import RandomValues
from tests.support.terraform.plan_samples import change, plan

limits = st.integers(300, 5_000) | st.sampled_from([300, 10_000, COMMENT_LIMIT, 70_000])


def parse_rows(text: str) -> list[list[str]]:
    """Return the body rows of all tables."""
    rows: list[list[str]] = []
    is_cell = False
    for token in PARSER.parse(text):
        if token.type == "tr_open":
            rows.append([])
        elif token.type in ("td_open", "td_close"):
            is_cell = token.type == "td_open"
        elif token.type == "inline" and is_cell:
            rows[-1].append(token.content)
    return [row for row in rows if row]


@pytest.mark.slow
@given(seeds, limits)
def test_a_comment_is_short_enough_well_formed_and_escaped(seed: int, limit: int) -> None:
    report = RandomValues(seed).report()
    text = format_comment(report, limit)
    assert len(text) <= limit
    assert_well_formed(text)


@pytest.mark.slow
@given(seeds, limits)
def test_a_cut_table_still_has_correct_rows(seed: int, limit: int) -> None:
    report = RandomValues(seed).report(12)
    rows = parse_rows(format_comment(report, limit))
    assert all(len(row) == 4 for row in rows)
    target_rows = [row for row in rows if not (row[0] == "…" and "more target" in row[1])]
    remaining = iter(report.targets)
    for row in target_rows:  # rows keep the order of the targets, even if some are omitted
        assert any(describe_changes(target) == row[2] for target in remaining), row
    if len(target_rows) < len(report.targets) and rows:
        assert rows[-1][1] == f"and {len(report.targets) - len(target_rows)} more target" + (
            "" if len(report.targets) - len(target_rows) == 1 else "s"
        )


@pytest.mark.slow
@given(seeds, limits)
def test_only_proven_unchanged_targets_are_shown_as_no_changes(seed: int, limit: int) -> None:
    report = RandomValues(seed, ["production"]).report(12)
    unchanged = sum(classify_target(row) is TargetCategory.UNCHANGED for row in report.targets)
    unchanged_rows = sum(
        row[2].startswith("No changes") for row in parse_rows(format_comment(report, limit))
    )
    assert unchanged_rows <= unchanged


@pytest.mark.slow
@pytest.mark.parametrize("count", [1, 50, 2000])
def test_a_large_table_leaves_room_for_the_summary(count: int) -> None:
    report = make_report(count)
    text = format_comment(report)
    assert len(text) <= COMMENT_LIMIT
    assert f"of {count} target" in text
    assert_well_formed(text)


@pytest.mark.slow
def test_a_large_table_and_diffs_leave_room_for_denials() -> None:
    report = make_report(2000)
    denied = Verdict("gate", "z-late", VerdictStatus.DENIED, denials=(Denial("never on Fridays"),))
    targets = [row.target for row in report.targets]
    targets[-1] = replace(
        targets[-1], invocations=(replace(targets[-1].invocations[0], verdicts=(denied,)),)
    )
    rows = aggregate_targets(targets)
    text = format_comment(replace(report, targets=rows, summary=summarize(rows)))
    assert "never on Fridays" in text
    assert "more targets" in parse_rows(text)[-1][1]
    assert len(text) <= COMMENT_LIMIT


@pytest.mark.slow
def test_many_violations_leave_room_to_count_the_other_alerts() -> None:
    report = make_report(300)
    removed = ResourceChange("Namespace", "payments", Action.DELETE, diff="-a\n")
    targets = []
    for number, row in enumerate(report.targets):
        invocation = row.target.invocations[0]
        denied = Verdict("gate", "rule", VerdictStatus.DENIED, denials=(Denial(f"{number}" * 300),))
        results = (replace(invocation.results[0], resources=(removed,)),)
        targets.append(
            replace(
                row.target, invocations=(replace(invocation, verdicts=(denied,), results=results),)
            )
        )
    rows = aggregate_targets(targets)
    text = format_comment(replace(report, targets=rows, summary=summarize(rows)))
    assert re.search(r"\n> - … and \d+ more lines: see `--output json`\n", text)
    assert "> [!WARNING]\n> - " in text
    assert len(text) <= COMMENT_LIMIT


def test_omitted_diffs_are_counted() -> None:
    report = make_report(3)
    by_target = format_comment(report, 10**7)
    assert " diff</summary>" in by_target
    # Before anything is left out, each change is shown only once for all of its targets.
    full_text = format_comment(report, len(by_target) - 1)
    assert "left out" not in full_text
    assert "<details>" in full_text
    short = format_comment(report, len(full_text) - 1)
    assert re.search(r"\*\d+ diffs? left out to fit the comment\.\*", short)
    assert len(short) < len(full_text)


def test_a_comment_names_rules_that_deny_without_reason_or_fail() -> None:
    report = make_report(1)
    verdicts = (
        Verdict("gate", "silent", VerdictStatus.DENIED),
        Verdict("gate", "broken", VerdictStatus.ERRORED, message="too slow"),
    )
    target = report.targets[0].target
    invocation = replace(RandomValues(1).invocation(), verdicts=verdicts)
    targets = aggregate_targets([replace(target, invocations=(invocation,))])
    text = format_comment(replace(report, targets=targets, summary=summarize(targets)))
    assert "**Denied** by `silent`: no reason given" in text
    assert "the rule `broken` can't be evaluated: too slow" in text


@pytest.mark.slow
@given(hostile_texts)
@example("\\|")
@example("a\\|`<img src=x>`")
@example("1. x")
@example("https://x www.x #1 @x $x$")
@example("arn:aws:key:x:+1:tada:")
def test_hostile_text_is_escaped_everywhere(text: str) -> None:
    blocks = [
        f"**x:** {escape_inline(text)}",
        f"- {escape_inline(text)}",
        "| a | b | c | d |\n| --- | --- | --- | --- |\n"
        f"| {escape_inline(text)} | {format_code(text)} | 1 | 2 |",
        format_collapsible(DiffGroup(text, Patch.read(text), escape_inline(text))),
    ]
    assert_well_formed("\n\n".join(blocks) + "\n")
    ((first, second, *others),) = parse_rows("\n\n".join(blocks))
    assert others == ["1", "2"]
    assert "\n" not in first + second


@given(hostile_texts)
def test_text_cannot_close_its_fence(text: str) -> None:
    tokens = PARSER.parse(format_code_block(text, "diff") + "\n\nafter")
    assert [token.type for token in tokens[:2]] == ["fence", "paragraph_open"]


def test_a_file_name_with_line_number_is_not_changed() -> None:
    assert escape_inline("web.yaml:14:3: no such value") == "web.yaml:14:3: no such value"


def test_a_summary_shows_no_backslash() -> None:
    """The summary is HTML, so a Markdown escape would be visible."""
    assert "<summary>eu-west_1 &lt;b&gt;</summary>" in format_collapsible(
        DiffGroup("eu-west_1 <b>", Patch.read("x"))
    )


@given(st.text(max_size=200), st.integers(20, 100))
def test_a_cut_text_fits_and_has_a_note(text: str, limit: int) -> None:
    shortened = truncate_lines(text, limit)
    assert len(shortened) <= limit
    assert shortened == text or "cut to fit" in shortened


def test_a_page_names_changed_objects_denials_and_failed_rules() -> None:
    report = make_report(2)
    assert "Deployment <code>web</code>" in render_plan_file(CommitReport.from_plan(report))
    denied = Verdict("guard", "no-latest", VerdictStatus.DENIED, denials=(Denial("<b>: pin it"),))
    errored = Verdict("guard", "broken", VerdictStatus.ERRORED, message="too slow")
    targets = [row.target for row in report.targets]
    invocation = replace(targets[0].invocations[0], verdicts=(denied, errored))
    rows = aggregate_targets([replace(targets[0], invocations=(invocation,)), targets[1]])
    html = render_plan_file(
        CommitReport.from_plan(replace(report, targets=rows, summary=summarize(rows)))
    )
    assert "on cluster-0000 by <code>no-latest</code>: &lt;b&gt;: pin it" in html
    assert re.search("<code>broken</code> can.+t be evaluated: too slow", html)


def test_warnings_and_advisory_denials_are_marked() -> None:
    advisory = Verdict("p", "soft", VerdictStatus.DENIED, False, (Denial("please"),))
    warning = Verdict("p", "warns", VerdictStatus.PASSED, warnings=("<look> at *it*",))
    report = replace(RandomValues(1).report(), status=PlanStatus.COMPLETED, reason=None)
    (target,) = RandomValues(1).targets(1) or (RandomValues(1).target(),)
    invocation = replace(RandomValues(1).invocation(), verdicts=(advisory, warning))
    targets = aggregate_targets([replace(target, invocations=(invocation,))])
    changed_report = replace(report, targets=targets, summary=summarize(targets))
    text = format_comment(changed_report)
    assert ": please (advisory)" in text
    assert text.index("**Denied**") < text.index("**Warning**")
    assert "&lt;look&gt; at \\*it\\*" in text
    html = render_plan_file(CommitReport.from_plan(changed_report))
    assert "by <code>soft</code>: please (advisory)" in html
    assert "by <code>warns</code>: &lt;look&gt; at *it*" in html


@pytest.mark.slow
def test_a_cut_diff_is_never_empty() -> None:
    diff = DiffGroup("web", Patch.read("".join(f"+  line-{number}\n" for number in range(500))))
    for limit in range(2_000):
        text = append_diffs_within_limit("", [diff], limit)
        assert "<details>" not in text or "line-0" in text, limit


def test_a_very_long_line_does_not_displace_other_diffs() -> None:
    long = ResourceChange("ConfigMap", "blob", Action.ADD, diff="+" + "x" * 200_000 + "\n")
    report = make_report(1)
    target = report.targets[0].target
    invocation = target.invocations[0]
    result = replace(invocation.results[0], resources=(long, *invocation.results[0].resources))
    rows = aggregate_targets(
        [replace(target, invocations=(replace(invocation, results=(result,)),))]
    )
    text = format_comment(replace(report, targets=rows))
    assert "ConfigMap/blob" in text
    assert "+xxx" in text
    assert "more characters) … xxx" in text
    assert "-a\n+b\n" in text


def test_a_cut_line_shows_its_changed_part() -> None:
    panels = '{"panel":1},' * 10_000
    diff = "".join(f"{sign}  json: {panels}{{height:{sign}}}{panels}\n" for sign in "-+")
    part = format_truncated_diff(f"--- a\n+++ b\n@@ -1 +1 @@\n{diff}", 2_000)
    assert "{height:-}" in part
    assert "{height:+}" in part
    assert "more line" not in part


def test_equal_notes_of_agents_are_listed_once_with_their_targets() -> None:
    report = make_report(3)
    note = "2 fields differ on each render"
    states = [row.target for row in report.targets]
    with_notes = [
        replace(
            state,
            change="",
            invocations=(
                replace(state.invocations[0], evidence=Evidence(notes=(note, "second note"))),
            ),
        )
        for state in states[:2]
    ]
    text = format_comment(replace(report, targets=aggregate_targets([*with_notes, states[2]])))
    assert f"**Note** on cluster-0000 and cluster-0001: {note}\n" in text
    assert text.count(note) == text.count("cluster-0001: second note\n") == 1


def list_colored_lines(diff: str) -> list[str]:
    """Return the lines that GitHub colors because of their first character."""
    lines = format_truncated_diff(diff, 5_000).split("\n")[1:-1]
    return [line for line in lines if line[:1] in ("+", "-", "!")]


def test_signs_of_a_terraform_plan_move_to_the_first_column() -> None:
    text = '  # a.b will be updated\n  ~ resource "a" "b" {\n      + x = 1\n      - y = -2\n    }\n'
    assert format_truncated_diff(text, 5_000).split("\n")[1:-1] == [
        "  # a.b will be updated",
        '!   resource "a" "b" {',
        "+       x = 1",
        "-       y = -2",
        "    }",
    ]


@pytest.mark.parametrize("content", ["- item", "+ item", "! item", "  - nested", "~ x", "```"])
def test_content_of_a_diff_never_gets_into_the_first_column(content: str) -> None:
    before, after = (f"{content}\na: {value}\n{content}\n" for value in "12")
    diff = diff_texts(before, after).text
    assert list_colored_lines(diff) == ["--- current", "+++ proposed", "-a: 1", "+a: 2"]
    lines, _ = format_diff_lines(diff)
    assert [line.text for line in lines if line.text[0] in "+-"] == ["-a: 1", "+a: 2"]
    terraform = plan(change("x.a", "update", {"t": before}, {"t": after}))
    assert list_colored_lines(format_plan_text(redact(terraform), classify_plan(terraform))) == [
        '!   resource "x" "a" {',
        "!       t = <<-EOT",
        "-           a: 1",
        "+           a: 2",
    ]


def test_an_unchanged_target_has_no_diff() -> None:
    report = make_report(1)
    target = report.targets[0].target
    invocation = target.invocations[0]
    result = replace(invocation.results[0], resources=(), has_changes=False, diff="No changes.\n")
    rows = aggregate_targets(
        [replace(target, invocations=(replace(invocation, results=(result,)),))]
    )
    assert "<details>" not in format_comment(replace(report, targets=rows))


def test_a_changed_target_without_changed_objects_names_its_tags() -> None:
    moved = ResourceChange(
        "aws_sqs_queue", "module.a.aws_sqs_queue.b", Action.NO_OP, diff="+x\n", notes=("moved",)
    )
    report = make_report(1)
    target = report.targets[0].target
    invocation = target.invocations[0]
    result = replace(invocation.results[0], resources=(moved,))
    rows = aggregate_targets(
        [replace(target, invocations=(replace(invocation, results=(result,)),))]
    )
    ((*_, changes, details),) = parse_rows(format_comment(replace(report, targets=rows)))
    assert changes == "Changed"
    assert details.startswith("`module.a.aws_sqs_queue.b` (moved)")


@pytest.mark.parametrize("character", list("\u200b\xad\u061c\ufeff\u2060\u200d\U000e0041"))
def test_invisible_characters_are_replaced(character: str) -> None:
    for render in (escape_inline, format_code, lambda text: format_code_block(text, "diff")):
        assert render(f"pro{character}d").count("\ufffd") == 1
        assert "\ufffd" not in render("क्\u200dष 👩\u200d💻")


def test_an_empty_code_span_is_closed() -> None:
    tokens = PARSER.parseInline(f"{format_code('')} x {format_code('')}")[0].children or ()
    assert [token.type for token in tokens] == ["code_inline", "text", "code_inline"]


@pytest.mark.parametrize(
    ("text", "expected"),
    [("a [[b|//c]]", "a \\[\u200b\\[b\\|//c\\]\\]"), ("[a", "\u200b\\[a")],
)
def test_brackets_are_no_link_or_formula_on_gitea(text: str, expected: str) -> None:
    assert escape_inline(text) == expected
