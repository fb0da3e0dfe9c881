"""Choose the hunks that fit in a comment or check, the most dangerous first."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from foretell.model.impact import MINOR_RANK
from foretell.report.diffs.lines import shorten_lines, truncate_diff_lines
from foretell.text.diff.hunks import has_hunks, split_hunks

_TRUNCATION_THRESHOLD = 4_000
"""A hunk of a modified object is never cut if it has at most this many characters."""
_MIN_OBJECT_LENGTH = 200
"""The minimum number of characters shown of an added or deleted object."""
_ELLIPSIS = "# …\n"


class RankedDiff(NamedTuple):
    """A diff, the ranks of its hunks, and the length of the markup around it.

    A lower rank is more dangerous. The ranks ascend, and the last one applies to all further hunks.
    """

    diff: str
    ranks: Sequence[float]
    markup_length: int


@dataclass
class Excerpt:
    """The visible part of a diff, and the number of omitted lines."""

    header: str
    omitted_lines: int
    hunks: list[str] = field(default_factory=list)

    @property
    def text(self) -> str:
        """Return the shortened diff, or "" if no hunk fits."""
        return self.header + "".join(self.hunks).removesuffix(_ELLIPSIS) if self.hunks else ""


class _Hunk(NamedTuple):
    """One hunk, and the excerpt that it's added to if it fits.

    For the first hunk of a diff, `markup_length` is the length of the diff's header and of the
    markup around the diff. For later hunks, it's 0.
    """

    excerpt: Excerpt
    rank: float
    text: str
    markup_length: int = 0

    @property
    def is_whole_object(self) -> bool:
        """Whether the hunk adds or deletes an entire object."""
        header = self.text.partition("\n")[0]
        return " -0,0 " in header or " +0,0 " in header

    def estimate_min_length(self) -> int:
        """Return a low estimate of the characters that the hunk needs, including its markup."""
        if self.is_whole_object:
            return self.markup_length
        return self.markup_length + min(len(self.text), _TRUNCATION_THRESHOLD // 2)


def select_hunks(diffs: Iterable[RankedDiff], budget: int) -> list[Excerpt]:
    """Shorten the first diffs so that they and their markup fit in `budget` characters.

    The least risky hunks are omitted first. Most hunks are shown in full or not at all. Very long
    hunks and added or deleted objects can be cut, so that they leave room for the other hunks.
    """
    excerpts: list[Excerpt] = []
    hunks: list[_Hunk] = []
    min_total_length = 0
    for diff, ranks, markup_length in diffs:
        if min_total_length > budget:
            break
        header, bodies = _split_diff(diff)
        excerpt = Excerpt(header, omitted_lines=sum(body.count("\n") for body in bodies))
        excerpts.append(excerpt)
        first_hunk = _Hunk(excerpt, ranks[0], bodies[0], markup_length + len(header))
        min_total_length += first_hunk.estimate_min_length()
        hunks.append(first_hunk)
        for index, body in enumerate(bodies[1:], start=1):
            rank = ranks[index] if index < len(ranks) else ranks[-1]
            hunks.append(_Hunk(excerpt, rank, body))
    hunks.sort(key=lambda hunk: hunk.rank)
    unused_budget = _add_hunks([hunk for hunk in hunks if hunk.rank < MINOR_RANK], budget)
    _add_hunks([hunk for hunk in hunks if hunk.rank >= MINOR_RANK], unused_budget)
    return excerpts


def _split_diff(diff: str) -> tuple[str, list[str]]:
    """Return the header and the hunks. Text that isn't a unified diff counts as one hunk."""
    if len(diff) > _TRUNCATION_THRESHOLD:
        diff = shorten_lines(diff)
    diff = diff.removesuffix("\n") + "\n"
    is_unified = diff.startswith("--- ") and has_hunks(diff)
    return split_hunks(diff) if is_unified else ("", [diff])


def _add_hunks(hunks: Sequence[_Hunk], budget: int) -> int:
    """Append each hunk to the excerpt of its diff, until `budget` characters are used up.

    Returns the remaining budget, or 0 if a hunk doesn't fit.
    """
    for hunk, max_length in zip(hunks, _compute_max_lengths(hunks, budget), strict=True):
        budget -= hunk.markup_length
        text, limit = hunk.text, min(max_length, budget)
        line_count = text.count("\n")
        if len(text) > limit:
            lines = text.removesuffix("\n").split("\n")
            visible_lines = _take_first_lines(lines, limit - len(_ELLIPSIS))
            may_truncate = hunk.is_whole_object or len(text) > _TRUNCATION_THRESHOLD
            if len(visible_lines) < 2 or not may_truncate:
                return 0
            text = "\n".join([*visible_lines, _ELLIPSIS])
            line_count = len(visible_lines)
        hunk.excerpt.hunks.append(text)
        hunk.excerpt.omitted_lines -= line_count
        budget -= len(text)
    return budget


def _take_first_lines(lines: list[str], budget: int) -> list[str]:
    """Return the first lines of a hunk that fit in `budget` characters."""
    count = "\n".join(lines).count("\n", 0, max(budget, 0))
    # `truncate_diff_lines` may swap `-` lines for longer `+` lines. Then retry with fewer lines.
    while visible_lines := truncate_diff_lines(lines, count):
        if len("\n".join(visible_lines)) < budget:
            break
        count = count * 3 // 4
    return visible_lines


def _compute_max_lengths(hunks: Sequence[_Hunk], budget: int) -> Iterator[int]:
    """Divide `budget` characters among the hunks, and yield the limit of each.

    Hunks of modified objects get their space first. Added and deleted objects share what is left,
    or a quarter of `budget` if that is more.
    """
    modified_lengths = [len(hunk.text) for hunk in hunks if not hunk.is_whole_object]
    added_or_deleted_lengths = [len(hunk.text) for hunk in hunks if hunk.is_whole_object]
    available = budget - sum(hunk.markup_length for hunk in hunks)
    fair_share = compute_fair_share(modified_lengths + added_or_deleted_lengths, available)
    modified_limit = max(fair_share, _TRUNCATION_THRESHOLD)
    available -= sum(min(length, modified_limit) for length in modified_lengths)
    added_or_deleted_limit = compute_fair_share(
        added_or_deleted_lengths, max(available, budget // 4)
    )
    for hunk in hunks:
        if hunk.is_whole_object:
            line_end = hunk.text.find("\n", _MIN_OBJECT_LENGTH)
            min_length = len(hunk.text) if line_end == -1 else line_end + 1
            yield max(added_or_deleted_limit, min_length + len(_ELLIPSIS))
        else:
            yield modified_limit


def compute_fair_share(sizes: Sequence[int], budget: int) -> int:
    """Return the length to which long items must be cut so that all items fit in `budget`.

    For sizes 10, 100 and 200 and a budget of 110, that's 50, because 10 + 50 + 50 = 110.
    """
    remaining, count = budget, len(sizes)
    for size in sorted(sizes):
        if size * count > remaining:
            return max(remaining // count, 0)
        remaining -= size
        count -= 1
    return max(sizes, default=0)
