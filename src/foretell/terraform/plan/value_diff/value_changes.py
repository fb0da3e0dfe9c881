"""Compare two values, and format the differences as diff lines.

`diff_values` is the entry point. It recurses into objects, lists, and strings that contain JSON or
base64, and replaces unchanged parts with a count:

>>> for line in diff_values("tags = ", {"env": "dev", "app": "a"}, {"env": "prod", "app": "a"}, ()):
...     print(line.format_diff())
!   tags = {
!       env = "dev" -> "prod"
        # (1 unchanged attribute hidden)
    }

Throughout the module, an empty list of lines means "no difference", `prefix` is the text before the
value (`tags = `, or "" for a list element), and a "note" is a comment at the end of a line.
"""

from collections.abc import Iterator, Sequence
from itertools import islice
from typing import Any, Final

from foretell.secrets.masking import MASKED_VALUE_PATTERN
from foretell.terraform.plan.value_diff.elements import Element, Siblings, format_field
from foretell.terraform.plan.value_diff.hcl import (
    ABSENT,
    UNKNOWN,
    Line,
    add_notes,
    append_to_last_line,
    decode,
    escape_text,
    format_key,
    format_lines,
    format_scalar,
    format_scalar_or_size,
    is_multiline,
)
from foretell.text.diff.align import NAME_FIELDS, align, find_moved_elements
from foretell.text.diff.blocks import compare_lines, group_blocks
from foretell.text.diff.matching import measure_common_ends
from foretell.text.encoded_text import describe_encoding
from foretell.text.exact_json import is_same_value, parse_json_container
from foretell.text.line_endings import describe_line_endings
from foretell.text.wording import pluralize

Path = tuple[Any, ...]
"""The keys and indexes that lead to a nested value, such as `("ingress", 0, "port")`."""

REPLACEMENT_NOTE: Final = "forces replacement"
FORMATTING_NOTE: Final = "formatting only"

_MAX_MOVES: Final = 20
_CONTEXT_LINES: Final = 2
_LONG_TEXT_LENGTH: Final = 200
"""From this length, a string is cut to its changed part plus `_CONTEXT_CHARS` on each side."""
_CONTEXT_CHARS: Final = 30


def diff_values(
    prefix: str,
    before: Any,
    after: Any,
    replace_paths: tuple[Path, ...],
    *,
    element: Element | None = None,
) -> list[Line]:
    """Return the diff lines of two values, or [] if they're equal.

    `prefix` starts the first line, as in `name = `. `replace_paths` has the paths inside the value
    that force a replacement of the resource. `element` is set if the value is in a list.
    """
    if is_unset(before):
        return [] if is_unset(after) else [*format_lines(after, prefix, "+")]
    if is_unset(after):
        return [*format_lines(before, prefix, "-")]

    match before, after:
        case dict(), dict():
            inner = _diff_objects(before, after, replace_paths, element)
            return _nest_lines(prefix, "{", inner, "}")
        case list(), list():
            return _nest_lines(prefix, "[", _diff_lists(before, after, replace_paths), "]")
        case str(), str() if before is not UNKNOWN and after is not UNKNOWN:
            return _diff_strings(prefix, before, after)
        case _:
            if is_same_value(before, after):
                return []
            return _format_replaced_value(prefix, before, after)


def _format_replaced_value(prefix: str, before: Any, after: Any) -> list[Line]:
    """Format a change without a nested diff: a new scalar, or a value of another type."""
    if after is UNKNOWN or not any(isinstance(side, dict | list) for side in (before, after)):
        return [
            Line(f"{prefix}{format_scalar_or_size(before)} -> {format_scalar_or_size(after)}", "~")
        ]
    return [*format_lines(before, prefix, "-"), *format_lines(after, prefix, "+")]


