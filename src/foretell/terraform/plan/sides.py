"""Write the two sides of a masked change as text, and list the fields that differ.

A "side" is the whole object before or after the change. Reports make a unified diff of the two
texts, unlike `plan_text.py`, which writes one text with diff markers. A new side looks like this:

    # aws_instance.web
    resource "aws_instance" "web" {
      ami = "ami-2" # forces replacement
      # 2 known after apply: arn, id
    }

`list_field_changes` returns line numbers in these texts. It computes them without formatting the
texts, so `_expand` and `_locate` must mirror the layout of `format_sides` and `format_lines`.
"""

import math
from collections.abc import Iterable, Iterator
from decimal import Decimal
from typing import Any, Final

from foretell.frozen import replace
from foretell.terraform.plan.labels import describe_import, format_address, format_block_header
from foretell.terraform.plan.plan import FORGET_AND_CREATE_ACTIONS, Change
from foretell.terraform.plan.value_diff.attributes import (
    NO_DIFFERENCE_NOTE,
    Attribute,
    is_update_without_difference,
    list_attributes,
    list_collapsible_names,
    summarize_unknowns,
)
from foretell.terraform.plan.value_diff.hcl import (
    ABSENT,
    decode,
    escape_text,
    format_lines,
    is_multiline,
)
from foretell.terraform.plan.value_diff.value_changes import is_unset
from foretell.text.diff.fields import (
    FieldAction,
    FieldChange,
    LocatedValue,
    append_key,
    find_field_changes,
)
from foretell.text.exact_json import ExactNumber, parse_json_container
from foretell.text.line_endings import unify_line_endings
from foretell.text.nested import FieldPath

_INDENT: Final = "  "
_BLOCK_HEADER_LINE: Final = 2
"""The line number of `resource "…" "…" {` in a side. Line 1 has the address."""


def format_sides(change: Change) -> tuple[str, str]:
    """Return the object's text before and after the change. A text is "" if there is no object.

    The text after the change includes notes such as "forces replacement". This way the two texts
    differ even if the changed values are masked.
    """
    if change.mode == "output":
        return _format_output_sides(change)
    if change.actions == ("forget",):
        return _format_forget_sides(change)
    if change.is_no_op:
        return _format_move_or_import_sides(change)

    attributes = list(map(_annotate_invisible_changes, list_attributes(change)))
    collapse_unknown = change.is_replace or "create" in change.actions
    before = after = ""
    if change.before is not None and change.actions not in FORGET_AND_CREATE_ACTIONS:
        before = _join_lines(_format_before(change, attributes, collapse_unknown=collapse_unknown))
    if change.actions != ("delete",):
        after = _join_lines(_format_after(change, attributes, collapse_unknown=collapse_unknown))
    return before, after


def _annotate_invisible_changes(attribute: Attribute) -> Attribute:
    """Add a note to an attribute whose diff would otherwise be empty or misleading.

    If two encoded strings decode to the same text, note "only the encoding changes". If both the
    text and its line endings change, note "line endings change" and convert CRLF to LF, so that the
    diff doesn't mark every line as changed.
    """
    if (
        isinstance(attribute.before, str)
        and isinstance(attribute.after, str)
        and attribute.before != attribute.after
    ):
        decoded = decode(attribute.before)
        if decoded and decoded == decode(attribute.after):
            return replace(attribute, notes=(*attribute.notes, "only the encoding changes"))

    sides = unify_line_endings(attribute.before, attribute.after)
    if sides is None:
        return attribute
    before, after = sides
    return replace(
        attribute, before=before, after=after, notes=(*attribute.notes, "line endings change")
    )


def _format_forget_sides(change: Change) -> tuple[str, str]:
    """Return both sides of the diff for a resource that is only removed from the state."""
    return (
        f"# {format_address(change)}\n",
        f"# {format_address(change)} removed from state, object is kept\n",
    )


def _format_move_or_import_sides(change: Change) -> tuple[str, str]:
    """Return both sides of the diff for a resource that is only moved or imported."""
    old = f"# {escape_text(change.previous_address)}\n" if change.is_moved else ""
    return old, f"{_format_new_heading(change)}\n"


def _format_new_heading(change: Change) -> str:
    """Return the first line of the new side: the address, and the source of an import."""
    source = f" imported from {describe_import(change)}" if change.is_imported else ""
    return f"# {format_address(change)}{source}"


def _format_before(
    change: Change, attributes: list[Attribute], *, collapse_unknown: bool
) -> Iterator[str]:
    """Yield the resource's old lines.

    `collapse_unknown` omits the attributes whose new value is known only after apply.
    """
    yield f"# {escape_text(change.previous_address) if change.is_moved else format_address(change)}"
    yield format_block_header(change)
    for attribute in attributes:
        is_collapsed = collapse_unknown and attribute.is_unknown_without_notes
        if not is_collapsed and not is_unset(attribute.before):
            yield from _format_assignment(attribute, attribute.before, ())
    yield "}"


