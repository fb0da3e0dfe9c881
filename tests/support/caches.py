"""A mode in which each hit of a cached step is computed again, and compared.

It finds an input that a key lacks, such as a field that `key_content` leaves out.
"""

import asyncio
import json
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from typing import Any

import pytest

from foretell.system.cache_keys import _make_serializable, make_key
from foretell.system.memory_cache import MemoryCache

Place = tuple[str | int, ...]


def list_differences(first: Any, second: Any, place: Place = ()) -> Iterator[Place]:
    """Yield the fields, items and lines in which two JSON values differ."""
    if first == second:
        return
    if isinstance(first, str) and isinstance(second, str) and "\n" in first:
        first, second = first.split("\n"), second.split("\n")
    if isinstance(first, list) and isinstance(second, list) and len(first) == len(second):
        first, second = dict(enumerate(first)), dict(enumerate(second))

    if isinstance(first, dict) and isinstance(second, dict) and first.keys() == second.keys():
        for key in first:
            yield from list_differences(first[key], second[key], (*place, key))
    else:
        yield place


def describe(value: object) -> object:
    """Unlike an argument, a result may have any object, such as an exception."""
    try:
        return _make_serializable(value)
    except TypeError:
        return repr(value) if isinstance(value, Exception) else type(value).__name__


def to_json(result: object) -> Any:
    return json.loads(json.dumps(result, default=describe, skipkeys=True))


async def find_wrong_places(cached: object, step: partial[Any]) -> set[Place]:
    """Return where a result differs from a new one, apart from the fields that are random."""
    new = to_json(await step())
    differences = set(list_differences(to_json(cached), new))
    if differences:
        await asyncio.sleep(1)  # so that a timestamp differs too
        differences -= set(list_differences(new, to_json(await step())))
    return differences


@contextmanager
def check_hits() -> Iterator[None]:
    """Fail at the end if a hit was wrong. A plan would report an earlier error as its own."""
    call = MemoryCache._call
    problems = list[object]()

    async def call_and_check(cache: MemoryCache, scope: str, step: partial[Any]) -> Any:
        is_hit = make_key(scope, step) in cache._tasks
        result = await call(cache, scope, step)
        try:
            if is_hit and (places := await find_wrong_places(result, step)):
                problems.append((step.func, step.args[:1], places))
        except Exception as error:  # the first run has succeeded
            problems.append((step.func, step.args[:1], error))
        return result

    with pytest.MonkeyPatch.context() as monkeypatch:
        monkeypatch.setattr(MemoryCache, "_call", call_and_check)
        yield
    assert not problems, "these steps returned another result than their cached one"
