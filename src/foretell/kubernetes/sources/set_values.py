"""Apply assignments in the syntax of `helm --set`, where a backslash escapes any character.

Mirrors pkg/strvals/parser.go (Helm 3.19.0).
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from foretell.errors import AgentRejected, NotRenderable
from foretell.kubernetes.helm.integers import INT64, MAX_KEY_DEPTH
from foretell.kubernetes.sources.specs import PLACEHOLDER_PREFIX
from foretell.text.nested import FieldPath, find_scalars

_MAX_SKIPPED_ITEMS = 100
"""Helm allows more, but then a short text could fill the memory with nulls."""

# The tokens of `ports[0].name=web,hosts={a,b}`. A backslash escapes the next character.
_KEY = re.compile(r"(?>\\.|[^\\=\[,.])*+", re.DOTALL)
_INDEX = re.compile(r"\[([0-9]{1,9})\]")
_SCALAR = re.compile(r"(?>\\.?|[^\\,])*+", re.DOTALL)
_LIST_ITEM = re.compile(r"((?>\\.|[^\\,}])*+)([,}])", re.DOTALL)
_ESCAPE = re.compile(r"\\(.?)", re.DOTALL)
_INTEGER = re.compile(r"0|[-+][0-9]{1,100}|[1-9][0-9]{0,18}")
_KEYWORDS = {"true": True, "false": False, "null": None}


def set_values(
    values: dict[str, Any], assignments: str, source: str, *, force_string: bool = False
) -> list[FieldPath]:
    """Edit `values` in place, as `helm --set` does, or `--set-string` with `force_string`.

    Returns the paths that it has set to an integer: see `helm/integers.py`.

    Raises AgentRejected. Its message names `source`, and never quotes the possibly secret text.

    >>> values = {}
    >>> set_values(values, "ports[0].port=80,hosts={a,b}", "parameters")
    [('ports', 0, 'port')]
    >>> values
    {'ports': [{'port': 80}], 'hosts': ['a', 'b']}
    """
    integers: list[FieldPath] = []
    try:
        for path, text in _parse_assignments(assignments):
            convert = str if force_string else _convert
            value = convert(text) if isinstance(text, str) else list(map(convert, text))
            _set_value(values, path, value)
            scalars = find_scalars(value, tuple(path))
            integers += (key for key, scalar in scalars if type(scalar) is int)
    except ValueError as error:
        raise AgentRejected(f"{source} isn't valid for `helm --set`: {error}") from None
    return integers


def set_text(values: dict[str, Any], key: str, text: str) -> dict[str, Any]:
    r"""Edit `values` in place as `helm --set-file` does with a file's text, and return them.

    >>> set_text({}, r"files.app\.conf", "a,b")
    {'files': {'app.conf': 'a,b'}}
    """
    set_values(values, f"{key}={escape_value(text)}", "setFiles", force_string=True)
    return values


def decode_set_file(content: bytes, name: str) -> str:
    """Return the value that `helm --set-file` gives for a file. Raises NotRenderable.

    Helm takes the bytes as they are, so a byte order mark stays in the value.
    """
    try:
        return content.decode()
    except UnicodeDecodeError:  # values reach helm as YAML, which can't carry these bytes
        raise NotRenderable(f"{name} is set as a value, but isn't UTF-8 text") from None


def is_single_key(key: str) -> bool:
    """Return whether a text is one key in the syntax of `--set`.

    >>> [is_single_key(key) for key in ("hosts[0].name", "a,b", "a=b", "a[")]
    [True, False, False, False]
    """
    try:
        return [value for _, value in _parse_assignments(f"{key}=text")] == ["text"]
    except ValueError:
        return False


def escape_value(text: str) -> str:
    """Return the text as a value that `set_values` reads unchanged."""
    return re.sub(r"[\\,{]", r"\\\g<0>", text)


def unescape(text: str) -> str:
    """Return a key or value of `--set` without the backslashes that escape its characters."""
    return _ESCAPE.sub(r"\1", text)


def _parse_assignments(text: str) -> Iterator[tuple[list[str | int], str | list[str]]]:
    position = 0
    while position < len(text):
        path, position = _parse_path(text, position)
        value, position = _parse_value(text, position)
        yield path, value


def _parse_path(text: str, position: int) -> tuple[list[str | int], int]:
    """Return the keys and indexes of a path, and the position after its `=`."""
    path: list[str | int] = []
    while len(path) <= MAX_KEY_DEPTH:
        key = _KEY.match(text, position)
        assert key, "it matches empty text"
        path.append(unescape(key[0]))
        position = key.end()
        while index := _INDEX.match(text, position):
            path.append(int(index[1]))
            position = index.end()

        if text.startswith("=", position):
            return path, position + 1
        if not text.startswith(".", position):
            raise ValueError(r"a key has no value. Write a comma in a value as \,")
        position += 1
    raise ValueError(f"a path has more than {MAX_KEY_DEPTH} levels. Use a values file")


def _parse_value(text: str, position: int) -> tuple[str | list[str], int]:
    """Return a text or a list, and the position of the next assignment."""
    if not text.startswith("{", position):
        scalar = _SCALAR.match(text, position)
        assert scalar, "it matches empty text"
        return unescape(scalar[0]), scalar.end() + len(",")

    items = []
    position += len("{")
    while item := _LIST_ITEM.match(text, position):
        value, delimiter = item.groups()
        items.append(unescape(value))
        position = item.end()
        if delimiter == "}":
            if text.startswith(",", position):
                position += 1
            return items, position
    raise ValueError("a list must end with }")


def _convert(text: str) -> str | int | bool | None:
    """Mirrors `typedVal`: `007`, `1.5` and an integer of more than 64 bits stay text."""
    if _INTEGER.fullmatch(text) and int(text) in INT64:
        return int(text)
    return _KEYWORDS.get(text.lower(), text)


def _set_value(parent: Any, path: list[str | int], value: Any) -> None:
    """Set a nested value. Create missing maps and lists, and pad a short list with nulls."""
    key, *below = path
    match key, parent:
        case str(), dict():
            parent.setdefault(key, None)
        case int(), list() if key <= len(parent) + _MAX_SKIPPED_ITEMS:
            parent += [None] * (key + 1 - len(parent))
        case int(), list():
            raise ValueError(
                f"an index skips more than {_MAX_SKIPPED_ITEMS} items. Use a values file"
            )
        case _:
            raise ValueError("a path leads through a value of another type")

    if not below:
        parent[key] = value
        return
    if parent[key] is None:
        parent[key] = {} if isinstance(below[0], str) else []
    _set_value(parent[key], below, value)


def format_placeholder(keys: Sequence[str]) -> str:
    """Return the text that stands for a value from `--set`, such as `placeholder-image-tag`."""
    return PLACEHOLDER_PREFIX + "-".join(keys).lower().replace("_", "-")


def list_placeholders(values: Mapping[str, Any]) -> set[tuple[str, ...]]:
    """Return the keys that have the text from `format_placeholder`."""
    scalars = ((tuple(map(str, path)), value) for path, value in find_scalars(values))
    return {keys for keys, value in scalars if value == format_placeholder(keys)}


def is_named_like_switch(keys: Sequence[str]) -> bool:
    """Return whether a value's name, such as `tls.enabled`, shows that it's true or false."""
    return keys[-1].lower().endswith(("enabled", "enable", "create"))
