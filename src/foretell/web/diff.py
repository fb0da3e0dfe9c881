"""Write a diff as HTML, unified or side by side. A template is too slow for 40,000 lines."""

import html
import re
from collections.abc import Iterable, Iterator
from itertools import count, groupby, repeat
from typing import NamedTuple

from markupsafe import Markup

from foretell.formats.diff_lines import (
    DiffLine,
    format_diff_lines,
    list_diff_lines,
    pair_changed_lines,
)
from foretell.formats.invisible import escape_invisible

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
    lines, omitted = format_diff_lines(diff, limit) if limit else (list_diff_lines(diff), 0)
    numbered = _number_lines(lines)
    rows = list(_render_side_by_side(numbered) if is_split else map(_render_line, numbered))
    if omitted:
        rows.append(f'<div class="hunk">… {omitted:,} more lines: see --output json</div>')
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
    old: Iterator[int | str] = repeat("")
    new = old
    for line in lines:
        sign = line.text[:1]
        if (hunk := _HUNK_HEADER.match(line.text)) and hunk["old"]:
            old, new = count(int(hunk["old"])), count(int(hunk["new"]))
        yield _NumberedLine(
            line, next(old) if sign in " -" else "", next(new) if sign in " +" else ""
        )


def _render_side_by_side(lines: Iterable[_NumberedLine]) -> Iterator[str]:
    """Yield the HTML rows of a split diff, with removed lines next to their replacements."""
    for is_changed, group in groupby(lines, key=lambda line: line.sign in ("-", "+")):
        run = list(group)
        if not is_changed:
            yield from map(_render_context_row, run)
            continue
        removed = [row for row in run if row.sign == "-"]
        added = [row for row in run if row.sign == "+"]
        old_lines = [row.line.text[1:] for row in removed]
        new_lines = [row.line.text[1:] for row in added]
        for i, j in pair_changed_lines(old_lines, new_lines):
            left = _EMPTY_CELL if i is None else _render_line(removed[i])
            right = _EMPTY_CELL if j is None else _render_line(added[j])
            yield left + right


def _render_context_row(row: _NumberedLine) -> str:
    """Render an unchanged line twice, once per column. A hunk header is rendered only once."""
    if _HUNK_HEADER.match(row.line.text):
        return _render_line(row)
    return _render_line(row._replace(new="")) + _render_line(row._replace(old=""))


def _render_line(row: _NumberedLine) -> str:
    text, changed = row.line.text, row.line.changed
    if hunk := _HUNK_HEADER.match(text):
        return f'<div class="hunk">{_escape(hunk["path"].strip("@ "))}</div>'
    if changed:
        parts = text[: changed.start], text[changed.start : changed.stop], text[changed.stop :]
        content = "{}<mark>{}</mark>{}".format(*map(_escape, parts))
    else:
        content = _escape(text)
    opening, closing = _HTML_TAGS.get(row.sign, ("<div", "</div>"))
    return f'{opening} data-old="{row.old}" data-new="{row.new}">{content}{closing}'


def _escape(text: str) -> str:
    return html.escape(escape_invisible(text), quote=False)
