"""Describe what to render, with the same classes for Flux, Argo CD and Kustomize."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any, Protocol, Self

from foretell.errors import AgentRejected
from foretell.kubernetes.diff.releases import APPLY, DeployerRules
from foretell.kubernetes.helm.config import ChartReference, OciChoice
from foretell.kubernetes.sources.problems import RenderProblem

PLACEHOLDER_PREFIX = "placeholder-"
"""Starts each text that stands for a value which a plan can't know."""


class UndeclaredField(AgentRejected):
    """A Flux object has a field that its CRD lacks."""


@dataclass(frozen=True, slots=True, order=True)
class Placeholder:
    """Text that stands for a value which Foretell can't read, or must not show.

    `source` is the title of the object with the value. `version` changes if the value may, and must
    never be shown. `is_defined` means that the files prove that the value exists.
    """

    text: str
    source: str
    version: str = field(default="", repr=False)
    is_defined: bool = False


def find_placeholders(placeholders: Iterable[Placeholder], text: str) -> tuple[Placeholder, ...]:
    """Return the placeholders that occur in a text."""
    return tuple(item for item in placeholders if item.text and item.text in text)


@dataclass(frozen=True, slots=True)
class RemoteFile:
    """A file on a web server."""

    url: str = field(repr=False)


@dataclass(frozen=True, slots=True)
class Artifact:
    """The settings of a Flux GitRepository that decide which files Flux sees.

    `includes` has pairs of a directory in the artifact and the path that is copied there.
    """

    ignore: str = ""
    sparse_directories: tuple[str, ...] = ()
    includes: tuple[tuple[str, "GitPath"], ...] = ()
    has_submodules: bool = False


@dataclass(frozen=True, slots=True)
class RemoteChart:
    """A chart in a chart repository, or a chart or other artifact in an OCI registry."""

    url: str = field(repr=False)
    name: str
    version: str
    choice: OciChoice = field(default_factory=OciChoice)

    @classmethod
    def from_reference(cls, reference: ChartReference) -> Self:
        """Return the chart without the credentials of its URL."""
        url, name = str(reference.url), reference.chart
        if not name:
            url, _, name = url.rpartition("/")
        return cls(url, name, reference.version)


@dataclass(frozen=True, slots=True)
class GitPath:
    """A path in a git repository. Without `url`, it's in the planned repository.

    It has an `artifact` if Flux reads it. With `archive`, the files come from a registry instead.
    """

    path: str
    url: str = field(default="", repr=False)
    revision: str = ""
    artifact: Artifact | None = None
    archive: RemoteChart | None = None


class SourceSpec(Protocol):
    """What one renderer turns into objects. It's a frozen dataclass, with all its settings."""

    @property
    def location(self) -> GitPath | RemoteChart:
        """Where its files are."""


@dataclass(frozen=True, slots=True)
class Assignment:
    """An argument of `helm --set` or `--set-string`. `source` names it in errors."""

    text: str = field(repr=False)
    source: str
    force_string: bool = False


@dataclass(frozen=True, slots=True)
class EncryptedValues:
    """A values file that SOPS has encrypted. A plan reads its keys, with placeholders as values."""

    file: GitPath


@dataclass(frozen=True, slots=True)
class Release:
    """A Helm release. `values` are files and maps: later ones override earlier ones.

    `assignments` then edit the merged values. `default_values` are files that replace the chart's
    own values, in the chart's repository or else in the packed chart.

    `post_renderers` has the Kustomize `patches` and `images` to apply to helm's output.
    `capabilities` has `kubeVersion` and `apiVersions`.
    """

    chart: GitPath | RemoteChart
    name: str
    namespace: str
    values: tuple[GitPath | EncryptedValues | Mapping[str, Any], ...] = field(
        default=(), repr=False
    )
    assignments: tuple[Assignment, ...] = ()
    default_values: tuple[str, ...] = ()
    ignores_missing_files: bool = False
    skips_schema_validation: bool = False
    includes_crds: bool = True
    skips_hooks: bool = False
    skips_tests: bool = True
    post_renderers: tuple[Mapping[str, Any], ...] = ()
    post_renders_hooks: bool = True
    goes_through_kustomize: bool = False
    is_marked_for_kustomize: bool = False
    """Whether its objects get the annotation by which kustomize recognizes Helm's output."""
    capabilities: Mapping[str, Any] = field(default_factory=dict)
    deployer_rules: DeployerRules = APPLY
    is_install: bool = False
    """Whether a deployer that runs Helm installs it. Other deployers always render an install."""
    has_variants: bool = False
    """Whether it's also rendered the other way, as an install or an upgrade, for the rules."""
    pulls_dependencies: bool = True
    is_installed_by_ci: bool = False
    """True if no Flux, Argo CD or helmfile definition deploys it, so CI may pass more values."""

    @property
    def location(self) -> GitPath | RemoteChart:
        return self.chart

    @property
    def values_files(self) -> list[GitPath]:
        """The files among its `values`."""
        layers = (item.file if isinstance(item, EncryptedValues) else item for item in self.values)
        return [layer for layer in layers if isinstance(layer, GitPath)]


@dataclass(frozen=True, slots=True)
class Directory:
    """A directory to render: with kustomize if it has a kustomization, or else as plain manifests.

    `overrides` are fields to set in the kustomization, and `capabilities` override those of its
    charts. `exclude` has patterns for plain manifests.
    """

    location: GitPath
    overrides: Mapping[str, Any] = field(default_factory=dict, repr=False)
    needs_kustomization: bool = False
    exclude: tuple[str, ...] = ()
    ignores_missing_components: bool = False
    capabilities: Mapping[str, Any] = field(default_factory=dict)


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
    location: GitPath = GitPath(".")


@dataclass(frozen=True, slots=True)
class ResourceSet:
    """The Go templates of a ResourceSet. Each is rendered with each of the `inputs`."""

    templates: tuple[str, ...] = field(repr=False)
    inputs: tuple[Mapping[str, Any], ...] = field(repr=False)
    location: GitPath = GitPath(".")


@dataclass(frozen=True, slots=True)
class Variables:
    """Values for Flux's `${NAME}` variables.

    Unless `is_complete`, any `${…}` without a value stays as it is. `placeholders` has those in
    each value. A variable without a value may come from one of the `unreadable` objects, or from an
    `optional` one that probably doesn't exist. The `hidden` variables become placeholders.
    """

    values: Mapping[str, str] = field(repr=False)
    is_complete: bool = False
    placeholders: Mapping[str, tuple[Placeholder, ...]] = field(default_factory=dict)
    unreadable: tuple[Placeholder, ...] = ()
    optional: tuple[Placeholder, ...] = ()
    hidden: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class DeploySpec:
    """The sources that one Flux or Argo CD object deploys, and their destination.

    `namespace` is the default namespace. `cluster` is "" for the object's own cluster. `metadata`
    has labels and annotations for all objects. `problems` are about fields of the object itself.
    `placeholders` are those in the sources. If it `lacks_references`, an object that it names isn't
    in git. If it `is_applied_by_flux`, Flux applies the objects itself, and not through Helm.
    """

    sources: tuple[SourceSpec, ...]
    namespace: str = ""
    cluster: str = ""
    variables: Variables | None = None
    metadata: Mapping[str, Any] = field(default_factory=dict)
    problems: tuple[RenderProblem, ...] = ()
    notes: tuple[str, ...] = ()
    placeholders: tuple[Placeholder, ...] = ()
    lacks_references: bool = False
    is_applied_by_flux: bool = False
    decrypts: bool = False
    may_fail: bool = False
    """Whether its render may fail only in a plan, for example because of a placeholder."""
