"""Every pattern of the package takes linear time on texts that are made from the pattern itself.

The time for a text is compared with the time for one that is eight times as long: a linear pattern
takes eight times as long, a quadratic one 64 times.
"""

import gc
import importlib
import inspect
import pkgutil
import re
import sys
import time
from collections.abc import Iterator, Sequence
from functools import partial
from pathlib import Path
from re import _constants as op
from re import _parser
from typing import Any

import pytest

import foretell

LENGTHS = ((8, 32), (512, 4_096))
"""The first pair finds exponential patterns before they take forever."""
MOST_GROWTH = 28
SHORTEST_SECONDS = 30e-6
"""Anything below may be noise."""
ATTEMPTS = 5
FAVORITES = ("a", "0", " ", "-", "\n", "/", "\\", "'", "A", ":")
"""Characters that texts are made of where a pattern allows several."""
SOURCES = [path.read_text() for path in Path(foretell.__file__).parent.rglob("*.py")]


def find_patterns() -> dict[str, re.Pattern[Any]]:
    """Return the patterns that exist after importing the package, by module and name."""
    for module in pkgutil.walk_packages(foretell.__path__, "foretell."):
        if (
            not module.name.endswith(("__main__", ".env", "jq_child"))
            and ".versions" not in module.name
        ):
            importlib.import_module(module.name)
    return {
        f"{name}:{variable}": pattern
        for name, module in sorted(sys.modules.items())
        if name.startswith("foretell.")
        for variable, value in vars(module).items()
        for pattern in patterns_in(value)
    }


def patterns_in(value: Any, depth: int = 4) -> Iterator[re.Pattern[Any]]:
    if isinstance(value, re.Pattern):
        yield value
    elif depth and isinstance(value, tuple | list | dict | frozenset):
        for item in gc.get_referents(value):
            yield from patterns_in(item, depth - 1)


def is_anchored(name: str) -> bool:
    """Return whether the package uses the pattern only from the start of a text."""
    module, _, variable = name.partition(":")
    sources = [inspect.getsource(sys.modules[module])] if variable.startswith("_") else SOURCES
    uses = {use for source in sources for use in re.findall(rf"\b{variable}\.(\w+)", source)}
    return bool(uses) and uses <= {"match", "fullmatch", "pattern"}


def example(items: Sequence[tuple[Any, Any]], favorite: str) -> str:
    """Return a text that the items of a parsed pattern match, mostly."""
    return "".join(example_of(kind, value, favorite) for kind, value in items)


def example_of(kind: Any, value: Any, favorite: str) -> str:
    if kind is op.LITERAL:
        return chr(value)
    if kind in (op.ANY, op.NOT_LITERAL):
        return favorite if favorite != "\n" else "a"
    if kind is op.IN:
        return choose(value, favorite)
    if kind in (op.MAX_REPEAT, op.MIN_REPEAT, op.POSSESSIVE_REPEAT):
        return example(value[2], favorite) * max(min(value[0], 20), 1)
    if kind is op.SUBPATTERN:
        return example(value[-1], favorite)
    if kind is op.ATOMIC_GROUP:
        return example(value, favorite)
    return example(value[1][0], favorite) if kind is op.BRANCH else ""


def choose(members: Any, favorite: str) -> str:
    """Return a character of a set, the favorite if possible."""
    _, _, state = None, None, _parser.State()
    allowed = re._compiler.compile(_parser.SubPattern(state, [(op.IN, members)]))  # type: ignore[attr-defined]
    candidates = (favorite, *FAVORITES, *map(chr, range(33, 127)))
    return next((character for character in candidates if allowed.match(character)), "")


def sequences(items: Any) -> Iterator[list[tuple[Any, Any]]]:
    """Yield each sequence of items in a parsed pattern: the whole, and those in its groups."""
    yield list(items)
    for kind, value in items:
        if kind is op.BRANCH:
            for branch in value[1]:
                yield from sequences(branch)
        elif kind in (op.SUBPATTERN, op.MAX_REPEAT, op.MIN_REPEAT, op.POSSESSIVE_REPEAT):
            yield from sequences(value[-1])
        elif kind is op.ATOMIC_GROUP:
            yield from sequences(value)


def hostile_parts(pattern: re.Pattern[Any]) -> set[tuple[str, str]]:
    """Return pairs of a text to begin with, and one to repeat."""
    text = (
        pattern.pattern if isinstance(pattern.pattern, str) else pattern.pattern.decode("latin-1")
    )
    flags = pattern.flags & ~re.UNICODE
    parts = set()
    for items in sequences(_parser.parse(text, flags)):
        for favorite in FAVORITES:
            for end in range(1, len(items) + 1):
                beginning = example(items[: end - 1], favorite)
                last = example(items[end - 1 : end], favorite)
                parts |= {("", beginning + last), (beginning, last)}
    return {part for part in parts if part[1]}


def measure(pattern: re.Pattern[Any], text: Any, *, anchored: bool) -> float:
    """Return the CPU seconds to search the whole text."""
    started = time.thread_time()
    if anchored:
        pattern.fullmatch(text)
    else:
        for _ in pattern.finditer(text):
            pass
    return time.thread_time() - started


def grows_too_fast(
    pattern: re.Pattern[Any], beginning: str, repeated: str, *, anchored: bool
) -> bool:
    def seconds(length: int) -> float:
        text: Any = beginning + repeated * (length // len(repeated) + 1) + "\x01"
        if isinstance(pattern.pattern, bytes):
            text = text.encode("latin-1", "replace")
        return max(measure(pattern, text, anchored=anchored), SHORTEST_SECONDS)

    for short, long in LENGTHS:
        if seconds(long) > MOST_GROWTH * seconds(short) and all(
            seconds(long) > MOST_GROWTH * seconds(short) for _ in range(ATTEMPTS)
        ):
            return True
    return False


LIMITED = {
    "foretell.formats.kubernetes.pairing:_VERSIONED_NAME",  # names of up to 253 characters
    "foretell.store.session:_COLUMNS",  # the package's own SQL
}
PATTERNS = {name: pattern for name, pattern in find_patterns().items() if name not in LIMITED}


def find_slow_text(pattern: re.Pattern[Any], *, anchored: bool = False) -> tuple[str, str] | None:
    """Return what a text that takes too long begins with, and what it repeats."""
    is_slow = partial(grows_too_fast, pattern, anchored=anchored)
    return next((parts for parts in sorted(hostile_parts(pattern)) if is_slow(*parts)), None)


@pytest.mark.parametrize("name", PATTERNS)
def test_a_pattern_takes_linear_time(name: str) -> None:
    assert not find_slow_text(PATTERNS[name], anchored=is_anchored(name))


@pytest.mark.parametrize("quadratic", ["a+b", r"(?:sk-)?[\w-]{20,}\.", r"^\s*x", "'.*' to"])
def test_a_quadratic_pattern_is_found(quadratic: str) -> None:
    assert find_slow_text(re.compile(quadratic, re.MULTILINE))
