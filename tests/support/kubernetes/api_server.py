"""A Kubernetes API server with RBAC on this machine: etcd and kube-apiserver, without nodes."""

import json
import os
import secrets
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import httpx

from foretell.system.api_server import make_etcd_command, prepare_api_server
from tests.support.processes import Processes, find_free_ports
from tests.support.waiting import TIMEOUT

FindTool = Callable[[str], Path]
Object = Mapping[str, Any]

PLURALS = {
    "Namespace": "namespaces",
    "Secret": "secrets",
    "ConfigMap": "configmaps",
    "CustomResourceDefinition": "customresourcedefinitions",
    "Application": "applications",
    "ApplicationSet": "applicationsets",
    "AppProject": "appprojects",
}
CLUSTER_WIDE = {"Namespace", "CustomResourceDefinition"}
GO_ENVIRONMENT = {"PATH": os.defpath, "GOGC": "400"}  # trades memory for CPU time


@dataclass(frozen=True, slots=True)
class Kubernetes:
    """The API server with the permissions of an administrator."""

    address: str
    kubeconfig: Path
    http: httpx.Client

    def apply(self, *objects: Object) -> None:
        """Apply each object with server-side apply."""
        for item in objects:
            self.request_json(
                "PATCH",
                self._format_path(item),
                params={"fieldManager": "tests", "force": "true"},
                headers={"Content-Type": "application/apply-patch+yaml"},
                content=json.dumps(item),
            )

    def create(self, item: Object) -> None:
        self.request_json("POST", self._format_path(item).rpartition("/")[0], json=item)

    def get(self, kind: str, name: str) -> dict[str, Any] | None:
        """Return an object in Argo CD's namespace, or None."""
        response = self.http.get(self._format_path(_make_reference(kind, name)))
        return None if response.status_code == 404 else dict(response.raise_for_status().json())

    def list_names(self, kind: str) -> set[str]:
        path = self._format_path(_make_reference(kind, "x")).rpartition("/")[0]
        return {item["metadata"]["name"] for item in self.request_json("GET", path)["items"]}

    def remove(self, kind: str, name: str, namespace: str = "argocd") -> None:
        """Delete an object if it exists, even if it has finalizers."""
        resource = _make_reference(kind, name)
        path = self._format_path(
            {**resource, "metadata": {**resource["metadata"], "namespace": namespace}}
        )
        merge = {"Content-Type": "application/merge-patch+json"}
        self.http.patch(path, headers=merge, content='{"metadata": {"finalizers": null}}')
        self.http.delete(path)

    def request_json(self, method: str, path: str, **options: Any) -> dict[str, Any]:
        response = self.http.request(method, path, **options)
        assert response.is_success, f"{method} {path}: {response.status_code} {response.text}"
        return dict(response.json())

    def _format_path(self, item: Object) -> str:
        version, kind, metadata = item["apiVersion"], item["kind"], item["metadata"]
        group = f"/apis/{version}" if "/" in version else f"/api/{version}"
        scope = "" if kind in CLUSTER_WIDE else f"/namespaces/{metadata.get('namespace', 'argocd')}"
        return f"{group}{scope}/{PLURALS[kind]}/{metadata['name']}"


def _make_reference(kind: str, name: str) -> dict[str, Any]:
    is_core = kind in ("Secret", "ConfigMap", "Namespace")
    version = "v1" if is_core else "argoproj.io/v1alpha1"
    return {"apiVersion": version, "kind": kind, "metadata": {"name": name}}


def start_kubernetes(
    find: FindTool, processes: Processes, directory: Path, **variables: str
) -> Kubernetes:
    """Start etcd, and kube-apiserver with the environment `variables`. Wait until it's ready."""
    (port,), token = find_free_ports(1), secrets.token_urlsafe(16)
    processes.start("etcd", make_etcd_command(find("etcd")), GO_ENVIRONMENT)
    command = prepare_api_server(find("kube-apiserver"), directory, port, user="alice", token=token)
    options = (
        "--service-cluster-ip-range=10.0.0.0/24",
        "--authorization-mode=RBAC",
        # The controller that creates service accounts doesn't run here.
        "--disable-admission-plugins=ServiceAccount",
        # These save CPU time.
        "--enable-priority-and-fairness=false",
        "--etcd-count-metric-poll-period=0",
    )
    processes.start("kube-apiserver", [*command, *options], GO_ENVIRONMENT | variables)
    address = f"https://127.0.0.1:{port}"
    kubeconfig = directory / "kubeconfig"
    kubeconfig.write_text(json.dumps(_make_kubeconfig(address, token)))
    # The API server generates a self-signed certificate at startup.
    http = httpx.Client(
        base_url=address,
        headers={"Authorization": f"Bearer {token}"},
        verify=False,
        timeout=TIMEOUT,
    )

    def is_ready() -> bool:
        try:
            return http.get("/readyz").text == "ok"
        except httpx.TransportError:
            return False

    processes.wait_until("kube-apiserver", is_ready)
    return Kubernetes(address, kubeconfig, http)


def _make_kubeconfig(address: str, token: str) -> Object:
    return {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [
            {"name": "here", "cluster": {"server": address, "insecure-skip-tls-verify": True}}
        ],
        "users": [{"name": "admin", "user": {"token": token}}],
        "contexts": [
            {
                "name": "argocd",
                "context": {"cluster": "here", "user": "admin", "namespace": "argocd"},
            }
        ],
        "current-context": "argocd",
    }
