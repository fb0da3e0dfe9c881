"""Fit diffs into a text of limited length.

Notes say how many lines of a diff, and how many whole diffs, are left out. Only the parts that fit
are rendered, so rendering time depends on the length limit and not on the size of the plan.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import islice
from typing import TypeVar

from foretell.report.diffs.lines import (
    move_signs_to_first_column,
    shorten_lines,
    truncate_diff_lines,
)
from foretell.report.markdown.escape import escape_html, format_code_block, truncate_lines
from foretell.report.markdown.excerpts import RankedDiff, compute_fair_share, select_hunks
from foretell.text.wording import format_count

MIN_SECTION_LENGTH = 1_000
"""The minimum share of characters per section. If space runs out, later sections are omitted."""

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

    def measure_markup(self) -> int:
        """Return the length of the Markdown around the diff, including a trailing blank line."""
        title_length = len(escape_html(self.title))
        note_length = len(self.note) + _SEPARATOR_LENGTH if self.note else 0
        fence_length = _FENCE_LENGTH
        if "```" in self.diff:  # needs a longer fence
            fence_length = len(format_diff_block(self.diff)) - len(self.diff) + 1
        return _DETAILS_LENGTH + title_length + note_length + fence_length + _SEPARATOR_LENGTH

    def measure(self) -> int:
        """Return the length of the untruncated Markdown, including a trailing blank line."""
        return self.measure_markup() + len(self.diff)


def format_collapsible(section: CollapsibleDiff, omitted_lines: int = 0) -> str:
    """Return `section` as Markdown, with the number of lines omitted from its diff."""
    diff = format_diff_block(section.diff)
    if omitted_lines:
        diff += f"\n\n*… {format_count(omitted_lines, 'more line')}*"
    note_lines = [section.note, ""] if section.note else []
    # The title is inside an HTML block, where Markdown's backslash escapes don't work.
    opening = ["<details>", f"<summary>{escape_html(section.title)}</summary>", ""]
    return "\n".join([*opening, *note_lines, diff, "", "</details>"])


def format_truncated_diff(diff: str, budget: int) -> str:
    """Format a diff as a code block of at most `budget` characters, and count omitted lines.

    If the diff doesn't fit, long lines are first shortened to their changed part, so that a change
    in a one-line JSON dashboard stays visible. Returns "" if nothing fits.
    """
    if len(diff) <= budget and len(block := format_diff_block(diff)) <= budget:
        return block
    diff = shorten_lines(diff)
    if len(diff) <= budget and len(block := format_diff_block(diff)) <= budget:
        return block
    return _format_first_lines(diff, budget)


def _format_first_lines(diff: str, budget: int) -> str:
    """Return a code block with the start of the diff, and the number of omitted lines.

    If no line fits, returns only that number, or "" if `budget` is small.
    """
    lines = diff.removesuffix("\n").split("\n")
    count = diff.count("\n", 0, max(budget - _NOTE_LENGTH - _FENCE_LENGTH, 0))
    while True:
        visible_lines = truncate_diff_lines(lines, count)
        omitted = len(lines) - len(visible_lines)
        note = f"*… {format_count(omitted, 'more line')}*"
        if not visible_lines:
            return note if budget >= MIN_SECTION_LENGTH // 2 else ""
        text = "\n\n".join([format_diff_block("\n".join(visible_lines)), note])
        # Backticks in the diff make the fence longer.
        if len(text) <= budget:
            return text
        count //= 2


def format_diff_block(diff: str) -> str:
    """Return a whole diff as a code block that GitHub colors."""
    return format_code_block(move_signs_to_first_column(diff), "diff")


def append_diffs_within_limit(
    header: str,
    sections: Sequence[CollapsibleDiff],
    limit: int,
    footer: str = "",
    *,
    is_grouped: bool = False,
) -> str:
    """Return `header` with as many of `sections` as fit, and a count of the others.

    If anything is omitted, `footer` follows, which says where to find the full plan. With
    `is_grouped`, the sections are folded into one line.
    """
    start = f"<details>\n<summary>{format_count(len(sections), 'diff')}</summary>"

    def group(parts: list[str]) -> list[str]:
        return [start, *parts, "</details>"] if is_grouped and parts else parts

    budget = limit - len("\n\n".join(group([header]))) - len("\n")
    diff_length = sum(len(section.diff) for section in sections)  # much faster than `measure`
    if diff_length <= budget and sum(section.measure() for section in sections) <= budget:
        return "\n\n".join([header, *group(list(map(format_collapsible, sections)))]) + "\n"
    budget -= len(describe_omitted_diffs(len(sections))) + len(footer) + 2 * _SEPARATOR_LENGTH
    diffs = (
        RankedDiff(section.diff, section.ranks, section.measure_markup() + _NOTE_LENGTH)
        for section in sections
    )
    parts = [
        format_collapsible(replace(section, diff=excerpt.text), excerpt.omitted_lines)
        for section, excerpt in zip(sections, select_hunks(diffs, budget), strict=False)
        if excerpt.text
    ]
    omitted = len(sections) - len(parts)
    notes = [describe_omitted_diffs(omitted)] if omitted else []
    notes += [footer] if footer else []
    return truncate_lines("\n\n".join([header, *group(parts), *notes]) + "\n", limit)


def render_within_budget(
    parts: Sequence[T], budget: int, measure: Callable[[T], int], render: Callable[[T, int], str]
) -> Iterator[str]:
    """Divide `budget` characters evenly among `parts`, and render them until one no longer fits."""
    candidates = list(islice(parts, max(budget // _DETAILS_LENGTH, 0) + 1))
    max_length = max(
        compute_fair_share([measure(part) for part in candidates], budget), MIN_SECTION_LENGTH
    )
    for part in candidates:
        text = render(part, min(max_length, budget) - _SEPARATOR_LENGTH)
        if not text:
            return
        budget -= len(text) + _SEPARATOR_LENGTH
        yield text


def join_lines_within_limit(
    header: str,
    lines: Mapping[int, str],
    budget: int,
    total: int,
    describe_omitted: Callable[[int], str],
) -> str:
    """Join `header` and as many of `lines` as fit in `budget` characters.

    `lines` maps each line's position in the output to its text, and has the most important lines
    first. `total` is the number of all lines, including any that the caller didn't pass. If lines
    are omitted, the text ends with `describe_omitted(count)`. Returns "" if none of `lines` fits.
    """
    full_text = "\n".join([header, *(lines[position] for position in sorted(lines))])
    if len(lines) == total and len(full_text) <= budget:
        return full_text
    budget -= len(header) + len(describe_omitted(total)) + 1
    positions = []
    for position, line in lines.items():
        budget -= len(line) + 1
        if budget < 0:
            break
        positions.append(position)
    if budget < 0 and not positions:
        return ""
    visible_lines = [lines[position] for position in sorted(positions)]
    return "\n".join([header, *visible_lines, describe_omitted(total - len(positions))])


def describe_omitted_diffs(count: int) -> str:
    """Return the note about diffs that don't fit in the comment."""
    return f"*{format_count(count, 'diff')} left out to fit the comment.*"
