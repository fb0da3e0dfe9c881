"""The `config` that the agents which render a repository path have in common.

An agent with more keys, such as `helmfile`, subclasses `DirectoryConfig`. The docstrings of the
fields are published in the inventory's JSON schema and in docs/reference/agents.md.
"""

from datetime import timedelta
from typing import Any, ClassVar, Literal

from pydantic import BaseModel, Field

from foretell.engine.agent.config import ConfigReader
from foretell.engine.agent.field_types import OneLine, UrlOrPathText
from foretell.inventory.validation import STRICT, Duration
from foretell.kubernetes.helm.config import (
    ApiVersion,
    KubeVersion,
    Namespace,
    ReleaseName,
    Revision,
    SetKey,
)

_Tool = Literal["kustomize", "helm", "directory", "jsonnet"]
_Equivalent = dict[Literal[_Tool, "ignoredEnv"], dict[str, Any] | list[str]]


class ReleaseConfig(BaseModel):
    """The `helm` section of the config, which renders a Helm chart."""

    model_config = STRICT

    chart: OneLine | None = None
    """The URL of a chart to download instead of `path`. It ends with the chart's name."""
    version: Revision | None = None
    """The version of `chart`."""
    release_name: ReleaseName
    """The name of the release."""
    values_files: list[OneLine] = []
    """Values files. Later ones override earlier ones."""
    values: dict[str, Any] = {}
    """Helm values. They override `valuesFiles`, and their integers are passed with `--set`."""
    set_files: dict[SetKey, OneLine] = {}
    """Maps a key to the file whose text is its value, as with `--set-file`."""


class ClusterConfig(BaseModel):
    """An entry of `clusters`: what Argo CD's cluster Secret has, without credentials."""

    model_config = STRICT

    name: OneLine
    """The cluster's name in Argo CD."""
    server: OneLine
    """The URL of the cluster's API server."""
    environment: OneLine | None = None
    """The environment of the Applications that go there. Default: that of the target."""
    project: str = ""
    """The AppProject that the cluster is limited to."""
    labels: dict[str, str] = {}
    """The labels of the cluster's Secret."""
    annotations: dict[str, str] = {}
    """The annotations of the cluster's Secret."""


class DirectoryConfig(BaseModel):
    """The path to render, and the settings for everything that it deploys.

    A subclass must be passed to `make_config_reader`, and add its fields to these class variables.

    Attributes:
        source_fields: Python names of the fields that describe the source. A report shows their
            diff if it can't be rendered.
        version_keys: YAML keys whose templates can use the whole version of a plan request.
        protected_fields: YAML paths that a plan request must not influence on a server, because
            they select files, URLs or namespaces. Any other field is silently unprotected.
    """

    model_config = STRICT

    source_fields: ClassVar[tuple[str, ...]] = (
        "path",
        "namespace",
        "exclude",
        "images",
        "kustomization",
        "substitute",
        "helm",
        "clusters",
        "cluster_secrets",
    )
    version_keys: ClassVar[tuple[str, ...]] = ("revision", "images")
    protected_fields: ClassVar[tuple[str, ...]] = (
        "allowedSources",
        "namespace",
        "path",
        "repoAliases",
        "repoURL",
        "kustomization.components",
        "kustomization.namespace",
        "kustomization.resources",
        "helm.chart",
        "helm.releaseName",
        "helm.setFiles",
        "helm.valuesFiles",
        "clusters",
        "clusterSecrets",
        "plugins",
    )

    path: OneLine
    """The file or directory to render."""
    repo_url: UrlOrPathText | None = Field(default=None, alias="repoURL")
    """The git repository that contains `path`. Default: this repository."""
    revision: Revision | None = None
    """A branch, tag or commit of `repoURL`."""
    namespace: Namespace = "default"
    """The namespace for objects that don't set one."""
    exclude: list[OneLine] = []
    """Only for `manifests`: patterns for files and directories to skip, relative to `path`."""
    images: list[OneLine] = []
    """Images to set, in the syntax of `kustomize edit set image`."""
    kustomization: dict[str, Any] = {}
    """Fields to set in the kustomization, such as `replicas` or `patches`."""
    substitute: dict[str, str | int] = {}
    """Values that replace `${NAME}` in the objects."""
    helm: ReleaseConfig | None = None
    """Only for `manifests`: the release of a remote chart, or of the chart in `path`."""
    prune: bool | None = None
    """Whether your deployment deletes objects that you remove from `path`. Not for `helmfile`."""
    follow: bool = True
    """Whether to also render everything that the Flux and Argo CD objects in `path` deploy."""
    application_rows: bool = False
    """Whether to report each Argo CD Application and Flux Kustomization separately."""
    repo_aliases: list[UrlOrPathText] = []
    """Other URLs with which your manifests refer to this repository. For a Flux source that isn't
    defined in git, write `GitRepository/NAME`."""
    branch: Revision | None = None
    """The branch that you merge into."""
    allowed_sources: list[UrlOrPathText] = []
    """The URLs of remote charts, bases and files that a plan may download."""
    kube_version: KubeVersion | None = None
    """The cluster's Kubernetes version, which charts get in `.Capabilities`."""
    api_versions: list[ApiVersion] = []
    """The cluster's API versions in addition to the built-in ones, such as
    `monitoring.coreos.com/v1`."""
    clusters: list[ClusterConfig] = Field(default=[], max_length=1000)
    """The clusters that are registered in Argo CD. ApplicationSets generate Applications for
    them."""
    cluster_secrets: list[OneLine] = Field(default=[], max_length=1000)
    """Paths in the repository that contain Argo CD's cluster Secrets."""
    plugins: dict[str, _Tool | _Equivalent] = {}
    """Maps each Argo CD plug-in to a tool that renders the same objects."""
    timeout: Duration = timedelta(seconds=60)
    """The limit on the CPU time of one run of a tool. Default: `60s`."""


def make_config_reader(
    agent: str, model: type[DirectoryConfig] = DirectoryConfig
) -> ConfigReader[DirectoryConfig]:
    """Return the config reader of an agent that renders a path of a repository."""
    return ConfigReader(
        agent,
        model,
        version_keys=model.version_keys,
        protected_fields=model.protected_fields,
        connection_keys=("repoURL", "revision", "allowedSources", "repoAliases"),
    )
