"""Compute the diffs of an agent that returns only `current` and `proposed`, as RFC 0013 allows."""

import asyncio

from foretell.frozen import replace
from foretell.model.results.result import Done, KindResult
from foretell.text.diff.unified import diff_texts


async def add_missing_diffs(done: Done) -> Done:
    """Add a line diff to each changed result that has none, also in the applications."""
    results = [await _add_diff(result) for result in done.results]
    applications = {
        name: await add_missing_diffs(application)
        for name, application in done.applications.items()
    }
    return replace(done, results=tuple(results), applications=applications)


async def _add_diff(result: KindResult) -> KindResult:
    # If the result is unknown, one text may be missing, and a diff would invent changes.
    if not result.has_changes or result.diff is not None or result.resources:
        return result

    diff = await asyncio.to_thread(diff_texts, result.current, result.proposed)
    return replace(
        result, diff=diff.text or None, additions=diff.additions, deletions=diff.deletions
    )
