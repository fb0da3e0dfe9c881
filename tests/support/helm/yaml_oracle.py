"""Compare parsed YAML with the values that helm reads from it."""

import json
from typing import Any

CHART = "apiVersion: v2\nname: oracle\nversion: 0.0.1\n"


def canonicalize(value: Any) -> str:
    return json.dumps(convert_ints(value), sort_keys=True)


def convert_ints(value: Any) -> Any:
    """Return the value with floats only, as Go's JSON decoder reads numbers."""
    if isinstance(value, dict):
        return {key: convert_ints(item) for key, item in value.items()}
    if isinstance(value, list):
        return [convert_ints(item) for item in value]
    return float(value) if type(value) is int else value
