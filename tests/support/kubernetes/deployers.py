"""Flux and Argo CD objects that deploy from the repository under test."""

from typing import Any

from tests.support.kubernetes.gitops import CANARY, URL, manifest

OWN_SOURCE = {"kind": "GitRepository", "name": "flux-system"}
OWN_CHART = {"spec": {"chart": "./charts/web", "sourceRef": OWN_SOURCE}}
IN_DEFAULT: dict[str, Any] = {"sourceRef": OWN_SOURCE, "targetNamespace": "default"}
ROOT = "cluster/root.yaml"


def application(name: str = "web", cluster: str = "in-cluster", **source: Any) -> str:
    source = {"repoURL": "git@git.example.test:acme/fleet", "path": "base", **source}
    source = {"targetRevision": "1.0.0"} | source if "chart" in source else source
    destination = {"name": cluster, "namespace": "shop"}
    policy = {"automated": {}}
    return manifest("Application", name, source=source, destination=destination, syncPolicy=policy)


def application_set(generator: Any, name: str = "x", path: str = "base", **spec: Any) -> str:
    template = {
        "metadata": {"name": name},
        "spec": {"source": {"repoURL": URL, "path": path}, "destination": {"namespace": name}},
    }
    return manifest("ApplicationSet", "all", generators=[generator], template=template, **spec)


SECRET = manifest("Secret", "db", stringData={"word": CANARY})
