"""Split a Go template into its actions, such as `{{ .name | quote }}`, and their tokens.

Follows text/template/parse/lex.go (Go 1.26), but leaves syntax errors to the caller. Closing
quotes and delimiters are optional, so a search never backtracks and takes linear time.
"""

import re
from collections.abc import Iterator
from functools import cache

from foretell.frozen import Frozen

COMMENT = r"/\*(?>[^*]++|\*(?!/))*+(?:\*/)?"
_LITERAL = rf"""(?x:
      " (?> [^"\\\n]++ | \\. )*+ "?  # a string
    | ` [^`]*+ `?                    # a raw string
    | ' (?> [^'\\\n]++ | \\. )*+ '?  # a character
    | {COMMENT}
    | \\.                            # an escaped quote, if the template is in a YAML string
)"""
TOKEN = re.compile(_LITERAL + r"""|:=|\)[\w.]*+|[^ \t\r\n"'`\\(){}|,=:]++|[^ \t\r\n]""")
"""Matches a literal, word or punctuation. Unlike in Go, `$a.b.c` and `).b` are single tokens."""
_FIELD_ACCESS = re.compile(r"(?:\$\w*+|[^\W\d]\w*+)?(?>\.[^\W\d]\w*+)++")  # not the number `.5`
_KEYWORD = re.compile(r"\s*+(block|break|continue|define|else|end|if|range|template|with)\b")


class TemplateAction(Frozen):
    """One action or comment. `start` and `end` are its offsets, including the delimiters.

    Attributes:
        body: The text between the delimiters, without the trim markers.
        left_trim: The trim marker with its space, as in `{{- `, or "". Likewise `right_trim`.
    """

    start: int
    end: int
    left_trim: str
    body: str
    right_trim: str
    is_closed: bool

    @property
    def tokens(self) -> list[str]:
        """Split the body, on each access. For offsets, use `TOKEN.finditer`."""
        return TOKEN.findall(self.body)

    @property
    def keyword(self) -> str | None:
        """Return the first token if it's a keyword, such as `if`."""
        match = _KEYWORD.match(self.body)
        return match[1] if match else None


@cache
def compile_action(left: str = "{{", right: str = "}}") -> re.Pattern[str]:
    """Return a pattern without groups that matches an action, except for its closing delimiter."""
    plain = rf"""[^"'`/\\{re.escape(right[0])}]++"""
    return re.compile(rf"{re.escape(left)}(?>{plain}|(?!{re.escape(right)})(?:{_LITERAL}|.))*+")


def find_actions(text: str, left: str = "{{", right: str = "}}") -> Iterator[TemplateAction]:
    """Yield the actions and comments of a template that has the given delimiters.

    >>> [action.tokens for action in find_actions('{{- if eq $a.b "}}" }}text{{ end }}')]
    [['if', 'eq', '$a.b', '"}}"'], ['end']]
    """
    pattern = compile_action(left, right)
    end = 0
    while match := pattern.search(text, end):
        start, end = match.span()
        is_closed = text.startswith(right, end)
        if is_closed:
            end += len(right)

        body = match[0].removeprefix(left)
        left_trim = body[:2] if body.startswith(("- ", "-\t", "-\r", "-\n")) else ""
        body = body.removeprefix(left_trim)
        right_trim = body[-2:] if body.endswith((" -", "\t-", "\r-", "\n-")) else ""
        body = body.removesuffix(right_trim)
        yield TemplateAction(
            start, end, left_trim, body, right_trim=right_trim, is_closed=is_closed
        )


def split_fields(token: str) -> list[str]:
    """Split `$a.b` into `$a` and `b`, or `.b` into "" and `b`. Leave other tokens whole."""
    return token.split(".") if _FIELD_ACCESS.fullmatch(token) else [token]