def _format_after(
    change: Change, attributes: list[Attribute], *, collapse_unknown: bool
) -> Iterator[str]:
    """Yield the resource's new lines.

    If `collapse_unknown` is set, attributes that are known only after apply share one comment line.
    """
    yield _format_new_heading(change)
    yield format_block_header(change)

    collapsed = list_collapsible_names(attributes) if collapse_unknown else []
    for attribute in attributes:
        if attribute.name not in collapsed and (attribute.notes or not is_unset(attribute.after)):
            yield from _format_assignment(attribute, attribute.after, attribute.notes)

    if collapsed:
        yield f"{_INDENT}# {summarize_unknowns(collapsed)}"
    if is_update_without_difference(change, attributes):
        yield f"{_INDENT}# {NO_DIFFERENCE_NOTE}"
    yield "}"


def _format_assignment(
    attribute: Attribute, value: object, notes: tuple[str, ...]
) -> Iterator[str]:
    """Yield the indented lines of `name = value`, with the notes as a comment."""
    first, *others = _format_value(None if value is ABSENT else value, attribute.assignment_prefix)
    yield _INDENT + first + (f" # {', '.join(notes)}" if notes else "")
    yield from (_INDENT + line for line in others)


def _format_value(value: object, prefix: str) -> list[str]:
    return [_INDENT * line.depth + line.text for line in format_lines(value, prefix)]


def _format_output_sides(change: Change) -> tuple[str, str]:
    """Return the text of an output before and after the change."""
    (attribute,) = list_attributes(change)
    prefix = f"{change.name} = "
    old = [] if change.actions == ("create",) else _format_value(attribute.before, prefix)
    new = [] if change.actions == ("delete",) else _format_value(attribute.after, prefix)

    notes = attribute.notes
    if is_update_without_difference(change, [attribute]):
        notes = (NO_DIFFERENCE_NOTE,)
    if new and notes:
        new[0] += f" # {', '.join(notes)}"
    return _join_lines(map(escape_text, old)), _join_lines(map(escape_text, new))


def _join_lines(lines: Iterable[str]) -> str:
    return "".join(f"{line}\n" for line in lines)


def list_field_changes(change: Change) -> tuple[FieldChange, ...]:
    """Return the fields that differ, located in the texts of `format_sides`.

    Encoded strings are decoded, and JSON in a string is compared field by field. Returns () unless
    a resource is updated or replaced.
    """
    if change.mode == "output" or not (change.actions == ("update",) or change.is_replace):
        return ()

    attributes = [
        attribute
        for attribute in map(_annotate_invisible_changes, list_attributes(change))
        if not (change.is_replace and attribute.is_unknown_without_notes)
    ]
    old = {attr.name: _expand(attr.before) for attr in attributes if not is_unset(attr.before)}
    new = {attr.name: _expand(attr.after) for attr in attributes if not is_unset(attr.after)}

    # A removed attribute with a note is shown as `name = null`. It takes a line of the new text,
    # but must stay out of the new value, so that it counts as removed.
    null_placeholders = {attr.name: None for attr in attributes if attr.notes}
    old_side = _locate(old)
    new_side = _locate(null_placeholders | new)._replace(value=new)
    value_changes = find_field_changes(old_side, new_side, change.replace_paths)

    # An attribute can change although its value doesn't: in its sensitivity or its formatting.
    # Unlike `==`, `repr` distinguishes 1 from true.
    invisible_changes = [
        FieldChange(
            append_key("", attr.name),
            FieldAction.MODIFY,
            is_immutable=bool(attr.replace_paths),
            new_line=new_side.lines.get((attr.name,)),
        )
        for attr in attributes
        if attr.differs and repr(old.get(attr.name)) == repr(new.get(attr.name))
    ]
    return (*value_changes, *invisible_changes)


def _expand(value: Any) -> Any:
    """Return the value as `format_lines` shows it: decoded, and with JSON strings parsed."""
    match value:
        case dict():
            return {key: _expand(item) for key, item in sorted(value.items())}
        case list():
            return [_expand(item) for item in value]
        case ExactNumber():
            number = float(value)
            is_lossless = math.isfinite(number) and Decimal(repr(number)) == value
            return number if is_lossless else value.text
        case str():
            if decoded := decode(value):
                return _expand(decoded.text)
            parsed = parse_json_container(value)
            return str(value) if parsed is None else _expand(parsed)
        case _:
            return value


def _locate(attributes: dict[str, Any]) -> LocatedValue:
    """Return the expanded attributes of a resource with the line of each field in its text."""
    lines: dict[FieldPath, int] = {}

    def visit(value: Any, path: FieldPath, line: int) -> int:
        """Record the value that starts on `line`, and return the line after it."""
        lines[path] = line
        line += 1
        if is_multiline(value):
            return line + len(value.removesuffix("\n").split("\n")) + 1  # the closing `EOT`
        if not (value and isinstance(value, dict | list)):
            return line

        keys = sorted(value) if isinstance(value, dict) else range(len(value))
        for key in keys:
            line = visit(value[key], (*path, key), line)
        return line + 1  # the closing bracket

    visit(attributes, (), _BLOCK_HEADER_LINE)
    return LocatedValue(attributes, lines)
