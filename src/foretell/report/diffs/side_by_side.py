"""Format two texts next to each other, in a limited number of columns.

Manifests are mostly `key: value` lines, so a removed line is shown next to the added line with the
same key. Long lines are wrapped, not cut.

    kind: Deployment      kind: Deployment
    paused: true        <
    replicas: 2         | replicas: 3
"""

import unicodedata
from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterator, Sequence
from enum import StrEnum
from itertools import zip_longest

from foretell.frozen import Frozen, replace
from foretell.report.diffs.lines import pair_changed_lines
from foretell.text.diff.blocks import Block, compare_lines
from foretell.text.diff.shortening import MarkedText, mark_changes
from foretell.text.diff.unified import split_lines
from foretell.text.wording import pluralize

MIN_WIDTH = 24
"""The minimum readable width. A narrower terminal wraps the lines itself."""

_TAB_WIDTH = 4
_GUTTER_WIDTH = len(" | ")


class PaddedLine(Frozen):
    """One side of a row, padded to its width; `changed` has the parts to emphasize."""

    text: str
    changed: tuple[range, ...] = ()


class GutterMark(StrEnum):
    """The character between the two sides, as in sdiff."""

    EQUAL = " "
    CHANGED = "|"
    REMOVED = "<"
    ADDED = ">"


class LinePair(Frozen):
    """One row of the output."""

    left: PaddedLine
    mark: GutterMark
    right: PaddedLine

    @property
    def text(self) -> str:
        return f"{self.left.text} {self.mark} {self.right.text}".rstrip()


class Layout(Frozen):
    """The options of a side-by-side diff.

    Attributes:
        width: The terminal columns for both sides together.
        context: The number of unchanged lines around each change.
        numbered: Whether to show line numbers.
        escape: Replaces the control characters in a line with visible text. The default keeps them.
    """

    width: int = 160
    context: int = 3
    numbered: bool = False
    escape: Callable[[str], str] = str


class _Line(Frozen):
    number: int
    text: str


class _Omission(Frozen):
    line_count: int


_Pair = tuple[_Line | None, _Line | None]


def format_side_by_side(old_text: str, new_text: str, layout: Layout) -> Iterator[LinePair]:
    """Yield the changed lines with their context, and a row with `⋯` for lines left out.

    The same lines count as changed as in the unified diff from `diff_texts`.
    """
    old = split_lines(old_text)
    new = split_lines(new_text)
    builder = _RowBuilder(layout, max(len(old), len(new)))

    for block in _omit_unchanged_lines(list(compare_lines(old, new)), layout.context):
        if isinstance(block, _Omission):
            yield builder.make_omission_row(block.line_count)
            continue
        for pair in _pair_lines(block, old, new):
            yield from builder.make_rows(pair, equal=block.equal)


def _omit_unchanged_lines(blocks: Sequence[Block], context: int) -> Iterator[Block | _Omission]:
    """Yield the blocks, keeping only `context` unchanged lines before and after each change.

    A block is a run of equal or changed lines. `current` has their indexes in the old text, and
    `proposed` in the new one.
    """
    if all(block.equal for block in blocks):
        return

    for index, block in enumerate(blocks):
        leading = context if block.equal and index > 0 else 0
        trailing = context if block.equal and index < len(blocks) - 1 else 0
        length = len(block.current)
        if not block.equal or length <= leading + trailing:
            yield block
            continue

        if leading:
            yield replace(block, current=block.current[:leading], proposed=block.proposed[:leading])
        yield _Omission(length - leading - trailing)
        if trailing:
            yield replace(
                block, current=block.current[-trailing:], proposed=block.proposed[-trailing:]
            )


def _pair_lines(block: Block, old: Sequence[str], new: Sequence[str]) -> Iterator[_Pair]:
    """Yield the block's lines as (left, right), with None where a side has no counterpart."""
    left = [_Line(i + 1, old[i]) for i in block.current]
    right = [_Line(j + 1, new[j]) for j in block.proposed]
    if block.equal:
        yield from zip(left, right, strict=True)
        return

    for i, j in pair_changed_lines([line.text for line in left], [line.text for line in right]):
        yield None if i is None else left[i], None if j is None else right[j]


