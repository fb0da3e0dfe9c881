"""A git repository for Argo CD with a plain directory, a chart, kustomize and Applications."""

from collections.abc import Mapping
from pathlib import Path
from typing import Any

import yaml

from tests.support.argocd.server import IN_CLUSTER
from tests.support.git import GitRepository

CONFIG_MAP = (
    "apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: {name}}}\ndata: {{color: {color}}}\n"
)
DEPLOYMENT = """\
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ .Release.Name | trunc 53 | trimSuffix "-" }}
spec:
  replicas: {{ .Values.replicas }}
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: web, image: "web:{{ .Values.tag }}"}]}
"""
SLOW_TEMPLATE = "{{ range until 4000 }}{{ range until 4000 }}{{ end }}{{ end }}\n"
"""A chart template that takes seconds to render."""
FILES: Mapping[str, str] = {
    "plain/config.yaml": CONFIG_MAP.format(name="plain", color="blue"),
    "chart/Chart.yaml": "apiVersion: v2\nname: web\nversion: 1.0.0\n",
    "chart/values.yaml": "replicas: 1\ntag: v1\n",
    "chart/templates/deployment.yaml": DEPLOYMENT,
    "kustom/base/config.yaml": CONFIG_MAP.format(name="kustom", color="blue"),
    "kustom/base/kustomization.yaml": "resources: [config.yaml]\n",
    "kustom/eu/kustomization.yaml": "resources: [../base]\nnamePrefix: eu-\n",
    "envs/production.yaml": "replicas: 3\n",
}


class Repository(GitRepository):
    """A git repository. Argo CD clones it from `address`."""

    @property
    def address(self) -> str:
        return f"file://{self.directory}"

    def switch(self, branch: str) -> None:
        """Switch to a branch. A new one starts at the last commit."""
        self.git("checkout", "-B", branch)

    def source(self, path: str, **overrides: Any) -> dict[str, Any]:
        return {"repoURL": self.address, "path": path, "targetRevision": "main", **overrides}

    def make_chart_sources(self) -> list[dict[str, Any]]:
        """Return two sources: the chart, and its values from another directory."""
        helm = {"valueFiles": ["$values/envs/production.yaml"]}
        values = {"repoURL": self.address, "targetRevision": "main", "ref": "values"}
        return [self.source("chart", helm=helm), values]


def make_repository(directory: Path) -> Repository:
    """Create a repository with `FILES` on the branch main."""
    repository = Repository(directory)
    repository.commit(FILES)
    return repository


def application(name: str, *sources: Mapping[str, Any], **spec: Any) -> dict[str, Any]:
    """Return an Application of the default project with one or several sources."""
    sources_field = {"source": sources[0]} if len(sources) == 1 else {"sources": list(sources)}
    return {
        "apiVersion": "argoproj.io/v1alpha1",
        "kind": "Application",
        "metadata": {"name": name, "namespace": "argocd"},
        "spec": {
            "project": "default",
            "destination": {"server": IN_CLUSTER, "namespace": "default"},
            **sources_field,
            **spec,
        },
    }


def app_of_apps(repository: Repository, name: str, *children: Mapping[str, Any]) -> dict[str, Any]:
    """Return an Application that creates the `children`, which are files in the repository."""
    for child in children:
        file = f"apps/{name}/{child['metadata']['name']}.yaml"
        repository.write(file, yaml.safe_dump(dict(child)))
    repository.commit()
    return application(name, repository.source(f"apps/{name}"), syncPolicy={"automated": {}})


def application_set(name: str, source: Mapping[str, Any], *regions: str) -> dict[str, Any]:
    """Return an ApplicationSet with the Application `NAME-REGION` for each region."""
    template = application(f"{name}-{{{{.region}}}}", source)
    return {
        "apiVersion": "argoproj.io/v1alpha1",
        "kind": "ApplicationSet",
        "metadata": {"name": name, "namespace": "argocd"},
        "spec": {
            "goTemplate": True,
            "generators": [{"list": {"elements": [{"region": region} for region in regions]}}],
            "template": {
                "metadata": {"name": template["metadata"]["name"]},
                "spec": template["spec"],
            },
        },
    }


def project(name: str, repository: Repository, *namespaces: str) -> dict[str, Any]:
    """Return an AppProject that permits everything of `repository` in any cluster.

    `namespaces` are further namespaces for its Applications.
    """
    return {
        "apiVersion": "argoproj.io/v1alpha1",
        "kind": "AppProject",
        "metadata": {"name": name, "namespace": "argocd"},
        "spec": {
            "sourceRepos": [repository.address],
            "destinations": [{"server": "*", "namespace": "*"}],
            "sourceNamespaces": list(namespaces),
        },
    }
