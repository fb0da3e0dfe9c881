"""A scenario is two commits. It has no expected result: the controllers provide that."""

import json
from dataclasses import dataclass, field
from typing import Any

from tests.support.git import Files

NS = "own-namespace"
"""In a scenario's files, this text is replaced with the name of its namespace."""
URL = "own-repository"
"""This text is replaced with the URL of its repository."""
ROOT = "cluster/root.yaml"
"""The objects that are applied by hand at first."""
LABEL = "scenario"
"""Objects outside of a scenario's namespace have this label, with that namespace as its value."""

KINDS = {
    "ConfigMap": ("v1", "configmaps"),
    "Namespace": ("v1", "namespaces"),
    "Secret": ("v1", "secrets"),
    "Deployment": ("apps/v1", "deployments"),
    "CustomResourceDefinition": ("apiextensions.k8s.io/v1", "customresourcedefinitions"),
    "Application": ("argoproj.io/v1alpha1", "applications"),
    "ApplicationSet": ("argoproj.io/v1alpha1", "applicationsets"),
    "GitRepository": ("source.toolkit.fluxcd.io/v1", "gitrepositories"),
    "HelmRelease": ("helm.toolkit.fluxcd.io/v2", "helmreleases"),
    "Kustomization": ("kustomize.toolkit.fluxcd.io/v1", "kustomizations"),
}
"""The API version and the plural of each kind that a scenario may use."""

Json = dict[str, Any]


@dataclass(frozen=True, slots=True)
class Scenario:
    """The files of the first commit, and the edits of the second.

    `earlier` has other versions of some files, which are deployed before the first commit.
    `is_partly_unknown` is for a commit that deploys a source which the plan can't read.
    """

    files: Files
    edits: Files
    earlier: Files = field(default_factory=dict)
    is_partly_unknown: bool = False


def document(kind: str, metadata: Json, **fields: Any) -> str:
    """Return a YAML document. Fields and metadata that are None are left out."""
    metadata = {key: value for key, value in metadata.items() if value is not None}
    body = {"metadata": metadata, **fields}
    lines = (f"{key}: {json.dumps(value)}\n" for key, value in body.items() if value is not None)
    return f"---\napiVersion: {KINDS[kind][0]}\nkind: {kind}\n{''.join(lines)}"


def config(
    name: str, mode: str = "slow", annotations: Json | None = None, namespace: str | None = None
) -> str:
    metadata = {"name": name, "namespace": namespace, "annotations": annotations}
    return document("ConfigMap", metadata, data={"mode": mode})


def deployment(
    image: str = "web:1",
    app: str = "web",
    replicas: int = 1,
    annotations: Json | None = None,
    name: str = "web",
) -> str:
    """Return a Deployment. `app` is in its selector, which is immutable."""
    pod = {
        "metadata": {"labels": {"app": app}},
        "spec": {"containers": [{"name": "web", "image": image}]},
    }
    spec = {"replicas": replicas, "selector": {"matchLabels": {"app": app}}, "template": pod}
    return document("Deployment", {"name": name, "annotations": annotations}, spec=spec)


def crd(plural: str = "items", description: str = "An item") -> str:
    schema = {"openAPIV3Schema": {"type": "object", "description": description}}
    spec = {
        "group": f"{NS}.test",
        "names": {"plural": plural, "kind": plural.capitalize().removesuffix("s")},
        "scope": "Namespaced",
        "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}],
    }
    metadata = {"name": f"{plural}.{NS}.test", "labels": {LABEL: NS}}
    return document("CustomResourceDefinition", metadata, spec=spec)


def chart(name: str = "web") -> Files:
    """Return a chart in the directory `chart`, with a ConfigMap that shows the value `mode`."""
    return {
        "chart/Chart.yaml": f"apiVersion: v2\nname: {name}\nversion: 1.0.0\n",
        "chart/values.yaml": "mode: slow\n",
        "chart/templates/settings.yaml": config("settings", "{{ .Values.mode }}"),
    }


APP: Files = {"app/a.yaml": config("a"), "app/b.yaml": config("b")}
MIXED_EDITS: Files = {
    "app/a.yaml": config("a", "fast"),
    "app/b.yaml": None,
    "app/c.yaml": config("c"),
}
"""Changes an object of `APP`, removes one and adds one."""
