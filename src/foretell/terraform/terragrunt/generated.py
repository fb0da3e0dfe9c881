"""Find the strings that Terragrunt fills into a generated file.

    seat = "row ${run_cmd("vault", "read")}"    a line of the block's `contents`, the *template*
    seat = "row quiet harbor"                   that line in the file

Terraform takes the value for a constant of the code, so nothing marks it as sensitive.
"""

import re
from collections.abc import Iterator
from typing import Final

from foretell.secrets.common_values import is_common_value
from foretell.secrets.search import find_phrases
from foretell.terraform.graph.expressions import UNKNOWN
from foretell.terraform.plan.origins import list_credential_keys
from foretell.terraform.secret_files import read_file_values
from foretell.text.nested import find_strings

_PIECE_END: Final = re.compile(r'["\n]')


def find_filled_strings(path: str, contents: str, template: str) -> set[str]:
    r"""Return the parts of a generated file's strings that its template doesn't have.

    Args:
        template: The text that the file is made from, with UNKNOWN for each part that is filled in.

    >>> find_filled_strings("a.tf", 'a = ["row quiet a", "b"]', 'a = ["row \0", "b"]')
    {'quiet a'}
    """
    values = read_file_values(path, contents.encode(errors="replace"))
    strings = {*find_strings(values), *list_credential_keys(values)}
    lines = {line.strip() for text in strings for line in text.splitlines()} - {""}
    frames = list(_list_frames(template))
    return {_cut_frame(line, frames) for line in lines - find_phrases(lines, template)}


def _list_frames(template: str) -> Iterator[tuple[str, str]]:
    """Yield the text before the first and after the last unknown part, in each string or line."""
    for piece in map(str.strip, _PIECE_END.split(template)):
        if UNKNOWN in piece:
            yield piece.partition(UNKNOWN)[0], piece.rpartition(UNKNOWN)[2]


def _cut_frame(line: str, frames: list[tuple[str, str]]) -> str:
    """Return the shortest part of a line that one of the frames surrounds, or else the line."""
    parts = (
        line.removeprefix(start).removesuffix(end)
        for start, end in frames
        if line.startswith(start) and line.endswith(end)
    )
    # A common value isn't masked inside a longer string.
    uncommon = (part for part in parts if not is_common_value(part, is_password=True))
    return min(uncommon, key=len, default=line)
