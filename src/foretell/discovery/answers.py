"""Write `discovery` settings as YAML, for people to paste and correct.

A report and `foretell init` both use this, so they offer the same lines.
"""

import json
import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from foretell.model.context import merge_config
from foretell.model.secret_reference import find_secret_references
from foretell.text.yaml import dump

Answer = Mapping[str, Any]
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


def declare_path(path: str, entry: Any) -> Answer:
    """Return the answer that has one line of `discovery.apps`."""
    return {"apps": {"paths": {path or ".": entry}}}


def select_inline_values(values: Mapping[str, Any]) -> dict[str, Any]:
    """Return the values that a line can have. `{env: …}` would refer to a secret there."""
    selected = {
        key: select_inline_values(value) if isinstance(value, Mapping) else value
        for key, value in values.items()
    }
    return {} if any(find_secret_references(selected)) else selected


def merge_answers(answers: Iterable[Answer]) -> dict[str, Any]:
    """Return all settings of the answers. Of two lines for a path, the longer one counts."""
    merged: dict[str, Any] = {}
    for answer in answers:
        for key, value in answer.items():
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


def format_answer(answer: Answer) -> list[str]:
    """Return the lines below `discovery:`, without their indentation."""
    lines = []
    for key, comment in _COMMENTS.items():
        if key in answer:
            lines += [f"# {comment}", *_format_entry(key, answer[key], _BLOCK_LEVELS.get(key, 0))]
    return lines


def _format_entry(key: str, value: Any, levels: int) -> Iterator[str]:
    if not (levels and isinstance(value, Mapping)):
        yield f"{format_flow(key)}: {format_flow(value)}"
        return
    yield f"{format_flow(key)}:"
    for name in sorted(value):
        yield from (f"  {line}" for line in _format_entry(name, value[name], levels - 1))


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