class _RowBuilder:
    def __init__(self, layout: Layout, line_count: int) -> None:
        self._digits = len(str(line_count)) if layout.numbered else 0
        self._prefix_width = self._digits + 1 if self._digits else 0
        column_width = (max(layout.width, MIN_WIDTH) - _GUTTER_WIDTH) // 2
        self._width = max(column_width - self._prefix_width, 1)
        self._escape = layout.escape

    def make_omission_row(self, count: int) -> LinePair:
        text = f"⋯ {pluralize(count, 'unchanged line')}"
        cell = PaddedLine(self._pad("", next(_wrap_text(text, self._width))))
        return LinePair(cell, GutterMark.EQUAL, cell)

    def make_rows(self, pair: _Pair, *, equal: bool) -> Iterator[LinePair]:
        """Yield the row for a left and a right line, or several rows if either line wraps."""
        left, right = pair
        old = MarkedText(self._prepare_text(left))
        new = MarkedText(self._prepare_text(right))

        if equal:
            mark = GutterMark.EQUAL
        elif left and right:
            mark = GutterMark.CHANGED
            old, new = mark_changes(old.text, new.text)
        else:
            mark = GutterMark.REMOVED if left else GutterMark.ADDED

        left_cells = self._make_cells(left, old)
        right_cells = self._make_cells(right, new)
        empty = PaddedLine(self._pad("", ""))
        for left_cell, right_cell in zip_longest(left_cells, right_cells, fillvalue=empty):
            yield LinePair(left_cell, mark, right_cell)

    def _prepare_text(self, line: _Line | None) -> str:
        text = "" if line is None else line.text.replace("\n", " ").expandtabs(_TAB_WIDTH)
        return self._escape(text)

    def _make_cells(self, line: _Line | None, marked: MarkedText) -> Iterator[PaddedLine]:
        """Wrap a line into cells."""
        line_number = "" if line is None else str(line.number)
        offset = 0
        for piece in _wrap_text(marked.text, self._width):
            shift = self._prefix_width - offset
            spans = _clip_spans(marked.changed, offset, offset + len(piece))
            changed = tuple(range(span.start + shift, span.stop + shift) for span in spans)
            yield PaddedLine(self._pad(line_number, piece), changed)
            line_number = ""  # only the first piece is numbered
            offset += len(piece)

    def _pad(self, number: str, text: str) -> str:
        prefix = f"{number:>{self._digits}} " if self._digits else ""
        return prefix + text + " " * (self._width - measure_display_width(text))


def _clip_spans(spans: Sequence[range], start: int, stop: int) -> Iterator[range]:
    """Yield the parts of the sorted `spans` that are between two offsets."""
    first = bisect_right(spans, start, key=lambda span: span.stop)
    last = bisect_left(spans, stop, key=lambda span: span.start)
    return (range(max(span.start, start), min(span.stop, stop)) for span in spans[first:last])


def _wrap_text(text: str, width: int) -> Iterator[str]:
    """Split the text into pieces of at most `width` columns. Empty text yields one empty piece."""
    start = 0
    piece_width = 0
    for index, character in enumerate(text):
        character_width = measure_display_width(character)
        if piece_width + character_width > width and index > start:
            yield text[start:index]
            start = index
            piece_width = 0
        piece_width += character_width
    yield text[start:]


def measure_display_width(text: str) -> int:
    """Return how many columns a terminal needs for `text`.

    Wide characters need two (Unicode Standard Annex #11), combining characters none.
    """
    return len(text) if text.isascii() else sum(_measure_character(character) for character in text)


def _measure_character(character: str) -> int:
    if unicodedata.category(character) in ("Mn", "Me", "Cf"):  # combining or invisible
        return 0
    return 2 if unicodedata.east_asian_width(character) in ("W", "F") else 1  # wide, fullwidth
