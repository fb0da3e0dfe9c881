"""Compare the top-level attributes of a change, and format the differences as diff lines.

Terraform spreads an attribute over several trees of the plan: `before`, `after`, `after_unknown`,
the sensitivity flags and `replace_paths`. `list_attributes` combines them into one `Attribute` per
name, and `format_block_body` turns those into lines. A "note" is the comment at the end of a line:

    ~ ami = "ami-1" -> "ami-2" # forces replacement
      name = "web"
      # (12 unchanged attributes hidden)

`list_changed_paths` only names the changed attributes, to group and rank updates. Differences
inside a value are the subject of `value_changes.py`.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from itertools import zip_longest
from typing import Any, Final

from foretell.model.results.impact import TAG_ATTRIBUTES, is_metadata
from foretell.secrets.sensitivity import SensitiveFlags, get_child_flags, normalize_flags
from foretell.terraform.plan.plan import Change
from foretell.terraform.plan.value_diff.hcl import (
    ABSENT,
    UNKNOWN,
    Line,
    add_notes,
    escape_text,
    format_key,
    format_scalar_or_size,
)
from foretell.terraform.plan.value_diff.value_changes import (
    FORMATTING_NOTE,
    REPLACEMENT_NOTE,
    are_equal,
    diff_values,
    format_hidden_count,
    format_unchanged_attribute,
    is_reformatted,
    is_unset,
    make_comment_line,
)
from foretell.text.diff.align import align
from foretell.text.wording import join_names

Path = tuple[Any, ...]

SENSITIVITY_NOTE: Final = "sensitivity changes"
NO_DIFFERENCE_NOTE: Final = "the plan shows no difference for this update"

_ATTRIBUTES_WITH_TAGS: Final = frozenset((*TAG_ATTRIBUTES, "metadata", "annotations"))
_MAX_LISTED_UNKNOWNS: Final = 5
_ALWAYS_SHOWN_ATTRIBUTES: Final = ("id", "name")
"""Unchanged attributes that are shown, because they identify the object."""


@dataclass(frozen=True, slots=True, repr=False)
class Attribute:
    """One attribute before and after a change.

    Attributes:
        name: Empty if this stands for the whole value, as for an output.
        before: The old value, or `ABSENT`.
        after: The new value, or `ABSENT`. It may be or contain `UNKNOWN`.
        notes: Comments for the attribute's line, such as "forces replacement".
        replace_paths: The paths that force a replacement, relative to this attribute.
    """

    name: str
    before: Any
    after: Any
    notes: tuple[str, ...]
    replace_paths: tuple[Path, ...] = ()

    @property
    def assignment_prefix(self) -> str:
        """The text before the value, `name = `. Empty if the attribute has no name."""
        return f"{format_key(self.name)} = " if self.name else ""

    @property
    def differs(self) -> bool:
        """Whether the diff shows the attribute. A note counts, even if the values are equal."""
        return bool(self.notes) or not are_equal(self.before, self.after)

    @property
    def is_unknown_without_notes(self) -> bool:
        """Whether the new value is unknown, and there is no note such as "forces replacement"."""
        return self.after is UNKNOWN and not self.notes


def list_attributes(change: Change) -> list[Attribute]:
    """Return the attributes of a change, sorted by name. Omit those that are null on both sides.

    For an output, or a value that isn't an object, return a single attribute with the name "".
    """
    after = add_unknowns(change.after, change.after_unknown)
    before = change.before
    is_object = isinstance(before, dict | None) and isinstance(after, dict | None)
    if not is_object or change.mode == "output":
        return [_make_attribute(change, "", before, after)]

    old = remove_nulls(before or {})
    new = remove_nulls(after or {})
    return [
        _make_attribute(change, name, old.get(name, ABSENT), new.get(name, ABSENT))
        for name in sorted(old.keys() | new.keys())
    ]


def remove_nulls(value: Any) -> Any:
    """Remove fields that are null. Providers write all attributes, even unset ones."""
    match value:
        case dict():
            return {key: remove_nulls(item) for key, item in value.items() if item is not None}
        case list():
            return [remove_nulls(item) for item in value]
        case _:
            return value


def add_unknowns(after: Any, after_unknown: Any) -> Any:
    """Return `after` with `UNKNOWN` wherever Terraform's `after_unknown` tree is true.

    >>> add_unknowns({"name": "web"}, {"id": True})
    {'name': 'web', 'id': '(known after apply)'}
    """
    if after_unknown is True:
        return UNKNOWN

    match after, after_unknown:
        case ((dict() | None), dict()) if any(map(normalize_flags, after_unknown.values())):
            fields = after or {}
            merged = {
                name: add_unknowns(fields.get(name), flags) for name, flags in after_unknown.items()
            }
            return fields | {name: value for name, value in merged.items() if value is not None}
        case list(), list():
            pairs = zip_longest(after, after_unknown)
            return [add_unknowns(element, flags) for element, flags in pairs]
        case _:
            return after


def _make_attribute(change: Change, name: str, before: Any, after: Any) -> Attribute:
    replace_paths = tuple(path[1:] for path in change.replace_paths if path[:1] == (name,))
    notes = tuple(_list_notes(change, name, before, after))
    return Attribute(name, before, after, notes, replace_paths=replace_paths)


def _list_notes(change: Change, name: str, before: Any, after: Any) -> Iterator[str]:
    """Yield notes if the attribute forces a replacement, or changes sensitivity or formatting."""
    if any(path[:1] == (name,) for path in change.replace_paths):
        yield REPLACEMENT_NOTE

    before_sensitive = change.before_sensitive
    after_sensitive = change.after_sensitive
    if name:
        before_sensitive = get_child_flags(before_sensitive, name)
        after_sensitive = get_child_flags(after_sensitive, name)
    if changes_sensitivity(before, after, before_sensitive, after_sensitive):
        yield SENSITIVITY_NOTE

    if is_reformatted(before, after):
        yield FORMATTING_NOTE


def changes_sensitivity(
    before: Any, after: Any, old_flags: SensitiveFlags, new_flags: SensitiveFlags
) -> bool:
    """Return whether a value becomes sensitive, or stops being sensitive, at any depth.

    The flags are Terraform's `before_sensitive` and `after_sensitive` for the value.
    """
    old_flags = normalize_flags(old_flags)
    new_flags = normalize_flags(new_flags)
    if old_flags == new_flags or is_unset(before) or is_unset(after):
        return False
    if True in (old_flags, new_flags):  # only one side is sensitive as a whole
        return True

    # The flags also differ if a sensitive child is only added, removed or moved. So compare the
    # children that exist on both sides.
    match before, after:
        case dict(), dict():
            key_pairs = [(key, key) for key in before.keys() & after.keys()]
        case list(), list():
            key_pairs = [pair for pair in align(before, after) if None not in pair]
        case _:
            return True

    for old_key, new_key in key_pairs:
        old_child_flags = get_child_flags(old_flags, old_key)
        new_child_flags = get_child_flags(new_flags, new_key)
        if changes_sensitivity(before[old_key], after[new_key], old_child_flags, new_child_flags):
            return True
    return False


def find_tag_only_changes(change: Change) -> tuple[str, ...]:
    """Return the paths of the changed tags and labels, or () if anything else changes too."""
    paths = list_changed_paths(change)
    return paths if is_metadata_only(change, paths) and "description" not in paths else ()


def is_metadata_only(change: Change, paths: tuple[str, ...]) -> bool:
    """Return whether an update with these changed paths only changes tags and descriptions."""
    return (
        bool(paths)
        and all(map(is_metadata, paths))
        and normalize_flags(change.before_sensitive) == normalize_flags(change.after_sensitive)
    )


def list_changed_paths(change: Change) -> tuple[str, ...]:
    """Return the attributes that an update changes. Each tag has its own path: `tags.commit`."""
    if change.actions != ("update",) or change.mode == "output":
        return ()

    before = change.before
    after = add_unknowns(change.after, change.after_unknown)
    if not (isinstance(before, dict) and isinstance(after, dict)):
        return ()
    return tuple(_find_changed_paths(before, after, ""))


def _find_changed_paths(
    before: dict[str, Any], after: dict[str, Any], parent: str
) -> Iterator[str]:
    """Yield the changed attributes, prefixed with `parent`. Tags are listed one by one."""
    for name in sorted(before | after):
        old = before.get(name)
        new = after.get(name)
        if are_equal(old, new):
            continue

        path = parent + escape_text(name)
        has_tags = name in _ATTRIBUTES_WITH_TAGS
        match old, new:
            # A map such as `tags = {…}`, or a block such as `metadata {…}`, which is a list of one.
            case (dict(old_tags), dict(new_tags)) | ([dict(old_tags)], [dict(new_tags)]) if (
                has_tags
            ):
                tag_paths = list(_find_changed_paths(old_tags, new_tags, f"{path}."))
                yield from tag_paths or [path]
            # Repeated `tag {…}` blocks share one path.
            case [dict(), *_], [dict(), *_] if name == "tag":
                yield f"{path}[]"
            case _:
                yield path


def is_update_without_difference(change: Change, attributes: list[Attribute]) -> bool:
    """Return whether the plan lists an update, but both sides are equal."""
    return change.actions == ("update",) and not any(attribute.differs for attribute in attributes)


def format_block_body(attributes: list[Attribute], *, collapse_unknown: bool) -> Iterator[Line]:
    """Yield the diff lines between the braces of a resource block.

    If `collapse_unknown` is set, attributes that are known only after apply share one comment line.
    """
    collapsed = list_collapsible_names(attributes) if collapse_unknown else []
    unchanged_count = 0
    for attribute in attributes:
        if attribute.name in collapsed:
            continue
        if attribute.differs:
            yield from format_attribute(attribute)
        elif attribute.name in _ALWAYS_SHOWN_ATTRIBUTES:
            yield format_unchanged_attribute(attribute.name, attribute.after)
        else:
            unchanged_count += 1

    if collapsed:
        yield make_comment_line(summarize_unknowns(collapsed))
    yield from format_hidden_count(unchanged_count, "unchanged attribute")


def list_collapsible_names(attributes: list[Attribute]) -> list[str]:
    """Return the names of the attributes that `summarize_unknowns` may stand in for."""
    return [
        attribute.name
        for attribute in attributes
        if attribute.name and attribute.is_unknown_without_notes
    ]


def summarize_unknowns(names: list[str]) -> str:
    """Count the attributes that are known only after apply, and name the first few."""
    first_names = join_names([format_key(name) for name in names], _MAX_LISTED_UNKNOWNS)
    return f"{len(names)} known after apply: {first_names}"


def format_attribute(attribute: Attribute) -> Iterator[Line]:
    """Yield an attribute's diff lines.

    Notes such as "forces replacement" go on the first line, unless a nested line already has them.
    """
    prefix = attribute.assignment_prefix
    lines = diff_values(prefix, attribute.before, attribute.after, attribute.replace_paths)
    if not lines:  # the values are equal, but the notes need a line
        lines = [Line(f"{prefix}{format_scalar_or_size(attribute.after)}", "~")]

    first, *nested = lines
    notes = (note for note in attribute.notes if not _has_note(nested, note))
    yield add_notes(first, notes)
    yield from nested


def _has_note(lines: list[Line], note: str) -> bool:
    return any(line.text.endswith(note) for line in lines)
