"""Small manifests, and the findings for two lists of them."""

import json
from collections.abc import Sequence
from typing import Any

from foretell.kubernetes.diff import CompareOptions, compare
from foretell.kubernetes.diff.identity import KubeObject
from foretell.kubernetes.findings.cluster import ClusterInput, ComparedRow
from foretell.kubernetes.findings.table import run_checks
from foretell.model.finding import Finding


def make(type_: str, name: str, metadata: Any = None, **fields: Any) -> KubeObject:
    """Return an object. `type_` is its API version and kind, such as `apps/v1/Deployment`."""
    api_version, _, kind = type_.rpartition("/")
    metadata = {"name": name, **(metadata or {})}
    return {"apiVersion": api_version, "kind": kind, "metadata": metadata, **fields}


def join(objects: Sequence[KubeObject]) -> str:
    return "\n---\n".join(map(json.dumps, objects))


def compare_row(
    before: Sequence[KubeObject], after: Sequence[KubeObject], **fields: Any
) -> ComparedRow:
    comparison = compare(join(before), join(after), CompareOptions(default_namespace="app"))
    assert comparison.unmasked
    return ComparedRow(comparison.changes, comparison.unmasked, **fields)


def find(
    before: Sequence[KubeObject], after: Sequence[KubeObject], **fields: Any
) -> tuple[Finding, ...]:
    return run_checks(ClusterInput([compare_row(before, after)], **fields)).get("", ())
