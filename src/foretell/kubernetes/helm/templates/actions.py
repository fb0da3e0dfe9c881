"""Search and edit the `{{ … }}` actions of a Go template, without fully parsing it.

Templates are decoded as Latin-1 for the lexer, which preserves every byte and offset.
Source: Go's text/template, "Actions" and "Pipelines".
"""

import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from operator import itemgetter

from foretell.text.go_template import COMMENT, TOKEN, compile_action, find_actions

ACTION = re.compile(compile_action().pattern.encode())
"""Matches an action without its closing `}}`. Skips over braces in strings and comments."""
_TOKEN = re.compile(TOKEN.pattern.encode() + rb"|\Z")
_GO_COMMENT = re.compile(rb"\{\{(?:-\s)?%b(?:(?:\s-)?\}\})?" % COMMENT.encode())
MAP_FUNCTIONS = (b"keys", b"values")
"""These list a map in a random order."""
FEW_RESULTS_CALL = re.compile(rb"\b(?:randInt|shuffle|rand[A-Z]\w*\s+[1-4])\b")
"""Matches a random call whose results are often equal by chance, such as `randNumeric 2`."""
CLOCK_FUNCTIONS = rb"now|ago|(?<![.$])(?:date|htmlDate)(?:InZone|_in_zone)?"
"""A pattern for the functions that may read the clock.

`date` and its variants use the current time if their argument isn't a time. For example, old charts
pass `.Release.Time`, which Helm 3 removed.
"""
_Edit = tuple[int, int, bytes]
"""The start and the end of a part of a template, and its replacement."""


def separate_strings(template: bytes) -> bytes:
    """Return only the actions, with their strings moved behind them, to search for functions.

    A word in a string then doesn't look like a call. Strings are kept because `tpl` can run them.

    >>> separate_strings(b'a: {{ fail "set it now" }}')
    b'{{ fail }}"set it now"}}'
    """
    actions = []
    strings = []
    for action in find_actions(template.decode("latin-1")):
        words = []
        for token in action.tokens:
            if token.startswith(('"', "`")):
                strings.append(token)
            elif not token.startswith(("/*", ":=", "=", ",")):
                words.append(token)
        actions.append("{{ " + " ".join(words) + " ")
    return "}}".join((*actions, *strings, "")).encode("latin-1")


def extend_calls(
    template: bytes, commands: Mapping[bytes, bytes], *, only_if_order_matters: bool = False
) -> bytes:
    """Pipe the result of each call of a function into the commands that are given for its name.

    `only_if_order_matters` skips a call whose list goes straight to `len`, `has` or `sortAlpha`.

    >>> extend_calls(b"{{ first (keys .Values) }}", {b"keys": b"sortAlpha"})
    b'{{ first (keys .Values | sortAlpha ) }}'
    """
    edits = []
    for tokens in _list_actions(template, commands):
        words = [token[0] for token in tokens]
        for call in _find_calls(words, commands):
            if not (only_if_order_matters and _is_order_ignored(words, call)):
                end = tokens[call.stop].start()
                edits.append((end, end, b" | %b " % commands[words[call.start]]))
    return _apply_edits(template, edits)


def reject_calls_with_few_results(template: bytes) -> bytes:
    """Replace the function of each `FEW_RESULTS_CALL` with `fail`. Strings stay as they are.

    Go checks the arguments of a call only when it runs, so only a render that reaches one fails.

    >>> reject_calls_with_few_results(b"{{ print (randAlpha 1) (randAlpha 16) | shuffle }}")
    b'{{ print (fail 1) (randAlpha 16) | fail }}'
    """
    edits = [
        (*token.span(), b"fail")
        for tokens in _list_actions(template, (b"rand", b"shuffle"))
        for token in tokens
        if token[0] and FEW_RESULTS_CALL.match(template, token.start())
    ]
    return _apply_edits(template, edits)


def split_keys_calls(template: bytes) -> bytes:
    """Give each map its own call of `keys`, where the order matters. The result stays the same.

    `keys` lists its maps one after the other, so only the order within each one is random.

    >>> split_keys_calls(b"{{ keys $a $b | first }}")
    b'{{ concat (keys $a) (keys $b)| toStrings | first }}'
    """
    edits = []
    for tokens in _list_actions(template, (b"keys",)):
        words = [token[0] for token in tokens]
        for call in _find_calls(words, (b"keys",)):
            maps = list(_list_arguments(words, call))
            is_piped = words[call.start - 1] == b"|"
            if len(maps) + is_piped < 2 or _is_order_ignored(words, call):
                continue
            edits.append((*tokens[call.start].span(), b"keys | concat" if is_piped else b"concat"))
            for argument in maps:
                start, end = tokens[argument[0]].start(), tokens[argument[-1]].end()
                edits += [(start, start, b"(keys "), (end, end, b")")]
            edits.append((end, tokens[call.stop].start(), b"| toStrings "))
    return _apply_edits(template, edits)


