"""Format diffs as Markdown, and truncate them to a number of characters.

`append_diffs_within_limit` fits many diffs into a comment, each in a `<details>` element, and keeps
their most dangerous hunks. `format_truncated_diff` fits one diff into a code block, and keeps its
first lines. Both add a note such as "… 120 more lines" for the omitted part.

Only the parts that fit are formatted, so the time depends on the limit and not on the plan's size.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace

from foretell.report.diffs.lines import (
    move_signs_to_first_column,
    shorten_lines,
    truncate_diff_lines,
)
from foretell.report.markdown.budget import (
    DETAILS_LENGTH,
    MIN_SECTION_LENGTH,
    PARAGRAPH_BREAK_LENGTH,
)
from foretell.report.markdown.escape import escape_html, format_code_block, truncate_lines
from foretell.report.markdown.excerpts import RankedDiff, select_hunks
from foretell.text.wording import format_count

_FENCE_LENGTH = len("```diff\n\n```")
_MAX_OMISSION_NOTE_LENGTH = len("\n\n*… 1,000,000,000 more lines*")


@dataclass(frozen=True, slots=True)
class CollapsibleDiff:
    """A diff in a `<details>` element.

    Attributes:
        title: Plain text for the `<summary>`.
        note: Markdown to show above the diff. The caller must escape it.
        ranks: The risk rank of each hunk. Higher ranks are omitted first; see `RankedDiff`.
    """

    title: str
    diff: str
    note: str = ""
    ranks: tuple[float, ...] = (0,)

    def measure_markup(self) -> int:
        """Return the length of the Markdown around the diff, including a trailing blank line."""
        title_length = len(escape_html(self.title))
        note_length = len(self.note) + PARAGRAPH_BREAK_LENGTH if self.note else 0
        fence_length = _FENCE_LENGTH
        if "```" in self.diff:  # needs a longer fence
            fence_length = len(format_diff_block(self.diff)) - len(self.diff) + 1
        return DETAILS_LENGTH + title_length + note_length + fence_length + PARAGRAPH_BREAK_LENGTH

    def measure(self) -> int:
        """Return the length of the untruncated Markdown, including a trailing blank line."""
        return self.measure_markup() + len(self.diff)


def append_diffs_within_limit(
    header: str,
    sections: Sequence[CollapsibleDiff],
    limit: int,
    footer: str = "",
    *,
    is_grouped: bool = False,
) -> str:
    """Return `header`, as many of `sections` as fit in `limit`, and a count of the others.

    Args:
        footer: Markdown that points to the full plan. Shown only if the diffs don't fit in full.
        is_grouped: Wrap all sections in one more `<details>` element, titled like "4 diffs".
    """
    group_start = f"<details>\n<summary>{format_count(len(sections), 'diff')}</summary>"
    group_end = "</details>"
    budget = limit - len(header) - len("\n")
    if is_grouped:
        budget -= len(group_start) + len(group_end) + 2 * PARAGRAPH_BREAK_LENGTH

    def assemble(blocks: list[str], notes: list[str]) -> str:
        if is_grouped and blocks:
            blocks = [group_start, *blocks, group_end]
        # The notes stay outside the group, so that they're visible while it's collapsed.
        return "\n\n".join([header, *blocks, *notes]) + "\n"

    diff_length = sum(len(section.diff) for section in sections)  # much faster than `measure`
    if diff_length <= budget and sum(section.measure() for section in sections) <= budget:
        return assemble([format_collapsible(section) for section in sections], notes=[])

    budget -= len(describe_omitted_diffs(len(sections))) + len(footer) + 2 * PARAGRAPH_BREAK_LENGTH
    blocks = _format_excerpts(sections, budget)
    notes = []
    if omitted_count := len(sections) - len(blocks):
        notes.append(describe_omitted_diffs(omitted_count))
    if footer:
        notes.append(footer)
    return truncate_lines(assemble(blocks, notes), limit)


def _format_excerpts(sections: Sequence[CollapsibleDiff], budget: int) -> list[str]:
    """Format each section with only the hunks that fit. Omit the sections where none does."""
    diffs = (
        RankedDiff(
            section.diff, section.ranks, section.measure_markup() + _MAX_OMISSION_NOTE_LENGTH
        )
        for section in sections
    )
    return [
        format_collapsible(replace(section, diff=excerpt.text), excerpt.omitted_lines)
        for section, excerpt in zip(sections, select_hunks(diffs, budget), strict=False)
        if excerpt.text
    ]


def describe_omitted_diffs(count: int) -> str:
    """Return the note about diffs that don't fit in the comment."""
    return f"*{format_count(count, 'diff')} left out to fit the comment.*"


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
    diff_budget = max(budget - _MAX_OMISSION_NOTE_LENGTH - _FENCE_LENGTH, 0)
    line_count = diff[:diff_budget].count("\n")
    while True:
        visible_lines = truncate_diff_lines(lines, line_count)
        omitted = len(lines) - len(visible_lines)
        note = f"*… {format_count(omitted, 'more line')}*"
        if not visible_lines:
            return note if budget >= MIN_SECTION_LENGTH // 2 else ""
        text = "\n\n".join([format_diff_block("\n".join(visible_lines)), note])
        if len(text) <= budget:
            return text
        # The estimate was too high, for example because backticks in the diff lengthen the fence.
        line_count //= 2


def format_diff_block(diff: str) -> str:
    """Return a whole diff as a code block that GitHub colors."""
    return format_code_block(move_signs_to_first_column(diff), "diff")
