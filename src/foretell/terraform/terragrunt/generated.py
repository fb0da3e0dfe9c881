"""Find the possible credentials that Terragrunt fills into a generated file.

    seat = "${run_cmd("vault", "read")}"      a line of the block's `contents`, the *template*
    seat = "plum7-harbor"                     that line in the file

Terraform takes the value for a constant of the code, so nothing marks it as sensitive.
"""

import json
import re
from collections.abc import Iterator
from contextlib import suppress
from itertools import groupby
from typing import Final

from foretell.terraform.plan.unmarked import find_possible_credentials

_PIECE: Final = re.compile(r'(?>[^"\\\n]|\\.?)++')
"""The text between two quotes or line breaks."""


def find_filled_credentials(contents: str, template: str) -> set[str]:
    r"""Return the possible credentials among the words of a file that its template doesn't have.

    >>> find_filled_credentials('a = "prod-db-01 plum7-harbor"', 'a = "prod-db-01 \0"')
    {'plum7-harbor'}
    """
    written = {word for piece in _list_pieces(template) for word in piece.split(" ")}
    filled = []
    for piece in _list_pieces(contents):
        for is_written, words in groupby(piece.split(" "), written.__contains__):
            if not is_written:
                filled.append(" ".join(words))
    return find_possible_credentials(filled)


def _list_pieces(text: str) -> Iterator[str]:
    """Yield each piece as it's written, as in a heredoc, and as the value of a quoted string."""
    for piece in _PIECE.findall(text):
        yield piece
        with suppress(ValueError):
            yield json.loads(f'"{piece}"').replace("$${", "${").replace("%%{", "%{")
