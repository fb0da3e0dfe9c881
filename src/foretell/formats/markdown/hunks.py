"""Choose the hunks that fit in a comment or check, the most dangerous first."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from foretell.domain.diff import split_hunks
from foretell.domain.impact import MINOR_RANK
from foretell.formats.diff_lines import shorten_lines, take_whole_changes

_WHOLE_HUNK = 4_000
"""Characters up to which a hunk of an update is shown completely or not at all."""
_OBJECT_START = 200
"""Characters shown at least of an added or deleted object."""
_GAP = "# …\n"


class RankedDiff(NamedTuple):
    """A diff, the ranks of its hunks, and the number of characters that are written around it.

    The ranks ascend. The last one applies to all further hunks.
    """

    diff: str
    ranks: Sequence[float]
    frame: int


@dataclass
class Excerpt:
    """The visible part of a diff, and the number of lines that it lacks."""

    header: str
    omitted_lines: int
    hunks: list[str] = field(default_factory=list)

    @property
    def text(self) -> str:
        """Return the shortened diff, or "" if no hunk fits."""
        return self.header + "".join(self.hunks).removesuffix(_GAP) if self.hunks else ""


class _Hunk(NamedTuple):
    """`frame` is the length of the header and frame for the first hunk of a diff, else 0."""

    excerpt: Excerpt
    rank: float
    text: str
    frame: int

    @property
    def is_whole_object(self) -> bool:
        head = self.text.partition("\n")[0]
        return " -0,0 " in head or " +0,0 " in head

    def estimate_minimum(self) -> int:
        """Return how many characters it takes even if space is short, with its frame."""
        return self.frame + (0 if self.is_whole_object else min(len(self.text), _WHOLE_HUNK // 2))


def select_hunks(diffs: Iterable[RankedDiff], budget: int) -> list[Excerpt]:
    """Return excerpts of the first diffs, in `budget` characters including their frames.

    Hunks are left out from the lowest rank up. Only very long hunks, and added or deleted objects,
    are shortened, because they would displace all others.
    """
    excerpts: list[Excerpt] = []
    hunks: list[_Hunk] = []
    needed = 0
    for diff, ranks, frame in diffs:
        if needed > budget:
            break
        text = (shorten_lines(diff) if len(diff) > _WHOLE_HUNK else diff).removesuffix("\n") + "\n"
        header, parts = (
            split_hunks(text) if text.startswith("--- ") and "\n@@ " in text else ("", [text])
        )
        excerpts.append(Excerpt(header, sum(part.count("\n") for part in parts)))
        for index, part in enumerate(parts):
            rank = ranks[min(index, len(ranks) - 1)]
            hunks.append(_Hunk(excerpts[-1], rank, part, 0 if index else frame + len(header)))
        needed += hunks[-len(parts)].estimate_minimum()
    hunks.sort(key=lambda hunk: hunk.rank)
    budget = _add_hunks([hunk for hunk in hunks if hunk.rank < MINOR_RANK], budget)
    _add_hunks([hunk for hunk in hunks if hunk.rank >= MINOR_RANK], budget)
    return excerpts


def _add_hunks(hunks: Sequence[_Hunk], budget: int) -> int:
    """Add hunks to their excerpts. Return the remaining budget, or 0 if a hunk is left out."""
    for hunk, share in zip(hunks, _compute_shares(hunks, budget), strict=True):
        budget -= hunk.frame
        text, limit = hunk.text, min(share, budget)
        omitted = 0
        if len(text) > limit:
            lines = text.removesuffix("\n").split("\n")
            shown = _take_start(lines, limit - len(_GAP))
            if len(shown) < 2 or not (hunk.is_whole_object or len(text) > _WHOLE_HUNK):
                return 0
            text, omitted = "\n".join([*shown, _GAP]), len(lines) - len(shown)
        hunk.excerpt.hunks.append(text)
        hunk.excerpt.omitted_lines -= hunk.text.count("\n") - omitted
        budget -= len(text)
    return budget


def _take_start(lines: list[str], budget: int) -> list[str]:
    count = "\n".join(lines).count("\n", 0, max(budget, 0))
    # The added lines that accompany the removed ones may be longer than those.
    while (shown := take_whole_changes(lines, count)) and len("\n".join(shown)) >= budget:
        count = count * 3 // 4
    return shown


def _compute_shares(hunks: Sequence[_Hunk], budget: int) -> Iterator[int]:
    """Yield the most characters for each hunk. Whole objects share what the updates leave."""
    space = budget - sum(hunk.frame for hunk in hunks)
    share = max(compute_fair_share([len(hunk.text) for hunk in hunks], space), _WHOLE_HUNK)
    space -= sum(min(len(hunk.text), share) for hunk in hunks if not hunk.is_whole_object)
    objects = [len(hunk.text) for hunk in hunks if hunk.is_whole_object]
    object_share = compute_fair_share(objects, max(space, budget // 4))
    for hunk in hunks:
        start = hunk.text.find("\n", _OBJECT_START) + 1 or len(hunk.text)
        yield max(object_share, start + len(_GAP)) if hunk.is_whole_object else share


def compute_fair_share(sizes: Sequence[int], budget: int) -> int:
    """Return the largest length to which `sizes` can be capped so that they fit in `budget`."""
    remaining, count = budget, len(sizes)
    for size in sorted(sizes):
        if size * count > remaining:
            return max(remaining // count, 0)
        remaining -= size
        count -= 1
    return max(sizes, default=0)
