"""Find the places in which two versions of a line differ.

Reports highlight these *spans*, and keep them when they shorten a long line.

>>> old, new = "allow: 10.0.1.0/24, 10.0.2.0/24, eu", "allow: 0.0.0.0/0, 10.0.2.0/24, us"
>>> [new[span.new.start : span.new.stop] for span in find_changed_spans(old, new)]
['0.0.0.0/0', 'us']

Lines are compared by words, because unrelated words share many characters by chance. An address, a
version or a path is one word. If most of a word stays, its span is only the part that differs. A
very long word, such as base64, is compared by characters.

The time is linear in the length of the lines. A limit can only make the spans larger, so the text
between two spans is always the same in both lines.
"""

import re
from collections.abc import Iterator, Sequence
from itertools import accumulate
from typing import NamedTuple

from foretell.text.diff.blocks import make_blocks
from foretell.text.diff.matching import DiffLimits, EqualRun, find_equal_runs, measure_common_ends

_WORD_CHARACTER = r"[\w./+-]"
_TOKEN = re.compile(rf"{_WORD_CHARACTER}++| ++|.", re.DOTALL)
_WORD_START = re.compile(rf"{_WORD_CHARACTER}*+")
_MAX_WORD_LENGTH = 64
"""A SHA-256 in hex is still an ordinary word."""
_MIN_EQUAL_CHARACTERS = 16
"""Inside a very long word, a shorter run of equal characters may be chance."""
_MAX_COMPARED_LENGTH = 2**20
"""If the first and the last difference are further apart, everything between them is one span."""
_LIMITS = DiffLimits(max_cells=2**28, block_lines=2**12)


class ChangedSpan(NamedTuple):
    """The offsets of one change in both lines. For an insertion, `old` is empty."""

    old: range
    new: range


def find_changed_spans(old: str, new: str) -> list[ChangedSpan]:
    """Return the changes between two lines, from left to right."""
    if old == new:
        return []
    outer = _narrow(old, new, ChangedSpan(range(len(old)), range(len(new))))
    if max(map(len, outer)) > _MAX_COMPARED_LENGTH:
        return [outer]

    whole_words = ChangedSpan(widen_to_words(old, outer.old), widen_to_words(new, outer.new))
    spans: list[ChangedSpan] = []
    for words in _compare_words(old, new, whole_words):
        span = _narrow(old, new, words)
        if min(map(len, span)) > _MAX_WORD_LENGTH:
            spans += (_narrow(old, new, part) for part in _compare_characters(old, new, span))
        else:
            spans.append(span if _is_small_part(span, words) else words)
    return [span for span in spans if span.old or span.new]


def widen_to_words(text: str, span: range) -> range:
    """Extend a span over the words that touch its ends, unless they're very long.

    >>> widen_to_words("a 10.0.0.0/8 b", range(3, 5))
    range(2, 12)
    """
    before = text[max(span.start - _MAX_WORD_LENGTH - 1, 0) : span.start]
    after = text[span.stop : span.stop + _MAX_WORD_LENGTH + 1]
    return range(span.start - _measure_word(before[::-1]), span.stop + _measure_word(after))


def _is_small_part(difference: ChangedSpan, words: ChangedSpan) -> bool:
    """Return whether at least half of the shorter side stays, as in `1.8.2` and `1.9.2`."""
    return 2 * min(map(len, difference)) <= min(map(len, words))


def _measure_word(text: str) -> int:
    """Return the length of the word at the start of `text`, or 0 if it's very long."""
    length = len(text) - len(_WORD_START.sub("", text, count=1))
    return length if length <= _MAX_WORD_LENGTH else 0


def _compare_words(old: str, new: str, span: ChangedSpan) -> Iterator[ChangedSpan]:
    old_tokens = _TOKEN.findall(old, span.old.start, span.old.stop)
    new_tokens = _TOKEN.findall(new, span.new.start, span.new.stop)
    runs, _ = find_equal_runs(old_tokens, new_tokens, _LIMITS)

    old_offsets = list(accumulate(map(len, old_tokens), initial=span.old.start))
    new_offsets = list(accumulate(map(len, new_tokens), initial=span.new.start))
    return _list_spans_between(runs, old_offsets, new_offsets)


def _compare_characters(old: str, new: str, span: ChangedSpan) -> Iterator[ChangedSpan]:
    (*runs, last_run), _ = find_equal_runs(_slice(old, span.old), _slice(new, span.new), _LIMITS)
    long_runs = [run for run in runs if run.length >= _MIN_EQUAL_CHARACTERS]

    old_offsets = range(span.old.start, span.old.stop + 1)
    new_offsets = range(span.new.start, span.new.stop + 1)
    return _list_spans_between([*long_runs, last_run], old_offsets, new_offsets)


def _list_spans_between(
    runs: Sequence[EqualRun], old_offsets: Sequence[int], new_offsets: Sequence[int]
) -> Iterator[ChangedSpan]:
    """Yield the changes around runs of equal tokens, given each token's offset in its line."""
    for block in make_blocks(runs):
        if not block.equal:
            yield ChangedSpan(
                range(old_offsets[block.current.start], old_offsets[block.current.stop]),
                range(new_offsets[block.proposed.start], new_offsets[block.proposed.stop]),
            )


def _narrow(old: str, new: str, span: ChangedSpan) -> ChangedSpan:
    """Remove the characters with which both sides of a span start or end."""
    prefix, suffix = measure_common_ends(_slice(old, span.old), _slice(new, span.new))
    return ChangedSpan(*(range(side.start + prefix, side.stop - suffix) for side in span))


def _slice(text: str, span: range) -> str:
    return text[span.start : span.stop]
