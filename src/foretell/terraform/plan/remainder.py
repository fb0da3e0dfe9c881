"""Recognize the *remainder* of a failed apply: the approved changes that it didn't complete.

The remainder may be applied without a new approval, but it can look different in the next plan.
Suppose that a subnet has `vpc_id = aws_vpc.a.id`, and the apply fails after it creates the VPC:

    approved plan    create subnet   cidr = "10.0.0.0/24"   vpc_id = (known after apply)
    next plan        create subnet   cidr = "10.0.0.0/24"   vpc_id = "vpc-1"

So the apply records a *pattern* of each change: which of its values are unknown, and a digest of
everything else. A later change matches if it has the same digest once those values are made
unknown again. Patterns contain only keyed digests, so storing them reveals no values.

These rules keep the approval from covering more than the reviewer saw:

- A value may differ only where it was unknown in the approved plan.
- A completed change gets no pattern. If it's planned again, then somebody has undone it, for
  example by restoring a deleted database, and repeating it needs a new approval.
- A deletion matches only if the object still has the same values, unless it is deposed.

A match isn't enough to apply: the plan must also have the scope of the approved one.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from typing import Any, Final, NamedTuple

import msgspec

from foretell.frozen import replace
from foretell.model.digest import digest_with_key
from foretell.terraform.plan.hash import Path, select_hashed_changes, serialize_change
from foretell.terraform.plan.plan import Change, ParsedPlan
from foretell.text.exact_json import dump_canonical

_ANY_DEPOSED_KEY: Final = "a key that the apply chooses"
"""A placeholder. Patterns record only whether an object is deposed, and not its key."""
_DIGEST_HEX_DIGITS: Final = 16


class ChangePattern(msgspec.Struct, frozen=True, array_like=True):
    """Keyed digests of one change. It is stored as an array, so don't reorder the fields.

    Attributes:
        subject: Covers the address, the actions, and whether the object is deposed.
        unknown_paths: A digest of the path of each value that is known only after apply.
        values: Covers the other values.
    """

    subject: bytes
    unknown_paths: tuple[bytes, ...]
    values: bytes


class _PlannedValue(NamedTuple):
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
        for remainder in _list_possible_remainders(change):
            if any((remainder.address, action) in completed for action in remainder.actions):
                continue
            unknown_paths = list_unknown_paths(remainder.after_unknown)
            path_digests = sorted({_digest(key, path) for path in unknown_paths})
            patterns.append(_make_pattern(remainder, tuple(path_digests), key))
    return tuple(patterns)


def matches_patterns(plan: ParsedPlan, patterns: Iterable[ChangePattern], key: bytes) -> bool:
    """Return whether each change of a plan matches one of the patterns."""
    by_subject = {pattern.subject: pattern for pattern in patterns}
    for change in select_hashed_changes(plan):
        pattern = by_subject.get(_digest_subject(change, key))
        if pattern is None or pattern != _make_pattern(change, pattern.unknown_paths, key):
            return False
    return True


def _list_possible_remainders(change: Change) -> Iterator[Change]:
    """Yield the change itself and, for a replacement, its second half."""
    # Moves, imports and `forget` only edit the state. Terraform's output doesn't report all of
    # them, so they count as completed.
    if "forget" in change.actions:
        return
    remainder = replace(change, previous_address="", importing=None)
    yield remainder

    if change.actions == ("delete", "create"):
        yield replace(remainder, actions=("create",))
    elif change.actions == ("create", "delete"):
        # Once the new object exists, Terraform keeps the old one as a deposed object.
        yield Change(change.address, ("delete",), deposed=_ANY_DEPOSED_KEY)


def list_unknown_paths(flags: Any, path: Path = ()) -> Iterator[Path]:
    """Yield the path of each True in a change's `after_unknown`."""
    if flags is True:
        yield path
    elif isinstance(flags, dict):
        for name, child in flags.items():
            yield from list_unknown_paths(child, (*path, name))
    elif isinstance(flags, list):
        for index, child in enumerate(flags):
            yield from list_unknown_paths(child, (*path, index))


def _make_pattern(change: Change, unknown_paths: tuple[bytes, ...], key: bytes) -> ChangePattern:
    """Return the pattern of a change, ignoring its values at the digests in `unknown_paths`."""
    path_digests = frozenset(unknown_paths)
    generalized = make_unknown(change, lambda path: _digest(key, path) in path_digests)

    # `serialize_change` omits the values of a deleted object. Add them, so that only the planned
    # object may be destroyed, and not one that was restored at its address.
    destroyed = change.before if "delete" in change.actions and not change.deposed else None
    values = (change.address, serialize_change(generalized), dump_canonical(destroyed))
    return ChangePattern(_digest_subject(change, key), unknown_paths, _digest(key, values))


def make_unknown(change: Change, was_unknown: Callable[[Path], bool]) -> Change:
    """Return the change as it was planned while some of its values were unknown."""
    planned = _PlannedValue(change.after, change.after_unknown, change.after_sensitive)
    after, unknown, sensitive = _make_unknown(planned, (), was_unknown)
    return replace(change, after=after, after_unknown=unknown, after_sensitive=sensitive)


def _make_unknown(
    planned: _PlannedValue, path: Path, was_unknown: Callable[[Path], bool]
) -> _PlannedValue:
    """Return a copy in which each part that `was_unknown` is null and marked as unknown."""
    if was_unknown(path):
        return _PlannedValue(value=None, unknown=True, sensitive=None)
    steps = _list_steps(planned)
    if not steps:
        return planned

    children = []
    for step in steps:
        child = _PlannedValue(
            _get_child(planned.value, step),
            _get_child(planned.unknown, step),
            _get_child(planned.sensitive, step),
        )
        children.append(_make_unknown(child, (*path, step), was_unknown))

    values, unknown_flags, sensitive_flags = zip(*children, strict=True)
    if isinstance(planned.value, list):
        return _PlannedValue(list(values), list(unknown_flags), list(sensitive_flags))
    return _PlannedValue(
        dict(zip(steps, values, strict=True)),
        dict(zip(steps, unknown_flags, strict=True)),
        dict(zip(steps, sensitive_flags, strict=True)),
    )


def _list_steps(planned: _PlannedValue) -> Sequence[str | int]:
    """Return the keys of a map or the indexes of a list. Other values have none."""
    if isinstance(planned.value, dict):
        # Terraform leaves an unknown attribute out of `after`.
        unknown_names = planned.unknown if isinstance(planned.unknown, dict) else ()
        return sorted({*planned.value, *unknown_names})
    if isinstance(planned.value, list):
        return range(len(planned.value))
    return ()


def _get_child(parent: Any, step: str | int) -> Any:
    """Return an attribute or an item. A flag for a whole value also holds for its parts."""
    if isinstance(parent, dict):
        return parent.get(step)
    if isinstance(parent, list):
        return parent[step] if isinstance(step, int) and step < len(parent) else None
    return parent


def _digest_subject(change: Change, key: bytes) -> bytes:
    return _digest(key, (change.address, change.actions, bool(change.deposed)))


def _digest(key: bytes, value: object) -> bytes:
    return bytes.fromhex(digest_with_key("pattern1", key, value)[-_DIGEST_HEX_DIGITS:])
