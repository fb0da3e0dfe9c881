"""Write a diff as HTML, unified or side by side. A template is too slow for 40,000 lines."""

import html
import re
from collections.abc import Iterable, Iterator
from itertools import count, groupby, repeat
from typing import NamedTuple

from markupsafe import Markup

from foretell.report.diffs.lines import (
    DiffLine,
    format_diff_lines,
    list_diff_lines,
    pair_changed_lines,
)
from foretell.text.invisible import escape_invisible

_BLOCK_LINES = 200
"""A diff is split into blocks of this many lines, so that browsers lay out only the visible blocks.

If you change this number, also change the height of `.full` under `.diff` in page.css.
"""
_HUNK_HEADER = re.compile(r"@@ (?:-(?P<old>\d{1,9})\S* \+(?P<new>\d{1,9})\S* )?(?P<path>.*)")
_EMPTY_CELL = '<div class="gap"></div>'
_HTML_TAGS = {"+": ("<ins", "</ins>"), "-": ("<del", "</del>"), "!": ('<div class="mod"', "</div>")}


class _NumberedLine(NamedTuple):
    """A diff line with its old and new line number. For an added line, for example, `old` is ""."""

    line: DiffLine
    old: int | str = ""
    new: int | str = ""

    @property
    def sign(self) -> str:
        return self.line.text[:1]


def render_diff(diff: str, is_split: bool = False, limit: int | None = None) -> Markup:
    """Return a diff as HTML. `limit` caps the number of lines, and also shortens long lines."""
    lines, omitted_count = format_diff_lines(diff, limit) if limit else (list_diff_lines(diff), 0)
    numbered = _number_lines(lines)
    rows = list(_render_side_by_side(numbered) if is_split else map(_render_line, numbered))
    if omitted_count:
        rows.append(f'<div class="hunk">… {omitted_count:,} more lines: see --output json</div>')
    blocks = (rows[start : start + _BLOCK_LINES] for start in range(0, len(rows), _BLOCK_LINES))
    body = "".join(
        f'<div class="{"full " if len(block) == _BLOCK_LINES else ""}block">{"".join(block)}</div>'
        for block in blocks
    )
    inline_layout = "unified" if "@@ -" in diff else "unnumbered"
    layout = "split" if is_split else inline_layout
    return Markup(f'<div class="diff {layout}">{body}</div>')


def _number_lines(lines: Iterable[DiffLine]) -> Iterator[_NumberedLine]:
    """Yield each diff line with its old and new line number, "" where it has none."""
    old_numbers: Iterator[int | str] = repeat("")
    new_numbers = old_numbers
    for line in lines:
        sign = line.text[:1]
        if (hunk := _HUNK_HEADER.match(line.text)) and hunk["old"]:
            old_numbers, new_numbers = count(int(hunk["old"])), count(int(hunk["new"]))
        old = next(old_numbers) if sign in " -" else ""
        new = next(new_numbers) if sign in " +" else ""
        yield _NumberedLine(line, old, new)


def _render_side_by_side(lines: Iterable[_NumberedLine]) -> Iterator[str]:
    """Yield the HTML rows of a split diff, with removed lines next to their replacements."""
    for is_changed, group in groupby(lines, key=lambda line: line.sign in ("-", "+")):
        rows = list(group)
        if not is_changed:
            yield from map(_render_context_row, rows)
            continue
        removed = [row for row in rows if row.sign == "-"]
        added = [row for row in rows if row.sign == "+"]
        old_lines = [row.line.text[1:] for row in removed]
        new_lines = [row.line.text[1:] for row in added]
        for old_index, new_index in pair_changed_lines(old_lines, new_lines):
            left = _EMPTY_CELL if old_index is None else _render_line(removed[old_index])
            right = _EMPTY_CELL if new_index is None else _render_line(added[new_index])
            yield left + right


def _render_context_row(row: _NumberedLine) -> str:
    """Render an unchanged line twice, once per column. A hunk header is rendered only once."""
    if _HUNK_HEADER.match(row.line.text):
        return _render_line(row)
    return _render_line(row._replace(new="")) + _render_line(row._replace(old=""))


def _render_line(row: _NumberedLine) -> str:
    text, span = row.line.text, row.line.changed
    if hunk := _HUNK_HEADER.match(text):
        return f'<div class="hunk">{_escape(hunk["path"].strip("@ "))}</div>'
    if span:
        parts = text[: span.start], text[span.start : span.stop], text[span.stop :]
        content = "{}<mark>{}</mark>{}".format(*map(_escape, parts))
    else:
        content = _escape(text)
    opening, closing = _HTML_TAGS.get(row.sign, ("<div", "</div>"))
    return f'{opening} data-old="{row.old}" data-new="{row.new}">{content}{closing}'


def _escape(text: str) -> str:
    return html.escape(escape_invisible(text), quote=False)
