"""Hide the unchanged values, variables and patches of a chart or directory that wasn't rendered.

Only a render shows which values a chart puts into a Secret. If a change edits just the `timeout` of
a HelmRelease, the chart is skipped, but the report still contains the HelmRelease with all of its
values. Any of them could be secret, and the reviewer needs none of the unchanged ones.

A value below a renamed key has a new path, but its line isn't in the diff, so it's hidden too. Its
placeholder has a number, which keeps different values distinct.

Keys, short numbers, common words and public identifiers stay visible.
"""

import re
from collections import defaultdict
from collections.abc import Iterator, Mapping
from typing import Any, Final, NamedTuple

from foretell.secrets.common_values import is_common_value
from foretell.secrets.identifiers import is_public_identifier
from foretell.secrets.randomness import find_tokens
from foretell.secrets.search import find_substrings
from foretell.text.diff.align import align
from foretell.text.diff.unified import diff_texts
from foretell.text.nested import (
    MISSING,
    FieldPath,
    find_by_name,
    find_scalars,
    is_equal,
    replace_at,
)
from foretell.text.yaml import dump

OMITTED: Final = "(unchanged, not shown)"

_INPUT_KEYS: Final = frozenset(
    {
        *("values", "substitute", "patches", "inputs", "defaultValues"),  # Flux
        *("patchesStrategicMerge", "patchesJson6902", "resourcesTemplate"),
        *("valuesObject", "parameters", "env", "extVars", "tlas", "elements"),  # Argo CD
        *("templatePatch", "elementsYaml"),
        "data",  # a ConfigMap in `valuesFrom` or `substituteFrom`
    }
)
"""All strings below these keys are inputs of a render, and may end up in a Secret."""
_LOCATOR_KEYS: Final = ("apiVersion", "kind", "name", "namespace", "labelSelector", "path")
"""These identify a parameter or the target of a patch, which a reviewer needs to read a change."""
_YAML_LINE: Final = re.compile(
    r"""
    (?P<prefix>
        [ \t-]*+  # indentation and list markers
        (?: ["']? (?P<key>[\w./-]++) ["']? : (?:\s++|$) )?
    )
    (?P<value>.*+)
    """,
    re.VERBOSE,
)
"""Splits `  - host: db` into the prefix `  - host: `, the key `host` and the value `db`."""


class _Setting(NamedTuple):
    """A value with its innermost key, which is "" for an item of a list."""

    key: str
    value: str


def omit_unchanged_inputs(old: Any, new: Any, *, is_input: bool = False) -> tuple[Any, Any]:
    """Return copies of both versions of a manifest, with placeholders for unchanged inputs.

    Set `is_input` for a document that consists of inputs, such as Helm values.

    >>> values = {"dsn": "db.internal/shop?key=s3same"}
    >>> old, new = omit_unchanged_inputs({"values": values}, {"values": values, "timeout": "9m"})
    >>> new
    {'values': {'dsn': '(unchanged, not shown)'}, 'timeout': '9m'}
    """
    old, new = _omit(old, new, is_input=is_input)

    placeholders = {
        setting: f"(unchanged value {number}, not shown)"
        for number, setting in enumerate(_list_unseen_moves(old, new, is_input=is_input), 1)
    }
    return _replace_settings(old, placeholders), _replace_settings(new, placeholders)


def remove_inputs(deployer: Any) -> Any:
    """Return a deployer without the values, variables and patches that it passes on.

    >>> remove_inputs({"spec": {"interval": "1h", "values": {"gate": "open sesame"}}})
    {'spec': {'interval': '1h'}}
    """
    return replace_at(deployer, dict.fromkeys(find_by_name(deployer, _INPUT_KEYS), MISSING))


def _omit(old: Any, new: Any, *, is_input: bool) -> tuple[Any, Any]:
    """Walk two YAML values together. `is_input` means that they are below one of `_INPUT_KEYS`."""
    if isinstance(old, dict) and isinstance(new, dict):
        return _omit_in_maps(old, new, is_input=is_input)
    if isinstance(old, list) and isinstance(new, list):
        return _omit_in_lists(old, new, is_input=is_input)
    if not is_input:
        return old, new

    if is_equal(old, new):
        return (old, new) if _is_harmless(str(old)) else (OMITTED, OMITTED)
    if isinstance(old, str) and isinstance(new, str):
        return _omit_in_texts(old, new)
    return old, new


