"""Build, merge and format suggestions: `discovery` settings for people to paste and correct.

Reports and `foretell init` show them. The types mirror the YAML of `foretell.yaml`, whose schema is
`DiscoveryModel`.
"""

import json
import re
import sys
from collections.abc import Iterable, Mapping
from typing import Any, TypedDict, cast

from foretell.model.config_merge import merge_config
from foretell.text.yaml import dump


class _Stacks(TypedDict, total=False):
    enabled: bool
    paths: Mapping[str, object]


class Suggestion(TypedDict, total=False):
    """A part of the `discovery` settings."""

    stacks: _Stacks
    include: list[str]
    branch: str
    repoAliases: list[str]
    allowedSources: list[str]
    clusters: list[Mapping[str, object]]
    plugins: Mapping[str, object]
    overrides: Mapping[str, object]


_INDENT = "  "
_PLAIN_TEXT = re.compile(r"[\w./][\w./-]*+")
_COMMENTS = {
    "stacks": "In which environments is each stack? This turns on Terraform, which runs your code.",
    "include": "If you don't deploy these, write `exclude` instead.",
    "branch": "Only if your pull requests merge into this branch.",
    "repoAliases": "Only those that are this repository. Move other URLs to `allowedSources`.",
    "allowedSources": "Plans may download from these.",
    "clusters": "Replace this with the clusters that `argocd cluster list` shows.",
    "plugins": "`{}` renders the files as Argo CD would without the plug-in.",
    "overrides": "Replace the values with what `kubectl api-versions` and `kubectl version` show.",
}
"""The comment above each key of a `Suggestion`. Only these keys are written, in this order."""
_BLOCK_LEVELS = {"stacks": 2, "overrides": 1, "plugins": 1}
"""How many levels of maps are always in block style. The 2 for `stacks` includes its `paths`."""


def merge_suggestions(suggestions: Iterable[Suggestion]) -> Suggestion:
    """Combine the lists and maps of suggestions."""
    merged: dict[str, Any] = {}  # a TypedDict can't be indexed with a variable
    for suggestion in suggestions:
        for key, value in suggestion.items():
            if isinstance(value, list):
                known = merged.setdefault(key, [])
                known += [element for element in value if element not in known]
            elif isinstance(value, Mapping):
                merged[key] = merge_config(merged.get(key, {}), value)
            else:
                merged[key] = value
    return cast(Suggestion, merged)


def format_suggestion(suggestion: Suggestion, max_width: int = sys.maxsize) -> list[str]:
    """Return the lines below `discovery:`, without their indentation.

    Lists and maps are written in flow style, unless their line would exceed `max_width`.

    >>> comment, *lines = format_suggestion({"stacks": {"paths": {"db": ["staging", "prod"]}}})
    >>> lines
    ['stacks:', '  paths:', '    db: [staging, prod]']
    """
    lines = []
    for key, comment in _COMMENTS.items():
        if key in suggestion:
            lines.append(f"# {comment}")
            lines += format_pair(key, suggestion.get(key), max_width, _BLOCK_LEVELS.get(key, 0))
    return lines


def format_pair(key: str, value: object, width: int, block_levels: int = 0) -> list[str]:
    """Return the lines of a key and its value, which is in block style if it exceeds `width`."""
    name = format_flow(key)
    inner_width = width - len(_INDENT)
    if block_levels and isinstance(value, Mapping):
        lines = []
        for child in sorted(value):
            lines += format_pair(child, value[child], inner_width, block_levels - 1)
        return [f"{name}:", *_indent(lines)]

    line = f"{name}: {format_flow(value)}"
    if len(line) > width and (block := _format_block(value, inner_width)):
        return [f"{name}:", *_indent(block)]
    return [line]


def _format_block(value: object, width: int) -> list[str]:
    """Return a map or list in block style. Scalars, `{}` and `[]` have none, and give no lines."""
    lines = []
    if isinstance(value, dict):
        for key, child in value.items():
            lines += format_pair(key, child, width)
    elif isinstance(value, list):
        inner_width = width - len("- ")
        for element in value:
            flow = format_flow(element)
            block = _format_block(element, inner_width) if len(flow) > inner_width else []
            first, *rest = block or [flow]
            lines += [f"- {first}", *_indent(rest)]
    return lines


def _indent(lines: Iterable[str]) -> list[str]:
    return [_INDENT + line for line in lines]


def format_flow(value: object) -> str:
    """Return YAML on one line, quoting the strings that YAML could misread.

    >>> print(format_flow({"environments": ["prod", "true", "{{ name }}"]}))
    {environments: [prod, "true", "{{ name }}"]}
    """
    if isinstance(value, dict):
        pairs = (f"{format_flow(key)}: {format_flow(child)}" for key, child in value.items())
        return f"{{{', '.join(pairs)}}}"
    if isinstance(value, list):
        return f"[{', '.join(map(format_flow, value))}]"
    if isinstance(value, str) and _PLAIN_TEXT.fullmatch(value) and dump(value).strip() == value:
        return str(value)
    return json.dumps(value, ensure_ascii=not str(value).isprintable())
