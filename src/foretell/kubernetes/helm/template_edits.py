"""Split the change of a Go template into edits that can each be taken back on their own.

A template is a sequence of *pieces*: its actions, and the lines of text between them. Comments and
spacing aren't pieces, so editing them yields nothing.

    The change            Is taken back by
    replaces a piece      putting the old piece into the head
    adds pieces           removing them from the head, separately for each branch
    removes pieces        removing them from the base, likewise
    wraps code in `if`    making that condition true

Actions such as `if` and `end` are never removed, because the template wouldn't parse without them.
"""

import re
from collections.abc import Iterator, Sequence
from itertools import groupby
from typing import NamedTuple

from foretell.kubernetes.helm.actions import blank_yaml_comments
from foretell.model.sides import Sides
from foretell.text.diff.matching import DiffLimits, find_equal_runs, measure_common_ends
from foretell.text.go_template import TemplateAction, find_actions

_TEXT = "text"
_OUTPUT = "output"
_DECLARATION = "declaration"
_PRINTED = (_TEXT, _OUTPUT)
_LINE = re.compile(r"[^\r\n]++")
_VARIABLE = re.compile(r'"[^"]*+"|`[^`]*+`|(\$\w++)')  # but not in a string
_COMMENTED_CODE = re.compile(r"(?m)^ *+#(?>[^{}\n]|\{\{ *+[.$][.\w]*+(?: \| quote)? *+\}\})*+$")
"""Matches `# port: {{ .Values.port }}`. Other actions may print further lines."""
_SPACES_AFTER_KEY = re.compile(r": ++")


class _Piece(NamedTuple):
    kind: str  # one of the constants above, or a keyword such as `if`
    code: str  # normalized
    start: int
    end: int


def list_template_edits(old: bytes, new: bytes) -> Iterator[Sides[bytes]]:
    r"""Yield for each edit the template of one revision, without that edit.

    >>> old, new = b"a: 1 # one", b"a: 1\n{{ if .b }}b: 2{{ end }}"
    >>> [edit.head for edit in list_template_edits(old, new)]
    [b'a: 1 # one', b'a: 1\n{{ if .b }}{{ end }}']
    """
    old_pieces = list(_split_pieces(old))
    new_pieces = list(_split_pieces(new))
    if _normalize(old_pieces) == _normalize(new_pieces):
        return

    if not new_pieces:
        # The optional fields of a deleted object don't matter, but a switched-off object does.
        for piece in old_pieces:
            if piece.code.startswith("kind:"):
                yield Sides(base=_splice(old, [piece], b""), head=None)
        yield Sides(base=new, head=None)
        return

    yield Sides(base=None, head=old)  # covers the rest, such as a moved `end`
    for removed, added in _list_hunks(old_pieces, new_pieces):
        if removed and added:
            yield Sides(None, _splice(new, added, old[removed[0].start : removed[-1].end]))
        elif added:
            yield from (Sides(base=None, head=text) for text in _remove_each_branch(new, added))
        else:
            yield from (Sides(base=text, head=None) for text in _remove_each_branch(old, removed))


def _split_pieces(template: bytes) -> Iterator[_Piece]:
    text = blank_yaml_comments(template).decode("latin-1")  # keeps the offsets
    text = _COMMENTED_CODE.sub(_blank_if_code, text)
    position = 0
    for action in find_actions(text):
        yield from _split_lines(text, position, action.start)
        if not action.body.lstrip().startswith("/*"):
            yield _make_piece(action, text[position : action.start])
        position = action.end
    yield from _split_lines(text, position, len(text))


def _blank_if_code(comment: re.Match[str]) -> str:
    return " " * len(comment[0]) if "{{" in comment[0] else comment[0]


def _split_lines(text: str, start: int, end: int) -> Iterator[_Piece]:
    for line in _LINE.finditer(text, start, end):
        if code := _SPACES_AFTER_KEY.sub(": ", line[0].rstrip(), count=1):
            yield _Piece(_TEXT, code, *line.span())


