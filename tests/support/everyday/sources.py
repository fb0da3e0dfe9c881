"""Small charts, overlays and manifests for test repositories."""

import json

from tests.support.kubernetes.gitops import manifest

RED = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: web}\ndata: {color: red}\n"
BLUE = RED.replace("red", "blue")
MANIFEST, TEMPLATE, DEPLOYER = "apps/web/prod/a.yaml", "chart/templates/a.yaml", "argocd/web.yaml"
OVERLAY = {MANIFEST: RED, "apps/web/prod/kustomization.yaml": "resources: [a.yaml]"}
CHART = {
    "chart/Chart.yaml": "apiVersion: v2\nmaintainers: [{name: kim}]\nname: web\nversion: 1.0.0",
    "chart/values.yaml": "extra: false",
    TEMPLATE: RED,
}


def write_object(api: str, kind: str, spec: object, name: str = "web") -> str:
    metadata = {"name": name, "namespace": "default"}
    return json.dumps({"apiVersion": api, "kind": kind, "metadata": metadata, "spec": spec})


def claim(storage_class: str) -> dict[str, str]:
    spec = {"storageClassName": storage_class}
    return {"k8s/claim.yaml": manifest("PersistentVolumeClaim", "data", spec=spec)}
