"""Format the lines of a diff for display."""

import pytest

from foretell.report.diffs.lines import (
    MAX_LINE_LENGTH,
    DiffLine,
    format_diff_lines,
    limit_line_width,
)
from foretell.text.diff.unified import diff_texts

LONG_LINE = "".join(f'{{"id": {index}}}, ' for index in range(200))


def make_diff_lines(before: str, after: str) -> list[DiffLine]:
    lines, omitted_count = format_diff_lines(diff_texts(before, after, context=0).text)
    assert omitted_count == 0
    return lines


def get_emphasis(line: DiffLine) -> str:
    return line.text[line.changed.start : line.changed.stop] if line.changed else ""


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
        f"a: {LONG_LINE[:index]}{change}{LONG_LINE[index:]}\n" for change in ("old", "new")
    )
    _, removed, added = make_diff_lines(before, after)
    assert (get_emphasis(removed), get_emphasis(added)) == ("old", "new")
    assert removed.text.startswith("-a: ")
    assert max(len(removed.text), len(added.text)) <= MAX_LINE_LENGTH


def test_a_long_line_without_a_counterpart_shows_how_it_begins() -> None:
    _, line = make_diff_lines("", f"a: {LONG_LINE}\n")
    assert line.text.startswith('+a: {"id": 0}')
    assert line.text.endswith(" …")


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
