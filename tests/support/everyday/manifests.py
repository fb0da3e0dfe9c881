"""Small manifests, as YAML documents that can be concatenated."""

from typing import Any

import yaml


def write(api: str, kind: str, name: str, namespace: str = "shop", **fields: object) -> str:
    metadata = {"name": name, "namespace": namespace}
    return yaml.safe_dump(
        {"apiVersion": api, "kind": kind, "metadata": metadata, **fields}, explicit_start=True
    )


def workload(name: str, namespace: str = "shop", replicas: int = 1, **container: Any) -> str:
    pod = {"containers": [{"name": "app", "image": "app:1.0", **container}]}
    spec = {
        "replicas": replicas,
        "selector": {"matchLabels": {"app": name}},
        "template": {"metadata": {"labels": {"app": name}}, "spec": pod},
    }
    return write("apps/v1", "Deployment", name, namespace, spec=spec)


def config_map(name: str, namespace: str = "shop", color: str = "red") -> str:
    return write("v1", "ConfigMap", name, namespace, data={"color": color})
