"""Recognize the changes of a failed apply in the next plan, where they can look different.

If A was created and B failed, then B's `input = A.id` is no longer "known after apply". So an apply
records a *pattern* of each change: which of its values are unknown, and a digest of all else. A
later change matches if it has the same digest once those values are made unknown again.

A completed change gets no pattern. If it's planned again, then somebody has undone it, for example
by restoring a deleted database, and repeating it needs a new approval.
"""

from collections.abc import Callable, Collection, Iterable, Iterator
from dataclasses import replace
from typing import Any, NamedTuple

import msgspec

from foretell.model.digest import digest_with_key
from foretell.terraform.plan.hash import Path, select_hashed_changes, serialize_change
from foretell.terraform.plan.plan import Change, ParsedPlan
from foretell.text.exact_json import dump_canonical


class ChangePattern(msgspec.Struct, frozen=True, array_like=True):
    """Keyed digests of a change's address and actions, of its unknown paths, and of its values."""

    subject: bytes
    unknown_paths: tuple[bytes, ...]
    values: bytes


class _Planned(NamedTuple):
    """A value of a change's `after`, with its part of `after_unknown` and `after_sensitive`."""

    value: Any
    unknown: Any
    sensitive: Any


def make_patterns(
    plan: ParsedPlan, key: bytes, completed: Collection[tuple[str, str]] = ()
) -> tuple[ChangePattern, ...]:
    """Return a pattern for each change that a failed apply of this plan has left behind.

    Args:
        completed: The address and action of each step that succeeded, as in `("db.old", "delete")`.
    """
    patterns = []
    for change in select_hashed_changes(plan):
        for rest in _list_possible_rests(change):
            if any((rest.address, action) in completed for action in rest.actions):
                continue
            paths = {_digest(key, path) for path in _list_unknown_paths(rest.after_unknown)}
            patterns.append(_make_pattern(rest, tuple(sorted(paths)), key))
    return tuple(patterns)


def matches_patterns(plan: ParsedPlan, patterns: Iterable[ChangePattern], key: bytes) -> bool:
    """Return whether each change of a plan matches one of the patterns."""
    by_subject = {pattern.subject: pattern for pattern in patterns}
    for change in select_hashed_changes(plan):
        pattern = by_subject.get(_digest_subject(change, key))
        if pattern is None or pattern != _make_pattern(change, pattern.unknown_paths, key):
            return False
    return True


def _list_possible_rests(change: Change) -> Iterator[Change]:
    """Yield the change itself, and the second half of a replacement."""
    # Moves, imports and `forget` only edit the state. Terraform doesn't report all of them, so they
    # count as completed.
    if "forget" in change.actions:
        return
    change = replace(change, previous_address="", importing=None)

    yield change
    if change.actions == ("delete", "create"):
        yield replace(change, actions=("create",))
    elif change.actions == ("create", "delete"):
        yield Change(change.address, ("delete",), deposed="a key that the apply chooses")


def _list_unknown_paths(flags: Any, path: Path = ()) -> Iterator[Path]:
    if flags is True:
        yield path
    elif isinstance(flags, dict | list):
        for step, child in flags.items() if isinstance(flags, dict) else enumerate(flags):
            yield from _list_unknown_paths(child, (*path, step))


def _make_pattern(change: Change, unknown_paths: tuple[bytes, ...], key: bytes) -> ChangePattern:
    digests = frozenset(unknown_paths)
    planned = _Planned(change.after, change.after_unknown, change.after_sensitive)
    after, unknown, sensitive = _make_unknown(planned, (), lambda x: _digest(key, x) in digests)
    general = replace(change, after=after, after_unknown=unknown, after_sensitive=sensitive)
    # Only the object that was planned may be destroyed, and not a restored one at its address.
    destroyed = change.before if "delete" in change.actions and not change.deposed else None
    values = _digest(key, (change.address, serialize_change(general), dump_canonical(destroyed)))
    return ChangePattern(_digest_subject(change, key), unknown_paths, values)


def _make_unknown(planned: _Planned, path: Path, was_unknown: Callable[[Path], bool]) -> _Planned:
    """Return the value, without the parts whose paths were unknown in the approved plan."""
    if was_unknown(path):
        return _Planned(None, True, None)
    steps: list[Any] = []
    if isinstance(planned.value, dict):
        # Terraform leaves an unknown attribute out of `after`.
        unknown_names = planned.unknown if isinstance(planned.unknown, dict) else ()
        steps = sorted({*planned.value, *unknown_names})
    elif isinstance(planned.value, list):
        steps = list(range(len(planned.value)))
    if not steps:
        return planned

    children = []
    for step in steps:
        child = _Planned(*(_get_child(part, step) for part in planned))
        children.append(_make_unknown(child, (*path, step), was_unknown))
    parts = zip(*children, strict=True)
    if isinstance(planned.value, list):
        return _Planned(*map(list, parts))
    return _Planned(*(dict(zip(steps, part, strict=True)) for part in parts))


def _get_child(parent: Any, step: Any) -> Any:
    """Return an attribute or an item. A flag for a whole value also holds for its parts."""
    if isinstance(parent, dict):
        return parent.get(step)
    if isinstance(parent, list):
        return parent[step] if step in range(len(parent)) else None
    return parent


def _digest_subject(change: Change, key: bytes) -> bytes:
    return _digest(key, (change.address, change.actions, bool(change.deposed)))


def _digest(key: bytes, value: object) -> bytes:
    return bytes.fromhex(digest_with_key("pattern1", key, value)[-16:])
