"""Escape characters that a reader can't see, or that reorder text."""

import json
import re
from collections.abc import Sequence
from itertools import pairwise

INVISIBLE = re.compile(
    # A search is several times faster if the pattern starts with one set of characters.
    "[\x00-\x08\x0b-\x1f\x7f-\x9f\xad\ud800-\udfff\u061c\u180e\u200b-\u200f\u2028-\u202e"
    "\u2060-\u206f\u115f\u1160\u3164\ufeff\ufff9-\ufffb\uffa0\U000e0000-\U000e0fff]"
    "(?:(?<![\u200c\u200d])|(?<=[ -~].)|(?=[ -~]))"
)
"""Control characters except tab and newline, lone surrogates, and zero-width characters.

The zero-width joiner and non-joiner (U+200D, U+200C) match only next to an ASCII character.
Elsewhere they are normal: emoji and languages such as Persian need them.
"""


def escape_invisible(text: str) -> str:
    r"""Return `text` with invisible characters escaped as in JSON, such as `\u202e`.

    If `text` is JSON, it keeps its meaning: these characters occur only inside its strings.
    """
    return INVISIBLE.sub(_escape_match, text)


def escape_invisible_parts(text: str, offsets: Sequence[int]) -> list[str]:
    r"""Split `text` at the offsets, and escape each character that is invisible in the whole text.

    >>> escape_invisible_parts("a\u200db", [1, 2])
    ['a', '\\u200d', 'b']
    """
    bounds = pairwise([0, *offsets, len(text)])
    escapes = {match.start(): _escape_match(match) for match in INVISIBLE.finditer(text)}
    if not escapes:
        return [text[start:stop] for start, stop in bounds]
    characters = [escapes.get(index, character) for index, character in enumerate(text)]
    return ["".join(characters[start:stop]) for start, stop in bounds]


def _escape_match(match: re.Match[str]) -> str:
    return json.dumps(match[0])[1:-1]