def _diff_strings(prefix: str, before: str, after: str) -> list[Line]:
    """Compare two strings after decoding them, and say if their encoding changes."""
    old_decoded = decode(before)
    new_decoded = decode(after)
    old_text = old_decoded.text if old_decoded else before
    new_text = new_decoded.text if new_decoded else after
    old_encoding = _describe_encoding_or_data_url(before) if old_decoded else "plain text"
    new_encoding = _describe_encoding_or_data_url(after) if new_decoded else "plain text"

    # A masked value looks like plain text, whatever the encoding of the real value.
    is_masked = any(map(MASKED_VALUE_PATTERN.fullmatch, (before, after)))
    if old_encoding != new_encoding and not is_masked:
        note = f"encoding changes from {old_encoding} to {new_encoding}"
    elif old_decoded and new_decoded and old_text != new_text:
        note = old_decoded.note
    else:
        return _diff_decoded_strings(prefix, before, after)

    lines = _diff_decoded_strings(prefix, old_text, new_text)
    return _annotate_string_diff(lines, note, prefix=prefix, new_text=new_text)


def _annotate_string_diff(
    lines: list[Line], note: str, *, prefix: str, new_text: str
) -> list[Line]:
    """Add a note to the first line. If the diff is empty, add it to a line with the new text."""
    first, *others = lines or [Line(prefix + format_scalar_or_size(new_text), "~")]
    return [add_notes(first, [note]), *others]


def _describe_encoding_or_data_url(encoded: str) -> str:
    """Return the name of the encoding, or the start of a data URL with its media type."""
    if encoded.startswith("data:"):
        return format_scalar(encoded.partition(",")[0])
    return describe_encoding(encoded)


def _diff_decoded_strings(prefix: str, before: str, after: str) -> list[Line]:
    """Return the diff lines of two strings: as JSON, line by line, or as `old -> new`."""
    if before == after:
        return []

    old_json = parse_json_container(before)
    new_json = parse_json_container(after)
    if type(old_json) is not type(new_json):  # each is a dict, a list, or None if it isn't JSON
        return [*format_lines(before, prefix, "-"), *format_lines(after, prefix, "+")]
    if old_json is not None:
        if is_reformatted(before, after):
            return [Line(f"{prefix}jsonencode(…)", "~")]
        lines = diff_values(f"{prefix}jsonencode(", old_json, new_json, ())
        return list(append_to_last_line(lines, ")"))

    if note := describe_line_endings(before, after):
        old_with_lf = before.replace("\r\n", "\n")
        new_with_lf = after.replace("\r\n", "\n")
        lines = _diff_decoded_strings(prefix, old_with_lf, new_with_lf)
        return _annotate_string_diff(lines, note, prefix=prefix, new_text=after)

    if is_multiline(before) and is_multiline(after):
        return _nest_lines(prefix, "<<-EOT", [*_diff_multiline_strings(before, after)], "EOT")

    old_text, new_text = _elide_common_ends(before, after)
    return [Line(f"{prefix}{format_scalar(old_text)} -> {format_scalar(new_text)}", "~")]


def _elide_common_ends(before: str, after: str) -> tuple[str, str]:
    """Shorten two long one-line strings to the part that differs and its surroundings."""
    min_length = min(len(before), len(after))
    if min_length < _LONG_TEXT_LENGTH:
        return before, after

    prefix_length, suffix_length = measure_common_ends(before, after)
    leading = max(prefix_length - _CONTEXT_CHARS, 0)
    trailing = max(suffix_length - _CONTEXT_CHARS, 0)
    return _trim_text(before, leading, trailing), _trim_text(after, leading, trailing)


def _trim_text(text: str, leading: int, trailing: int) -> str:
    """Replace the given numbers of leading and trailing characters with an ellipsis."""
    prefix = "…" if leading else ""
    suffix = "…" if trailing else ""
    return prefix + text[leading : len(text) - trailing] + suffix