def may_use_map_order(template: bytes) -> bool:
    """Return whether the order of a list from `keys` or `values` may affect the output.

    >>> may_use_map_order(b"{{ keys . | rest | sortAlpha }}")
    True
    """
    for tokens in _list_actions(template, MAP_FUNCTIONS):
        words = [token[0] for token in tokens]
        if not all(_is_order_ignored(words, call) for call in _find_calls(words, MAP_FUNCTIONS)):
            return True
    return False


def remove_comments(template: bytes) -> bytes:
    """Return a template without Go comments, YAML comments and empty lines, for searches."""
    lines = []
    block_indent = None  # of the key that has started a block scalar
    for line in _GO_COMMENT.sub(b"", template).split(b"\n"):
        content = line.lstrip()
        indent = len(line) - len(content)
        is_text = content and not content.startswith(b"{{")
        if block_indent is not None and is_text and indent <= block_indent:
            block_indent = None

        code = line
        if b"#" in line:
            code = _remove_yaml_comment(line, may_be_in_block_scalar=block_indent is not None)
        starts_block = code.rstrip(b"+- \r0123456789").endswith((b"|", b">"))  # also `|-` or `>2`
        if starts_block and block_indent is None:
            block_indent = indent
        lines.append(code.rstrip())
    return b"\n".join(filter(None, lines))


def _remove_yaml_comment(line: bytes, *, may_be_in_block_scalar: bool) -> bytes:
    code, _, comment = line.partition(b"#")
    if b"{{" in comment or b"}}" in comment:  # helm runs an action even in a YAML comment
        return line
    if line.startswith(b"#"):
        return b""
    if may_be_in_block_scalar:  # below `script: |`, an indented `#` is content
        return line

    follows_space = code[-1:].isspace()  # unlike in `page#anchor`
    has_open_quote = code.count(b'"') % 2 == 1 or code.count(b"'") % 2 == 1
    return code.rstrip() if follows_space and not has_open_quote else line


def _list_actions(template: bytes, names: Collection[bytes]) -> Iterator[list[re.Match[bytes]]]:
    """Yield each action's tokens and an empty one at its end, if any of `names` occurs."""
    if any(name in template for name in names):
        for action in find_actions(template.decode("latin-1")):
            start = action.start + len("{{" + action.left_trim)
            yield list(_TOKEN.finditer(template, start, start + len(action.body)))


def _find_calls(words: list[bytes], names: Collection[bytes]) -> Iterator[range]:
    """Yield the indexes of each call of these functions in one action: its name and arguments."""
    depth = 0  # of parentheses
    start_by_depth: dict[int, int] = {}
    for index, word in enumerate(words):
        if word in names:
            start_by_depth[depth] = index
        elif word == b"(":
            depth += 1
        elif word[:1] in (b"|", b")", b""):
            if depth in start_by_depth:
                yield range(start_by_depth.pop(depth), index)
            if word.startswith(b")"):
                depth -= 1


def _list_arguments(words: list[bytes], call: range) -> Iterator[range]:
    """Yield the indexes of each argument: one word, or a pipeline in parentheses."""
    depth = 0
    start = call.start + 1
    for index in call[1:]:
        depth += (words[index] == b"(") - words[index].startswith(b")")
        if depth == 0:
            yield range(start, index + 1)
            start = index + 1


def _apply_edits(template: bytes, edits: Iterable[_Edit]) -> bytes:
    """Return the edited template. Insertions at one offset keep their order."""
    parts = []
    position = 0
    for start, end, text in sorted(edits, key=itemgetter(0, 1)):
        parts += [template[position:start], text]
        position = end
    return b"".join((*parts, template[position:]))


def _is_order_ignored(words: list[bytes], call: range) -> bool:
    """Return whether a call's list only reaches a function with the same result for any order."""
    before = words[max(call.start - 3, 0) : call.start]
    after = words[call.stop : call.stop + 4]
    match before, after:
        case (_, [b"|", b"uniq", b"|", function]) | (_, [b"|", function, *_]):
            return function in (b"len", b"has", b"sortAlpha")
        case [*_, b"len" | b"sortAlpha", b"("], [b")", *_]:
            return True
        case [b"has", needle, b"("], [b")", *_]:
            return needle != b"("  # in `has ((keys $map)) $lists`, the list is the needle
        case _:
            return False
