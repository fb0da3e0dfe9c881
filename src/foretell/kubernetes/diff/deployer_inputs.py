"""Hide the unchanged values, variables and patches of a chart or directory that wasn't rendered.

Only a render shows which values a chart puts into a Secret. If a change edits just the `timeout` of
a HelmRelease, the chart is skipped, but the report still contains the HelmRelease with all of its
values. Any of them could be secret, and the reviewer needs none of the unchanged ones.

Keys, numbers, common words, public identifiers and moved items stay visible.
"""

import re
from typing import Any, Final

from foretell.secrets.common_values import is_common_value
from foretell.secrets.identifiers import is_public_identifier
from foretell.secrets.randomness import find_tokens
from foretell.text.diff.align import align

OMITTED: Final = "(unchanged, not shown)"

_INPUT_KEYS: Final = frozenset(
    {
        *("values", "substitute", "patches", "inputs", "defaultValues"),  # Flux
        *("valuesObject", "parameters", "env", "extVars", "tlas", "elements"),  # Argo CD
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


def omit_unchanged_inputs(old: Any, new: Any) -> tuple[Any, Any]:
    """Return copies of both versions of a manifest, with `OMITTED` for unchanged input strings.

    >>> values = {"dsn": "db.internal/shop?key=s3same"}
    >>> old, new = omit_unchanged_inputs({"values": values}, {"values": values, "timeout": "9m"})
    >>> new
    {'values': {'dsn': '(unchanged, not shown)'}, 'timeout': '9m'}
    """
    return _omit(old, new, is_input=False)


def _omit(old: Any, new: Any, *, is_input: bool) -> tuple[Any, Any]:
    """Walk two YAML values together. `is_input` means that they are below one of `_INPUT_KEYS`."""
    if isinstance(old, dict) and isinstance(new, dict):
        return _omit_in_maps(old, new, is_input=is_input)
    if isinstance(old, list) and isinstance(new, list):
        return _omit_in_lists(old, new, is_input=is_input)
    if not (is_input and isinstance(old, str) and isinstance(new, str)):
        return old, new

    if old != new:
        return _omit_in_texts(old, new)
    return (old, new) if _is_harmless(old) else (OMITTED, OMITTED)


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
    match = _YAML_LINE.fullmatch(line)
    if not match or _is_locator(match["key"] or "", match["value"]) or _is_harmless(match["value"]):
        return line
    return match["prefix"] + OMITTED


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


def _is_locator(key: str, value: object) -> bool:
    """Return whether a field identifies an input, and has no random text that may be a secret."""
    return key in _LOCATOR_KEYS and isinstance(value, str) and not find_tokens(value)


def _is_harmless(text: str) -> bool:
    return is_common_value(text) or is_public_identifier(text)
