"""Inventories with `discovery.apps`, and the objects that tests list."""

import json
from typing import Any

from tests.support.everyday.plans import Run


def write_inventory(
    paths: dict[str, Any] | None, *policies: Any, **discovery: Any
) -> dict[str, str]:
    """Return `foretell.yaml`. Without `paths`, it has no list."""
    if paths is not None:
        discovery["apps"] = {"paths": paths}
    return {"foretell.yaml": json.dumps({"discovery": discovery, "policies": policies})}


def freeze(environment: str | None = None) -> dict[str, Any]:
    """Return a mandatory policy that denies every change of an object in an environment."""
    rego = 'package freeze\ndeny contains "frozen" if input.manifest.changes[_]'
    rule = {"name": "freeze", "rego": rego}
    selector = {"selector": f'environment.name == "{environment}"'} if environment else {}
    return {"name": "freeze", "rules": [{"planValidationOpa": rule}], **selector}


def write_deployment(name: str = "web", replicas: int = 2, **container: Any) -> str:
    labels = {"app": name}
    containers = [{"name": name, "image": f"{name}:1.0.0", **container}]
    template = {"metadata": {"labels": labels}, "spec": {"containers": containers}}
    spec = {"replicas": replicas, "selector": {"matchLabels": labels}, "template": template}
    return write_manifest("apps/v1", "Deployment", name, spec=spec)


def write_manifest(
    api_version: str, kind: str, name: str, namespace: str = "", **fields: Any
) -> str:
    metadata = {"name": name, "namespace": namespace} if namespace else {"name": name}
    lines = [f"apiVersion: {api_version}", f"kind: {kind}", f"metadata: {json.dumps(metadata)}"]
    lines += (f"{key}: {json.dumps(value)}" for key, value in fields.items())
    return "\n".join(lines) + "\n"


def list_changes(run: Run) -> set[str]:
    """Return a line such as `prod: modify Deployment/web` for each changed object."""
    return {
        f"{target['environmentName']}: {change['action']} {change['kind']}/{change['name']}"
        for target in run.targets
        for change in (target.get("diff") or {}).get("resources") or ()
        if change["kind"] and change["action"] != "no-op"
    }
