"""Find values with a secret name in a text: by its members if it's YAML, or else by `notations`."""

import re
from collections.abc import Iterable, Iterator
from typing import Any, Final

from foretell.formats.secrets.members import ParentKind, find_secret_arguments, find_secret_members
from foretell.formats.secrets.names import Names
from foretell.formats.secrets.notations import find_in_notations, may_have_secret_name
from foretell.formats.secrets.search import Span
from foretell.formats.secrets.values import MIN_SECRET_LENGTH, is_common, is_reference
from foretell.formats.yaml import Limits, ParseError, parse_yaml

_LIMITS: Final = Limits(characters=4 * 1024 * 1024, alias_nodes=10_000)
_SECRET_MANIFEST = re.compile(
    r"""(?:^|[{,])[ \t-]*["']?kind["']?\s*:\s*["']?Secret["']?\s*(?:$|[,}#])""", re.MULTILINE
)
_BLOCK_HEADER = re.compile(r"(?:[&!]\S*+ +)*+[|>].*\n")
_CONTENT = re.compile(r"""(?:^|[{,])[ \t-]*["']?(?:data|stringData)["']?\s*:""", re.MULTILINE)
_IN_COMMENT = re.compile(r"#[ \t]*+([\w.-]++)[:=][ \t]*+([^\s#]++)$", re.MULTILINE)


def find_named_values(text: str, names: Names) -> Iterator[Span]:
    """Yield the values with a secret name. They may overlap."""
    is_plain = not ("=" in text or ":" in text or " " in text or "</" in text)
    if len(text) < MIN_SECRET_LENGTH or is_plain or not may_have_secret_name(text, names):
        return
    for match in _IN_COMMENT.finditer(text):
        if names.is_secret(match[1]) and not is_common(match[2].strip("\"'")):
            yield match.span(2)
    if ":" in text and (members := _find_yaml_members(text, names)) is not None:
        yield from members
    else:
        yield from find_in_notations(text, names)


def _find_yaml_members(text: str, names: Names) -> list[Span] | None:
    """Return the secret members of YAML, or None if the text isn't YAML.

    If it seems to be the template of a Kubernetes Secret, all of it is secret.
    """
    try:
        documents = list(parse_yaml(text, _LIMITS, with_positions=True))
    except ParseError:
        documents = []
    values = [document.value for document in documents]
    if any(isinstance(value, dict | list) for value in values) and not any(
        document.duplicate_keys for document in documents
    ):
        return [
            span
            for value in values
            for span in _find_in_value(value, text, names, ParentKind.NOTHING)
        ]
    is_secret = "Secret" in text and _SECRET_MANIFEST.search(text) and _CONTENT.search(text)
    return [(0, len(text))] if is_secret else None


def _find_in_scalar(value: Any, text: str, names: Names) -> Iterator[Span]:
    source = text[value.start : value.end]
    if "\\" in source and source.endswith('"') and not _BLOCK_HEADER.match(source):
        spans = find_named_values(str(value), names)
        yield from _locate_in_source(value, spans, text, (value.start, value.end))
        return
    start = value.start + (header.end() if (header := _BLOCK_HEADER.match(source)) else 0)
    for first, last in find_named_values(text[start : value.end], names):
        yield start + first, start + last


def _locate_in_source(value: str, spans: Iterable[Span], text: str, within: Span) -> Iterator[Span]:
    """Yield where secret parts of a parsed value are in its text, or `within` if one is escaped."""
    for secret in {value[start:end] for start, end in spans}:
        if not is_reference(secret.strip("\"'")):
            matches = re.compile(re.escape(secret)).finditer(text, *within)
            yield from [match.span() for match in matches] or [within]


def _find_in_value(value: Any, text: str, names: Names, inside: ParentKind) -> Iterator[Span]:
    if isinstance(value, dict):
        secret = find_secret_members(value, inside, names)
        for key, item in value.items():
            if " " in key or "=" in key:  # a command with a colon in it looks like a key
                yield from _locate_in_source(
                    key, find_in_notations(key, names), text, (0, len(text))
                )
            yield from _find_in_value(item, text, names, secret.get(key, ParentKind.NOTHING))
    elif isinstance(value, list):
        arguments = find_secret_arguments(value, names)
        for index, item in enumerate(value):
            item_inside = ParentKind.NAMED if index in arguments else inside
            yield from _find_in_value(item, text, names, item_inside)
    elif inside is ParentKind.NOTHING:
        yield from _find_in_scalar(value, text, names)
    elif not (inside is ParentKind.NAMED and is_reference(value)):
        # Without the newline after a block.
        yield value.start, value.start + len(text[value.start : value.end].rstrip())