def _diff_multiline_strings(before: str, after: str) -> Iterator[Line]:
    """Yield the diff of two multiline strings. Hide unchanged lines that aren't near a change."""
    old = before.removesuffix("\n").split("\n")
    new = after.removesuffix("\n").split("\n")

    # A group is one hunk. A block's `current` are indexes in `old`, and its `proposed` in `new`.
    previous_end = 0
    for group in group_blocks(compare_lines(old, new), _CONTEXT_LINES):
        yield from format_hidden_count(group[0].current.start - previous_end, "unchanged line")
        for block in group:
            sign = "" if block.equal else "-"
            yield from (Line(escape_text(old[i]), sign) for i in block.current)
            yield from (Line(escape_text(new[j]), "+") for j in block.proposed if not block.equal)
        previous_end = group[-1].current.stop
    yield from format_hidden_count(len(old) - previous_end, "unchanged line")

    ends_with_newline = after.endswith("\n")
    if before.endswith("\n") != ends_with_newline:
        yield make_comment_line(
            "gets a newline at the end" if ends_with_newline else "loses its newline at the end"
        )


def _nest_lines(prefix: str, opening: str, inner: list[Line], closing: str) -> list[Line]:
    """Indent `inner` between an opening and a closing line. Return [] if it's empty."""
    if not inner:
        return []
    indented = (line.indent() for line in inner)
    return [Line(f"{prefix}{opening}", "~"), *indented, Line(closing, "")]


def _diff_objects(
    before: dict[str, Any],
    after: dict[str, Any],
    replace_paths: tuple[Path, ...],
    element: Element | None,
) -> list[Line]:
    """Return the diff lines of two objects.

    `element` is set if the object is in a list. The diff then starts with unchanged fields that
    identify the element, such as `name = "web"`, or else with its index. Neither is added if a
    field such as `name` changes, because that line already identifies the element.
    """
    lines: list[Line] = []
    unchanged: list[str] = []
    is_renamed = False
    for name in sorted(before.keys() | after.keys()):
        old = before.get(name, ABSENT)
        new = after.get(name, ABSENT)
        changes = _diff_entry(old, new, name, replace_paths)
        if changes:
            lines += changes
            is_renamed |= name in NAME_FIELDS
        elif not is_unset(new):
            unchanged.append(name)
    if not lines:
        return []

    key_fields: dict[Path, Any] = {}
    header: list[Line] = []
    if element and not is_renamed:
        key_fields = element.find_key_fields(unchanged)
        if key_fields:
            header = [Line(format_field(path, value), "") for path, value in key_fields.items()]
        elif not element.is_only_element:
            header = [make_comment_line(f"element [{element.position}]")]

    omitted_count = len([name for name in unchanged if (name,) not in key_fields])
    return [*header, *lines, *format_hidden_count(omitted_count, "unchanged attribute")]


def _diff_entry(
    before: Any,
    after: Any,
    key_or_index: str | int | None,
    replace_paths: tuple[Path, ...],
    *,
    element: Element | None = None,
) -> list[Line]:
    """Return the diff lines of a map entry or list element, noting a forced replacement.

    `replace_paths` are relative to the map or list that contains the entry.
    """
    prefix = f"{format_key(key_or_index)} = " if isinstance(key_or_index, str) else ""
    nested_replace_paths = tuple(path[1:] for path in replace_paths if path[:1] == (key_or_index,))
    lines = diff_values(prefix, before, after, nested_replace_paths, element=element)
    if not lines:
        return []
    if not prefix:  # a list element
        lines = list(append_to_last_line(lines, ","))

    notes = []
    if (key_or_index,) in replace_paths:
        notes.append(REPLACEMENT_NOTE)
    if isinstance(before, str) and isinstance(after, str) and is_reformatted(before, after):
        notes.append(FORMATTING_NOTE)
    lines[0] = add_notes(lines[0], notes)
    return lines


