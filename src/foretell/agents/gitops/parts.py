"""Folders, releases and ApplicationSets to render, in one form for Flux, Argo CD and Kustomize."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any

from foretell.domain.digest import digest
from foretell.domain.errors import AgentRejected


class NotRenderable(AgentRejected):
    """A part may be valid, but can't be rendered here. Its changes are unknown."""


@dataclass(frozen=True, slots=True)
class Omission:
    """Objects that are missing from a render.

    If they come from a pinned remote source, `inputs` is a digest of everything that they depend
    on. If they come from a generator plug-in, `plugin` is a digest of its configuration.
    """

    reason: str
    inputs: str = field(default="", repr=False)
    plugin: str = field(default="", repr=False)


def add_inputs(omissions: Sequence[Omission], *inputs: object) -> tuple[Omission, ...]:
    """Return the omissions with more `inputs` in their digests. Inputs must be plain data.

    Inputs that name a Flux or Argo CD source remove the digests: any file may then be an input.
    """
    if not any(omission.inputs for omission in omissions):
        return tuple(omissions)
    text = repr(inputs)
    names_source = any(key in text for key in ("repoURL", "sourceRef", "chartRef"))
    added = "" if names_source else digest("inputs", text)
    return tuple(
        replace(
            omission, inputs=omission.inputs and added and digest("inputs", omission.inputs, added)
        )
        for omission in omissions
    )


@dataclass(frozen=True, slots=True)
class RemoteFile:
    """A file on a web server."""

    url: str = field(repr=False)


@dataclass(frozen=True, slots=True)
class Location:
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

    `skipped_hooks` is the prefix of the hook phases to leave out. `post_renderers` are
    kustomizations without resources. `capabilities` has `kubeVersion` and `apiVersions`.
    """

    chart: Location | RemoteChart
    name: str
    namespace: str
    values: tuple[Location | Mapping[str, Any], ...] = field(default=(), repr=False)
    ignores_missing_files: bool = False
    includes_crds: bool = True
    skipped_hooks: str | None = "test"
    post_renderers: tuple[Mapping[str, Any], ...] = ()
    capabilities: Mapping[str, Any] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class Folder:
    """A kustomization, or else plain manifests.

    `overrides` are fields to set in the kustomization. `include` and `exclude` are patterns for
    plain manifests. `release` is rendered instead if the folder turns out to be a chart.
    `is_directory`: an Argo CD source with `directory` options, which has only plain manifests.
    """

    location: Location
    overrides: Mapping[str, Any] = field(default_factory=dict, repr=False)
    needs_kustomization: bool = False
    needs_chart: bool = False
    is_directory: bool = False
    recurse: bool = True
    include: tuple[str, ...] = ()
    exclude: tuple[str, ...] = ()
    release: Release | None = None


@dataclass(frozen=True, slots=True)
class ApplicationSet:
    """The `spec` of an ApplicationSet, which renders Applications."""

    spec: Mapping[str, Any] = field(repr=False)


Part = Folder | Release | ApplicationSet


@dataclass(frozen=True, slots=True)
class Variables:
    """Values for `${NAME}`. Other variables are empty if `is_complete`, else they stay."""

    values: Mapping[str, str] = field(repr=False)
    is_complete: bool = False


@dataclass(frozen=True, slots=True)
class DeploySpec:
    """The parts that one Flux or Argo CD object deploys, and their destination.

    `namespace` is the default namespace. `cluster` is "" for the object's own cluster.
    `metadata` has labels and annotations for all objects. `unknown` says why variables are missing.
    """

    parts: tuple[Part, ...]
    namespace: str = ""
    cluster: str = ""
    variables: Variables | None = None
    metadata: Mapping[str, Any] = field(default_factory=dict)
    unknown: tuple[str, ...] = ()
