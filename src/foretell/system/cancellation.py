"""Protect work that must not be left half done when its caller is canceled."""

import asyncio
from collections.abc import Awaitable
from typing import TypeVar

T = TypeVar("T")


async def run_to_completion(work: Awaitable[T]) -> T:
    """Await `work`, and defer a cancellation until it has ended.

    Unlike with `asyncio.shield`, the caller's cleanup can't overlap with the work.
    """
    task = asyncio.ensure_future(work)
    cancellation: asyncio.CancelledError | None = None
    while not task.done():
        try:
            await asyncio.wait({task})
        except asyncio.CancelledError as error:
            cancellation = error

    if cancellation:
        raise cancellation from None if task.cancelled() else task.exception()
    return task.result()
