"""Combine a diff with the texts that it compares, to show the lines around its hunks.

A *listing* is a diff with unlimited context. A hunk, the gap between two hunks and the whole object
are all ranges of its rows:

    0   kind: Service       gap
    1   spec:               hunk
    2  -  type: NodePort    hunk
    3  +  type: ClusterIP   hunk

A diff doesn't always refer to the stored texts. For example, it may show decoded `binaryData`, or
come from a third-party agent. So a listing has the diff only if its rows reproduce both texts.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence

from foretell.frozen import Frozen
from foretell.text.diff.hunks import read_starts, split_hunks

EXPANSION_ROWS = 50
"""How many rows a long gap reveals at a time, at each end that touches a hunk."""
MAX_WHOLE_ROWS = 20_000
_OLD_SIGNS = (" ", "-")
_NEW_SIGNS = (" ", "+")


class Gap(Frozen):
    """Rows of a listing that aren't shown yet.

    Attributes:
        rest: The rows that stay hidden after one expansion.
        is_unchanged: False if the gap has a hunk, such as a collapsed one that only bumps versions.
        heading: The YAML path of the hunk below, or "".
    """

    rows: range
    rest: range
    is_unchanged: bool
    heading: str


Section = str | Gap
"""A part of a listing: the text of a hunk to show, or a gap."""


class Listing(Frozen):
    """All lines of an object or document.

    Attributes:
        rows: Each line with its sign.
        numbers: The old and the new line number at which each row starts.
        hunks: The rows of each hunk, by its `@@` line. Empty if the rows are one text by itself.
    """

    rows: Sequence[str]
    numbers: Sequence[tuple[int, int]]
    hunks: Mapping[str, range]

    def show_hunks(self, diff: str) -> list[Section]:
        """Return the hunks of `diff`, which are some of the listing's, and the gaps around them."""
        _, hunks = split_hunks(diff)
        headers = {hunk.partition("\n")[0] for hunk in hunks}
        shown = [rows for header, rows in self.hunks.items() if header in headers]
        return list(self._divide(range(len(self.rows)), shown))

    def show_whole(self) -> list[Section]:
        """Return the first `MAX_WHOLE_ROWS` rows, and a gap for any others."""
        rows = range(len(self.rows))
        return list(self._divide(rows, [rows[:MAX_WHOLE_ROWS]]))

    def expand(self, rows: range) -> list[Section]:
        """Return the sections that replace a gap. A long gap leaves a shorter one."""
        shown = [rows]
        if rest := self._find_rest(rows):
            shown = [range(rows.start, rest.start), range(rest.stop, rows.stop)]
        return list(self._divide(rows, shown))

    def _find_rest(self, rows: range) -> range:
        if len(rows) <= 2 * EXPANSION_ROWS:
            return range(0)
        start = 0 if rows.start == 0 else rows.start + EXPANSION_ROWS
        stop = rows.stop if rows.stop == len(self.rows) else rows.stop - EXPANSION_ROWS
        return range(start, stop)

    def _divide(self, rows: range, shown: Iterable[range]) -> Iterator[Section]:
        headings = {hunk.start: header.partition(" @@ ")[2] for header, hunk in self.hunks.items()}
        position = rows.start
        for part in filter(None, shown):
            if position < part.start:
                yield self._make_gap(range(position, part.start), headings.get(part.start, ""))
            old, new = self.numbers[part.start]
            yield "\n".join([f"@@ -{old} +{new} @@", *self.rows[part.start : part.stop]])
            position = part.stop
        if position < rows.stop:
            yield self._make_gap(range(position, rows.stop), heading="")

    def _make_gap(self, rows: range, heading: str) -> Gap:
        is_unchanged = bool(self.hunks) and all(self.rows[index][:1] == " " for index in rows)
        return Gap(rows, self._find_rest(rows), is_unchanged, heading)


def make_listing(diff: str, old: str, new: str) -> Listing:
    """Return the listing of a diff. If it doesn't fit, list only the new text, or else the old."""
    old_lines = _split_lines(old)
    new_lines = _split_lines(new)
    listing = _insert_hunks(diff, old_lines)

    has_right_numbers = all(
        rows and listing.numbers[rows.start] == read_starts(header)
        for header, rows in listing.hunks.items()
    )
    if (
        has_right_numbers
        and _select_side(listing.rows, _OLD_SIGNS) == old_lines
        and _select_side(listing.rows, _NEW_SIGNS) == new_lines
    ):
        return listing
    return _insert_hunks("", new_lines or old_lines)


def _insert_hunks(diff: str, old_lines: Sequence[str]) -> Listing:
    rows: list[str] = []
    rows_by_header = {}
    position = 0
    _, hunks = split_hunks(diff)
    for hunk in hunks:
        header, *body = _split_lines(hunk)
        old_start, _ = read_starts(header)
        # `position` never moves back, so unordered hunks can't multiply the text.
        start = max(old_start - 1, position)
        rows += (f" {line}" for line in old_lines[position:start])
        rows_by_header[header] = range(len(rows), len(rows) + len(body))
        rows += body
        position = start + len(_select_side(body, _OLD_SIGNS))
    rows += (f" {line}" for line in old_lines[position:])
    return Listing(rows, list(_number_rows(rows)), rows_by_header)


def _number_rows(rows: Iterable[str]) -> Iterator[tuple[int, int]]:
    old = new = 1
    for row in rows:
        yield old, new
        old += row.startswith(_OLD_SIGNS)
        new += row.startswith(_NEW_SIGNS)


def _select_side(rows: Iterable[str], signs: tuple[str, ...]) -> list[str]:
    return [row[1:] for row in rows if row.startswith(signs)]


def _split_lines(text: str) -> list[str]:
    return text.removesuffix("\n").split("\n") if text else []
