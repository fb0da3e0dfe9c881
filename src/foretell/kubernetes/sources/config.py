"""The `config` of job agents of type `kustomize`, `manifests` and `jsonnet`."""

from datetime import timedelta
from typing import Any, Literal

from pydantic import BaseModel, Field

from foretell.engine.agent.config import ConfigReader, OneLine, UrlOrPathText
from foretell.inventory.validation import STRICT, Duration
from foretell.kubernetes.helm.config import (
    ApiVersion,
    KubeVersion,
    Namespace,
    ReleaseName,
    Revision,
)

_Tool = Literal["kustomize", "helm", "directory", "jsonnet"]


class ReleaseConfig(BaseModel):
    """The `helm` section of the config, which is used if `path` is a Helm chart."""

    model_config = STRICT

    release_name: ReleaseName
    values_files: list[OneLine] = []
    values: dict[str, Any] = {}


class ClusterConfig(BaseModel):
    """An entry of `clusters`: what Argo CD's cluster Secret has, without credentials."""

    model_config = STRICT

    name: OneLine
    server: OneLine
    project: str = ""
    labels: dict[str, str] = {}
    annotations: dict[str, str] = {}


class FolderConfig(BaseModel):
    """The keys in `docs/agents/kustomize.md`."""

    model_config = STRICT

    path: OneLine
    repo_url: UrlOrPathText | None = Field(default=None, alias="repoURL")
    revision: Revision | None = None
    namespace: Namespace = "default"
    exclude: list[OneLine] = []
    images: list[OneLine] = []
    kustomization: dict[str, Any] = {}
    substitute: dict[str, str | int] = {}
    helm: ReleaseConfig | None = None
    follow: bool = True
    application_rows: bool = False
    repo_aliases: list[UrlOrPathText] = []
    branch: Revision | None = None
    allowed_sources: list[UrlOrPathText] = []
    kube_version: KubeVersion | None = None
    api_versions: list[ApiVersion] = []
    clusters: list[ClusterConfig] = Field(default=[], max_length=1000)
    cluster_secrets: list[OneLine] = Field(default=[], max_length=1000)
    plugins: dict[str, _Tool | dict[_Tool, dict[str, Any]]] = {}
    timeout: Duration = timedelta(seconds=60)


class JsonnetConfig(FolderConfig):
    """The keys in `docs/agents/jsonnet.md`."""

    ext_vars: dict[str, Any] = {}
    tlas: dict[str, Any] = {}
    libs: list[OneLine] = []
    environment: OneLine | None = None


def make_config_reader(
    agent: str, model: type[FolderConfig] = FolderConfig
) -> ConfigReader[FolderConfig]:
    """Return the config reader of an agent that renders a path of a repository."""
    return ConfigReader(
        agent,
        model,
        version_keys=("revision", "images", "extVars", "tlas"),
        protected_fields=(
            *("allowedSources", "namespace", "path", "repoAliases", "repoURL"),
            *("kustomization.components", "kustomization.namespace", "kustomization.resources"),
            *("helm.releaseName", "helm.valuesFiles", "clusters", "clusterSecrets", "plugins"),
            *("libs", "environment"),
        ),
        connection_keys=("repoURL", "revision", "allowedSources", "repoAliases"),
    )