def _diff_lists(before: list[Any], after: list[Any], replace_paths: tuple[Path, ...]) -> list[Line]:
    """Return the diff lines of two lists, with a note on each element that moves."""
    pairs = align(before, after)
    siblings = Siblings(after)
    moves = find_moved_elements(pairs)  # maps new indexes to old ones
    noted_moves = dict(islice(moves.items(), _MAX_MOVES))

    diffs = []
    for old_index, new_index in pairs:
        old = ABSENT if old_index is None else before[old_index]
        if new_index is None:
            diffs.append(_diff_entry(old, ABSENT, old_index, replace_paths))
            continue

        element = Element(siblings, new_index)
        diff = _diff_entry(old, after[new_index], new_index, replace_paths, element=element)
        if new_index in noted_moves:
            diff = _annotate_move(diff, element, noted_moves[new_index])
        diffs.append(diff)
    if not (any(diffs) or moves):
        return []

    lines = _join_element_diffs(pairs, diffs, siblings)
    if len(moves) > _MAX_MOVES:
        note = pluralize(len(moves) - _MAX_MOVES, "more element moves", "more elements move")
        lines.append(make_comment_line(note))
    return lines


def _annotate_move(diff: list[Line], element: Element, old_index: int) -> list[Line]:
    """Note the move on the first line. If the element only moves, summarize it on one line."""
    first, *others = diff or [Line(f"{element.siblings.describe(element.position)},", "~")]
    return [add_notes(first, [f"moved from [{old_index}] to [{element.position}]"]), *others]


def _join_element_diffs(
    pairs: Sequence[tuple[int | None, int | None]], diffs: list[list[Line]], siblings: Siblings
) -> list[Line]:
    """Concatenate the diffs of a list's elements, with a count for each run of unchanged ones.

    The neighbors of an added or removed element stay visible, to show its position in the list.

    Args:
        pairs: The old and new index of each element, None on the side where it is absent.
        diffs: The diff lines for each of `pairs`.
        siblings: The elements of the new list.
    """
    added_or_removed = {position for position, pair in enumerate(pairs) if None in pair}
    lines: list[Line] = []
    unchanged_count = 0
    for position, (_, new_index) in enumerate(pairs):
        shown = diffs[position]
        is_context = position - 1 in added_or_removed or position + 1 in added_or_removed
        if not shown and new_index is not None and is_context:
            shown = [Line(f"{siblings.describe(new_index)},", "")]

        if shown:
            lines += [*format_hidden_count(unchanged_count, "unchanged element"), *shown]
            unchanged_count = 0
        else:
            unchanged_count += 1
    lines += format_hidden_count(unchanged_count, "unchanged element")
    return lines


def is_reformatted(before: Any, after: Any) -> bool:
    """Return whether only the formatting of embedded JSON differs, at any depth."""
    if isinstance(before, str) != isinstance(after, str) or are_equal(before, after):
        return False
    return is_same_value(_expand_json_strings(before), _expand_json_strings(after))


def _expand_json_strings(value: Any) -> Any:
    """Return the value with each JSON string in it parsed, at any depth.

    A parsed string is wrapped as `{"": parsed}`, so that the string `"[1]"` and the list `[1]`
    remain different.
    """
    match value:
        case str() if value is not UNKNOWN:
            parsed = parse_json_container(value)
            return value if parsed is None else {"": _expand_json_strings(parsed)}
        case dict():
            return {key: _expand_json_strings(item) for key, item in value.items()}
        case list():
            return [_expand_json_strings(item) for item in value]
        case _:
            return value


def is_unset(value: Any) -> bool:
    return value is None or value is ABSENT


def are_equal(before: Any, after: Any) -> bool:
    """Return whether two values are equal. `ABSENT` and `UNKNOWN` only equal themselves."""
    if before is ABSENT or after is ABSENT or before is UNKNOWN or after is UNKNOWN:
        return before is after
    return is_same_value(before, after)


def make_comment_line(text: str) -> Line:
    return Line(f"# {text}", "")


def format_hidden_count(number: int, noun: str) -> Iterator[Line]:
    """Yield a comment such as `# (3 unchanged lines hidden)`, unless `number` is 0."""
    if number:
        yield make_comment_line(f"({pluralize(number, noun)} hidden)")


def format_unchanged_attribute(name: str, value: Any) -> Line:
    return Line(f"{format_key(name)} = {format_scalar_or_size(value)}", "")
