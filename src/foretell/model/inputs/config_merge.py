"""Merge layers of configuration, such as an agent's config and a deployment's overrides."""

from collections.abc import Mapping
from typing import Any

from foretell.model.plan import JsonObject


def merge_config(*layers: JsonObject) -> dict[str, Any]:
    """Merge maps recursively. Later layers replace lists and scalars, and None removes a key.

    >>> defaults = {"image": {"name": "web", "tag": "1"}, "ports": [80], "debug": True}
    >>> merge_config(defaults, {"image": {"tag": "2"}, "ports": [443], "debug": None})
    {'image': {'name': 'web', 'tag': '2'}, 'ports': [443]}
    """
    merged: dict[str, Any] = {}
    for layer in layers:
        for key, value in layer.items():
            if value is None:
                merged.pop(key, None)
            elif isinstance(value, Mapping):
                previous = merged.get(key)
                merged[key] = merge_config(previous if isinstance(previous, Mapping) else {}, value)
            else:
                merged[key] = value
    return merged
