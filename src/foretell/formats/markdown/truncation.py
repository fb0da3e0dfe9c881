"""Fit diffs into a text of limited length.

A cut diff says how many lines are missing, and diffs left out are counted. Only the parts that fit
are rendered, so that the time depends on the limit and not on the plan.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import islice
from typing import TypeVar

from foretell.formats.diff_lines import (
    move_signs_to_first_column,
    shorten_lines,
    truncate_diff_lines,
)
from foretell.formats.markdown.escape import escape_html, format_code_block, truncate_lines
from foretell.formats.markdown.hunks import RankedDiff, compute_fair_share, select_hunks
from foretell.formats.report import format_count

MIN_SHARE = 1_000
"""The minimum number of characters per section. If space runs out, the last ones are omitted."""

_DETAILS_LENGTH = len("<details>\n<summary></summary>\n\n\n\n</details>")
_FENCE_LENGTH = len("```diff\n\n```")
_SEPARATOR_LENGTH = len("\n\n")
_NOTE_LENGTH = len("\n\n*… 1,000,000,000 more lines*")
T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class CollapsibleDiff:
    """A collapsible diff.

    `title` is plain text, and `note` is Markdown. `ranks` determine which hunks are omitted first.
    """

    title: str
    diff: str
    note: str = ""
    ranks: tuple[float, ...] = (0,)

    def measure_overhead(self) -> int:
        """Return the length without the diff, with an empty line after it."""
        note_length = len(self.note) + _SEPARATOR_LENGTH if self.note else 0
        # Backticks in the diff make the fence longer.
        fence = (
            len(_fence_diff(self.diff)) - len(self.diff) + 1
            if "```" in self.diff
            else _FENCE_LENGTH
        )
        return (
            _DETAILS_LENGTH + len(escape_html(self.title)) + note_length + fence + _SEPARATOR_LENGTH
        )

    def measure(self) -> int:
        """Return the length when nothing is cut, with an empty line after it."""
        return self.measure_overhead() + len(self.diff)


def format_collapsible(fold: CollapsibleDiff, omitted_lines: int = 0) -> str:
    """Return `fold` as Markdown, with the number of lines omitted from its diff."""
    diff = _fence_diff(fold.diff)
    if omitted_lines:
        diff += f"\n\n*… {format_count(omitted_lines, 'more line')}*"
    note_lines = [fold.note, ""] if fold.note else []
    # Up to the empty line this is HTML, where a backslash would be visible.
    opening = ["<details>", f"<summary>{escape_html(fold.title)}</summary>", ""]
    return "\n".join([*opening, *note_lines, diff, "", "</details>"])


def fence_truncated_diff(diff: str, budget: int) -> str:
    """Return a code block with the lines of `diff` that fit in `budget`, and a count of the others.

    If not all fit, long lines are shortened to their changed part, so that a change in a one-line
    JSON dashboard stays visible. Returns "" if nothing fits.
    """
    if whole := _fence_whole_diff(diff, budget):
        return whole
    diff = shorten_lines(diff)
    return _fence_whole_diff(diff, budget) or _fence_first_lines(diff, budget)


def _fence_whole_diff(diff: str, budget: int) -> str:
    """Return the whole diff in a fence, "" if it doesn't fit."""
    text = _fence_diff(diff) if len(diff) <= budget else ""
    return text if len(text) <= budget else ""


def _fence_first_lines(diff: str, budget: int) -> str:
    """Return the first hunks in a fence, or only the number of lines if none fits."""
    lines = diff.removesuffix("\n").split("\n")
    count = diff.count("\n", 0, max(budget - _NOTE_LENGTH - _FENCE_LENGTH, 0))
    while True:
        visible_lines = truncate_diff_lines(lines, count)
        missing = len(lines) - len(visible_lines)
        note = f"*… {missing:,} more {'line' if missing == 1 else 'lines'}*"
        if not visible_lines:
            return note if budget >= MIN_SHARE // 2 else ""
        text = "\n\n".join([_fence_diff("\n".join(visible_lines)), note])
        # Backticks in the diff make the fence longer.
        if len(text) <= budget:
            return text
        count //= 2


def _fence_diff(diff: str) -> str:
    return format_code_block(move_signs_to_first_column(diff), "diff")


def append_diffs_within_limit(
    head: str, folds: Sequence[CollapsibleDiff], limit: int, footer: str = ""
) -> str:
    """Return `head` with as many of `folds` as fit, and a count of the others.

    If anything is omitted, `footer` follows, which says where to find the full plan.
    """
    budget = limit - len(head) - len("\n")
    if _can_fit_all(folds, budget):
        return "\n\n".join([head, *map(format_collapsible, folds)]) + "\n"
    budget -= len(describe_missing_diffs(len(folds))) + len(footer) + 2 * _SEPARATOR_LENGTH
    diffs = (
        RankedDiff(fold.diff, fold.ranks, fold.measure_overhead() + _NOTE_LENGTH) for fold in folds
    )
    parts = [
        format_collapsible(replace(fold, diff=excerpt.text), excerpt.omitted_lines)
        for fold, excerpt in zip(folds, select_hunks(diffs, budget), strict=False)
        if excerpt.text
    ]
    missing = len(folds) - len(parts)
    notes = [describe_missing_diffs(missing)] if missing else []
    notes += [footer] if footer else []
    return truncate_lines("\n\n".join([head, *parts, *notes]) + "\n", limit)


def _can_fit_all(folds: Sequence[CollapsibleDiff], budget: int) -> bool:
    """Return whether all folds fit in `budget` without truncation."""
    return (
        sum(len(fold.diff) for fold in folds) <= budget
        and sum(map(CollapsibleDiff.measure, folds)) <= budget
    )


def render_shares(
    parts: Sequence[T], budget: int, size: Callable[[T], int], render: Callable[[T, int], str]
) -> Iterator[str]:
    """Render `parts`, each in its share of `budget`, until it is used up."""
    candidates = list(islice(parts, max(budget // _DETAILS_LENGTH, 0) + 1))
    share = max(compute_fair_share([size(part) for part in candidates], budget), MIN_SHARE)
    for part in candidates:
        text = render(part, min(share, budget) - _SEPARATOR_LENGTH)
        if not text:
            return
        budget -= len(text) + _SEPARATOR_LENGTH
        yield text


def join_lines_within_limit(
    head: str,
    lines: Mapping[int, str],
    budget: int,
    total: int,
    describe_omitted: Callable[[int], str],
) -> str:
    """Return `head` and the first of `lines` that fit, sorted by their numbers.

    If lines are omitted, `describe_omitted(count)` writes the last line. Returns "" if not even
    `head` fits.
    """
    whole = "\n".join([head, *(lines[number] for number in sorted(lines))])
    if len(lines) == total and len(whole) <= budget:
        return whole
    budget -= len(head) + len(describe_omitted(total)) + 1
    kept = []
    for number, line in lines.items():
        budget -= len(line) + 1
        if budget < 0:
            break
        kept.append(number)
    if budget < 0 and not kept:
        return ""
    fitting = [lines[number] for number in sorted(kept)]
    return "\n".join([head, *fitting, describe_omitted(total - len(kept))])


def describe_missing_diffs(count: int) -> str:
    """Return `*3 diffs left out to fit the comment.*`"""
    return f"*{count:,} {'diff' if count == 1 else 'diffs'} left out to fit the comment.*"
