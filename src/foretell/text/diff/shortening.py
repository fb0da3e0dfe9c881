"""Shorten a long line without hiding a change: cut unchanged text, or count what is left out.

    -allow: 10.0.0.0/24, 10.0.1.0/24 … 10.0.40.0/24, 10.0.41.0/24      unchanged text
    +allow: 10.9.0.0/24, 10.0.1.0/24 … 10.0.40.0/24, 0.0.0.0/0
    +ports: 81, 444, 8081 … (37 more changes)                          too many changes
    +ca: LS0tLS1CRUdJTi … (1,200 more characters) … LS0tLQo=           one very long change

Cuts fall between words, because `10.0.0.0/0` without its first digit is another address. The text
must be masked already: a part of a secret wouldn't be recognized.
"""

from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from foretell.text.diff.words import ChangedSpan, find_changed_spans, widen_to_words
from foretell.text.wording import describe_cut

MAX_LINE_LENGTH = 400
"""A line, or one change in a line, is shown in full up to this many characters."""
_MAX_CHANGES_LENGTH = 1_000
"""The characters for the changes of one line and their context. Further changes are counted."""
_START_LENGTH = 50
"""How much a line keeps of its beginning, which usually has its key."""
_CONTEXT_LENGTH = 30
"""How much unchanged text is kept on each side of a change."""
_END_OF_CHANGE_LENGTH = 100
_MIN_CUT_LENGTH = 30
"""Cutting less would hardly make up for the note."""


class MarkedText(NamedTuple):
    """A text, and the offsets of its changes."""

    text: str
    changed: tuple[range, ...] = ()


def join_marked(parts: Iterable[MarkedText]) -> MarkedText:
    """Concatenate texts, and shift the offsets of their changes."""
    texts = []
    changed: list[range] = []
    offset = 0
    for part in parts:
        texts.append(part.text)
        changed += (range(offset + span.start, offset + span.stop) for span in part.changed)
        offset += len(part.text)
    return MarkedText("".join(texts), tuple(changed))


def mark_changes(old: str, new: str) -> tuple[MarkedText, MarkedText]:
    """Return both versions of a line in full, with their changes."""
    return _mark_spans(old, new, find_changed_spans(old, new))


def shorten_changed_lines(old: str, new: str) -> tuple[MarkedText, MarkedText]:
    """Like `mark_changes`, but cut a long line to its start and its first changes."""
    spans = find_changed_spans(old, new)
    count = _count_fitting_changes(spans)
    old_line, new_line = _mark_spans(old, new, spans)
    return _shorten_line(old_line, count), _shorten_line(new_line, count)


def shorten_new_line(text: str) -> str:
    """Shorten a line that is added or removed as a whole, and count the omitted characters."""
    return join_marked(_cut_change(text)).text


def shorten_unchanged_line(text: str) -> str:
    """Cut the end of a long line."""
    return _cut_unchanged(text, start=MAX_LINE_LENGTH, end=0)


def _mark_spans(old: str, new: str, spans: Sequence[ChangedSpan]) -> tuple[MarkedText, MarkedText]:
    return (
        MarkedText(old, tuple(span.old for span in spans)),
        MarkedText(new, tuple(span.new for span in spans)),
    )


def _count_fitting_changes(spans: Sequence[ChangedSpan]) -> int:
    """Return how many changes to show. Both lines show the same ones, so that they compare."""
    length = position = 0
    for count, span in enumerate(spans):
        length += min(span.old.start - position, 2 * _CONTEXT_LENGTH)
        length += min(max(len(span.old), len(span.new)), MAX_LINE_LENGTH)
        if length > _MAX_CHANGES_LENGTH:
            return count
        position = span.old.stop
    return len(spans)


def _shorten_line(line: MarkedText, change_count: int) -> MarkedText:
    text, changed = line
    if len(text) <= MAX_LINE_LENGTH:
        return line

    indentation = len(text) - len(text.lstrip(" "))
    start = min(indentation + _START_LENGTH, MAX_LINE_LENGTH)
    if change_count == len(changed):
        return join_marked(_keep_changes(line, start))

    # End before the word of the first omitted change, which would look unchanged if half of it was
    # shown.
    omitted = changed[change_count:]
    end = max(widen_to_words(text, omitted[0]).start, changed[change_count - 1].stop)
    shown = MarkedText(text[:end], changed[:change_count])
    excerpt = join_marked(_keep_changes(shown, start))
    note = describe_cut(len(omitted), "change")
    return excerpt._replace(text=f"{excerpt.text.removesuffix(' …')} {note}")


def _keep_changes(line: MarkedText, start: int) -> Iterator[MarkedText]:
    """Yield the first `start` characters of a line, and each change with its context."""
    position = 0
    for span in line.changed:
        yield MarkedText(_cut_unchanged(line.text[position : span.start], start, _CONTEXT_LENGTH))
        yield from _cut_change(line.text[span.start : span.stop])
        position = span.stop
        start = _CONTEXT_LENGTH
    yield MarkedText(_cut_unchanged(line.text[position:], start, end=0))


def _cut_unchanged(text: str, start: int, end: int) -> str:
    cut = _find_cut(text, start, end)
    if cut is None:
        return text
    parts = (text[: cut.start].rstrip(" "), "…", text[cut.stop :].lstrip(" "))
    return " ".join(filter(None, parts))


def _cut_change(text: str) -> list[MarkedText]:
    cut = _find_cut(text, MAX_LINE_LENGTH - _END_OF_CHANGE_LENGTH, _END_OF_CHANGE_LENGTH)
    if cut is None:
        return [_mark_whole(text)]
    note = MarkedText(f" {describe_cut(len(cut))} … ")
    return [_mark_whole(text[: cut.start]), note, _mark_whole(text[cut.stop :])]


def _find_cut(text: str, start: int, end: int) -> range | None:
    """Return the offsets between the first `start` and the last `end` characters, or None.

    Both kept parts grow to whole words. The result is None if too little remains to be cut.
    """
    if len(text) - start - end < _MIN_CUT_LENGTH:
        return None
    cut_start = widen_to_words(text, range(start)).stop if start else 0
    cut_stop = widen_to_words(text, range(len(text) - end, len(text))).start if end else len(text)
    cut = range(cut_start, cut_stop)
    return cut if len(cut) >= _MIN_CUT_LENGTH else None


def _mark_whole(text: str) -> MarkedText:
    return MarkedText(text, (range(len(text)),))
