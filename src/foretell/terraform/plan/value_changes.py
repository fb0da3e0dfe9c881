"""Compare two values, and format the differences as diff lines."""

from collections.abc import Iterator
from itertools import islice
from typing import Any, Final

from foretell.report.diffs.lines import find_changed_ranges
from foretell.secrets.masking import MASKED_VALUE_PATTERN
from foretell.terraform.plan.elements import Element, Siblings, format_field
from foretell.terraform.plan.values import (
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
from foretell.text.encoded_text import describe_encoding
from foretell.text.exact_json import is_same_value, parse_json_container
from foretell.text.line_endings import describe_line_endings
from foretell.text.wording import pluralize

Path = tuple[Any, ...]

REPLACEMENT_NOTE: Final = "forces replacement"
FORMATTING_NOTE: Final = "formatting only"

_MAX_MOVES: Final = 20
_CONTEXT_LINES: Final = 2
_LONG_TEXT_LENGTH: Final = 200
_CONTEXT_CHARS: Final = 30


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


def diff_values(
    prefix: str,
    before: Any,
    after: Any,
    replace_paths: tuple[Path, ...],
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
            return _nest_lines(
                prefix, "{", _diff_objects(before, after, replace_paths, element), "}"
            )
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
    old_decoded, new_decoded = decode(before), decode(after)
    old_text = old_decoded.text if old_decoded else before
    new_text = new_decoded.text if new_decoded else after
    old_encoding = _describe_encoding_or_data_url(before) if old_decoded else "plain text"
    new_encoding = _describe_encoding_or_data_url(after) if new_decoded else "plain text"
    is_masked = any(map(MASKED_VALUE_PATTERN.fullmatch, (before, after)))
    if old_encoding != new_encoding and not is_masked:
        note = f"encoding changes from {old_encoding} to {new_encoding}"
    elif old_decoded and new_decoded and old_text != new_text:
        note = old_decoded.note
    else:
        return _diff_decoded_strings(prefix, before, after)
    lines = _diff_decoded_strings(prefix, old_text, new_text)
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
    old_json, new_json = parse_json_container(before), parse_json_container(after)
    if type(old_json) is not type(new_json):
        return [*format_lines(before, prefix, "-"), *format_lines(after, prefix, "+")]
    if old_json is not None:
        if is_reformatted(before, after):
            return [Line(f"{prefix}jsonencode(…)", "~")]
        lines = diff_values(f"{prefix}jsonencode(", old_json, new_json, ())
        return list(append_to_last_line(lines, ")"))
    if note := describe_line_endings(before, after):
        lines = _diff_decoded_strings(
            prefix, before.replace("\r\n", "\n"), after.replace("\r\n", "\n")
        )
        first, *others = lines or [Line(f"{prefix}{format_scalar_or_size(after)}", "~")]
        return [add_notes(first, [note]), *others]
    if is_multiline(before) and is_multiline(after):
        return _nest_lines(prefix, "<<-EOT", [*_diff_multiline_strings(before, after)], "EOT")
    old_text, new_text = _elide_common_ends(before, after)
    return [Line(f"{prefix}{format_scalar(old_text)} -> {format_scalar(new_text)}", "~")]


def _elide_common_ends(before: str, after: str) -> tuple[str, str]:
    """Shorten two long one-line strings to the part that differs and its surroundings."""
    min_length = min(len(before), len(after))
    if min_length < _LONG_TEXT_LENGTH:
        return before, after
    changed, _ = find_changed_ranges(before, after)
    head, tail = changed.start, len(before) - changed.stop
    leading, trailing = max(head - _CONTEXT_CHARS, 0), max(tail - _CONTEXT_CHARS, 0)
    return _trim_text(before, leading, trailing), _trim_text(after, leading, trailing)


def _trim_text(text: str, leading: int, trailing: int) -> str:
    """Replace the given numbers of leading and trailing characters with an ellipsis."""
    prefix, suffix = "…" if leading else "", "…" if trailing else ""
    return prefix + text[leading : len(text) - trailing] + suffix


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
        old, new = before.get(name, ABSENT), after.get(name, ABSENT)
        changes = _diff_entry(f"{format_key(name)} = ", old, new, name, replace_paths)
        if changes:
            lines += changes
            is_renamed |= name in NAME_FIELDS
        elif not is_unset(new):
            unchanged.append(name)
    if not lines:
        return []
    key_fields = element.find_key_fields(unchanged) if element and not is_renamed else {}
    header = [Line(format_field(path, value), "") for path, value in key_fields.items()]
    if element and not (key_fields or is_renamed or element.is_only_element):
        header = [make_comment_line(f"element [{element.position}]")]
    omitted_count = len([name for name in unchanged if (name,) not in key_fields])
    return [*header, *lines, *format_hidden_count(omitted_count, "unchanged attribute")]


def _diff_entry(
    prefix: str,
    before: Any,
    after: Any,
    key_or_index: Any,
    replace_paths: tuple[Path, ...],
    element: Element | None = None,
) -> list[Line]:
    """Return the diff lines of a map entry or list element, noting a forced replacement."""
    nested_replace_paths = tuple(path[1:] for path in replace_paths if path[:1] == (key_or_index,))
    lines = diff_values(prefix, before, after, nested_replace_paths, element)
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
    """Compare the elements of a list.

    Unchanged elements are collapsed to a comment such as `# (3 unchanged elements hidden)`. The
    neighbors of an added or removed element stay visible, to show its position in the list.
    """
    pairs = align(before, after)
    siblings = Siblings(after)
    moves = find_moved_elements(pairs)
    listed_moves = dict(islice(moves.items(), _MAX_MOVES))
    diffs = [
        _diff_element(before, after, pair, replace_paths, siblings, listed_moves) for pair in pairs
    ]
    if not (any(diffs) or moves):
        return []
    added_or_removed = {position for position, pair in enumerate(pairs) if None in pair}
    lines: list[Line] = []
    unchanged_count = 0
    for position, ((_, new_index), changes) in enumerate(zip(pairs, diffs, strict=True)):
        is_context = position - 1 in added_or_removed or position + 1 in added_or_removed
        if not changes and new_index is not None and is_context:
            changes = [Line(f"{siblings.describe(new_index)},", "")]
        if changes:
            lines += [*format_hidden_count(unchanged_count, "unchanged element"), *changes]
            unchanged_count = 0
        else:
            unchanged_count += 1
    lines += format_hidden_count(unchanged_count, "unchanged element")
    if len(moves) > _MAX_MOVES:
        note = pluralize(len(moves) - _MAX_MOVES, "more element moves", "more elements move")
        lines.append(make_comment_line(note))
    return lines


def _diff_element(
    before: list[Any],
    after: list[Any],
    indexes: tuple[int | None, int | None],
    replace_paths: tuple[Path, ...],
    siblings: Siblings,
    moves: dict[int, int],
) -> list[Line]:
    """Return the diff lines of one list element, with a note if it moves.

    `indexes` is its (old, new) index, None where it's absent. `moves` maps new to old indexes.
    """
    old_index, new_index = indexes
    old = ABSENT if old_index is None else before[old_index]
    if new_index is None:
        return _diff_entry("", old, ABSENT, old_index, replace_paths)
    lines = _diff_entry(
        "", old, after[new_index], new_index, replace_paths, Element(siblings, new_index)
    )
    if new_index not in moves:
        return lines
    first, *others = lines or [Line(f"{siblings.describe(new_index)},", "~")]
    return [add_notes(first, [f"moved from [{moves[new_index]}] to [{new_index}]"]), *others]


def _diff_multiline_strings(before: str, after: str) -> Iterator[Line]:
    """Yield the diff of two multiline strings. Hide unchanged lines that aren't near a change."""
    old, new = (side.removesuffix("\n").split("\n") for side in (before, after))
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
