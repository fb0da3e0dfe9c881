"""Describe what to render, with the same classes for Flux, Argo CD and Kustomize."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from foretell.errors import AgentRejected
from foretell.kubernetes.diff.releases import APPLY, Deployer


class NotRenderable(AgentRejected):
    """A source may be valid, but can't be rendered here. Its changes are unknown."""


@dataclass(frozen=True, slots=True)
class RenderGap:
    """Why a render is incomplete.

    `owner` is the Flux or Argo CD object that deploys the missing objects, such as
    "Application/argocd/web", or "" if they come directly from the path in the agent's config. If
    the gap is about one object that can't be compared, `owner` is that object.

    `is_error` means that the real deployment would fail too. If `lacks_objects` is false, all
    objects were rendered, but some of their field values are unknown.

    `plugin_digest` is set for a Kustomize generator plug-in, and hashes its config.
    """

    reason: str
    owner: str = ""
    is_error: bool = False
    lacks_objects: bool = True
    plugin_digest: str = field(default="", compare=False, repr=False)


@dataclass(frozen=True, slots=True)
class RemoteFile:
    """A file on a web server."""

    url: str = field(repr=False)


@dataclass(frozen=True, slots=True)
class GitPath:
    """A path in a git repository. Without `url`, it's in the planned repository."""

    path: str
    url: str = field(default="", repr=False)
    revision: str = ""


@dataclass(frozen=True, slots=True)
class RemoteChart:
    """A chart in a chart repository or an OCI registry."""

    url: str = field(repr=False)
    name: str
    version: str


@dataclass(frozen=True, slots=True)
class Assignment:
    """An argument of `helm --set` or `--set-string`. `source` names it in errors."""

    text: str = field(repr=False)
    source: str
    force_string: bool = False


@dataclass(frozen=True, slots=True)
class Release:
    """A Helm release. `values` are files and maps: later ones override earlier ones.

    `assignments` then edit the merged values.

    `post_renderers` has the Kustomize `patches` and `images` to apply to helm's output.
    `capabilities` has `kubeVersion` and `apiVersions`.
    """

    chart: GitPath | RemoteChart
    name: str
    namespace: str
    values: tuple[GitPath | Mapping[str, Any], ...] = field(default=(), repr=False)
    assignments: tuple[Assignment, ...] = ()
    ignores_missing_files: bool = False
    skips_schema_validation: bool = False
    includes_crds: bool = True
    skips_hooks: bool = False
    skips_tests: bool = True
    post_renderers: tuple[Mapping[str, Any], ...] = ()
    capabilities: Mapping[str, Any] = field(default_factory=dict)
    deployer: Deployer = APPLY
    is_install: bool = False
    """Whether a deployer that runs Helm installs it. Other deployers always render an install."""


@dataclass(frozen=True, slots=True)
class Folder:
    """A folder to render: with kustomize if it has a kustomization, otherwise as plain manifests.

    `overrides` are fields to set in the kustomization, and `capabilities` override those of its
    charts. `exclude` has patterns for plain manifests.
    """

    location: GitPath
    overrides: Mapping[str, Any] = field(default_factory=dict, repr=False)
    needs_kustomization: bool = False
    exclude: tuple[str, ...] = ()
    capabilities: Mapping[str, Any] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class JsonnetVariable:
    """An external variable, or an argument of the top-level function. Its value is text or code."""

    name: str
    value: str = field(repr=False)
    is_code: bool = False
    is_argument: bool = False


@dataclass(frozen=True, slots=True)
class JsonnetSource:
    """A Jsonnet file. `libraries` are folders to import from, of which later ones win.

    If Argo CD doesn't evaluate it, it `is_standalone` and follows the conventions of Tanka. Then
    `location` can be a folder, and `environment` can name one of its inline environments.
    """

    location: GitPath
    libraries: tuple[str, ...] = ()
    variables: tuple[JsonnetVariable, ...] = ()
    is_standalone: bool = False
    environment: str = ""

    @property
    def values(self) -> dict[str, str]:
        """The variables by name, for masking."""
        return {variable.name: variable.value for variable in self.variables}


@dataclass(frozen=True, slots=True)
class ArgoSource:
    """One source of an Argo CD Application. Its files decide which tool renders it.

    `options` has its fields `helm`, `kustomize`, `directory` and `plugin`, and `prefix` their path
    for messages. `refs` has the other sources by `$NAME`. `namespace` is that of the destination.
    Argo CD renders it again if a commit changes one of `watched_paths`, where "" is every path.
    `plugins` has the options that each plug-in is equivalent to.
    """

    location: GitPath | RemoteChart
    options: Mapping[str, Any] = field(repr=False)
    prefix: str
    application: str
    application_namespace: str
    project: str
    namespace: str
    refs: Mapping[str, GitPath | RemoteChart] = field(default_factory=dict)
    watched_paths: tuple[str, ...] = ("",)
    plugins: Mapping[str, Mapping[str, Any]] = field(default_factory=dict, repr=False)
    plugin_variables: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class ArgoCluster:
    """A cluster that Argo CD deploys to. Without `server`, `name` is a Secret that can't be read.

    Its Secret is in `namespace` of the cluster `host`. `host` is None if the inventory lists it.
    """

    name: str
    server: str
    project: str = ""
    labels: Mapping[str, str] = field(default_factory=dict)
    annotations: Mapping[str, str] = field(default_factory=dict, repr=False)
    namespace: str = "default"
    host: str | None = None


@dataclass(frozen=True, slots=True)
class ApplicationSet:
    """The `spec` of an ApplicationSet, which renders Applications.

    `clusters` is None if it's unknown which clusters its Argo CD has, or if it doesn't use them.
    """

    spec: Mapping[str, Any] = field(repr=False)
    uses_clusters: bool = False
    clusters: tuple[ArgoCluster, ...] | None = None


ToolSpec = Folder | Release | JsonnetSource
"""A source that one tool renders."""
SourceSpec = ToolSpec | ArgoSource | ApplicationSet


@dataclass(frozen=True, slots=True)
class Variables:
    """Values for Flux's `${NAME}` variables.

    If `is_complete`, a variable without a value becomes its default or "". Otherwise, it's left as
    `${NAME}`.
    """

    values: Mapping[str, str] = field(repr=False)
    is_complete: bool = False


@dataclass(frozen=True, slots=True)
class DeploySpec:
    """The sources that one Flux or Argo CD object deploys, and their destination.

    `namespace` is the default namespace. `cluster` is "" for the object's own cluster. `metadata`
    has labels and annotations for all objects. `variable_errors` has a message for each Flux
    `substituteFrom` entry that couldn't be read. `gaps` are about fields of the object itself.
    """

    sources: tuple[SourceSpec, ...]
    namespace: str = ""
    cluster: str = ""
    variables: Variables | None = None
    metadata: Mapping[str, Any] = field(default_factory=dict)
    variable_errors: tuple[str, ...] = ()
    gaps: tuple[RenderGap, ...] = ()
    may_fail: bool = False
    """Whether its render may fail only in a plan, for example because of a placeholder."""
