"""Find the runs of lines that two texts have in common. The lines between them are the diff.

The common prefix and suffix are set aside, and `subsequence.py` matches the rest. Its exact search
is slow for large texts with few unique lines, so above a limit an approximate search is used.
Finally, insertions and deletions are shifted to where they are easiest to read.
"""

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from foretell.frozen import Frozen
from foretell.text.diff.subsequence import IndexPair, find_approximate_lcs, find_exact_lcs

_SEPARATOR_SCORE = 1
_BLANK_LINE_SCORE = -1_000_000


class DiffLimits(Frozen):
    """Limits for one diff. The times were measured on one core.

    Attributes:
        max_bytes: For both texts together. Above it, a note replaces the diff.
        max_lines: Likewise. `max_bytes` alone would allow 16 million empty lines.
        max_cells: For the exact search, which costs up to (old lines * new lines) cells. The common
            prefix and suffix don't count, nor do lines that only one text has. A search of the
            default size takes 0.25 seconds and 128 MiB.
        block_lines: The block size of the approximate search. One block takes 15 ms and 8 MiB.
    """

    max_bytes: int = 16 * 2**20
    max_lines: int = 2**20
    max_cells: int = 2**30
    block_lines: int = 2**13


class EqualRun(NamedTuple):
    """Consecutive lines that both texts have. The starts count from 0."""

    old_start: int
    new_start: int
    length: int


def find_equal_runs(
    old: Sequence[str], new: Sequence[str], limits: DiffLimits
) -> tuple[list[EqualRun], bool]:
    """Return the runs of common lines in order, and whether the search was approximate.

    The last run is at the end of both texts, and may be empty.
    """
    prefix, suffix = measure_common_ends(old, new)
    ids: dict[str, int] = {}
    old_ids = [ids.setdefault(line, len(ids)) for line in old[prefix : len(old) - suffix]]
    new_ids = [ids.setdefault(line, len(ids)) for line in new[prefix : len(new) - suffix]]

    pairs: Iterable[IndexPair] | None = find_exact_lcs(old_ids, new_ids, limits.max_cells)
    is_approximate = pairs is None
    if pairs is None:
        pairs = find_approximate_lcs(old_ids, new_ids, limits.block_lines)

    suffix_run = EqualRun(len(old) - suffix, len(new) - suffix, suffix)
    *runs, last_run = _shift_changes(_join_into_runs(prefix, pairs, suffix_run), old, new)
    return [*(run for run in runs if run.length), last_run], is_approximate


def measure_common_ends(old: Sequence[str], new: Sequence[str]) -> tuple[int, int]:
    """Return the lengths of the common prefix and the common suffix. They don't overlap."""
    max_prefix = min(len(old), len(new))
    prefix = next((i for i in range(max_prefix) if old[i] != new[i]), max_prefix)
    max_suffix = max_prefix - prefix
    suffix = next((i for i in range(max_suffix) if old[-1 - i] != new[-1 - i]), max_suffix)
    return prefix, suffix


def _join_into_runs(prefix: int, pairs: Iterable[IndexPair], suffix: EqualRun) -> list[EqualRun]:
    """Merge the common prefix, the matching lines and the common suffix into maximal runs.

    The indexes in `pairs` count from the end of the prefix. The first and last run may be empty.
    """
    runs = []
    old_start = new_start = 0
    length = prefix
    for i, j in pairs:
        old_index = prefix + i
        new_index = prefix + j
        if old_index != old_start + length or new_index != new_start + length:
            runs.append(EqualRun(old_start, new_start, length))
            old_start = old_index
            new_start = new_index
            length = 0
        length += 1

    if (old_start + length, new_start + length) == (suffix.old_start, suffix.new_start):
        return [*runs, EqualRun(old_start, new_start, length + suffix.length)]
    return [*runs, EqualRun(old_start, new_start, length), suffix]


def _shift_changes(runs: list[EqualRun], old: Sequence[str], new: Sequence[str]) -> list[EqualRun]:
    """Move insertions and deletions so that they begin with a new document or list item.

    If the surrounding lines repeat, several diffs are equally small. The left becomes the right:

          - kind: User        + - kind: User
        +   name: ann         +   name: ann
        + - kind: User          - kind: User
            name: bob             name: bob
    """
    shifted = runs[:1]
    for below in runs[1:]:
        above = shifted[-1]
        removed = range(above.old_start + above.length, below.old_start)
        added = range(above.new_start + above.length, below.new_start)
        if removed and added:
            shift = 0
        elif removed:
            shift = _find_best_shift(old, removed, max_up=above.length, max_down=below.length)
        else:
            shift = _find_best_shift(new, added, max_up=above.length, max_down=below.length)

        if shift:
            shifted[-1] = EqualRun(above.old_start, above.new_start, above.length + shift)
            shifted.append(
                EqualRun(below.old_start + shift, below.new_start + shift, below.length - shift)
            )
        else:
            shifted.append(below)
    return shifted


def _find_best_shift(lines: Sequence[str], change: range, *, max_up: int, max_down: int) -> int:
    """Return how far to move a change to get the best first line. Negative is up."""
    # A change can move by one line if the line that it gains equals the line that it loses.
    start = change.start
    stop = change.stop
    up = down = 0
    while up < max_up and lines[start - 1 - up] == lines[stop - 1 - up]:
        up += 1
    while down < max_down and lines[start + down] == lines[stop + down]:
        down += 1

    shifts = reversed(range(-up, down + 1))  # in a tie, the position furthest down wins
    return max(shifts, key=lambda shift: _score_start_line(lines[start + shift]))


def _score_start_line(line: str) -> int:
    """Rank the first line of a change: `---` highest, then by least indentation, blank lowest."""
    if line.startswith("---"):
        return _SEPARATOR_SCORE
    if not line.strip():
        return _BLANK_LINE_SCORE
    indentation = len(line) - len(line.lstrip(" "))
    return -indentation
