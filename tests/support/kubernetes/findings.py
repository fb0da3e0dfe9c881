"""Small manifests, and the findings for two lists of them."""

import json
from collections.abc import Sequence
from typing import Any

from foretell.kubernetes.diff import CompareOptions, compare
from foretell.kubernetes.findings.cluster import ClusterInput, ComparedApplication
from foretell.kubernetes.findings.table import run_checks
from foretell.kubernetes.objects.identity import KubeObject
from foretell.model.finding import Finding
from tests.support.kubernetes.lookups import list_unreliable_checks

_NEEDS_ALL = "Did you mean"
"""No lookup key leads from a misspelled namespace to the right one, so that needs `--all`."""


def make(type_: str, name: str, metadata: Any = None, **fields: Any) -> KubeObject:
    """Return an object. `type_` is its API version and kind, such as `apps/v1/Deployment`."""
    api_version, _, kind = type_.rpartition("/")
    metadata = {"name": name, **(metadata or {})}
    return {"apiVersion": api_version, "kind": kind, "metadata": metadata, **fields}


def join(objects: Sequence[KubeObject]) -> str:
    return "\n---\n".join(map(json.dumps, objects))


def compare_application(
    before: Sequence[KubeObject], after: Sequence[KubeObject], **fields: Any
) -> ComparedApplication:
    comparison = compare(join(before), join(after), CompareOptions(default_namespace="app"))
    assert comparison.unmasked
    return ComparedApplication(comparison.changes, comparison.unmasked, **fields)


def find(
    before: Sequence[KubeObject], after: Sequence[KubeObject], **fields: Any
) -> tuple[Finding, ...]:
    """Return the findings. Every example also tests the lookups of the checks."""
    cluster = ClusterInput([compare_application(before, after)], **fields)
    missed = [text for text in list_unreliable_checks(cluster) if _NEEDS_ALL not in str(text)]
    assert not missed, f"lookups are missing for {missed}"
    return run_checks(cluster).get("", ())


def workload(
    name: str = "api",
    *,
    labels: Any = None,
    container: Any = None,
    pod: Any = None,
    metadata: Any = None,
    **spec: Any,
) -> KubeObject:
    """Return a Deployment whose pods have the label `app: NAME` and the port `web`, 3000."""
    ports = [{"name": "web", "containerPort": 3000}]
    containers = [{"name": "app", "image": "api:1", "ports": ports, **(container or {})}]
    template = {
        "metadata": {"labels": labels or {"app": name}},
        "spec": {"containers": containers, **(pod or {})},
    }
    return make("apps/v1/Deployment", name, metadata, spec={"template": template, **spec})


def service(name: str = "api", target: Any = "web", port: int = 80, **spec: Any) -> KubeObject:
    ports = [{"port": port, "targetPort": target}]
    return make("v1/Service", name, spec={"selector": {"app": "api"}, "ports": ports, **spec})


def summarize(findings: Sequence[Finding]) -> list[str]:
    """Return the severity and the check of each finding, except for restarts."""
    return [f"{item.severity} {item.check}" for item in findings if item.check != "restart"]
