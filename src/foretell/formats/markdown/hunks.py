"""Choose the hunks that fit in a comment or check, the most dangerous first."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from foretell.domain.diff import split_hunks
from foretell.domain.impact import MINOR_RANK
from foretell.formats.diff_lines import shorten_lines, truncate_diff_lines

_TRUNCATION_THRESHOLD = 4_000
"""Up to this length, a hunk of an update is shown either completely or not at all."""
_MIN_OBJECT_LENGTH = 200
"""The minimum number of characters shown of an added or deleted object."""
_ELLIPSIS = "# …\n"


class RankedDiff(NamedTuple):
    """A diff, the ranks of its hunks, and the length of the markup around it (`overhead`).

    The ranks ascend. The last one applies to all further hunks.
    """

    diff: str
    ranks: Sequence[float]
    overhead: int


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
    """One hunk. The first hunk of a diff carries the `overhead` of its header and markup."""

    excerpt: Excerpt
    rank: float
    text: str
    overhead: int

    @property
    def is_whole_object(self) -> bool:
        """Whether the hunk adds or deletes an entire object."""
        header = self.text.partition("\n")[0]
        return " -0,0 " in header or " +0,0 " in header

    def estimate_min_length(self) -> int:
        """Return the minimum number of characters that the hunk needs, including its overhead."""
        if self.is_whole_object:
            return self.overhead
        return self.overhead + min(len(self.text), _TRUNCATION_THRESHOLD // 2)


def select_hunks(diffs: Iterable[RankedDiff], budget: int) -> list[Excerpt]:
    """Return excerpts of the first diffs, in `budget` characters including their markup.

    The least risky hunks are omitted first. Only very long hunks, and added or deleted objects,
    are shortened, because they would displace all others.
    """
    excerpts: list[Excerpt] = []
    hunks: list[_Hunk] = []
    needed = 0
    for diff, ranks, overhead in diffs:
        if needed > budget:
            break
        text = shorten_lines(diff) if len(diff) > _TRUNCATION_THRESHOLD else diff
        text = text.removesuffix("\n") + "\n"
        header, parts = (
            split_hunks(text) if text.startswith("--- ") and "\n@@ " in text else ("", [text])
        )
        excerpts.append(Excerpt(header, sum(part.count("\n") for part in parts)))
        for index, part in enumerate(parts):
            rank = ranks[min(index, len(ranks) - 1)]
            hunks.append(_Hunk(excerpts[-1], rank, part, 0 if index else overhead + len(header)))
        needed += hunks[-len(parts)].estimate_min_length()
    hunks.sort(key=lambda hunk: hunk.rank)
    budget = _add_hunks([hunk for hunk in hunks if hunk.rank < MINOR_RANK], budget)
    _add_hunks([hunk for hunk in hunks if hunk.rank >= MINOR_RANK], budget)
    return excerpts


def _add_hunks(hunks: Sequence[_Hunk], budget: int) -> int:
    """Add hunks to their excerpts. Return the remaining budget, or 0 if a hunk is left out."""
    for hunk, max_length in zip(hunks, _compute_max_lengths(hunks, budget), strict=True):
        budget -= hunk.overhead
        text, limit = hunk.text, min(max_length, budget)
        omitted = 0
        if len(text) > limit:
            lines = text.removesuffix("\n").split("\n")
            visible_lines = _take_first_lines(lines, limit - len(_ELLIPSIS))
            may_truncate = hunk.is_whole_object or len(text) > _TRUNCATION_THRESHOLD
            if len(visible_lines) < 2 or not may_truncate:
                return 0
            text, omitted = "\n".join([*visible_lines, _ELLIPSIS]), len(lines) - len(visible_lines)
        hunk.excerpt.hunks.append(text)
        hunk.excerpt.omitted_lines -= hunk.text.count("\n") - omitted
        budget -= len(text)
    return budget


def _take_first_lines(lines: list[str], budget: int) -> list[str]:
    """Return the first lines of a hunk that fit in `budget` characters."""
    count = "\n".join(lines).count("\n", 0, max(budget, 0))
    # The added lines that accompany the removed ones may be longer than those.
    while visible_lines := truncate_diff_lines(lines, count):
        if len("\n".join(visible_lines)) < budget:
            break
        count = count * 3 // 4
    return visible_lines


def _compute_max_lengths(hunks: Sequence[_Hunk], budget: int) -> Iterator[int]:
    """Yield the maximum length of each hunk.

    Added and deleted objects share the space that is left after the updates.
    """
    space = budget - sum(hunk.overhead for hunk in hunks)
    max_length = max(
        compute_fair_share([len(hunk.text) for hunk in hunks], space), _TRUNCATION_THRESHOLD
    )
    space -= sum(min(len(hunk.text), max_length) for hunk in hunks if not hunk.is_whole_object)
    object_lengths = [len(hunk.text) for hunk in hunks if hunk.is_whole_object]
    max_object_length = compute_fair_share(object_lengths, max(space, budget // 4))
    for hunk in hunks:
        min_length = hunk.text.find("\n", _MIN_OBJECT_LENGTH) + 1 or len(hunk.text)
        yield (
            max(max_object_length, min_length + len(_ELLIPSIS))
            if hunk.is_whole_object
            else max_length
        )


def compute_fair_share(sizes: Sequence[int], budget: int) -> int:
    """Return the largest length to which `sizes` can be capped so that they fit in `budget`."""
    remaining, count = budget, len(sizes)
    for size in sorted(sizes):
        if size * count > remaining:
            return max(remaining // count, 0)
        remaining -= size
        count -= 1
    return max(sizes, default=0)
