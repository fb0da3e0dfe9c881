"""Syntax colors in HTML."""

import re

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from foretell.report.html.diff import render_diff
from foretell.report.html.syntax import (
    MAX_COLORED_CHARS,
    MAX_COLORED_LINE_LENGTH,
    ColorBudget,
    render_code,
)
from foretell.text.diff.unified import diff_texts

FRAGMENTS = [*"\n\r\t \"'#&[]{}|\\a1é\u200d\u202e", "- ", ": ", " = ", "<<- E", "/*", "</span>"]
TEXTS = st.lists(st.sampled_from(FRAGMENTS) | st.text(max_size=2), max_size=20).map("".join)


def color(line: str, kind: str) -> str:
    return render_code(line, ColorBudget().take_lexer(line, kind))


@given(TEXTS, TEXTS, st.sampled_from(["manifest", "plan"]), st.booleans())
@example("", "a = <<-  EOT\n", "plan", False)  # the lexer drops these spaces
@example("", "a: \u200dé\n", "manifest", False)  # the joiner is invisible only after the space
def test_colors_add_nothing_but_spans(old: str, new: str, kind: str, is_split: bool) -> None:
    diff = diff_texts(old, new).text

    colored = render_diff(diff, ColorBudget().take_lexer(diff, kind), is_split=is_split)

    without_spans = re.sub(r'<span class="\w+">([^<]*)</span>', r"\1", str(colored))
    assert without_spans == render_diff(diff, is_split=is_split)


@pytest.mark.parametrize(
    ("kind", "line", "tokens"),
    [
        ("values", "  - a: <b> # c", {"key": "a", "value": "&lt;b&gt;", "comment": "# c"}),
        ("plan", "  size = 20", {"key": "size", "constant": "20"}),
    ],
)
def test_the_kind_of_result_selects_the_language(
    kind: str, line: str, tokens: dict[str, str]
) -> None:
    assert dict(re.findall(r'<span class="(\w+)">([^<]*)', color(line, kind))) == tokens


def test_a_mark_can_start_inside_a_token() -> None:
    diff = diff_texts("tag: v1\n", "tag: v2\n").text
    assert (
        '-<span class="key">tag</span>: <span class="value">v</span>'
        '<mark><span class="value">1</span></mark>'
    ) in render_diff(diff, ColorBudget().take_lexer(diff, "values"))


@pytest.mark.parametrize("line", ["a" * MAX_COLORED_LINE_LENGTH + " = 1", f"a{' ' * 24}1"])
def test_a_line_that_is_slow_to_lex_gets_no_colors(line: str) -> None:
    assert color(line, "plan") == line


def test_the_texts_of_a_response_share_one_limit() -> None:
    budget = ColorBudget()
    assert budget.take_lexer("a" * (MAX_COLORED_CHARS - 1), "plan") is not None
    assert budget.take_lexer("aa", "plan") is None
    assert budget.take_lexer("a", "plan") is not None
