"""Format a diff in two columns."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from foretell.report.diffs.side_by_side import (
    Layout,
    LinePair,
    PaddedLine,
    format_side_by_side,
    measure_display_width,
)

WIDE = Layout(width=80)


def format_rows(before: str, after: str, layout: Layout = WIDE) -> list[LinePair]:
    return list(format_side_by_side(before, after, layout))


def format_lines(before: str, after: str, layout: Layout = WIDE) -> list[str]:
    return [row.text for row in format_rows(before, after, layout)]


def test_equal_texts_have_no_rows() -> None:
    assert format_rows("a: 1\n", "a: 1\n") == []
    assert format_rows("", "") == []


def test_a_changed_line_is_next_to_its_old_version() -> None:
    assert format_lines("a: 1\nb: 2\n", "a: 1\nb: 3\n", Layout(width=27)) == [
        "a: 1           a: 1",
        "b: 2         | b: 3",
    ]


def test_lines_are_paired_by_key_not_by_position() -> None:
    lines = format_rows("image: web:1\nport: 1\n", "args: x\nimage: web:2\nport: 2\n")
    pairs = [(row.left.text.strip(), row.mark, row.right.text.strip()) for row in lines]
    assert pairs == [
        ("", ">", "args: x"),
        ("image: web:1", "|", "image: web:2"),
        ("port: 1", "|", "port: 2"),
    ]


def test_only_the_difference_between_paired_lines_is_emphasized() -> None:
    (row,) = format_rows("image: web:1.0\n", "image: web:2.0\n")
    assert list_emphasized(row.left) == ["1"]
    assert list_emphasized(row.right) == ["2"]


def test_each_change_of_a_wrapped_line_is_emphasized() -> None:
    rows = format_rows(f"a {'and ' * 12}b\n", f"x {'and ' * 12}y\n")
    assert [list_emphasized(row.right) for row in rows] == [["x"], ["y"]]


def list_emphasized(cell: PaddedLine) -> list[str]:
    return [cell.text[span.start : span.stop] for span in cell.changed]


def test_lines_far_from_a_change_are_left_out_and_counted() -> None:
    context = "".join(f"k{n}: x\n" for n in range(9))
    lines = format_lines(f"{context}z: 1\n", f"{context}z: 2\n", Layout(width=60, context=2))
    assert lines[0].startswith("⋯ 7 unchanged lines")
    assert [line.split()[0] for line in lines[1:]] == ["k7:", "k8:", "z:"]


def test_without_context_only_changes_and_gaps_are_left() -> None:
    lines = format_lines("a: 1\nb: 1\nc: 1\n", "a: 1\nb: 2\nc: 1\n", Layout(width=60, context=0))
    assert [line[:1] for line in lines] == ["⋯", "b", "⋯"]


def test_a_missing_final_newline_is_a_visible_change() -> None:
    (row,) = format_rows("a: 1", "a: 1\n", Layout(width=120))
    assert "No newline at end of file" in row.left.text
    assert "newline" not in row.right.text


def test_line_numbers_are_off_by_default() -> None:
    before, after = "a: 1\nb: 1\n", "a: 1\nx: 1\nb: 1\n"
    assert not any(line[:1].isdigit() for line in format_lines(before, after))
    numbered = format_rows(before, after, Layout(width=60, numbered=True))
    numbers = [(row.left.text[:1], row.right.text[:1]) for row in numbered]
    assert numbers == [("1", "1"), (" ", "2"), ("2", "3")]


def test_control_characters_are_escaped() -> None:
    layout = Layout(width=60, escape=lambda text: text.replace("\x1b", "ESC"))
    (row,) = format_rows("a: \x1b[31m\n", "a: \x1b[32m\n", layout)
    assert "ESC[31m" in row.left.text
    assert "\x1b" not in row.text


def test_a_difference_in_control_characters_is_a_change() -> None:
    layout = Layout(width=60, escape=lambda text: text.replace("\x07", "\\x07"))
    assert [row.mark for row in format_rows("a: \x07\n", "a: \\x07\n", layout)] == ["|"]


@pytest.mark.parametrize(
    ("text", "width"), [("abc", 3), ("日本", 4), ("e\u0301", 1), ("a\u200db", 2), ("ｱ", 1)]
)
def test_wide_and_combining_characters_take_the_columns_of_a_terminal(
    text: str, width: int
) -> None:
    assert measure_display_width(text) == width


LINE = st.text(st.characters(codec="utf-8", exclude_characters="\n\t"), max_size=40)
TEXT = st.lists(LINE, max_size=8).map(lambda lines: "".join(f"{line}\n" for line in lines))


@given(TEXT, TEXT, st.integers(24, 70), st.booleans())
def test_no_row_is_wider_than_the_terminal_and_all_marks_are_in_one_column(
    before: str, after: str, width: int, numbered: bool
) -> None:
    for row in format_side_by_side(before, after, Layout(width=width, numbered=numbered)):
        assert measure_display_width(row.text) <= width
        assert measure_display_width(row.left.text) == measure_display_width(row.right.text)


@given(TEXT, TEXT, st.integers(24, 70))
def test_nothing_is_cut_off(before: str, after: str, width: int) -> None:
    lines = format_rows(before, after, Layout(width=width, context=10**6))
    if before != after:
        for side, text in (("left", before), ("right", after)):
            printed = "".join(getattr(row, side).text.replace(" ", "") for row in lines)
            assert printed == text.replace("\n", "").replace(" ", "")
