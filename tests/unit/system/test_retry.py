"""The retry mechanism that all HTTP clients share."""

import asyncio

import pytest

from foretell.errors import Unavailable
from foretell.system.net.retry import call_with_retries


async def replay(outcomes: list[int | BaseException], delays: list[float]) -> int:
    """Take one outcome for each attempt, and retry after status 503 and Unavailable."""

    async def call() -> int:
        outcome = outcomes.pop(0)
        if isinstance(outcome, BaseException):
            raise outcome
        return outcome

    async def sleep(seconds: float) -> None:
        delays.append(seconds)

    return await call_with_retries(
        call,
        attempts=3,
        should_retry=lambda attempt: (
            attempt.result == 503 or isinstance(attempt.error, Unavailable)
        ),
        compute_delay=lambda attempt: attempt.index + 1,
        sleep=sleep,
    )


async def test_the_last_result_is_returned_without_another_delay() -> None:
    delays: list[float] = []
    assert await replay([Unavailable("down"), 503, 503, 200], delays) == 503
    assert delays == [1, 2]


async def test_the_last_error_is_raised_unwrapped() -> None:
    with pytest.raises(Unavailable, match="down"):
        await replay([503, 503, Unavailable("down"), 200], [])


@pytest.mark.parametrize("error", [ValueError(), asyncio.CancelledError()])
async def test_another_error_is_not_retried(error: BaseException) -> None:
    with pytest.raises(type(error)):
        await replay([error, 200], [])
