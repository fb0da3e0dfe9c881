"""Sensitivity marks: trees of `true` with the shape of the value that they describe.

As in the JSON of plans (`before_sensitive`, `sensitive_values`), `true` covers everything below it.
Marks from schemas and path rules use "*" for every member.
"""

from collections.abc import Iterable, Mapping
from itertools import zip_longest
from typing import Any, Final

from foretell.formats.align import align

Mark = Any

WILDCARD: Final = "*"
ADDRESS: Final = "address"
"""The address of a Terraform resource. Its type and names stay readable."""
PUBLIC: Final = "public"
"""Marks a value that is never secret, such as the type of a resource."""
REPEATED: Final = "repeated"
"""Marks a tree that many resources share, such as `after_unknown`, so that it's masked once."""


def merge_marks(first: Mark, second: Mark) -> Mark:
    """Return the union of two marks."""
    if not first or not second or first == second:
        return first or second
    match first, second:
        case dict(), dict():
            return {
                key: merge_marks(get_member_mark(first, key), get_member_mark(second, key))
                for key in first | second
            }
        case list(), list():
            return [merge_marks(*items) for items in zip_longest(first, second)]
        case (list(items), dict(every)) | (dict(every), list(items)):
            return [merge_marks(item, every.get(WILDCARD)) for item in items]
        case _:
            return True


def get_member_mark(mark: Mark, step: str | int) -> Mark:
    """Return the mark of one member."""
    if isinstance(mark, dict):
        child_mark = mark.get(step)
        return (
            merge_marks(child_mark, mark[WILDCARD])
            if WILDCARD in mark and step != WILDCARD
            else child_mark
        )
    if isinstance(mark, list):
        return mark[step] if isinstance(step, int) and step < len(mark) else None
    return mark


def get_member_marks(mark: Mark, keys: Iterable[str]) -> Mapping[str, Mark]:
    """Return the mark of each member that has one."""
    if not mark:
        return {}
    if type(mark) is dict and WILDCARD not in mark:
        return mark  # the most common case
    return {key: get_member_mark(mark, key) for key in keys}


def share_marks(before: Any, after: Any, old: Mark, new: Mark) -> tuple[Mark, Mark]:
    """Merge the sensitivity marks of both sides of a change, and return them for each side.

    If a value stops being sensitive, only the old side is marked.
    """
    if old == new or True in (old, new):
        return old or new, old or new
    match before, after:
        case dict(), dict():
            pairs = {
                key: share_marks(
                    before.get(key),
                    after.get(key),
                    get_member_mark(old, key),
                    get_member_mark(new, key),
                )
                for key in before.keys() | after
            }
            return {k: pair[0] for k, pair in pairs.items()}, {
                k: pair[1] for k, pair in pairs.items()
            }
        case list(), list():
            left, right = (
                [get_member_mark(old, i) for i in range(len(before))],
                [get_member_mark(new, j) for j in range(len(after))],
            )
            for i, j in align(before, after):
                if i is not None and j is not None:
                    left[i], right[j] = share_marks(before[i], after[j], left[i], right[j])
            return left, right
        case _:
            return merge_marks(old, new), merge_marks(old, new)


def cut_path_at_mark(path: Iterable[str | int], mark: Mark) -> list[str | int]:
    """Return the path up to the first mark, because keys below it are secret too."""
    visible: list[str | int] = []
    for step in path:
        if mark is True:
            break
        visible.append(step)
        mark = get_member_mark(mark, step)
    return visible


def remove_marked_keys(tree: Any, mark: Mark) -> Any:
    """Return a tree such as `after_unknown` without the keys that are marked."""
    if not mark or not isinstance(tree, dict | list):
        return tree
    if mark is True:
        return False
    if isinstance(tree, dict):
        marks = get_member_marks(mark, tree)
        return tree | {
            key: remove_marked_keys(tree[key], marks[key]) for key in marks if key in tree
        }
    return [
        remove_marked_keys(item, get_member_mark(mark, index)) for index, item in enumerate(tree)
    ]


def normalize_mark(mark: Any) -> Mark:
    """Remove parts of a mark that mark nothing, so that equal marks compare equal.

    Lists keep their length, because positions matter.
    """
    if not mark:
        return None  # the most common case
    match mark:
        case True:
            return True
        case dict():
            kept = {key: inner for key, value in mark.items() if (inner := normalize_mark(value))}
            return kept or None
        case list():
            items = [normalize_mark(item) for item in mark]
            return items if any(item is not None for item in items) else None
        case _:
            return None


def read_schema_marks(block: Mapping[str, Any]) -> Mark:
    """Return the marks of a block of `terraform providers schema -json`."""
    marks = {
        name: mark
        for name, attribute in _list_members(block, "attributes")
        if (mark := _make_attribute_mark(attribute))
    }
    for name, nested in _list_members(block, "block_types"):
        inner = read_schema_marks(nested.get("block") or {})
        if inner:
            marks[name] = inner if nested.get("nesting_mode") == "single" else {WILDCARD: inner}
    return marks


def _make_attribute_mark(attribute: Mapping[str, Any]) -> Mark:
    if attribute.get("sensitive") is True:
        return True
    nested = attribute.get("nested_type")
    if not isinstance(nested, Mapping):
        return None
    inner = read_schema_marks(nested)
    return {WILDCARD: inner} if inner and nested.get("nesting_mode") != "single" else inner


def _list_members(block: Mapping[str, Any], key: str) -> Iterable[tuple[str, Mapping[str, Any]]]:
    members = block.get(key)
    if isinstance(members, Mapping):
        yield from ((k, v) for k, v in members.items() if isinstance(v, Mapping))


def parse_path_rule(path: str) -> tuple[str, Mark]:
    """Split a path rule `TYPE.attribute.*.member` into the resource type and its mark.

    `*` stands for any type or any element. `env[*].value` equals `env.*.value`.
    """
    kind, *steps = path.replace("[", ".").replace("]", "").split(".")
    mark: Mark = True
    for step in reversed(steps):
        mark = {step: mark}
    return kind, mark
