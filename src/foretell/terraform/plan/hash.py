"""Hash what a plan does.

Two plans have the same hash if they make the same changes. The time, the prior state, unchanged
resources and the order of changes don't matter.
"""

import hashlib
import hmac
from collections.abc import Iterator
from typing import Any, Final

from foretell.errors import InvalidRequest
from foretell.model.context import DispatchContext
from foretell.model.digest import MIN_KEY_BYTES, Key, derive_key_with_id, make_key_with_id
from foretell.secrets.sensitivity import normalize_flags
from foretell.terraform.plan.plan import Change, ParsedPlan
from foretell.text.exact_json import dump_canonical

Path = tuple[str | int, ...]
_MISSING: Final = object()
_HASHED_IN_FULL: Final = frozenset({("create",), ("read",)})
_HASHED_WITHOUT_VALUES: Final = frozenset({("delete",), ("forget",)})


EMPTY_HASH: Final = "p2:e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855"
"""The hash of a plan that changes nothing."""


def serialize_change(change: Change) -> str:
    """Return the canonical JSON that is hashed for a change."""
    fields = [
        *_dump_optional_field("importing", change.importing),
        *_dump_optional_field("previous_address", change.previous_address or None),
    ]
    if change.actions in _HASHED_IN_FULL:
        fields += _dump_new_object_fields(change)
    elif change.actions not in _HASHED_WITHOUT_VALUES:
        leaves = ",".join(leaf for _, leaf in find_changed_leaves(change))
        fields += [f'"paths":[{leaves}]'] if leaves else []
    return "{" + ",".join(fields) + "}"


def _dump_new_object_fields(change: Change) -> list[str]:
    """Return the JSON fields that are hashed for a new object."""
    return [
        *_dump_optional_field("after", change.after),
        *_dump_optional_field("after_unknown", normalize_flags(change.after_unknown)),
        *_dump_optional_field("after_sensitive", normalize_flags(change.after_sensitive)),
    ]


def _dump_optional_field(name: str, value: Any) -> list[str]:
    """Return `['"name":value']`, or [] if `value` is None."""
    return [] if value is None else [f'"{name}":{dump_canonical(value)}']


def find_changed_leaves(change: Change) -> Iterator[tuple[Path, str]]:
    """Yield (path, JSON to hash) for each innermost value that the change modifies."""
    sensitive = change.before_sensitive, change.after_sensitive
    yield from _find_leaves((), change.before, change.after, change.after_unknown, sensitive)


def _find_leaves(
    path: Path, before: Any, after: Any, unknown: Any, sensitive: tuple[Any, Any]
) -> Iterator[tuple[Path, str]]:
    """Yield (path, JSON to hash) for each innermost value that changes below `path`.

    `unknown` is Terraform's `after_unknown` at this path. `sensitive` is its `before_sensitive`
    and `after_sensitive`.
    """
    if unknown is True:
        # The old value is left out, because the new one may be anything.
        yield path, _dump_leaf(path, None, None, True, sensitive)
        return
    keys = _list_child_keys(before, after, unknown)
    if keys is None:
        yield from _dump_leaf_if_changed(path, before, after, unknown, sensitive)
        return
    for key in keys:
        yield from _find_leaves(
            (*path, key),
            _get_child(before, key),
            _get_child(after, key),
            _get_flags_at(unknown, key),
            (_get_flags_at(sensitive[0], key), _get_flags_at(sensitive[1], key)),
        )