def _make_piece(action: TemplateAction, text_before: str) -> _Piece:
    tokens = action.tokens
    if action.keyword and action.keyword != "template":
        kind = action.keyword
    else:
        kind = _DECLARATION if ":=" in tokens else _OUTPUT

    # Inside a line, a space is output: `rm a/ {{ .b }}` isn't `rm a/{{ .b }}` or `rm a/ {{- .b }}`.
    _, line_break, line = text_before.rpartition("\n")
    follows_action = kind == _OUTPUT and not line_break
    if (line.strip() or follows_action) and line.endswith(" ") and not action.left_trim:
        tokens.insert(0, " ")
    return _Piece(kind, "{{" + " ".join(tokens), action.start, action.end)


def _normalize(pieces: Sequence[_Piece]) -> list[tuple[int, str]]:
    """Return the code, regardless of indent width, variable names and a leading `---`."""
    indents = [len(piece.code) - len(piece.code.lstrip()) for piece in pieces]
    levels = {indent: level for level, indent in enumerate(sorted(set(indents)))}
    first_printed = next((piece for piece in pieces if piece.kind in _PRINTED), None)
    variables: dict[str, str] = {}

    def number_variable(match: re.Match[str]) -> str:
        return variables.setdefault(match[1], f"${len(variables)}") if match[1] else match[0]

    lines = []
    for indent, piece in zip(indents, pieces, strict=True):
        code = piece.code.lstrip()
        if piece.kind != _TEXT:
            code = _VARIABLE.sub(number_variable, code)
        if not (piece is first_printed and code == "---"):
            lines.append((levels[indent], code))
    return lines


_Hunk = tuple[Sequence[_Piece], Sequence[_Piece]]
"""The removed and the added pieces."""


def _list_hunks(old: Sequence[_Piece], new: Sequence[_Piece]) -> Iterator[_Hunk]:
    old_code = [piece.code for piece in old]
    new_code = [piece.code for piece in new]
    runs, _ = find_equal_runs(old_code, new_code, DiffLimits())

    old_start = new_start = 0
    for run in runs:
        yield from _pair_by_kind(old[old_start : run.old_start], new[new_start : run.new_start])
        old_start = run.old_start + run.length
        new_start = run.new_start + run.length


def _pair_by_kind(old: Sequence[_Piece], new: Sequence[_Piece]) -> Iterator[_Hunk]:
    """Pair the pieces at both ends that have the same kinds, and yield the others together."""
    prefix, suffix = measure_common_ends(
        [piece.kind for piece in old], [piece.kind for piece in new]
    )
    old_end = len(old) - suffix
    new_end = len(new) - suffix
    yield from _split_at_actions(old[:prefix], new[:prefix])

    removed = old[prefix:old_end]
    added = new[prefix:new_end]
    if not (removed and added) or any(piece.kind not in _PRINTED for piece in (*removed, *added)):
        yield removed, ()
        yield (), added
    else:
        yield removed, added

    yield from _split_at_actions(old[old_end:], new[new_end:])


def _split_at_actions(old: Sequence[_Piece], new: Sequence[_Piece]) -> Iterator[_Hunk]:
    """Yield each action on its own. Adjacent lines of text are always printed together."""
    start = 0
    for end in range(1, len(new) + 1):
        if end == len(new) or not new[end - 1].kind == new[end].kind == _TEXT:
            yield old[start:end], new[start:end]
            start = end


def _remove_each_branch(template: bytes, pieces: Sequence[_Piece]) -> Iterator[bytes]:
    for is_printed, group in groupby(pieces, lambda piece: piece.kind in _PRINTED):
        if is_printed:
            yield _splice(template, list(group), b"")

    if pieces and pieces[-1].kind == "if":
        action = template[pieces[-1].start : pieces[-1].end]
        yield _splice(template, pieces[-1:], _make_true(action))


def _make_true(condition: bytes) -> bytes:
    (action,) = find_actions(condition.decode("latin-1"))
    return ("{{" + action.left_trim + "if true" + action.right_trim + "}}").encode()


def _splice(template: bytes, pieces: Sequence[_Piece], replacement: bytes) -> bytes:
    return template[: pieces[0].start] + replacement + template[pieces[-1].end :]
