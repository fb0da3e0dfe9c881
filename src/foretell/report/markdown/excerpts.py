"""Choose which hunks of many diffs fit in a comment or check.

Cutting the text at the limit would let one huge diff hide all later ones. So the hunks of all diffs
compete for the space by *rank*, a number that is lower for more dangerous changes. For a chart
upgrade, the outcome could be:

    Deployment: new image            shown in full
    ConfigMap: added, 5,000 lines    cut to its first lines
    CRD: new schema                  a minor change: gets only the space that is left

Only very long hunks, and added or deleted objects, can be cut. Other hunks are shown in full or not
at all. All lengths and budgets are in characters.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from foretell.model.impact import MINOR_RANK
from foretell.report.diffs.lines import shorten_lines, truncate_diff_lines
from foretell.report.markdown.budget import compute_fair_share
from foretell.text.diff.hunks import has_hunks, split_hunks

_TRUNCATION_THRESHOLD = 4_000
"""A hunk of a modified object is never cut if it has at most this many characters."""
_MIN_OBJECT_LENGTH = 200
"""The minimum number of characters shown of an added or deleted object."""
_ELLIPSIS = "# …\n"


class RankedDiff(NamedTuple):
    """A diff that may need shortening.

    Attributes:
        ranks: The rank of each hunk, in ascending order. The last applies to all further hunks.
        markup_length: The length of the title, code fence and notes that the caller will add.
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
        # A final ellipsis is redundant, because callers append the number of omitted lines.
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
        """Whether the hunk adds or deletes an entire object, as in `@@ -0,0 +1,25 @@`."""
        header = self.text.partition("\n")[0]
        return " -0,0 " in header or " +0,0 " in header

    def estimate_min_length(self) -> int:
        """Return a low estimate of the characters that the hunk needs, including its markup."""
        if self.is_whole_object:
            return self.markup_length
        return self.markup_length + min(len(self.text), _TRUNCATION_THRESHOLD // 2)


def select_hunks(diffs: Iterable[RankedDiff], budget: int) -> list[Excerpt]:
    """Shorten `diffs` so that they and their markup fit in `budget`.

    Pass the most dangerous diff first. The excerpts have the same order, but there may be fewer of
    them: iteration stops as soon as no further diff can fit.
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

    # Use two passes, so that no important hunk is cut to make room for a minor one.
    hunks.sort(key=lambda hunk: hunk.rank)
    unused_budget = _fill_excerpts([hunk for hunk in hunks if hunk.rank < MINOR_RANK], budget)
    _fill_excerpts([hunk for hunk in hunks if hunk.rank >= MINOR_RANK], unused_budget)
    return excerpts


def _split_diff(diff: str) -> tuple[str, list[str]]:
    """Return the header and the hunks. Text that isn't a unified diff counts as one hunk."""
    if len(diff) > _TRUNCATION_THRESHOLD:
        diff = shorten_lines(diff)
    diff = diff.removesuffix("\n") + "\n"
    is_unified = diff.startswith("--- ") and has_hunks(diff)
    return split_hunks(diff) if is_unified else ("", [diff])


def _fill_excerpts(hunks: Sequence[_Hunk], budget: int) -> int:
    """Append each hunk to the excerpt of its diff, and return the unused budget.

    If a hunk doesn't fit, stop and return 0, so that no less dangerous hunk is shown in its place.
    """
    for hunk, max_length in zip(hunks, _compute_max_lengths(hunks, budget), strict=True):
        budget -= hunk.markup_length
        limit = min(max_length, budget)
        if len(hunk.text) <= limit:
            text = hunk.text
            line_count = text.count("\n")
        elif hunk.is_whole_object or len(hunk.text) > _TRUNCATION_THRESHOLD:
            lines = _take_first_lines(hunk.text, limit - len(_ELLIPSIS))
            if len(lines) < 2:  # nothing fits below the `@@` line
                return 0
            text = "\n".join([*lines, _ELLIPSIS])
            line_count = len(lines)
        else:
            return 0

        hunk.excerpt.hunks.append(text)
        hunk.excerpt.omitted_lines -= line_count
        budget -= len(text)
    return budget


def _take_first_lines(hunk_text: str, budget: int) -> list[str]:
    """Return the first lines of a hunk that fit in `budget` characters."""
    text = hunk_text.removesuffix("\n")
    lines = text.split("\n")
    count = text[: max(budget, 0)].count("\n")
    # `truncate_diff_lines` may swap `-` lines for longer `+` lines. Then retry with fewer lines.
    while visible_lines := truncate_diff_lines(lines, count):
        if len("\n".join(visible_lines)) < budget:
            break
        count = count * 3 // 4
    return visible_lines


def _compute_max_lengths(hunks: Sequence[_Hunk], budget: int) -> Iterator[int]:
    """Divide `budget` among the hunks, and yield the limit of each.

    Hunks of modified objects get their space first, so that many deletions can't displace an
    update. Added and deleted objects share the rest, or a quarter of `budget` if that is more.
    """
    modified_lengths = [len(hunk.text) for hunk in hunks if not hunk.is_whole_object]
    whole_object_lengths = [len(hunk.text) for hunk in hunks if hunk.is_whole_object]
    available = budget - sum(hunk.markup_length for hunk in hunks)

    fair_share = compute_fair_share(modified_lengths + whole_object_lengths, available)
    modified_limit = max(fair_share, _TRUNCATION_THRESHOLD)
    available -= sum(min(length, modified_limit) for length in modified_lengths)
    whole_object_limit = compute_fair_share(whole_object_lengths, max(available, budget // 4))

    for hunk in hunks:
        if hunk.is_whole_object:
            # Hunks are cut between lines, so round the minimum up to the end of a line.
            line_end = hunk.text.find("\n", _MIN_OBJECT_LENGTH)
            min_length = len(hunk.text) if line_end == -1 else line_end + 1
            yield max(whole_object_limit, min_length + len(_ELLIPSIS))
        else:
            yield modified_limit
