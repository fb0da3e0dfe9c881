"""Describe what to render, with the same classes for Flux, Argo CD and Kustomize."""

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Any, Protocol, Self

from foretell.errors import AgentRejected, ForetellError, NotRenderable
from foretell.kubernetes.diff.releases import APPLY, DeployerRules
from foretell.kubernetes.helm.config import ChartReference, OciChoice
from foretell.kubernetes.unrendered import strip_positions
from foretell.reasons import Reason

PLACEHOLDER_PREFIX = "placeholder-"
"""Starts each text that stands for a value which a plan can't know."""


class UndeclaredField(AgentRejected):
    """A Flux object has a field that its CRD lacks."""


class FluxCheck(StrEnum):
    """A kind of fault for which Flux 2.9 refuses to apply a deployer's objects."""

    DECRYPTION = "decryption"
    FILES = "files"
    NAMESPACE = "namespace"
    SCHEMA = "schema"
    VARIABLES = "variables"


_CHART_REFUSAL = re.compile(r"execution error at \([^()]*+\): ")
"""What helm prints before the message of `fail` or `required`."""


class ProblemScope(StrEnum):
    """What the objects behind a render problem depend on. If that stays the same, so do they."""

    SOURCE = "source"
    """All inputs of the source."""
    BUILD = "build"
    """All inputs of the source, except for the manifests of its other objects."""
    FILE = "file"
    """Only the render problem's `file`."""
    FINGERPRINT = "fingerprint"
    """Only what the render problem's `fingerprint` covers."""


class ValueOrigin(StrEnum):
    """The evidence that a deployment supplies a Helm value which isn't in git."""

    CI = "ci"
    """A CI command passes it with `--set`."""
    DECLARED = "declared"
    """The template calls it `required`, or a values file of the chart or of CI may set it."""
    UNKNOWN = "unknown"
    """There is none, so its name may be a typo."""


@dataclass(frozen=True, slots=True)
class MissingValue:
    """A Helm value without which a chart fails."""

    path: tuple[str, ...]
    origin: ValueOrigin

    def __str__(self) -> str:
        return ".".join(self.path)


@dataclass(frozen=True, slots=True)
class RenderProblem:
    """Why the render of one source is incomplete, on one side.

    `gitops/diagnostics.py` compares the render problems of both sides, and turns them into
    diagnostics.

    `is_error` means that the real deployment would fail too. If `lacks_objects` is false, all
    objects were rendered, but some of their field values are unknown. `check` is set for a fault
    that an older version of Flux accepts.
    """

    message: str
    reason: Reason = Reason.UNSUPPORTED
    is_error: bool = False
    lacks_objects: bool = True
    check: FluxCheck | None = None
    scope: ProblemScope = ProblemScope.SOURCE
    file: str = ""
    """The file that is missing or can't be read, if the source's other files are rendered."""
    fingerprint: str = field(default="", repr=False)
    """A digest of the text that can't be read."""
    plugin_digest: str = field(default="", compare=False, repr=False)
    """For a generator plug-in of Kustomize: a digest of its config."""
    lacks_apis: bool = False
    """Whether a chart has failed that asks which APIs the cluster has."""
    error: ForetellError | None = field(default=None, compare=False, repr=False)
    missing_input: str = ""
    """What isn't in git, such as "the value image.tag"."""
    missing_value: MissingValue | None = None
    """Set if the missing input is a Helm value."""
    lacks_unset_value: bool = False
    """Whether a chart fails even with a placeholder, for a value that no CI command sets."""
    has_placeholder: bool = False
    """Whether the source was rendered with a placeholder for what is missing or can't be read."""
    hidden_deployers: tuple[Mapping[str, Any], ...] = field(default=(), compare=False, repr=False)
    """The Flux and Argo CD objects behind it, as far as they can be read. They name more inputs."""
    suggestion: str = field(default="", compare=False)
    """As in `Diagnostic`."""

    @classmethod
    def from_error(cls, error: NotRenderable) -> Self:
        """Return the render problem of a source that may be valid."""
        return cls(error.message, error.diagnostic_reason, suggestion=error.suggestion)

    @property
    def is_failure(self) -> bool:
        """Whether the source can't be deployed from what is in git, not even with placeholders."""
        return (self.is_error and not self.has_placeholder) or self.lacks_unset_value

    @property
    def omits_values(self) -> bool:
        """Whether a chart was rendered without the values of a Secret."""
        return self.reason is Reason.HIDDEN_VALUE and self.has_placeholder

    @property
    def identity(self) -> tuple[object, ...]:
        """What is equal if both sides have the same render problem, even on another line."""
        subject = self.missing_input or strip_positions(self.message)
        if self.lacks_apis:  # the chart's own words count, in whichever version and template
            subject = _CHART_REFUSAL.split(subject, maxsplit=1)[-1]
        return self.reason, self.is_error, subject, self.fingerprint


def make_placeholder_problem(
    error: str, missing_input: str, *, is_ignored: bool = False
) -> RenderProblem:
    """Return the problem for an input that isn't in git. A new one is reported as `error`.

    An input that git `is_ignored` was never meant to be there, so that is no error.
    """
    return RenderProblem(
        error,
        Reason.PLACEHOLDER,
        is_error=not is_ignored,
        lacks_objects=False,
        missing_input=missing_input,
        has_placeholder=True,
    )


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


def find_includes(source: Directory | Release) -> GitPath | None:
    """Return where a source is, if its Flux GitRepository includes other ones."""
    location = source.location
    artifact = location.artifact if isinstance(location, GitPath) else None
    return location if isinstance(location, GitPath) and artifact and artifact.includes else None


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
