"""Compare two parsed values field by field."""

import hashlib
import json
import re
from collections import Counter
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass
from enum import StrEnum
from itertools import accumulate, groupby
from typing import Any, NamedTuple

import msgspec

from foretell.text.diff.align import Pairing, align, find_moved_elements
from foretell.text.diff.blocks import compare_lines
from foretell.text.exact_json import dump_canonical
from foretell.text.nested import MISSING, FieldPath

_NAME_KEYS = ("name", "id", "key", "sid", "Sid")
"""Keys whose value names an element of a list."""
_PLAIN_KEY = re.compile(r"[\w$@-]+")
_PLAIN_NAME = re.compile(r"(?!\d+\Z)[\w$@./:*-]+")
_MAX_PARENT_PATH_LENGTH = 600
_SEGMENT = re.compile(r'\["(?>[^"\\]|\\.)*+"\]|\[[^\[\]]*+\]|\.?[^.\[]+')


class FieldAction(StrEnum):
    """What happens to a field. Only an element of a list can move."""

    ADD = "add"
    MODIFY = "modify"
    DELETE = "delete"
    MOVE = "move"


class FieldChange(msgspec.Struct, frozen=True, rename="camel", omit_defaults=True):
    """The change of one scalar, or of an empty map or list.

    In `path`, an element of a list has its name or its index in brackets, and unusual keys are
    quoted: `spec.containers[web].args[0]`, `data["app.conf"]`. `old` is None for an added field,
    and `new` for a deleted one. For a move, they are the element's indexes.

    A text with several lines has one change for each run of changed lines. `old` and `new` then
    have only those lines, and `text_line` is where they start in the old text.

    `old_line` and `new_line` locate the field in the documents that a diff shows. All lines count
    from 1. `is_immutable` means that the object can't be updated in place because of this change.
    Inside a map that is an element of a list and has no name, `element_digest` identifies that map.
    """

    path: str
    action: FieldAction
    old: Any = None
    new: Any = None
    is_immutable: bool = False
    text_line: int | None = None
    old_line: int | None = None
    new_line: int | None = None
    element_digest: str = ""

    @property
    def key(self) -> str:
        """A text that is equal for the same change, whatever else the documents contain."""
        return repr((self.path, self.action.value, self.old, self.new, self.text_line))


def split_path(path: str) -> list[str]:
    """Split the path of a field into segments such as `spec`, `.containers` and `[web]`."""
    return _SEGMENT.findall(path)


def append_key(path: str, key: str) -> str:
    """Return the path of a key in the map at `path`, which is "" for the top level."""
    if not _PLAIN_KEY.fullmatch(key):
        return f"{path}[{json.dumps(key, ensure_ascii=False)}]"
    return f"{path}.{key}" if path else key


class LocatedValue(NamedTuple):
    """A value, and the line on which each of its fields starts in its document."""

    value: Any
    lines: Mapping[FieldPath, int] = {}


def find_field_changes(
    old: LocatedValue, new: LocatedValue, immutable: Collection[FieldPath] = ()
) -> tuple[FieldChange, ...]:
    """Return the changes that turn `old` into `new`, with keys in alphabetical order.

    An added or deleted map or list gives one change for each scalar in it. 1, 1.0 and true all
    differ. Changes at or below a path in `immutable` are marked as such.
    """
    walker = _Walker(old.lines, new.lines, immutable)
    return tuple(walker.compare(_Place("", (), ()), old.value, new.value))


