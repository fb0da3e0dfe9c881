"""Format diffs as Markdown, and truncate them to a number of characters.

`fit_diffs` fits many diffs into a comment, folded in `<details>` elements, and keeps
their most dangerous hunks. `format_truncated_diff` fits one diff into a code block, and keeps its
first lines. Both add a note such as "… 120 more lines" for the omitted part.

Only the parts that fit are formatted, so the time depends on the limit and not on the plan's size.
"""

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from foretell.frozen import replace
from foretell.report.diffs.diff_groups import DiffGroup
from foretell.report.diffs.lines import limit_line_count, limit_line_width
from foretell.report.diffs.signs import move_signs_to_first_column
from foretell.report.markdown.budget import MIN_SECTION_LENGTH, join_paragraphs, measure_paragraphs
from foretell.report.markdown.escape import (
    choose_fence,
    escape_html,
    escape_inline,
    format_code_block,
    truncate_lines,
)
from foretell.report.markdown.excerpts import select_hunks
from foretell.report.markdown.table import join_target_names
from foretell.text.diff.hunks import Patch
from foretell.text.wording import format_count

_MAX_TITLE_TARGETS = 2
"""If more targets share a diff, their names move from its title to a note."""
_FENCE_LENGTH = len("```diff\n\n```")
_MAX_OMISSION_NOTE_LENGTH = len("\n\n*… 1,000,000,000 more lines*")
_MIN_BUDGET_FOR_BARE_NOTE = MIN_SECTION_LENGTH // 2
"""If no line of a diff fits, its line count is still shown, given at least this budget."""


def _measure_markup(section: DiffGroup) -> int:
    """Return the length of the Markdown around a diff, including a trailing blank line."""
    markup = format_collapsible(replace(section, patch=Patch("")))
    # Backticks in the diff lengthen both fences.
    extra_backticks = 2 * (len(choose_fence(section.diff)) - len(choose_fence("")))
    return measure_paragraphs(markup) + extra_backticks


def measure_diffs(sections: Iterable[DiffGroup]) -> int:
    """Return the length of the untruncated Markdown, including a blank line after each diff."""
    return sum(_measure_markup(section) + len(section.diff) for section in sections)


class FittedDiffs(NamedTuple):
    """A text with diffs, and those of them that are shortened or left out."""

    text: str
    cut: list[DiffGroup]


def append_diffs_within_limit(
    header: str, sections: Sequence[DiffGroup], limit: int, footer: str = ""
) -> str:
    """Return the text of `fit_diffs`, in which each diff has a fold of its own."""
    return fit_diffs(header, sections, limit, footer, is_grouped=False).text


def fit_diffs(
    header: str, sections: Sequence[DiffGroup], limit: int, footer: str, *, is_grouped: bool
) -> FittedDiffs:
    """Return `header`, as many of `sections` as fit in `limit`, and a count of the others.

    Args:
        footer: Markdown that points to the full plan. Shown only if the diffs don't fit in full.
        is_grouped: Put all sections into one `<details>` element, titled like "4 diffs".
    """
    group_end = "</details>"
    budget = limit - len(header) - len("\n")
    if is_grouped:
        budget -= measure_paragraphs(_start_group(len(sections)), group_end)

    notes = []
    cut = []
    diff_length = sum(len(section.diff) for section in sections)  # much faster than the markup
    if diff_length <= budget and measure_diffs(sections) <= budget:
        excerpts = [(section, 0) for section in sections]
    else:
        longest_note = describe_omitted_diffs(_count_diffs(sections))
        excerpts = _select_excerpts(sections, budget - measure_paragraphs(longest_note, footer))
        shown = {(excerpt.title, excerpt.diff.rstrip("\n")) for excerpt, _ in excerpts}
        cut = [one for one in sections if (one.title, one.diff.rstrip("\n")) not in shown]
        if omitted_count := _count_diffs(sections) - _count_diffs(shown for shown, _ in excerpts):
            notes.append(describe_omitted_diffs(omitted_count))
        if footer:
            notes.append(footer)

    blocks = [format_collapsible(*excerpt, has_fold=not is_grouped) for excerpt in excerpts]
    # The notes stay outside the group, so that they're visible while it's collapsed.
    if is_grouped and blocks:
        blocks = [_start_group(len(blocks)), *blocks, group_end]
    # This cuts the text only if the header and the notes alone exceed the limit.
    return FittedDiffs(truncate_lines("\n\n".join([header, *blocks, *notes]) + "\n", limit), cut)


