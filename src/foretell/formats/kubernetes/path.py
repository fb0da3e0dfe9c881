"""Find, compare and replace values inside nested mappings and lists."""

from collections.abc import Iterator
from functools import lru_cache
from typing import Any

Path = tuple[str | int, ...]
"""Keys and indexes from the top of a value."""
MISSING: Any = object()
"""A sentinel for a missing value."""


def get_at(value: Any, path: Path) -> Any:
    """Return the value at `path`, or MISSING."""
    for step in path:
        try:
            value = value[step]
        except (KeyError, IndexError, TypeError):
            return MISSING
    return value


def replace_at(value: Any, changes: dict[Path, Any]) -> Any:
    """Return a copy of `value` with `changes` at their paths.

    A path that doesn't exist is ignored. MISSING removes the value at its path.
    """
    changes_by_step: dict[str | int, dict[Path, Any]] = {}
    for path, new_value in changes.items():
        if not path:
            return new_value
        changes_by_step.setdefault(path[0], {})[path[1:]] = new_value
    items = [
        (step, replace_at(item, changes_by_step[step]) if step in changes_by_step else item)
        for step, item in _list_items(value)
    ]
    if isinstance(value, dict):
        return {step: item for step, item in items if item is not MISSING}
    return [item for _, item in items if item is not MISSING] if isinstance(value, list) else value


def find_differences(before: Any, after: Any, path: Path = ()) -> Iterator[Path]:
    """Find the innermost paths at which two values differ.

    Lists of different lengths differ as a whole. 1, 1.0 and true are equal in Python, but different
    here.
    """
    if isinstance(before, dict) and isinstance(after, dict):
        for key in sorted(before.keys() | after.keys()):
            sides = before.get(key, MISSING), after.get(key, MISSING)
            yield from find_differences(*sides, (*path, key))
    elif isinstance(before, list) and isinstance(after, list) and len(before) == len(after):
        for index, items in enumerate(zip(before, after, strict=True)):
            yield from find_differences(*items, (*path, index))
    elif type(before) is not type(after) or before != after:
        yield path


def is_equal(before: Any, after: Any) -> bool:
    """Return whether there is no difference between two values."""
    return next(find_differences(before, after), None) is None


def find_by_pointer(value: Any, pointer: str) -> Iterator[Path]:
    """Find the paths of a JSON pointer (RFC 6901), in which `*` matches any one segment."""
    if steps := _split_pointer(pointer):
        yield from _expand_pointer_segments(value, steps, ())


@lru_cache(maxsize=1024)
def _split_pointer(pointer: str) -> tuple[str, ...]:
    if pointer in ("", "/"):
        return ()
    steps = pointer.removeprefix("/").split("/")
    return tuple(step.replace("~1", "/").replace("~0", "~") for step in steps)


def _expand_pointer_segments(value: Any, segments: tuple[str, ...], path: Path) -> Iterator[Path]:
    """Yield the existing paths that match a JSON pointer's segments, each appended to `path`."""
    if not segments:
        yield path
        return
    for step, item in _list_items(value) if segments[0] == "*" else _find_child(value, segments[0]):
        yield from _expand_pointer_segments(item, segments[1:], (*path, step))


def _find_child(value: Any, step: str) -> Iterator[tuple[str | int, Any]]:
    """Yield (key or index, value) of the child that a JSON pointer segment names, if any."""
    if isinstance(value, dict):
        if step in value:
            yield step, value[step]
    elif isinstance(value, list):
        yield from ((index, item) for index, item in enumerate(value) if step == str(index))


def find_by_name(value: Any, names: frozenset[str], path: Path = ()) -> Iterator[Path]:
    """Find the fields with one of `names`, at any depth. Matches aren't searched further."""
    for step, item in _list_items(value):
        if step in names:
            yield (*path, step)
        else:
            yield from find_by_name(item, names, (*path, step))


def _list_items(value: Any) -> Iterator[tuple[str | int, Any]]:
    if isinstance(value, dict):
        yield from value.items()
    elif isinstance(value, list):
        yield from enumerate(value)


def format_path(path: Path) -> str:
    """Return a path such as `spec.template.metadata.annotations[checksum/config]`."""
    text = ""
    for step in path:
        if isinstance(step, int) or not step.replace("_", "").replace("-", "").isalnum():
            text += f"[{step}]"
        else:
            text += f".{step}" if text else step
    return text
