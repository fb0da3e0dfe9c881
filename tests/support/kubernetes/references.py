"""Kubernetes objects that refer to other objects."""

from typing import Any

from foretell.kubernetes.objects.identity import KubeObject
from tests.support.kubernetes.findings import make, workload

RBAC, FLUX = "rbac.authorization.k8s.io/v1", "kustomize.toolkit.fluxcd.io/v1/Kustomization"
CONFIG = make("v1/ConfigMap", "flags", data={"beta": "on", "theme": "dark"})
SECRET = make("v1/Secret", "db", data={"url": "cG9zdGdyZXM6Ly9kYg=="})
EXTERNAL = make("external-secrets.io/v1/ExternalSecret", "vault", spec={"target": {"name": "db"}})


def reader(name: str = "flags", key: str = "configMapRef", **fields: Any) -> KubeObject:
    optional = {"optional": fields.pop("optional", False)}
    return workload(container={"envFrom": [{key: {"name": name, **optional}}]}, **fields)


def mounter(volume: KubeObject, *, is_mounted: bool = True) -> KubeObject:
    mounts = {"volumeMounts": [{"name": "files", "mountPath": "/f"}] if is_mounted else []}
    return workload(container=mounts, pod={"volumes": [{"name": "files", **volume}]})


def ingress(name: str = "api", port: int = 80) -> KubeObject:
    paths = [{"backend": {"service": {"name": name, "port": {"number": port}}}}]
    return make(
        "networking.k8s.io/v1/Ingress", "edge", spec={"rules": [{"http": {"paths": paths}}]}
    )


def binding(subject: str) -> KubeObject:
    role, subjects = (
        {"kind": "ClusterRole", "name": "watcher"},
        [{"kind": "ServiceAccount", "name": subject}],
    )
    return make(f"{RBAC}/RoleBinding", "watch", roleRef=role, subjects=subjects)
