"""Every regular expression in the package takes linear time on texts generated from it.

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
MAX_GROWTH = 28
MIN_SECONDS = 30e-6
"""Shorter times may be noise."""
ATTEMPTS = 5
FILLERS = ("a", "0", " ", "-", "\n", "/", "\\", "'", "A", ":")
"""Characters to use where a pattern allows several."""
SOURCES = [path.read_text() for path in Path(foretell.__file__).parent.rglob("*.py")]


def find_patterns() -> dict[str, list[re.Pattern[Any]]]:
    """Return the patterns that exist after importing the package, by module and name."""
    for module in pkgutil.walk_packages(foretell.__path__, "foretell."):
        if (
            not module.name.endswith(("__main__", ".env", "jq_child"))
            and ".versions" not in module.name
        ):
            importlib.import_module(module.name)
    return {
        f"{name}:{variable}": patterns
        for name, module in sorted(sys.modules.items())
        if name.startswith("foretell.")
        for variable, value in vars(module).items()
        if (patterns := list(walk_patterns(value)))
    }


def walk_patterns(value: Any, depth: int = 4) -> Iterator[re.Pattern[Any]]:
    if isinstance(value, re.Pattern):
        yield value
    elif depth and isinstance(value, tuple | list | dict | frozenset):
        for item in gc.get_referents(value):
            yield from walk_patterns(item, depth - 1)


def is_anchored(name: str) -> bool:
    """Return whether the package uses the pattern only from the start of a text."""
    module, _, variable = name.partition(":")
    sources = [inspect.getsource(sys.modules[module])] if variable.startswith("_") else SOURCES
    uses = {use for source in sources for use in re.findall(rf"\b{variable}\.(\w+)", source)}
    return bool(uses) and uses <= {"match", "fullmatch", "pattern"}


def make_example(items: Sequence[tuple[Any, Any]], filler: str) -> str:
    """Return a text that approximately matches the items of a parsed pattern."""
    return "".join(make_item_example(kind, value, filler) for kind, value in items)


def make_item_example(kind: Any, value: Any, filler: str) -> str:
    if kind is op.LITERAL:
        return chr(value)
    if kind in (op.ANY, op.NOT_LITERAL):
        return filler if filler != "\n" else "a"
    if kind is op.IN:
        return choose_character(value, filler)
    if kind in (op.MAX_REPEAT, op.MIN_REPEAT, op.POSSESSIVE_REPEAT):
        return make_example(value[2], filler) * max(min(value[0], 20), 1)
    if kind is op.SUBPATTERN:
        return make_example(value[-1], filler)
    if kind is op.ATOMIC_GROUP:
        return make_example(value, filler)
    return make_example(value[1][0], filler) if kind is op.BRANCH else ""


def choose_character(members: Any, filler: str) -> str:
    """Return a character of a set, `filler` if possible."""
    state = _parser.State()
    allowed = re._compiler.compile(_parser.SubPattern(state, [(op.IN, members)]))  # type: ignore[attr-defined]
    candidates = (filler, *FILLERS, *map(chr, range(33, 127)))
    return next((character for character in candidates if allowed.match(character)), "")


def walk_sequences(items: Any) -> Iterator[list[tuple[Any, Any]]]:
    """Yield each sequence of items in a parsed pattern: the whole, and those in its groups."""
    yield list(items)
    for kind, value in items:
        if kind is op.BRANCH:
            for branch in value[1]:
                yield from walk_sequences(branch)
        elif kind in (op.SUBPATTERN, op.MAX_REPEAT, op.MIN_REPEAT, op.POSSESSIVE_REPEAT):
            yield from walk_sequences(value[-1])
        elif kind is op.ATOMIC_GROUP:
            yield from walk_sequences(value)


def make_hostile_parts(pattern: re.Pattern[Any]) -> set[tuple[str, str]]:
    """Return pairs of a prefix and a text to repeat."""
    text = (
        pattern.pattern if isinstance(pattern.pattern, str) else pattern.pattern.decode("latin-1")
    )
    flags = pattern.flags & ~re.UNICODE
    parts = set()
    for items in walk_sequences(_parser.parse(text, flags)):
        for filler in FILLERS:
            for end in range(1, len(items) + 1):
                prefix = make_example(items[: end - 1], filler)
                last = make_example(items[end - 1 : end], filler)
                parts |= {("", prefix + last), (prefix, last)}
    return {part for part in parts if part[1]}


def measure_search(pattern: re.Pattern[Any], text: Any, *, anchored: bool) -> float:
    """Return the CPU seconds to search the whole text."""
    started = time.thread_time()
    if anchored:
        pattern.fullmatch(text)
    else:
        for _ in pattern.finditer(text):
            pass
    return time.thread_time() - started


def grows_too_fast(pattern: re.Pattern[Any], prefix: str, repeated: str, *, anchored: bool) -> bool:
    def measure_seconds(length: int) -> float:
        text: Any = prefix + repeated * (length // len(repeated) + 1) + "\x01"
        if isinstance(pattern.pattern, bytes):
            text = text.encode("latin-1", "replace")
        return max(measure_search(pattern, text, anchored=anchored), MIN_SECONDS)

    for short, long in LENGTHS:
        if measure_seconds(long) > MAX_GROWTH * measure_seconds(short) and all(
            measure_seconds(long) > MAX_GROWTH * measure_seconds(short) for _ in range(ATTEMPTS)
        ):
            return True
    return False


WITH_BOUNDED_INPUT = {
    "foretell.formats.kubernetes.pairing:_VERSIONED_NAME",  # names of up to 253 characters
    "foretell.store.session:_COLUMNS",  # the package's own SQL
}
PATTERNS = {
    name: patterns for name, patterns in find_patterns().items() if name not in WITH_BOUNDED_INPUT
}


def find_slow_text(pattern: re.Pattern[Any], *, anchored: bool = False) -> tuple[str, str] | None:
    """Return the prefix and the repeated part of a text that takes too long, or None."""
    is_slow = partial(grows_too_fast, pattern, anchored=anchored)
    return next((parts for parts in sorted(make_hostile_parts(pattern)) if is_slow(*parts)), None)


@pytest.mark.parametrize("name", PATTERNS)
def test_a_pattern_takes_linear_time(name: str) -> None:
    for pattern in PATTERNS[name]:
        assert not find_slow_text(pattern, anchored=is_anchored(name))


@pytest.mark.parametrize("quadratic", ["a+b", r"(?:sk-)?[\w-]{20,}\.", r"^\s*x", "'.*' to"])
def test_a_quadratic_pattern_is_found(quadratic: str) -> None:
    assert find_slow_text(re.compile(quadratic, re.MULTILINE))
