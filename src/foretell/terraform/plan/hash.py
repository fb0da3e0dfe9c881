"""Hash the changes of a plan, so that an apply can check that they are the approved ones.

Each change becomes one line, and the plan hash is the SHA-256 of the sorted lines:

    aws_instance.web|update|HMAC(key, '{"paths":[{"path":["size"],"before":1,"after":2}]}')

The hash covers the address and actions of each change, the source of a move or import, and:

    create, read      all new values
    delete, forget    no values
    other actions     each changed *leaf*: a value that isn't compared child by child

Nothing else affects it: not the time, the prior state, unchanged resources and attributes, or the
order of the changes. So planning the same change again gives the same hash. Deferred changes and
provider actions aren't covered either. `approval.py` extends the hash to the stack's files.

Two rules protect secrets. The hash is keyed, so that nobody can use it to guess a short secret such
as a PIN. And it needs the unmasked plan, so that a changed secret changes the hash.

The serialized bytes, including the order of the fields, are the scheme `p2`. Any change to
them voids existing approvals. `tests/unit/terraform/plan/test_hash.py` has test vectors.
"""

import hashlib
import hmac
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any, Final

from foretell.errors import InvalidRequest
from foretell.model.digest import MIN_KEY_BYTES, Key, derive_key_with_id, make_key_with_id
from foretell.model.inputs.dispatch import DispatchContext
from foretell.secrets.sensitivity import normalize_flags
from foretell.terraform.plan.plan import Change, ParsedPlan
from foretell.text.exact_json import dump_canonical

Path = tuple[str | int, ...]
"""The keys and indexes that lead to a nested value, such as `("ingress", 0, "port")`."""

EMPTY_HASH: Final = "p2:e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855"
"""The hash of a plan that changes nothing. It is the same for every key."""

_MISSING: Final = object()
"""A key or list item that exists only on the other side of a change. It differs from null."""
_HASHED_IN_FULL: Final = frozenset({("create",), ("read",)})
_HASHED_WITHOUT_VALUES: Final = frozenset({("delete",), ("forget",)})


def hash_plan(plan: ParsedPlan, key: bytes) -> str:
    """Return the keyed hash: `p2:` and 64 hex digits.

    Raises:
        InvalidRequest: The key is too short, or the plan is redacted.
    """
    if len(key) < MIN_KEY_BYTES:
        raise InvalidRequest(f"the plan key is shorter than {MIN_KEY_BYTES} bytes")
    if plan.redacted or plan.is_hcp_redacted:
        raise InvalidRequest(
            "a redacted plan has no hash: pass the full output of `terraform show -json`"
        )

    lines = sorted(_make_line(change, key) for change in select_hashed_changes(plan))
    return "p2:" + hashlib.sha256(b"\n".join(lines)).hexdigest()


def choose_plan_key(configured_key: str | None, secret_key: bytes, context: DispatchContext) -> Key:
    """Return the key for a target's plan hashes, and its id.

    Args:
        configured_key: The agent's `planKey` setting. Anyone with that key can compute the same
            hashes, for example with `foretell apply`.
        secret_key: Used if `configured_key` is None, to derive a key for this target alone. Two
            targets with the same changes then get different hashes.

    Raises:
        InvalidRequest: `configured_key` is shorter than 32 bytes.
    """
    if configured_key is not None:
        return make_key_with_id(configured_key.encode())

    side = context.side
    target = [str(part["id"]) for part in (side.deployment, side.environment, side.resource)]
    return derive_key_with_id(secret_key, "plan key", str(context.workspace_id), *target)


def select_hashed_changes(plan: ParsedPlan) -> Iterator[Change]:
    """Yield the changes of resources and outputs that the hash covers.

    Each run opens the ephemeral resources, so a plan with nothing else counts as empty.
    """
    changes = [change for change in plan.changes if change.has_effect]
    changes += (output for output in plan.outputs if not output.is_no_op)
    if not all(change.is_ephemeral for change in changes):
        yield from changes


def _make_line(change: Change, key: bytes) -> bytes:
    mac = hmac.digest(key, serialize_change(change).encode(), "sha256").hex()
    return f"{change.address}|{','.join(change.actions)}|{mac}".encode()


def serialize_change(change: Change) -> str:
    """Return the canonical JSON that is hashed for a change, without its address and actions.

    >>> serialize_change(Change("a.b", ("create",), after={"n": 1}, after_unknown={"id": True}))
    '{"after":{"n":1},"after_unknown":{"id":true}}'
    """
    fields = _dump_fields_except_none(
        importing=change.importing, previous_address=change.previous_address or None
    )
    if change.actions in _HASHED_IN_FULL:
        fields += _dump_fields_except_none(
            after=change.after,
            after_unknown=normalize_flags(change.after_unknown),
            after_sensitive=normalize_flags(change.after_sensitive),
        )
    elif change.actions not in _HASHED_WITHOUT_VALUES:
        leaves = ",".join(leaf for _, leaf in find_changed_leaves(change))
        if leaves:
            fields.append(f'"paths":[{leaves}]')
    return "{" + ",".join(fields) + "}"


