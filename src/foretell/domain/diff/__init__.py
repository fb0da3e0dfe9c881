"""Compare two texts line by line."""

from foretell.domain.diff.hunks import has_hunks, remove_context, remove_header, split_hunks
from foretell.domain.diff.matching import DiffLimits
from foretell.domain.diff.unified import (
    Block,
    TextDiff,
    compare_lines,
    diff_texts,
    group_blocks,
    split_lines,
)

__all__ = [
    "Block",
    "DiffLimits",
    "TextDiff",
    "compare_lines",
    "diff_texts",
    "group_blocks",
    "has_hunks",
    "remove_context",
    "remove_header",
    "split_hunks",
    "split_lines",
]
