"""Parse YAML text with libyaml, and turn its errors into helpful messages.

`builder.py` makes the values from libyaml's events. PyYAML's own constructor takes twice as long,
follows YAML 1.1, and expands aliases without limits.
"""

import re
import unicodedata
from collections.abc import Iterator
from itertools import islice

import yaml
from yaml.cyaml import CParser  # type: ignore[attr-defined]

from foretell.text.yaml.builder import TEMPLATE_HINT, DocumentBuilder, PositionTrackingBuilder
from foretell.text.yaml.documents import MalformedText, ParsedDocument, ParseError, YamlLimits

_CONFLICT_MARKER = re.compile(r"(?:<{7}|={7}|>{7})(?: |$)")
_TAB_INDENT = re.compile(r" *\t")
_UNICODE_SPACE = re.compile(r"[ -]*+(?:[\w./-]++:)?([^\S \t\n]|\u200b)")
"""Captures a space that YAML takes for text, in the indentation or after a key or a dash."""
_NEEDS_QUOTES = re.compile(r": [%@`]|: [^'\"\[{#]*: ")
"""Matches lines such as `team: @ops` and `message: error: disk full`."""


def parse_yaml(
    text: str, limits: YamlLimits, *, with_positions: bool = False
) -> Iterator[ParsedDocument]:
    """Parse each document. The value of an empty one is None. Raises ParseError.

    If `with_positions` is set, each scalar stays a string, as a `PositionedScalar`.
    """
    builder_class = PositionTrackingBuilder if with_positions else DocumentBuilder
    parser = CParser(text)
    try:
        while (event := parser.get_event()) is not None:
            if type(event) is yaml.DocumentStartEvent:
                assert event.start_mark is not None
                yield builder_class(limits).build(parser, event.start_mark.line)
    except yaml.MarkedYAMLError as error:
        raise _explain_syntax_error(error, text) from None
    except yaml.reader.ReaderError as error:
        byte_offset = error.position if isinstance(error.position, int) else 0
        line = text.encode().count(b"\n", 0, byte_offset)
        raise MalformedText(line, f"invalid YAML: {error.reason}") from None
    except UnicodeDecodeError:  # libyaml accepts an escape such as `!%C0%80`, but Python doesn't
        raise MalformedText(0, "invalid YAML: a tag has an escape that is not UTF-8") from None


def _explain_syntax_error(error: yaml.MarkedYAMLError, text: str) -> ParseError:
    """Reword libyaml's error, and add a hint about its likely cause."""
    if error.problem == "found character that cannot start any token":
        problem = "unexpected character"
    else:
        problem = " ".join(filter(None, (error.context, error.problem)))

    mark = error.problem_mark
    if error.problem == "found unexpected end of stream" and error.context_mark:
        mark = error.context_mark  # where the unclosed quote starts, not where the file ends
    line = mark.line if mark else 0
    return _explain_unicode_space(text, line) or MalformedText(
        line, f"invalid YAML: {problem}{_suggest_fix(text, line)}"
    )


def _explain_unicode_space(text: str, error_line: int) -> ParseError | None:
    """Return an error for a no-break space or the like, as text from a web page often has.

    It makes its line a plain string, so libyaml fails only at the next line that has content.
    """
    lines = text.split("\n", error_line + 1)[: error_line + 1]
    with_content = (
        (number, line)
        for number, line in reversed(list(enumerate(lines)))
        if line.lstrip(" ")[:1] not in ("", "#")
    )
    for number, line in reversed(list(islice(with_content, 2))):
        if match := _UNICODE_SPACE.match(line):
            name = unicodedata.name(match[1], "control character").lower()
            character = f"U+{ord(match[1]):04X} ({name})"
            return MalformedText(number, f"invalid YAML: replace {character} with a plain space")
    return None


def _suggest_fix(text: str, line: int) -> str:
    """Return a hint based on this line and the one above, or "". It never quotes the input."""
    lines = text.split("\n", line + 1)[max(line - 1, 0) : line + 1]
    if any(map(_CONFLICT_MARKER.match, lines)):
        return " (unresolved merge conflict)"
    if any(nearby_line.startswith("```") for nearby_line in lines):
        return " (remove the Markdown code fence)"
    if any(map(_TAB_INDENT.match, lines)):
        return " (indent with spaces, not with tabs)"
    if any("{{" in nearby_line for nearby_line in lines):
        return TEMPLATE_HINT
    if lines and _NEEDS_QUOTES.search(lines[-1]):
        return " (quote the value if it starts with %, @ or `, or has a colon followed by a space)"
    return ""