def _list_child_keys(before: Any, after: Any, unknown: Any) -> list[str] | range | None:
    """Return all keys of two maps, all indexes of two lists, or None for empty or other values.

    `unknown` is Terraform's `after_unknown`, which has the keys that are known only after apply.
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


def _dump_leaf_if_changed(
    path: Path, before: Any, after: Any, unknown: Any, sensitive: tuple[Any, Any]
) -> Iterator[tuple[Path, str]]:
    """Yield (path, JSON to hash) if the value is unknown, changes, or changes its sensitivity."""
    unknown = normalize_flags(unknown)
    presence_differs = (before is _MISSING) != (after is _MISSING)
    if (
        unknown is not None
        or presence_differs
        or _differ_as_json(before, after)
        or normalize_flags(sensitive[0]) != normalize_flags(sensitive[1])
    ):
        yield path, _dump_leaf(path, before, after, unknown, sensitive)


def _differ_as_json(before: Any, after: Any) -> bool:
    """Return whether two values differ as JSON text. For example, `1` differs from `1.0`."""
    if isinstance(before, str) and isinstance(after, str):
        return before != after
    return _dump_value(before) != _dump_value(after)


def _dump_value(value: Any) -> str:
    return "null" if value is _MISSING else dump_canonical(value)


def _dump_leaf(
    path: Path, before: Any, after: Any, unknown: Any, sensitive: tuple[Any, Any]
) -> str:
    """Return the canonical JSON that is hashed for one changed value."""
    fields = [
        f'"path":{dump_canonical(list(path))}',
        f'"before":{_dump_value(before)}',
        f'"after":{_dump_value(after)}',
        *(['"before_absent":true'] if before is _MISSING else []),
        *(['"after_absent":true'] if after is _MISSING else []),
        *_dump_optional_field("unknown", unknown),
        *_dump_optional_field("before_sensitive", normalize_flags(sensitive[0])),
        *_dump_optional_field("after_sensitive", normalize_flags(sensitive[1])),
    ]
    return "{" + ",".join(fields) + "}"


def _get_child(value: Any, key: str | int) -> Any:
    if isinstance(value, dict):
        return value.get(key, _MISSING)
    if isinstance(value, list) and isinstance(key, int) and key < len(value):
        return value[key]
    return _MISSING


def _get_flags_at(flags: Any, key: str | int) -> Any:
    """Return a child's sensitive or unknown flags. A boolean applies to all nested values."""
    if isinstance(flags, bool):
        return flags
    value = _get_child(flags, key)
    return None if value is _MISSING else value


def hash_plan(plan: ParsedPlan, key: bytes) -> str:
    """Return the keyed hash: `p2:` and 64 hex digits.

    Without a key, a short secret such as a PIN could be guessed from the hash. The plan must be
    unredacted, so that a changed secret changes the hash. Raises InvalidRequest for a short key and
    for a redacted plan.
    """
    if len(key) < MIN_KEY_BYTES:
        raise InvalidRequest(f"the plan key is shorter than {MIN_KEY_BYTES} bytes")
    if plan.redacted or plan.is_hcp_redacted:
        raise InvalidRequest(
            "a redacted plan has no hash: pass the full output of `terraform show -json`"
        )
    lines = sorted(line.encode() for line in _list_lines_to_hash(plan, key))
    return "p2:" + hashlib.sha256(b"\n".join(lines)).hexdigest()


def select_hashed_changes(plan: ParsedPlan) -> Iterator[Change]:
    """Yield the changes that the hash covers. A plan with only ephemeral resources is empty."""
    changes = [change for change in plan.changes if change.has_effect]
    changes += (output for output in plan.outputs if not output.is_no_op)
    if not all(change.is_ephemeral for change in changes):
        yield from changes


def _list_lines_to_hash(plan: ParsedPlan, key: bytes) -> Iterator[str]:
    """Yield `address|actions|HMAC of the serialized change` for each change."""
    for change in select_hashed_changes(plan):
        mac = hmac.digest(key, serialize_change(change).encode(), "sha256").hex()
        yield f"{change.address}|{','.join(change.actions)}|{mac}"


def choose_plan_key(configured_key: str | None, secret_key: bytes, context: DispatchContext) -> Key:
    """Return the key for a target's plan hashes, and its id.

    `configured_key` is the agent's `planKey` setting. Anyone with that key can compute the same
    hashes, for example with `foretell apply`. If it's None, a key for this target is derived from
    `secret_key`, so two targets with the same changes get different hashes.
    Raises InvalidRequest if `configured_key` is shorter than 32 bytes.
    """
    if configured_key is not None:
        return make_key_with_id(configured_key.encode())
    side = context.side
    target = [str(part["id"]) for part in (side.deployment, side.environment, side.resource)]
    return derive_key_with_id(secret_key, "plan key", str(context.workspace_id), *target)
