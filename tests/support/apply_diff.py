"""Apply a unified diff, to test that it turns one text into the other."""

import re
from itertools import pairwise

_HUNK = re.compile(r"@@ -(\d+)(?:,(\d+))? \+\d+(?:,\d+)? @@(?: .+)?")
_NO_NEWLINE = "\\ No newline at end of file"


def apply_diff(text: str, diff: str) -> str:
    """Return `text` with the diff applied. Fails if the diff doesn't match."""
    old, new, position = re.findall(r"[^\n]*\n|[^\n]+", text), list[str](), 0
    rows = [*diff.removesuffix("\n").split("\n")[2:], ""]
    for row, next_row in pairwise(rows):
        if hunk := _HUNK.fullmatch(row):
            start = int(hunk[1]) - (hunk[2] != "0")
            new += old[position:start]
            position = start
        elif row != _NO_NEWLINE:
            line = row[1:] + ("" if next_row == _NO_NEWLINE else "\n")
            if row[0] in " -":
                assert line == old[position], "the diff doesn't fit the text"
                position += 1
            if row[0] in " +":
                new.append(line)
    return "".join(new + old[position:])
