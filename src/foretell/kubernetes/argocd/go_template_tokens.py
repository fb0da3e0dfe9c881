"""Split a Go template into actions, and those into tokens.

`web-{{ .env | lower }}` has one action, with the tokens `.env`, `|` and `lower`.
"""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from foretell.errors import AgentRejected

_COMMENT = re.compile(r"(?s)\{\{(?:-\s)?/\*.*?\*/(?:\s-)?\}\}")
_ACTION_START = re.compile(r"\{\{(?:-\s)?")
_TOKEN = re.compile(
    r"""\s*+(
        (?<=\s)-\}\} | \}\}         # the end of the action
        | := | [(|,=]               # punctuation
        | \)[\w.]*+                 # a closing parenthesis with its fields, as in `(...).name`
        | "(?>[^"\\\n]|\\.)*+"      # a string
        | '(?>[^'\\\n]|\\.)*+'      # a character
        | `[^`]*+`                  # a raw string
        | [^\s"'`()|,=:}]++         # a name, number, variable or field access
    )""",
    re.VERBOSE,
)
_IDENTIFIER = r"[^\W\d]\w*+"
_FIELD_ACCESS = re.compile(
    rf"""
    (?P<base> \$\w*+ | {_IDENTIFIER} )?  # `$cluster`, `$`, `now` or nothing
    (?P<fields> (?>\.{_IDENTIFIER})++ )  # `.path.basename`
    """,
    re.VERBOSE,
)


@dataclass(frozen=True, slots=True)
class GoAction:
    """One `{{ ... }}`. `body_start` and `end` are the offsets just after its two delimiters."""

    tokens: list[str]
    closing_delimiter: str
    body_start: int
    end: int


def find_actions(text: str) -> Iterator[GoAction]:
    """Yield the actions, without comments. Raises AgentRejected if one isn't closed."""
    position = 0
    while opening := _ACTION_START.search(text, position):
        if comment := _COMMENT.match(text, opening.start()):
            position = comment.end()
        else:
            action = _tokenize_action(text, opening.end())
            yield action
            position = action.end


def _tokenize_action(text: str, body_start: int) -> GoAction:
    tokens: list[str] = []
    position = body_start
    while match := _TOKEN.match(text, position):
        token = match[1]
        position = match.end()
        if token.endswith("}}"):
            return GoAction(tokens, closing_delimiter=token, body_start=body_start, end=position)
        tokens.append(token)
    raise AgentRejected("failed to parse template: unclosed action")


@dataclass(frozen=True, slots=True)
class GoOperand:
    """A word or a pipeline in parentheses, and the fields to look up in it.

    `$cluster.name` has the base `$cluster`, and `.name` has an empty base.
    """

    base: str
    fields: Sequence[str] = ()

    @property
    def receiver(self) -> str:
        """Return the expression that has the fields: `$cluster`, or `.` for `.name`."""
        return self.base or "."

    def __str__(self) -> str:
        return ".".join((self.base, *self.fields))


def parse_operand(token: str) -> GoOperand:
    """Split a field access. Any other token becomes a base without fields."""
    if access := _FIELD_ACCESS.fullmatch(token):
        return GoOperand(access["base"] or "", access["fields"].removeprefix(".").split("."))
    return GoOperand(token)
