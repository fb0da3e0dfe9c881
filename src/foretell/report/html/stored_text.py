"""Find the whole masked text behind a diff. A plan's view omits it, because it's large."""

from collections.abc import Mapping
from typing import NamedTuple

from foretell.model.plan import ResultId
from foretell.model.result import KindResult
from foretell.report.diffs.listing import Listing, make_listing

StoredResults = Mapping[ResultId, KindResult]


class StoredText(NamedTuple):
    """The old and new text of an object or document, in one target's result.

    Attributes:
        position: The object's index in the result's `resources`, or None for the result's own text.
    """

    result_id: ResultId
    position: int | None
    diff: str
    old: str
    new: str

    @classmethod
    def read(cls, result_id: ResultId, result: KindResult, position: int | None) -> "StoredText":
        if position is None:
            diff = result.diff or ""
            return cls(result_id, position, diff, old=result.current, new=result.proposed)
        change = result.resources[position]
        return cls(result_id, position, change.diff, old=change.before, new=change.after)

    @property
    def exceeds_diff(self) -> bool:
        """Whether there may be more to show. The diff of an added or deleted object is complete."""
        return bool(self.old and self.new) if self.diff else bool(self.old or self.new)

    def make_listing(self) -> Listing:
        return make_listing(self.diff, self.old, self.new)
