"""Build and compare Kubernetes manifests."""

import json
import os
from typing import Any

from hypothesis import settings

from foretell.kubernetes.diff import CompareOptions, Comparison, compare

fuzz_settings = settings(max_examples=int(os.environ.get("FORETELL_FUZZ_EXAMPLES", "50")))
"""Decorates property tests. Set the variable for a longer search."""


def config_map(name: str, namespace: str = "n", /, **content: Any) -> dict[str, Any]:
    return {
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": {"name": name, "namespace": namespace},
        "data": content,
    }


def secret(name: str = "s", /, **fields: Any) -> dict[str, Any]:
    return {
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": {"name": name, "namespace": "n"},
        **fields,
    }


def deployment(name: str = "d", /, **spec: Any) -> dict[str, Any]:
    return {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": name, "namespace": "n"},
        "spec": {"replicas": 1, **spec},
    }


def stream(*objects: Any) -> str:
    """Return a YAML stream with one document per object."""
    return "".join(
        f"---\n{item if isinstance(item, str) else json.dumps(item)}\n" for item in objects
    )


def diff(before: list[Any], after: list[Any], **options: Any) -> Comparison:
    return compare(stream(*before), stream(*after), CompareOptions(**options))


def list_changes(comparison: Comparison) -> list[tuple[str, str]]:
    """Return the action and `namespace/name` of each change."""
    return [
        (change.action.value, f"{change.namespace}/{change.name}") for change in comparison.changes
    ]


def list_change_tags(comparison: Comparison) -> list[tuple[str, tuple[str, ...]]]:
    """Return the action and the tags of each change."""
    return [(change.action.value, change.tags) for change in comparison.changes]
