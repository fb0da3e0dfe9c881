"""Read the versions that the files of tfenv, tofuenv, tenv, asdf and mise request."""

import re
import tomllib
from collections.abc import Iterable, Iterator, Mapping
from functools import lru_cache
from typing import Any, Final

from foretell.errors import AgentRejected
from foretell.text.nested import get_map
from foretell.text.paths import join

ASDF_FILE: Final = ".tool-versions"
MISE_FILES: Final = (
    "mise.toml",
    ".mise.toml",
    "mise/config.toml",
    ".mise/config.toml",
    ".config/mise.toml",
    ".config/mise/mise.toml",
    ".config/mise/config.toml",
)
_TOOL_BY_FILE: Final = {".terraform-version": "terraform", ".opentofu-version": "tofu"}
ENV_FILES: Final = tuple(_TOOL_BY_FILE)
"""The files of tfenv, tofuenv and tenv."""
PIN_FILES: Final = (*ENV_FILES, *MISE_FILES, ASDF_FILE)
"""Relative to a stack's directory, or to a directory above it."""

_TOOL_NAME: Final = re.compile(
    r"(?:(?:aqua|asdf|github|ubi|vfox):(?:\S+/)?(?:asdf-|mise-|vfox-)?)?(terraform|(?:open)?tofu)"
)
_MISE_SCOPES: Final = ("path", "ref", "prefix")
"""`{prefix = "1.5"}` means the same as `"prefix:1.5"`."""
_MISE_KEY: Final = re.compile(
    r"""(?:terraform|tofu)["']?(?:\.version)?\s*+=|\[tools\.[^\]\n]{0,80}(?:terraform|tofu)"""
)


def read_requests(directory: str, name: str, text: str) -> Mapping[str, str]:
    """Return the requested version of each tool. It can be any text, such as `latest`.

    Raises AgentRejected for an invalid file that mentions a tool's version.

    >>> read_requests("db", ".tool-versions", "opentofu 1.9.1 1.8.0 # the first is the default")
    {'tofu': '1.9.1'}
    """
    if name == ASDF_FILE:
        return _select_tools((words[0], words[1]) for words in _split_lines(text) if words[1:])
    if name in MISE_FILES:
        return _read_mise_file(join(directory, name), text)

    words = next(_split_lines(text), None)
    return {_TOOL_BY_FILE[name]: " ".join(words)} if words else {}


def _split_lines(text: str) -> Iterator[list[str]]:
    """Yield the words of each line that has more than a comment."""
    return filter(None, (line.partition("#")[0].split() for line in text.splitlines()))


def _select_tools(entries: Iterable[tuple[str, Any]]) -> dict[str, Any]:
    """Return the first value for each tool, under any name such as `aqua:opentofu/opentofu`."""
    values: dict[str, Any] = {}
    for name, value in entries:
        if match := _TOOL_NAME.fullmatch(name):
            values.setdefault(match[1].removeprefix("open"), value)
    return values


@lru_cache(maxsize=64)
def _read_mise_file(path: str, text: str) -> Mapping[str, str]:
    try:
        tools = get_map(tomllib.loads(text), "tools")
    except ValueError, RecursionError:
        if not _MISE_KEY.search(text):
            return {}
        # The parser's message can quote the file.
        raise AgentRejected(f"{path} isn't valid TOML: `mise config` shows what to fix") from None

    values = _select_tools(tools.items())
    entries = ((tool, value) for tool, value in values.items() if value != [])
    return {tool: _read_mise_version(path, tool, value) for tool, value in entries}


def _read_mise_version(path: str, tool: str, value: object) -> str:
    if isinstance(value, list):
        value = value[0]
    if isinstance(value, dict):
        scoped = (f"{scope}:{value[scope]}" for scope in _MISE_SCOPES if scope in value)
        value = next(scoped, value.get("version", "latest"))
    if not isinstance(value, str):
        raise AgentRejected(f'{path}: write the version of {tool} in quotes, such as "1.9.1"')
    return value
