"""Write `discovery` settings as YAML, for people to paste and correct.

A report and `foretell init` both use this, so they offer the same lines.
"""

import json
import re
import sys
from collections.abc import Iterable, Mapping
from typing import Any

from foretell.model.context import merge_config
from foretell.model.secret_reference import find_secret_references
from foretell.text.yaml import dump

Suggestion = Mapping[str, Any]
"""Some keys of `discovery`, with their values."""

_PLAIN_TEXT = re.compile(r"[\w./][\w./-]*+")
_COMMENTS = {
    "apps": "Where is each path deployed? Correct the guesses. `[]` means that it isn't.",
    "stacks": "In which environments is each stack? This turns on Terraform, which runs your code.",
    "include": "If you don't deploy these, write `exclude` instead.",
    "branch": "Only if your pull requests merge into this branch.",
    "repoAliases": "Only those that are this repository. Move other URLs to `allowedSources`.",
    "allowedSources": "Plans may download from these.",
    "clusters": "Replace this with the clusters that `argocd cluster list` shows.",
    "plugins": "`{}` renders the files as Argo CD would without the plug-in.",
    "overrides": "Replace the values with what `kubectl api-versions` and `kubectl version` show.",
}
_BLOCK_LEVELS = {"apps": 2, "stacks": 2, "overrides": 1, "plugins": 1}
"""How many levels below a key get a line for each entry."""


def declare_path(path: str, entry: Any) -> Suggestion:
    """Return the suggestion that has one line of `discovery.apps`."""
    return {"apps": {"paths": {path or ".": entry}}}


def select_inline_values(values: Mapping[str, Any]) -> dict[str, Any]:
    """Return the values that a line can have. `{env: …}` would refer to a secret there."""
    selected = {
        key: select_inline_values(value) if isinstance(value, Mapping) else value
        for key, value in values.items()
    }
    return {} if any(find_secret_references(selected)) else selected


def merge_suggestions(suggestions: Iterable[Suggestion]) -> dict[str, Any]:
    """Return all settings of the suggestions. Of two lines for a path, the longer one counts."""
    merged: dict[str, Any] = {}
    for suggestion in suggestions:
        for key, value in suggestion.items():
            if key == "apps":
                paths = merged.setdefault(key, {"paths": {}})["paths"]
                for path, entry in value["paths"].items():
                    paths[path] = max(paths.get(path, []), entry, key=lambda item: len(str(item)))
            elif isinstance(value, list):
                known = merged.setdefault(key, [])
                known += [item for item in value if item not in known]
            elif isinstance(value, Mapping):
                merged[key] = merge_config(merged.get(key, {}), value)
            else:
                merged[key] = value
    return merged


def format_suggestion(suggestion: Suggestion, max_width: int = sys.maxsize) -> list[str]:
    """Return the lines below `discovery:`, without their indentation.

    Lists and maps are written in flow style, unless their line would exceed `max_width`.
    """
    lines = []
    for key, comment in _COMMENTS.items():
        if key in suggestion:
            lines.append(f"# {comment}")
            lines += _format_entry(key, suggestion[key], _BLOCK_LEVELS.get(key, 0), max_width)
    return lines


def _format_entry(key: str, value: Any, levels: int, width: int) -> list[str]:
    name = format_flow(key)
    if levels and isinstance(value, Mapping):
        lines = []
        for child in sorted(value):
            lines += _format_entry(child, value[child], levels - 1, width - 2)
        return [f"{name}:", *_indent(lines)]

    line = f"{name}: {format_flow(value)}"
    if len(line) <= width or not _has_block_style(value):
        return [line]
    return [f"{name}:", *_indent(_format_block(value, width - 2))]


def _format_block(value: dict[str, Any] | list[Any], width: int) -> list[str]:
    """Return a line for each entry. The entries keep the flow style if it fits."""
    lines = []
    if isinstance(value, dict):
        for key, child in value.items():
            lines += _format_entry(key, child, 0, width)
        return lines

    for element in value:
        own_lines = [format_flow(element)]
        if len(own_lines[0]) > width - 2 and _has_block_style(element):
            own_lines = _format_block(element, width - 2)
        lines += [f"- {own_lines[0]}", *_indent(own_lines[1:])]
    return lines


def _has_block_style(value: Any) -> bool:
    return isinstance(value, dict | list) and bool(value)


def _indent(lines: Iterable[str]) -> list[str]:
    return [f"  {line}" for line in lines]


def format_flow(value: Any) -> str:
    """Return YAML on one line."""
    if isinstance(value, dict):
        items = (f"{format_flow(key)}: {format_flow(item)}" for key, item in value.items())
        return f"{{{', '.join(items)}}}"
    if isinstance(value, list):
        return f"[{', '.join(map(format_flow, value))}]"
    is_plain = isinstance(value, str) and _PLAIN_TEXT.fullmatch(value)
    if is_plain and dump(value).strip() == value:
        return str(value)
    return json.dumps(value, ensure_ascii=not str(value).isprintable())
