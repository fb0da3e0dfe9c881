r"""Format the difference between two texts as a unified diff.

The format is that of GNU diffutils ("Detailed Description of Unified Format"). Lines end with "\n"
only. As in git and `patch`, "\r" and U+2028 are ordinary characters within a line.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from itertools import takewhile

from foretell.errors import InvalidRequest
from foretell.frozen import Frozen
from foretell.text.diff.blocks import Block, group_blocks, make_blocks
from foretell.text.diff.fields import FieldChange, PathStep, read_path
from foretell.text.diff.hunks import Hunk, assign_fields
from foretell.text.diff.indentation import list_parent_paths
from foretell.text.diff.matching import DiffLimits, find_equal_runs

_NO_NEWLINE = "\n\\ No newline at end of file"
_DEFAULT_LIMITS = DiffLimits()
# A long path in a hunk's header is shortened to this many characters from its start and its end.
_HEADING_PREFIX_LENGTH = 40
_HEADING_SUFFIX_LENGTH = 80


class TextDiff(Frozen):
    """A unified diff, and its numbers of added and removed lines.

    Attributes:
        text: "" for equal texts. For texts over the size limits, a note replaces the hunks, and the
            numbers are lower bounds.
        approximate: Whether a limit prevented the exact search, so a smaller diff may exist.
    """

    text: str
    additions: int
    deletions: int
    approximate: bool


def diff_texts(
    current: str,
    proposed: str,
    *,
    names: tuple[str, str] = ("current", "proposed"),
    context: int = 3,
    fields: Sequence[FieldChange] = (),
    limits: DiffLimits = _DEFAULT_LIMITS,
) -> TextDiff:
    """Return the smallest diff that turns `current` into `proposed`.

    Args:
        names: The labels of the `---` and `+++` lines.
        context: The number of equal lines around each change.
        fields: The field changes between the two texts. They add a path to the header of each hunk,
            as in `@@ -12,7 +12,7 @@ spec.template.spec`. Without context, that path continues
            inside a string with several lines.

    Raises:
        InvalidRequest: `context` is negative.
    """
    if context < 0:
        raise InvalidRequest(f"the number of context lines must be 0 or more, not {context}")
    if current == proposed:
        return TextDiff("", additions=0, deletions=0, approximate=False)

    old_name, new_name = (name.replace("\n", "\\n") for name in names)
    header = f"--- {old_name}\n+++ {new_name}\n"
    old = split_lines(current)
    new = split_lines(proposed)
    if note := _explain_too_large(current, proposed, limits):
        return _estimate_diff(header + note, old, new)

    runs, is_approximate = find_equal_runs(old, new, limits)
    hunks = [_format_hunk(blocks, old, new) for blocks in group_blocks(make_blocks(runs), context)]
    headed: Iterable[Hunk] = map(add_heading, assign_fields(hunks, fields))
    if context == 0:
        headed = _add_full_paths(headed, old, new)
    text = header + "".join(hunk.text for hunk in headed)

    equal_count = sum(run.length for run in runs)
    return TextDiff(
        text,
        additions=len(new) - equal_count,
        deletions=len(old) - equal_count,
        approximate=is_approximate,
    )


def split_lines(text: str) -> list[str]:
    r"""Return the lines without their "\n".

    If the text doesn't end with "\n", the marker `No newline at end of file` is appended to its
    last line, so that adding or removing the final "\n" shows as a change.
    """
    lines = text.split("\n")
    if last := lines.pop():
        lines.append(last + _NO_NEWLINE)
    return lines


def add_heading(hunk: Hunk) -> Hunk:
    """Append to the `@@` line the path of the map, list or string around all its changes."""
    parents = (field.steps if field.text_line else field.steps[:-1] for field in hunk.fields)
    return _set_heading(hunk, _find_common_path(parents))


def _add_full_paths(
    hunks: Iterable[Hunk], old: Sequence[str], new: Sequence[str]
) -> Iterator[Hunk]:
    """Locate the hunks inside a text, such as a file in a ConfigMap, by their indentation."""
    old_paths, new_paths = list(list_parent_paths(old)), list(list_parent_paths(new))
    for hunk in hunks:
        signs = Counter(row[0] for row in hunk.list_changed_lines())
        paths = old_paths[hunk.old - 1 : hunk.old - 1 + signs["-"]]
        paths += new_paths[hunk.new - 1 : hunk.new - 1 + signs["+"]]
        path = _find_common_path(read_path(path) for path in paths if path is not None)
        is_in_text = all(field.text_line for field in hunk.fields)
        yield _set_heading(hunk, path) if is_in_text and len(path) > len(hunk.heading) else hunk


def _find_common_path(paths: Iterable[Sequence[PathStep]]) -> str:
    levels = zip(*paths, strict=False)
    shared_levels = takewhile(lambda steps: len(set(steps)) == 1, levels)
    return "".join(steps[0].notation for steps in shared_levels)


def _set_heading(hunk: Hunk, path: str) -> Hunk:
    if len(path) > _HEADING_PREFIX_LENGTH + _HEADING_SUFFIX_LENGTH:
        path = f"{path[:_HEADING_PREFIX_LENGTH]}…{path[-_HEADING_SUFFIX_LENGTH:]}"
    if not path:
        return hunk
    header, _, rows = hunk.text.partition("\n")
    header = header.removesuffix(f" {hunk.heading}")
    return hunk._replace(text=f"{header} {path}\n{rows}", heading=path)


def format_hunk_header(old: range, new: range) -> str:
    """Return the `@@` line for these zero-based lines."""
    return f"@@ -{_format_range(old)} +{_format_range(new)} @@"


def _format_hunk(blocks: Sequence[Block], old: Sequence[str], new: Sequence[str]) -> Hunk:
    first = blocks[0]
    last = blocks[-1]
    old_range = range(first.current.start, last.current.stop)
    new_range = range(first.proposed.start, last.proposed.stop)
    lines = [f"{format_hunk_header(old_range, new_range)}\n"]
    for block in blocks:
        if block.equal:
            lines += [f" {old[i]}\n" for i in block.current]
        else:
            lines += [f"-{old[i]}\n" for i in block.current]
            lines += [f"+{new[j]}\n" for j in block.proposed]
    return Hunk("".join(lines), old=first.current.start + 1, new=first.proposed.start + 1)


def _format_range(lines: range) -> str:
    """Format a zero-based line range for a hunk header: `START,COUNT`, counted from 1."""
    start = lines.start
    match len(lines):
        case 0:  # an empty range is written with the number of the line before it
            return f"{start},0"
        case 1:
            return f"{start + 1}"
        case count:
            return f"{start + 1},{count}"


def _explain_too_large(current: str, proposed: str, limits: DiffLimits) -> str | None:
    """Return a notice if the texts exceed the limits for a diff."""
    size = sum(len(text.encode("utf-8", "surrogatepass")) for text in (current, proposed))
    line_count = current.count("\n") + proposed.count("\n")
    if size <= limits.max_bytes and line_count <= limits.max_lines:
        return None
    return (
        f"The texts differ and are too large to compare line by line: {size} bytes and {line_count}"
        f" lines together, the limits are {limits.max_bytes} bytes and {limits.max_lines} lines.\n"
    )


def _estimate_diff(text: str, old: Sequence[str], new: Sequence[str]) -> TextDiff:
    """Return `text` as the diff, with lower bounds for the added and removed lines."""
    old_counts = Counter(old)
    new_counts = Counter(new)
    additions = (new_counts - old_counts).total()
    deletions = (old_counts - new_counts).total()
    if additions == deletions == 0:  # the same lines in another order
        additions = deletions = 1
    return TextDiff(text, additions, deletions, approximate=True)