@dataclass(slots=True)  # not frozen: that is slower to create, and each value gets one
class _ValueFlags:
    """The parts of a change's `after_unknown` and `*_sensitive` that belong to one value."""

    unknown: Any
    before_sensitive: Any
    after_sensitive: Any


def find_changed_leaves(change: Change) -> Iterator[tuple[Path, str]]:
    """Yield (path, JSON to hash) for each innermost value that the change modifies."""
    flags = _ValueFlags(change.after_unknown, change.before_sensitive, change.after_sensitive)
    return _find_leaves((), change.before, change.after, flags)


def _find_leaves(
    path: Path, before: Any, after: Any, flags: _ValueFlags
) -> Iterator[tuple[Path, str]]:
    if flags.unknown is True:
        # The old value is left out, because the new one may be anything.
        yield path, _dump_leaf(path, None, None, flags)
        return

    keys = _list_child_keys(before, after, flags.unknown)
    if keys is None:
        if _is_leaf_changed(before, after, flags):
            yield path, _dump_leaf(path, before, after, flags)
        return

    for key in keys:
        child_flags = _ValueFlags(
            _get_flags_at(flags.unknown, key),
            _get_flags_at(flags.before_sensitive, key),
            _get_flags_at(flags.after_sensitive, key),
        )
        yield from _find_leaves(
            (*path, key), _get_child(before, key), _get_child(after, key), child_flags
        )


def _list_child_keys(before: Any, after: Any, unknown: Any) -> list[str] | range | None:
    """Return all keys of two maps, all indexes of two lists, or None if the value is a leaf.

    Terraform leaves an unknown attribute out of `after`, so the keys of `unknown` count too.
    """
    match before, after:
        case dict(), dict() if before or after:
            unknown_fields = unknown if isinstance(unknown, dict) else {}
            return sorted(before.keys() | after.keys() | unknown_fields.keys())
        case list(), list() if before or after:
            unknown_length = len(unknown) if isinstance(unknown, list) else 0
            return range(max(len(before), len(after), unknown_length))
        case _:
            return None


def _is_leaf_changed(before: Any, after: Any, flags: _ValueFlags) -> bool:
    """Return whether a value is partly unknown, added, removed, edited, or marked differently."""
    return (
        normalize_flags(flags.unknown) is not None
        or (before is _MISSING) != (after is _MISSING)
        or _differ_as_json(before, after)
        or normalize_flags(flags.before_sensitive) != normalize_flags(flags.after_sensitive)
    )


def _differ_as_json(before: Any, after: Any) -> bool:
    """Return whether two values differ as JSON text. For example, `1` differs from `1.0`."""
    if isinstance(before, str) and isinstance(after, str):
        return before != after
    return _dump_value(before) != _dump_value(after)


def _dump_leaf(path: Path, before: Any, after: Any, flags: _ValueFlags) -> str:
    """Return the canonical JSON that is hashed for one changed value."""
    fields = [
        f'"path":{dump_canonical(list(path))}',
        f'"before":{_dump_value(before)}',
        f'"after":{_dump_value(after)}',
    ]
    if before is _MISSING:
        fields.append('"before_absent":true')
    if after is _MISSING:
        fields.append('"after_absent":true')

    fields += _dump_fields_except_none(
        unknown=normalize_flags(flags.unknown),
        before_sensitive=normalize_flags(flags.before_sensitive),
        after_sensitive=normalize_flags(flags.after_sensitive),
    )
    return "{" + ",".join(fields) + "}"


def _dump_value(value: Any) -> str:
    return "null" if value is _MISSING else dump_canonical(value)


def _dump_fields_except_none(**values: Any) -> list[str]:
    """Return `"name":value` for each argument that isn't None, in the order of the arguments."""
    return [
        f'"{name}":{dump_canonical(value)}' for name, value in values.items() if value is not None
    ]


def _get_child(value: Any, key: str | int) -> Any:
    if isinstance(value, dict):
        return value.get(key, _MISSING)
    if isinstance(value, list) and isinstance(key, int) and key < len(value):
        return value[key]
    return _MISSING


def _get_flags_at(flags: Any, key: str | int) -> Any:
    """Return a child's sensitive or unknown flags. A boolean applies to all nested values."""
    if flags is None or isinstance(flags, bool):
        return flags
    child_flags = _get_child(flags, key)
    return None if child_flags is _MISSING else child_flags
