"""Color the syntax of YAML, JSON and Terraform with CSS classes.

Pygments only supplies the positions of the tokens. The text is cut from the original line and
escaped here, so a lexer can neither drop a character nor add markup.

Each line is lexed separately, because a hunk can start anywhere in a document. This also colors the
YAML and JSON files in a ConfigMap. The text is untrusted, and the lexers' regular expressions
backtrack, so both the length of a line and the total for a page are limited.
"""

import html
import re
from collections.abc import Sequence
from functools import cache
from itertools import groupby
from typing import TYPE_CHECKING

from markupsafe import Markup

from foretell.model.results.result import PLAN_KIND
from foretell.text.invisible import escape_invisible_parts

if TYPE_CHECKING:
    from pygments.lexer import Lexer

MAX_COLORED_CHARS = 100_000
"""The limit for one response or file, which is about 3,000 lines."""
MAX_COLORED_LINE_LENGTH = 200
"""The limit for one line, without its indentation."""
_WIDE_SPACE = re.compile(r"\s{24}")
"""The Terraform lexer takes cubic time for a word that is followed by many spaces."""
_CSS_CLASSES = {
    "Token.Comment": "comment",
    "Token.Keyword.Reserved": "constant",
    "Token.Literal.Number": "constant",
    "Token.Name.Constant": "constant",
    "Token.Name.Attribute": "key",
    "Token.Name.Builtin": "key",
    "Token.Name.Tag": "key",
    "Token.Name": "value",
    "Token.Literal": "value",
}
"""The class for each type of token and its subtypes. The first match applies."""


class ColorBudget:
    """The amount of text that one response or file may still color."""

    def __init__(self) -> None:
        self._chars_left = MAX_COLORED_CHARS

    def take_lexer(self, text: str, result_kind: str) -> Lexer | None:
        """Deduct the text from the budget and return its lexer, or None if it doesn't fit."""
        if len(text) > self._chars_left:
            return None
        self._chars_left -= len(text)
        return _load_lexer(is_terraform=result_kind == PLAN_KIND)


def render_code(line: str, lexer: Lexer | None, marked: Sequence[range] = ()) -> Markup:
    """Return a line as HTML, with each range of the offsets `marked` in a `<mark>`."""
    # The parts at odd indexes are marked.
    boundaries = [offset for span in marked if span for offset in (span.start, span.stop)]
    parts = escape_invisible_parts(line, boundaries)
    classes = _classify_characters("".join(parts), lexer) if lexer else []

    rendered = []
    start = 0
    for index, part in enumerate(parts):
        spans = _render_spans(part, classes[start : start + len(part)])
        rendered.append(f"<mark>{spans}</mark>" if index % 2 else spans)
        start += len(part)
    return Markup("".join(rendered))


def _classify_characters(line: str, lexer: Lexer) -> list[str | None]:
    """Return the CSS class of each character, or [] if the line is too costly to lex."""
    code = line.lstrip()
    if len(code) > MAX_COLORED_LINE_LENGTH or _WIDE_SPACE.search(code):
        return []

    indent = len(line) - len(code)
    classes: list[str | None] = [None] * len(line)
    for offset, token_type, text in lexer.get_tokens_unprocessed(f"{code}\n"):
        start = indent + offset
        classes[start : start + len(text)] = [_choose_class(token_type)] * len(text)
    return classes


def _render_spans(text: str, classes: list[str | None]) -> str:
    if not classes:
        return html.escape(text, quote=False)

    spans = []
    start = 0
    for css_class, run in groupby(classes):
        stop = start + len(list(run))
        content = html.escape(text[start:stop], quote=False)
        spans.append(f'<span class="{css_class}">{content}</span>' if css_class else content)
        start = stop
    return "".join(spans)


@cache
def _choose_class(token_type: tuple[str, ...]) -> str | None:
    for prefix, css_class in _CSS_CLASSES.items():
        if str(token_type).startswith(prefix):
            return css_class
    return None


@cache
def _load_lexer(*, is_terraform: bool) -> Lexer:
    # The lexers are slow to import, and most pages have no diff.
    from pygments.lexers import TerraformLexer, YamlLexer

    lexer: Lexer = TerraformLexer() if is_terraform else YamlLexer()  # JSON is YAML too
    return lexer