def _omit_in_maps(old: dict[str, Any], new: dict[str, Any], *, is_input: bool) -> tuple[Any, Any]:
    old = dict(old)
    new = dict(new)
    for key in old.keys() & new.keys():
        if not _is_locator(key, old[key]):
            is_child_input = is_input or key in _INPUT_KEYS
            old[key], new[key] = _omit(old[key], new[key], is_input=is_child_input)
    return old, new


def _omit_in_lists(old: list[Any], new: list[Any], *, is_input: bool) -> tuple[Any, Any]:
    old = list(old)
    new = list(new)
    for i, j in _pair_in_order(old, new):
        old[i], new[j] = _omit(old[i], new[j], is_input=is_input)
    return old, new


def _omit_in_texts(old: str, new: str) -> tuple[str, str]:
    """Omit the values of the unchanged lines in embedded YAML, such as a patch."""
    old_lines = old.split("\n")
    new_lines = new.split("\n")
    for i, j in _pair_in_order(old_lines, new_lines):
        if old_lines[i] == new_lines[j]:
            old_lines[i] = new_lines[j] = _omit_in_line(old_lines[i])
    return "\n".join(old_lines), "\n".join(new_lines)


def _omit_in_line(line: str) -> str:
    prefix, setting = _split_line(line)
    return prefix + OMITTED if _may_be_secret(setting) else line


def _split_line(line: str) -> tuple[str, _Setting]:
    """Return the text before the value in a line of embedded YAML, and the line's setting."""
    match = _YAML_LINE.fullmatch(line)
    assert match, "each part of the pattern is optional"
    return match["prefix"], _Setting(match["key"] or "", match["value"])


def _pair_in_order(old: list[Any], new: list[Any]) -> list[tuple[int, int]]:
    """Return (old index, new index) of corresponding items.

    An item that has moved is skipped. Otherwise, two swapped items would both become `OMITTED`, and
    the diff wouldn't show the new order.
    """
    matches = sorted((i, j) for i, j in align(old, new) if i is not None and j is not None)
    pairs = []
    last_new_index = -1
    for old_index, new_index in matches:
        if new_index > last_new_index:
            pairs.append((old_index, new_index))
            last_new_index = new_index
    return pairs


def _list_unseen_moves(old: Any, new: Any, *, is_input: bool) -> list[_Setting]:
    """Return the inputs that both versions still have, but that no changed line shows."""
    old_paths = _locate_settings(old)
    new_paths = _locate_settings(new)
    moved = []
    for setting, paths in old_paths.items():
        if setting not in new_paths:
            continue
        keys = {key for path in paths + new_paths[setting] for key in path}
        if is_input or keys & _INPUT_KEYS:
            moved.append(setting)
    if not moved:
        return []

    diff = diff_texts(dump(old), dump(new), names=("old", "new"), context=0)
    shown = find_substrings([setting.value for setting in moved], diff.text)
    return [setting for setting in moved if setting.value not in shown]


def _locate_settings(document: Any) -> dict[_Setting, list[FieldPath]]:
    """Return the paths of each setting that may be secret."""
    paths = defaultdict[_Setting, list[FieldPath]](list)
    for path, lines in _split_scalars(document):
        for _, setting in lines:
            if _may_be_secret(setting):
                paths[setting].append(path)
    return paths


def _replace_settings(document: Any, placeholders: Mapping[_Setting, str]) -> Any:
    changes = {}
    for path, lines in _split_scalars(document):
        if any(setting in placeholders for _, setting in lines):
            texts = (prefix + placeholders.get(setting, setting.value) for prefix, setting in lines)
            changes[path] = "\n".join(texts)
    return replace_at(document, changes)


def _split_scalars(document: Any) -> Iterator[tuple[FieldPath, list[tuple[str, _Setting]]]]:
    """Yield the path of each scalar, with the result of `_split_line` for each of its lines."""
    for path, value in find_scalars(document):
        text = str(value)
        if "\n" in text:
            yield path, list(map(_split_line, text.split("\n")))
        else:
            key = path[-1] if path and isinstance(path[-1], str) else ""
            yield path, [("", _Setting(key, text))]


def _may_be_secret(setting: _Setting) -> bool:
    return not (_is_locator(*setting) or _is_harmless(setting.value))


def _is_locator(key: str, value: object) -> bool:
    """Return whether a field identifies an input, and has no random text that may be a secret."""
    return key in _LOCATOR_KEYS and isinstance(value, str) and not find_tokens(value)


def _is_harmless(text: str) -> bool:
    return text == OMITTED or is_common_value(text) or is_public_identifier(text)
