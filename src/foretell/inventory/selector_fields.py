"""Find the fields of its variables that a CEL selector uses.

`selectors.py` passes only these fields to the CEL engine, and caches results by their values. So a
mask may select too much, but never too little: a dropped field would look like a missing key, and
change the result. Where a chain of keys can't be read from the text, the whole value is selected:

>>> def select(text, resource):
...     masks = find_used_fields(tokenize(text), frozenset({"resource"}))
...     return masks["resource"].select(resource)
>>> resource = {"name": "a", "metadata": {"region": "eu", "tier": "1"}}
>>> select('resource.metadata.region == "resource.name"', resource)
{'metadata': {'region': 'eu'}}
>>> select('resource.metadata["reg" + "ion"] == "eu"', resource)
{'metadata': {'region': 'eu', 'tier': '1'}}

The CEL engine doesn't give access to the syntax tree, so this module splits the text into tokens
itself, following the section "Syntax" of the CEL specification.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

from foretell.errors import InvalidRequest

# Macros are CEL's loops, as in `zones.all(zone, zone != "a")`.
_MACROS: Final = frozenset(("all", "exists", "exists_one", "existsOne", "filter", "map"))
# A string is in single, double or triple quotes, with the prefix `b` for bytes. A raw string has
# the prefix `r`, and no escapes.
_TOKEN: Final = re.compile(
    r"""
      (?P<skip> \s+ | //[^\n]* )
    | (?P<raw> (?:[rR][bB]?|[bB][rR]) (?: \"{3}.*?\"{3} | '{3}.*?'{3} | "[^"\n]*" | '[^'\n]*' ) )
    | (?P<string> [bB]? (?: \"{3}(?:\\.|[^\\])*?\"{3} | '{3}(?:\\.|[^\\])*?'{3}
                          | "(?:\\.|[^"\\\n])*" | '(?:\\.|[^'\\\n])*' ) )
    | (?P<number> \d[\w.]* | \.\d\w* )
    | (?P<name> [A-Za-z_]\w* )
    | (?P<operator> == | != | <= | >= | && | \|\| | [^\w\s"'] )
    """,
    re.VERBOSE | re.DOTALL,
)


@dataclass(frozen=True, slots=True)
class SelectorToken:
    """A token of a selector.

    Attributes:
        kind: The name of the group in `_TOKEN` that matched, such as `name` or `string`.
        offset: The index of its first character.
    """

    kind: str
    text: str
    offset: int


@dataclass(slots=True)
class FieldMask:
    """The fields of a value that a selector uses, as a tree.

    For `resource.metadata.region`, the mask of `resource` has the child `metadata`, which has the
    child `region`. That last mask has `selects_all` set: the selector uses its whole value.
    """

    selects_all: bool = False
    children: dict[str, "FieldMask"] = field(default_factory=dict)

    def select(self, value: Any) -> Any:
        """Return `value` with only the keys that the selector uses."""
        if self.selects_all or not isinstance(value, Mapping):
            return _convert_to_builtins(value)
        return {key: mask.select(value[key]) for key, mask in self.children.items() if key in value}


def _convert_to_builtins(value: Any) -> Any:
    """Return `value` as dicts and lists, which the CEL engine needs."""
    if isinstance(value, Mapping):
        return {key: _convert_to_builtins(item) for key, item in value.items()}
    if isinstance(value, list | tuple):
        return [_convert_to_builtins(item) for item in value]
    return value


def _format_position(text: str, offset: int) -> str:
    """Format an offset into the text as `line 2, column 5`."""
    line = text.count("\n", 0, offset) + 1
    column = offset - text.rfind("\n", 0, offset)
    return f"line {line}, column {column}"


def tokenize(text: str) -> list[SelectorToken]:
    r"""Return the tokens of a selector. Raises InvalidRequest for an unterminated string.

    >>> [token.text for token in tokenize(r"a.b == 'c\'d' // e")]
    ['a', '.', 'b', '==', "'c\\'d'"]
    >>> [token.kind for token in tokenize(r"r'\' + resource")]
    ['raw', 'operator', 'name']
    """
    tokens = []
    offset = 0
    while offset < len(text):
        match = _TOKEN.match(text, offset)
        if match is None:
            raise InvalidRequest(f"{_format_position(text, offset)}: the closing quote is missing")
        if match.lastgroup not in (None, "skip"):
            tokens.append(SelectorToken(str(match.lastgroup), match.group(), offset))
        offset = match.end()
    return tokens


def is_call(tokens: Sequence[SelectorToken], index: int) -> bool:
    """Return whether the token at `index` is the name of a called function."""
    following = tokens[index + 1].text if index + 1 < len(tokens) else ""
    return tokens[index].kind == "name" and following == "("


def _follows_dot(tokens: Sequence[SelectorToken], index: int) -> bool:
    return index > 0 and tokens[index - 1].text == "."


def _is_macro(tokens: Sequence[SelectorToken], index: int) -> bool:
    """Return whether the token at `index` calls a CEL macro, as in `list.exists(...)`."""
    return _follows_dot(tokens, index) and tokens[index].text in _MACROS and is_call(tokens, index)


def find_loop_variables(tokens: Sequence[SelectorToken]) -> frozenset[str]:
    """Return the loop variables of macros, such as `x` in `items.all(x, x > 1)`."""
    macros = (index for index in range(len(tokens) - 2) if _is_macro(tokens, index))
    return frozenset(tokens[index + 2].text for index in macros)  # skip the name and `(`


def find_used_fields(
    tokens: Sequence[SelectorToken], names: frozenset[str]
) -> dict[str, FieldMask]:
    """Return a mask of the used fields for each of `names` that appears in the selector."""
    field_masks: dict[str, FieldMask] = {}
    for index, token in enumerate(tokens):
        if token.kind == "name" and token.text in names and not _follows_dot(tokens, index):
            mask = field_masks.setdefault(token.text, FieldMask())
            for key in _read_accessed_keys(tokens, index + 1):
                mask = mask.children.setdefault(key, FieldMask())
            mask.selects_all = True
    return field_masks


def _read_accessed_keys(tokens: Sequence[SelectorToken], index: int) -> Iterator[str]:
    """Yield the chain of keys that starts at token `index`.

    For `.config["zones"].size()`, yield `config` and `zones`. The chain ends at a method call or a
    computed key.
    """
    while True:
        match [token.text for token in tokens[index : index + 3]]:
            case [".", _, "("]:
                return
            case [".", name, *_] if tokens[index + 1].kind == "name":
                yield name
                index += 2
            case ["[", key, "]"] if tokens[index + 1].kind == "string" and _is_plain_string(key):
                yield key[1:-1]
                index += 3
            case _:
                return


def _is_plain_string(literal: str) -> bool:
    """Return whether a CEL string literal has no prefix, escapes or triple quotes."""
    quote = literal[0]
    return quote in "\"'" and "\\" not in literal and literal[1:2] != quote