def _start_group(count: int) -> str:
    return f"<details>\n<summary>{format_count(count, 'diff')}</summary>"


def _count_diffs(sections: Iterable[DiffGroup]) -> int:
    """Count each object of a section, because the note that names them is omitted with it."""
    return sum(len(section.changes) or 1 for section in sections)


def _select_excerpts(sections: Sequence[DiffGroup], budget: int) -> list[tuple[DiffGroup, int]]:
    """Return each section of which a hunk fits, and the number of its omitted lines."""
    excerpts = select_hunks(
        sections, budget, lambda section: _measure_markup(section) + _MAX_OMISSION_NOTE_LENGTH
    )
    return [
        (replace(section, patch=Patch(excerpt.text)), excerpt.omitted_lines)
        for section, excerpt in zip(sections, excerpts, strict=False)
        if excerpt.text
    ]


def describe_omitted_diffs(count: int) -> str:
    """Return the note about diffs that don't fit in the comment."""
    return f"*{format_count(count, 'diff')} left out to fit the comment.*"


def _describe_omitted_lines(count: int) -> str:
    return f"*… {format_count(count, 'more line')}*"


def format_collapsible(section: DiffGroup, omitted_lines: int = 0, *, has_fold: bool = True) -> str:
    """Return `section` as Markdown, with the number of lines omitted from its diff."""
    diff = format_diff_block(section.diff)
    if omitted_lines:
        diff += "\n\n" + _describe_omitted_lines(omitted_lines)
    title = section.title
    note = join_paragraphs(*map(escape_inline, (*section.others, section.note)))
    names = section.target_names
    if len(names) > _MAX_TITLE_TARGETS:
        title += f": {names[0]} and {len(names) - 1} more"
        note = join_paragraphs(f"*Targets:* {join_target_names(names)}", note)
    elif names:
        title += f": {', '.join(names)}"

    # The title is inside an HTML block, where Markdown's backslash escapes don't work.
    if not has_fold:
        return join_paragraphs(f"<p><b>{escape_html(title)}</b></p>", note, diff)
    opening = f"<details>\n<summary>{escape_html(title)}</summary>"
    return join_paragraphs(opening, note, diff, "</details>")


def format_truncated_diff(diff: str, budget: int) -> str:
    """Format a diff as a code block of at most `budget` characters, and count omitted lines.

    If the diff doesn't fit, long lines are first shortened to their changed part, so that a change
    in a one-line JSON dashboard stays visible. Returns "" if nothing fits.
    """
    if len(diff) <= budget and len(block := format_diff_block(diff)) <= budget:
        return block
    diff = limit_line_width(diff)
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
        visible_lines = limit_line_count(lines, line_count)
        omitted = len(lines) - len(visible_lines)
        note = _describe_omitted_lines(omitted)
        if not visible_lines:
            return note if budget >= _MIN_BUDGET_FOR_BARE_NOTE else ""
        text = "\n\n".join([format_diff_block("\n".join(visible_lines)), note])
        if len(text) <= budget:
            return text
        # The estimate was too high, for example because backticks in the diff lengthen the fence.
        line_count //= 2


def format_diff_block(diff: str) -> str:
    """Return a whole diff as a code block that GitHub colors."""
    return format_code_block(move_signs_to_first_column(diff), "diff")
