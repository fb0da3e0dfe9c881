"""Search and edit the `{{ … }}` actions of a Go template, without fully parsing it.

The patterns accept unterminated strings, comments and actions, and leave syntax errors to helm.
Source: Go's text/template, "Actions" and "Pipelines".
"""

import re
from collections.abc import Collection, Iterator, Mapping

_STRING = rb'"(?>[^"\\\n]|\\.)*+"?|`[^`]*+`?'
_COMMENT = rb"/\*(?>[^*]|\*(?!/))*+(?:\*/)?"
_LITERAL = b"|".join((_STRING, _COMMENT, rb"'[^'\n]*+'?"))
ACTION = re.compile(rb"\{\{(?>" + _LITERAL + rb"|[^}]|\}(?!\}))*+")
"""Matches an action without its closing `}}`. Skips over braces in strings and comments."""
_GO_COMMENT = re.compile(rb"\{\{(?:- )?/\*(?>[^*]|\*(?!/))*+(?:\*/(?: -)?\}\})?")
_TOKEN_PATTERNS = (
    _STRING,
    rb"'(?>[^'\\\n]|\\.)*+'?",  # a character
    _COMMENT,
    rb"[.$\w]++",  # a function, field, variable or number
    rb"[()|]",
    rb"(?:\s-)?\}\}|\Z",  # the end of the action
)
_TOKEN = re.compile(b"|".join(_TOKEN_PATTERNS))


def separate_strings(template: bytes) -> bytes:
    """Return only the actions, with their strings moved behind them, to search for functions.

    A word in a string then doesn't look like a call. Strings are kept because `tpl` can run them.

    >>> separate_strings(b'a: {{ fail "set it now" }}')
    b'{{ fail }}"set it now"}}'
    """
    actions = []
    strings = []
    for tokens in _list_actions(template):
        words = []
        for token in tokens[:-1]:
            if token[0].startswith((b'"', b"`")):
                strings.append(token[0])
            elif not token[0].startswith(b"/*"):
                words.append(token[0])
        actions.append(b"{{ " + b" ".join(words) + b" ")
    return b"}}".join((*actions, *strings, b""))


def extend_calls(template: bytes, commands: Mapping[bytes, bytes]) -> bytes:
    """Pipe the result of each call of a function into the commands that are given for its name.

    >>> extend_calls(b"{{ first (keys .Values) }}", {b"keys": b"sortAlpha"})
    b'{{ first (keys .Values | sortAlpha ) }}'
    """
    if not any(name in template for name in commands):
        return template

    parts = []
    position = 0
    for tokens in _list_actions(template):
        for end, name in _find_calls(tokens, commands):
            parts += [template[position:end], b" | ", commands[name], b" "]
            position = end
    return b"".join((*parts, template[position:]))


def remove_comments(template: bytes) -> bytes:
    """Return a template without Go comments, YAML comments and empty lines, for comparisons."""
    lines = []
    has_seen_block_scalar = False
    for line in _GO_COMMENT.sub(b"", template).splitlines():
        code, hash_sign, comment = line.partition(b"#")
        starts_comment = hash_sign and not code[-1:].strip()  # not in `page#anchor`
        has_action = b"{{" in comment  # helm runs it even in a YAML comment
        is_quoted = code.count(b'"') % 2 or code.count(b"'") % 2
        # Below `script: |`, a `#` is content. The block's end isn't tracked, so from there on
        # only a `#` in the first column counts as a comment.
        may_be_content = has_seen_block_scalar and code
        if starts_comment and not (has_action or is_quoted or may_be_content):
            line = code.rstrip()

        if line.rstrip(b"+- 0123456789").endswith((b"|", b">")):  # also `|-` or `>2`
            has_seen_block_scalar = True
        if line.strip():
            lines.append(line)
    return b"\n".join(lines)


def _list_actions(template: bytes) -> Iterator[list[re.Match[bytes]]]:
    """Yield the tokens of each action. The last one is its end."""
    position = 0
    while (start := template.find(b"{{", position)) >= 0:
        tokens = []
        for token in _TOKEN.finditer(template, start + 2):
            tokens.append(token)
            if token[0].lstrip().removeprefix(b"-") == b"}}":
                break
        yield tokens
        position = tokens[-1].end()


def _find_calls(
    tokens: list[re.Match[bytes]], names: Collection[bytes]
) -> Iterator[tuple[int, bytes]]:
    """Yield where each call of these functions in one action ends, with the function's name."""
    # For each level of parentheses, the function of the current command if it's one of `names`.
    open_calls: list[bytes | None] = [None]
    for token in tokens:
        text = token[0]
        if text in names:
            open_calls[-1] = text
        elif text == b"(":
            open_calls.append(None)
        elif text in (b"|", b")") or token is tokens[-1]:
            if name := open_calls.pop():
                yield token.start(), name
            # A pipe starts the next command. An unbalanced `)` must not leave the stack empty.
            if text == b"|" or not open_calls:
                open_calls.append(None)
