"""The keys that are derived from a step's arguments."""

import asyncio
import secrets
from dataclasses import dataclass, field
from decimal import Decimal
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from foretell.frozen import DERIVED, Frozen, replace
from foretell.kubernetes.sources.settings import SourceAccess
from foretell.system.cache_keys import Service, make_key
from foretell.system.memory_cache import ContentCache
from foretell.testing.agents import agent_tools
from foretell.text.urls import parse_url
from tests.support.caches import check_hits


@dataclass(frozen=True)
class Document:
    text: str
    parsed: object = field(default=None, metadata=DERIVED)
    is_pruned: bool = field(default=False, compare=False)


class Copy(Frozen):
    digest: str
    directory: str

    @property
    def key_content(self) -> str:
        return self.digest


class Counter(Service):
    count = 0

    async def add(self, *_, **__) -> int:
        self.count += 1
        return self.count


async def render(copy: Copy) -> list[str]:
    return [f"password: {secrets.token_hex()}\ndigest: {copy.digest}"]


async def render_with_directory(copy: Copy) -> list[str]:
    return [f"password: {secrets.token_hex()}\ndirectory: {copy.directory}"]


@pytest.mark.parametrize(
    ("first", "second"),
    [
        (1, True),
        (1, 1.0),
        ("1.0", Decimal("1.0")),
        (None, ""),
        (["a", "b"], ["b", "a"]),
        (b"a", b"b"),
        (Document("a"), Document("a", is_pruned=True)),
        (Path("base"), Path("head")),
        (render, render_with_directory),
        (partial(render, Copy("a", "")), partial(render, Copy("b", ""))),
        (parse_url("https://me:one@a.test/b"), parse_url("https://me:two@a.test/b")),
        (SourceAccess(), SourceAccess(allowed_sources=("https://a.test",))),
    ],
)
def test_different_inputs_have_different_keys(first, second) -> None:
    assert make_key(first) != make_key(second)


@pytest.mark.parametrize(
    ("first", "second"),
    [
        ({"a": 1, "b": 2}, {"b": 2, "a": 1}),
        ({0, 8}, {8, 0}),
        (Document("a"), Document("a", {"kind": "Job"})),
        (Copy("a", "base"), Copy("a", "head")),
        (Counter().add, Counter().add),
    ],
)
def test_equal_inputs_share_a_key(first, second) -> None:
    assert make_key(first) == make_key(second)


@pytest.mark.parametrize(
    "argument", [lambda: "canary", asyncio.Event(), iter(["canary"]), {("canary",): 1}]
)
async def test_an_argument_that_hides_its_state_is_refused(argument) -> None:
    counter = Counter()
    with pytest.raises(TypeError) as error:
        await ContentCache().call(counter.add, argument)
    assert counter.count == 0
    assert "canary" not in str(error.value)


async def test_tools_with_other_trust_or_hosts_share_no_result() -> None:
    counter, cache = Counter(), ContentCache()
    changes: list[dict[str, Any]] = [
        {},
        {"in_pipeline": True},
        {"private_hosts": ("git.test",)},
        {},
    ]
    results = []
    async with agent_tools() as tools:
        for change in changes:
            other = replace(tools, settings=replace(tools.settings, **change))
            results.append(await cache.call(counter.add, tools=other))
    assert results == [1, 2, 3, 1]


async def render_both(step) -> None:
    cache = ContentCache()
    with check_hits():
        for directory in ("base", "head"):
            await cache.call(step, Copy("a", directory))


@pytest.mark.slow
async def test_the_check_of_hits_finds_a_forgotten_input_beside_a_random_field() -> None:
    await render_both(render)
    with pytest.raises(AssertionError, match="another result"):
        await render_both(render_with_directory)
