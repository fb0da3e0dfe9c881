"""Find the field of a manifest that an error of the API server names."""

import re

from foretell.kubernetes.findings.validation.errors import QUOTED
from foretell.text.nested import FieldPath, get_field

_SEGMENT = re.compile(rf"\[(?>[^\]\"]|{QUOTED})*+\]?|[^.\[]++")
"""Splits `.ports[name="web"].port` into `ports`, `[name="web"]` and `port`."""
_LIST_KEY = re.compile(rf"\b(\w++)=({QUOTED}|[^,\]]*+)")
"""Captures each key and value in `port=80,protocol="TCP"`."""


def locate_field(manifest: object, field: str) -> FieldPath:
    """Convert a path in the server's notation to keys and indexes. The field needn't exist.

    >>> locate_field({"ports": [{"name": "dns"}, {"name": "web"}]}, '.ports[name="web"].port')
    ('ports', 1, 'port')
    >>> locate_field({"data": {"app.yaml": ""}}, ".data.app.yaml")
    ('data', 'app.yaml')
    """
    segments: list[str] = _SEGMENT.findall(field)
    path = []
    node = manifest
    while segments:
        if segments[0].startswith("["):
            step = _resolve_brackets(node, segments.pop(0)[1:-1])
        else:
            step, segments = _split_key(node, segments)
        path.append(step)

        if isinstance(node, list) and isinstance(step, int) and step < len(node):
            node = node[step]
        else:
            node = get_field(node, str(step))
    return tuple(path)


def _split_key(node: object, segments: list[str]) -> tuple[str, list[str]]:
    """Return the next key and the remaining segments. A key with dots spans several segments."""
    if isinstance(node, dict):
        for count in range(1, len(segments) + 1):
            key = ".".join(segments[:count])
            if key in node:
                return key, segments[count:]
    return segments[0], segments[1:]


def _resolve_brackets(node: object, selector: str) -> str | int:
    """Return the list index for `0` or `name="web"`. Any other selector is the key of a map."""
    if selector.isdecimal():
        return int(selector)
    wanted = {key: text.strip('"') for key, text in _LIST_KEY.findall(selector)}
    if not wanted or not isinstance(node, list):
        return selector

    for index, entry in enumerate(node):
        # The selector can have defaults that the manifest omits, such as `protocol="TCP"`.
        if isinstance(entry, dict) and all(
            str(entry[key]) == wanted[key] for key in wanted if key in entry
        ):
            return index
    return selector
