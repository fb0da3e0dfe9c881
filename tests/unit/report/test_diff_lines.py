"""Format the lines of a diff for display."""

import re

import pytest

from foretell.report.diffs.lines import DiffLine, format_diff_lines, limit_line_width
from foretell.report.html.diff import render_diff
from foretell.text.diff.shortening import MAX_LINE_LENGTH
from foretell.text.diff.unified import diff_texts

ADDRESSES = [f"10.0.{number}.0/24" for number in range(42)]
OLD_LIST = ",".join(ADDRESSES)
NEW_LIST = ",".join(["192.168.0.1/32", *ADDRESSES[1:-1], "0.0.0.0/0"])
LONG_LINE = "".join(f'{{"id": {index}}}, ' for index in range(200))


def make_diff_lines(before: str, after: str) -> list[DiffLine]:
    lines, omitted_count = format_diff_lines(diff_texts(before, after, context=0).text)
    assert omitted_count == 0
    return lines


def get_emphasis(line: DiffLine) -> str:
    return "|".join(line.text[span.start : span.stop] for span in line.changed)


def test_the_changed_part_of_a_line_is_emphasized() -> None:
    header, *lines = make_diff_lines("image: web:1\nport: 1\n", "args: x\nimage: web:2\nport: 1\n")
    assert header.text == "@@ -1 +1,2 @@"
    assert [(line.text, get_emphasis(line)) for line in lines] == [
        ("-image: web:1", "1"),
        ("+args: x", ""),
        ("+image: web:2", "2"),
    ]


@pytest.mark.parametrize("index", [0, 60, 700, len(LONG_LINE)])
def test_a_long_line_is_cut_to_its_beginning_and_its_change(index: int) -> None:
    before, after = (
        f"a: {LONG_LINE[:index]} {change} {LONG_LINE[index:]}\n" for change in ("old", "new")
    )
    _, removed, added = make_diff_lines(before, after)
    assert (get_emphasis(removed), get_emphasis(added)) == ("old", "new")
    assert removed.text.startswith("-a: ")
    assert max(len(removed.text), len(added.text)) <= MAX_LINE_LENGTH


@pytest.mark.parametrize("ending", ["\n", ""])
def test_a_long_line_keeps_its_first_and_its_last_change(ending: str) -> None:
    lines = make_diff_lines(f"allow: {OLD_LIST}{ending}", f"allow: {NEW_LIST}{ending}")
    removed, added = (line for line in lines if line.changed)
    assert removed.text == (
        "-allow: 10.0.0.0/24,10.0.1.0/24,10.0.2.0/24,10.0.3.0/24"
        " … 10.0.38.0/24,10.0.39.0/24,10.0.40.0/24,10.0.41.0/24"
    )
    assert added.text == (
        "+allow: 192.168.0.1/32,10.0.1.0/24,10.0.2.0/24,10.0.3.0/24"
        " … 10.0.38.0/24,10.0.39.0/24,10.0.40.0/24,0.0.0.0/0"
    )
    assert get_emphasis(added) == "192.168.0.1/32|0.0.0.0/0"


@pytest.mark.parametrize("limit", [None, 100])
@pytest.mark.parametrize(
    "diff",
    [
        diff_texts(f"allow: {OLD_LIST}\n", f"allow: {NEW_LIST}\n").text,
        f'      ~ allow = "{OLD_LIST}" -> "{NEW_LIST}" # forces replacement\n',
    ],
    ids=["manifest", "terraform"],
)
def test_a_page_highlights_each_change_and_not_the_text_between(
    diff: str, limit: int | None
) -> None:
    marks = re.findall("<mark>(.*?)</mark>", render_diff(diff, limit=limit))
    assert marks == ["10.0.0.0/24", "10.0.41.0/24", "192.168.0.1/32", "0.0.0.0/0"]


def test_an_invisible_change_is_escaped_inside_its_highlight() -> None:
    assert r"a<mark>\u200d</mark>b" in render_diff(diff_texts("ab\n", "a\u200db\n").text)


def test_changes_that_do_not_fit_are_counted() -> None:
    old, new = (" and ".join([word] * 500) for word in ("old", "new"))
    _, *lines = make_diff_lines(f"a: {old}\n", f"a: {new}\n")
    for line, word in zip(lines, ("old", "new"), strict=True):
        assert line.text.count(word) == len(line.changed) == 125
        assert line.text.endswith(" … (375 more changes)")


@pytest.mark.parametrize(
    ("before", "after"), [("", f"a: {LONG_LINE}\n"), (f"a: {LONG_LINE}\n", "")], ids=["+", "-"]
)
def test_a_long_line_without_a_counterpart_counts_its_omitted_characters(
    before: str, after: str
) -> None:
    _, line = make_diff_lines(before, after)
    start, count, end = re.split(r" … \(([\d,]+) more characters\) … ", line.text[1:])
    assert f"a: {LONG_LINE}".startswith(start)
    assert LONG_LINE.endswith(end)
    assert len(start) + int(count.replace(",", "")) + len(end) == len(f"a: {LONG_LINE}")


def test_a_very_long_change_counts_its_omitted_characters() -> None:
    _, _, added = make_diff_lines("a: b\n", f"a: b {'x' * 1399}\n")
    assert added.text == f"+a: b {'x' * 299} … (1,000 more characters) … {'x' * 100}"


def test_shortening_a_terraform_plan_keeps_its_changes_and_its_columns() -> None:
    plan = f"  ~ hosts = <<-EOT\n        - kept\n      - {OLD_LIST}\n      + {NEW_LIST}\n    EOT\n"
    heading, kept, removed, added, _ = limit_line_width(plan).splitlines()
    assert (heading, kept) == ("  ~ hosts = <<-EOT", "        - kept")
    assert re.fullmatch(r"      - 10.0.0.0/24,.* … .*,10.0.41.0/24", removed)
    assert re.fullmatch(r"      \+ 192.168.0.1/32,.* … .*,0.0.0.0/0", added)


def test_a_long_diff_is_cut_and_missing_lines_are_counted() -> None:
    diff = diff_texts("", "x\n" * 1000).text
    lines, omitted_count = format_diff_lines(diff, 100)
    assert (len(lines), omitted_count) == (100, 901)


def test_a_long_line_is_shortened_in_plain_text_too() -> None:
    short = diff_texts("a: 1\n", "a: 2\n").text
    assert limit_line_width(short) == short
    assert len(limit_line_width(diff_texts(f"a: {LONG_LINE}1\n", f"a: {LONG_LINE}2\n").text)) < 400


def test_a_removed_line_may_look_like_a_diff_header() -> None:
    lines = make_diff_lines("-- sql\na\n", "a\n")
    assert [line.text for line in lines] == ["@@ -1 +0,0 @@", "--- sql"]
