"""Read the strings of a file that has secrets, in whatever format it is."""

import base64
import re
from collections.abc import Iterator
from contextlib import suppress
from typing import Any, Final

from foretell.errors import InvalidRequest
from foretell.secrets.documents import YAML_LIMITS, parse_fields
from foretell.terraform.graph.configuration import read_values
from foretell.terraform.graph.syntax import convert_to_native, get_text, list_attributes, parse_file
from foretell.terraform.hcl import find_literals
from foretell.terraform.stack import HCL_SUFFIXES
from foretell.text.decoding import decode_for_search, is_utf16
from foretell.text.nested import find_maps
from foretell.text.yaml import load_documents

_CODE_SUFFIXES: Final = (*HCL_SUFFIXES, ".tfbackend")
_DATA_SUFFIXES: Final = (".json", ".yaml", ".yml")
_SETTING: Final = re.compile(r"(?m)^[^\n:=]{1,200}+[:=](.++)")
"""A line such as `token: abc` or `TOKEN=abc`. The group is its value."""
_KEY: Final = re.compile(r'[{,\n][ \t]*+"?([^\s"{},:=]++)"?[ \t]*+[:=]')
"""The key in `{ a = 1 }` or `{"a": 1}`."""
_INTERPOLATION: Final = re.compile(r"[$%]\{[^{}]*+\}")


def read_variables(path: str, content: bytes) -> list[Any]:
    """Return the values of a variables file. A file with syntax errors still has its strings."""
    text = decode_for_search(content)
    values = list((read_values(path, text) or {}).values())
    return [*find_literals(text), *(dict.fromkeys(mapping) for mapping in find_maps(values))]


def read_file_values(path: str, content: bytes, *, is_secret: bool = False) -> list[Any]:
    r"""Return the values that Terraform's code can take from a file.

    Args:
        is_secret: The whole file is secret, so a line such as `abc:12` may be one password.

    >>> read_file_values("a.yaml", b"seat: quiet harbor # old\nrow: 2")
    [{'seat': 'quiet harbor', 'row': 2}]
    >>> read_file_values("a.tf", b'resource "a" "b" { seat = "quiet harbor" }')
    ['quiet harbor']
    """
    if b"\0" in content and not is_utf16(content):  # only `filebase64` can read it
        return [base64.b64encode(content).decode()]

    text = decode_for_search(content)
    if path.endswith(_CODE_SUFFIXES):
        return list(_list_code_values(path, text))
    if path.endswith(_DATA_SUFFIXES):
        with suppress(InvalidRequest):
            return [one.value for one in load_documents(text, source=path, limits=YAML_LIMITS)]

    settings = (value.strip().strip("\"'") for value in _SETTING.findall(text))
    cells = re.split(r"[,\n]", text) if path.lower().endswith(".csv") else ()
    fields = parse_fields(text) or ()
    lines = text if is_secret else _SETTING.sub("", text)
    return [fields, *find_literals(text), *settings, *cells, lines]


def _list_code_values(path: str, text: str) -> Iterator[Any]:
    """Yield the strings in attributes, their fixed parts, and the keys of maps as `{key: None}`.

    The labels of blocks are left out, because they only name resources.
    """
    file = parse_file(convert_to_native(path, text))
    expressions = (get_text(node) for _, node in list_attributes([file])) if file else [text]
    for expression in expressions:
        for literal in dict.fromkeys(find_literals(expression)):
            yield literal
            if _INTERPOLATION.search(literal):
                yield from map(str.strip, _INTERPOLATION.split(literal))
        yield from ({key: None} for key in _KEY.findall(expression))
