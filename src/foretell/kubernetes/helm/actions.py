"""Read the `{{ … }}` actions of a template just enough to find and extend calls of a function.

Source: Go's text/template, "Actions" and "Pipelines".
"""

import re
from collections.abc import Iterator, Mapping

_TOKEN = re.compile(
    rb""""(?>[^"\\\n]|\\.)*+"?|`[^`]*+`?|'(?>[^'\\\n]|\\.)*+'?|/\*(?>[^*]|\*(?!/))*+(?:\*/)?"""
    rb"|[.$\w]++|[()|]|(?:\s-)?\}\}|\Z"
)
"""A string, a comment, a word, or what ends a command. Everything else needs no attention."""


def separate_strings(template: bytes) -> bytes:
    """Return a text to search for functions, in which a word of a string isn't in an action.

    Each string follows on its own, because it can be a template for `tpl`.
    """
    actions, strings = [], []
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
    """Pipe the result of each call of a function into the commands that are given for its name."""
    if not any(name in template for name in commands):
        return template
    parts, position = [], 0
    for tokens in _list_actions(template):
        for end, name in _find_calls(tokens, commands):
            parts += [template[position:end], b" | ", commands[name], b" "]
            position = end
    return b"".join((*parts, template[position:]))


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
    tokens: list[re.Match[bytes]], names: Mapping[bytes, object]
) -> Iterator[tuple[int, bytes]]:
    """Yield where each call of these functions in one action ends, with the function's name."""
    open_calls = [b""]  # the function of the current command, at each level of parentheses
    for token in tokens:
        text = token[0]
        if text in names:
            open_calls[-1] = text
        elif text == b"(":
            open_calls.append(b"")
        elif text in (b"|", b")") or token is tokens[-1]:
            if name := open_calls.pop():
                yield token.start(), name
            if text == b"|" or not open_calls:
                open_calls.append(b"")
