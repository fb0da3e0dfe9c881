"""Make a spec from git comparable to the same spec after Argo CD has saved it.

Follows the JSON tags in pkg/apis/application/v1alpha1/types.go (Argo CD 3.3.0). Since 3.4.0,
Argo CD keeps some more false values, such as `selfHeal: false`, and no longer adds `jsonnet: {}`.
"""

from collections.abc import Mapping
from typing import Any

_KEPT_WHEN_EMPTY = frozenset({"enabled"})
"""Fields that Argo CD saves even if they are false, because false and unset differ for them."""
_SERVER_ADDED_MAPS = frozenset({"jsonnet"})
"""The server adds these fields, with an empty map."""
_FREE_FORM_FIELDS = frozenset({"valuesObject"})
"""Fields with arbitrary user data, in which Argo CD keeps empty and false values."""


def remove_defaults(value: Any) -> Any:
    """Remove the empty and false fields that Argo CD drops, and the `jsonnet: {}` that it adds.

    >>> remove_defaults({"automated": {"prune": False, "enabled": False}, "helm": {"values": ""}})
    {'automated': {'enabled': False}, 'helm': {}}
    """
    if isinstance(value, list):
        return [remove_defaults(element) for element in value]
    if not isinstance(value, Mapping):
        return value

    normalized = {}
    for key, original in value.items():
        child = original if key in _FREE_FORM_FIELDS else remove_defaults(original)
        is_empty = child is None or child is False or child in ("", [])
        is_added_by_server = key in _SERVER_ADDED_MAPS and child == {}
        if key in _KEPT_WHEN_EMPTY or not (is_empty or is_added_by_server):
            normalized[key] = child
    return normalized