class _Place(NamedTuple):
    """The path of a field as reports show it, and its keys and indexes on each side."""

    path: str
    old: FieldPath
    new: FieldPath
    element_digest: str = ""

    def shorten(self) -> "_Place":
        """Replace the end of a very long path with its hash, because each child repeats it."""
        if len(self.path) <= _MAX_PARENT_PATH_LENGTH:
            return self
        ends = accumulate(map(len, split_path(self.path)), initial=0)
        start = self.path[: max(end for end in ends if end <= _MAX_PARENT_PATH_LENGTH // 2)]
        return self._replace(path=append_key(start, f"…{_hash(self.path)}"))

    def enter_key(self, key: str) -> "_Place":
        path = append_key(self.path, key)
        return _Place(path, (*self.old, key), (*self.new, key), self.element_digest)

    def enter_element(self, label: str, old_index: int | None, new_index: int | None) -> "_Place":
        old, new = (-1 if index is None else index for index in (old_index, new_index))
        return _Place(
            f"{self.path}[{label}]", (*self.old, old), (*self.new, new), self.element_digest
        )


@dataclass(frozen=True, slots=True)
class _Walker:
    old_lines: Mapping[FieldPath, int]
    new_lines: Mapping[FieldPath, int]
    immutable: Collection[FieldPath]

    def compare(self, place: _Place, old: Any, new: Any) -> Iterator[FieldChange]:
        """Yield the changes between two values, either of which may be MISSING."""
        if old == new and repr(old) == repr(new):  # in Python, 1 == 1.0 == True
            return
        match _fill_missing(old, new), _fill_missing(new, old):
            case dict(old_map), dict(new_map):
                place = place.shorten()
                for key in sorted(old_map.keys() | new_map.keys()):
                    items = old_map.get(key, MISSING), new_map.get(key, MISSING)
                    yield from self.compare(place.enter_key(key), *items)
            case list(old_list), list(new_list):
                yield from self._compare_lists(place.shorten(), old_list, new_list)
            case str(), str() if _is_multiline(old) and _is_multiline(new):
                yield from self._compare_texts(place.shorten(), old, new)
            case _ if _has_children(old) or _has_children(new):
                yield from self.compare(place, old, MISSING)
                yield from self.compare(place, MISSING, new)
            case _:
                yield self._make_change(place, old, new)

    def _compare_lists(
        self, place: _Place, old: list[Any], new: list[Any]
    ) -> Iterator[FieldChange]:
        pairs = align(old, new)
        moves = find_moved_elements(pairs)
        old_labels, new_labels = _label_elements(old), _label_elements(new)
        for i, j in _pair_replaced_scalars(pairs, old, new):
            label = new_labels[j] if j is not None else old_labels[i or 0]
            element = place.enter_element(label, i, j)
            if label.isdecimal() and i is not None and isinstance(old[i], dict):
                element = element._replace(element_digest=_hash(dump_canonical(old[i])))
            if j in moves:
                yield self._make_change(element, i, j, FieldAction.MOVE)
            yield from self.compare(
                element, MISSING if i is None else old[i], MISSING if j is None else new[j]
            )

    def _compare_texts(self, place: _Place, old: str, new: str) -> Iterator[FieldChange]:
        old_lines, new_lines = old.split("\n"), new.split("\n")
        for block in compare_lines(old_lines, new_lines):
            if not block.equal:
                removed = "\n".join(old_lines[i] for i in block.current)
                added = "\n".join(new_lines[j] for j in block.proposed)
                yield self._make_change(
                    place,
                    removed if block.current else MISSING,
                    added if block.proposed else MISSING,
                    text_lines=(block.current.start + 1, block.proposed.start + 1),
                )

    def _make_change(
        self,
        place: _Place,
        old: Any,
        new: Any,
        action: FieldAction = FieldAction.MODIFY,
        text_lines: tuple[int, int] = (0, 0),
    ) -> FieldChange:
        old_line = new_line = None
        if old is MISSING:
            old, action = None, FieldAction.ADD
        elif place.old in self.old_lines:
            old_line = self.old_lines[place.old] + text_lines[0]
        if new is MISSING:
            new, action = None, FieldAction.DELETE
        elif place.new in self.new_lines:
            new_line = self.new_lines[place.new] + text_lines[1]
        is_immutable = any(
            path in (place.old[: len(path)], place.new[: len(path)]) for path in self.immutable
        )
        return FieldChange(
            place.path,
            action,
            old,
            new,
            is_immutable,
            text_lines[0] or None,
            old_line,
            new_line,
            place.element_digest,
        )


def _hash(text: str) -> str:
    return hashlib.sha256(text.encode(errors="backslashreplace")).hexdigest()[:32]


def _fill_missing(value: Any, other: Any) -> Any:
    """Return an empty map or list in place of MISSING, if `other` has children to compare."""
    return type(other)() if value is MISSING and _has_children(other) else value


def _has_children(value: Any) -> bool:
    return isinstance(value, dict | list) and bool(value)


def _is_multiline(text: str) -> bool:
    return "\n" in text.rstrip("\n")


def _label_elements(elements: list[Any]) -> list[str]:
    """Return the name of each element, or its index if it has no name of its own."""
    names = list(map(_find_name, elements))
    counts = Counter(names)
    return [name if name and counts[name] == 1 else str(i) for i, name in enumerate(names)]


def _find_name(element: Any) -> str:
    names = (element.get(key) for key in _NAME_KEYS) if isinstance(element, dict) else ()
    name = next((name for name in names if name and isinstance(name, str)), "")
    return name if not name or _PLAIN_NAME.fullmatch(name) else json.dumps(name, ensure_ascii=False)


def _pair_replaced_scalars(
    pairs: Pairing, old: list[Any], new: list[Any]
) -> Iterator[tuple[int | None, int | None]]:
    """Yield the pairs, but match scalars that take the place of equally many others."""
    for is_unmatched, group in groupby(pairs, key=lambda pair: None in pair):
        run = list(group)
        removed = [i for i, _ in run if i is not None]
        added = [j for _, j in run if j is not None]
        elements = [*(old[i] for i in removed), *(new[j] for j in added)]
        if is_unmatched and len(removed) == len(added) and not any(map(_has_children, elements)):
            yield from zip(removed, added, strict=True)
        else:
            yield from run
