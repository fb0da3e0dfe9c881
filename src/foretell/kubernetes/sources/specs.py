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
class Release:
    """A Helm release. `values` are files and maps: later ones override earlier ones.

    `post_renderers` has the Kustomize `patches` and `images` to apply to helm's output.
    `capabilities` has `kubeVersion` and `apiVersions`.
    """

    chart: GitPath | RemoteChart
    name: str
    namespace: str
    values: tuple[GitPath | Mapping[str, Any], ...] = field(default=(), repr=False)
    ignores_missing_files: bool = False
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

    `overrides` are fields to set in the kustomization. `include` and `exclude` are patterns for
    plain manifests. `release` is rendered instead if the folder turns out to be a chart.
    `has_directory_options` means that an Argo CD source sets options under `directory`. A
    kustomization in the folder is then not built.
    """

    location: GitPath
    overrides: Mapping[str, Any] = field(default_factory=dict, repr=False)
    needs_kustomization: bool = False
    needs_chart: bool = False
    has_directory_options: bool = False
    recurse: bool = True
    include: tuple[str, ...] = ()
    exclude: tuple[str, ...] = ()
    release: Release | None = None


@dataclass(frozen=True, slots=True)
class ApplicationSet:
    """The `spec` of an ApplicationSet, which renders Applications."""

    spec: Mapping[str, Any] = field(repr=False)


SourceSpec = Folder | Release | ApplicationSet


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
    `substituteFrom` entry that couldn't be read.
    """

    sources: tuple[SourceSpec, ...]
    namespace: str = ""
    cluster: str = ""
    variables: Variables | None = None
    metadata: Mapping[str, Any] = field(default_factory=dict)
    variable_errors: tuple[str, ...] = ()
