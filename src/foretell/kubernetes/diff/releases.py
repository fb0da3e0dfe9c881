"""Describe who deploys an object, and by which rules.

An object's *deployer* is a Helm release, or the Flux or Argo CD object that deploys it.
`effects.py` decides from these rules what happens to the object.
"""

import re
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from itertools import takewhile

from foretell.kubernetes.diff.identity import Identity

# Helm prints `# Source: PATH` once per file, before the file's first document.
_FILE_START = "---\n# Source: "
_IN_CRDS_DIRECTORY = re.compile(r"---\n# Source: [^/\n]+/(?:charts/[^/\n]+/)*crds/")


class DeployTool(StrEnum):
    """The tool that applies a deployer's objects. It decides which annotations count."""

    UNKNOWN = "unknown"
    APPLY = "apply"
    """Any tool that applies plain manifests and prunes them."""
    HELM = "helm"
    FLUX = "kustomize.toolkit.fluxcd.io"
    FLUX_OPERATOR = "fluxcd.controlplane.io"
    """The values of Flux's tools are the prefixes of their annotations."""
    ARGO_CD = "argo-cd"
    APPLICATION_SET = "application-set"


class CrdPolicy(StrEnum):
    """What happens to the objects of `crds/`. No policy deletes one. The names are Flux's."""

    SKIP = "Skip"
    CREATE = "Create"
    CREATE_REPLACE = "CreateReplace"


@dataclass(frozen=True, slots=True)
class IgnoredFields:
    """Fields that a deployer doesn't compare, as JSON pointers and jq path expressions.

    `patterns` has regular expressions for the `group`, `version`, `kind`, `namespace` and `name` of
    the objects. `labels` and `annotations` are Kubernetes label selectors.
    """

    pointers: tuple[str, ...] = ()
    jq: tuple[str, ...] = ()
    patterns: Mapping[str, str] = field(default_factory=dict)
    labels: str = ""
    annotations: str = ""


@dataclass(frozen=True, slots=True)
class DeployerRules:
    """The rules of a deployer. The defaults describe `helm upgrade --install`.

    A text is a reason that reports show, and is "" if the rule doesn't apply.
    """

    tool: DeployTool = DeployTool.HELM
    suspension: str = ""
    """Why it applies nothing."""
    source_suspension: str = ""
    """Why it gets no new files."""
    delay: str = ""
    """When it applies changes, if not at once."""
    no_update: str = ""
    """Why it doesn't update existing objects."""
    no_prune: str = ""
    """Why it keeps the objects that it no longer has."""
    no_cascade: str = ""
    """Why its objects stay if it's deleted."""
    no_emptying: str = ""
    """Why it applies nothing if it has no object left."""
    force: str = ""
    """Why it recreates an object to change an immutable field."""
    creates_namespace: bool = False
    ignored: tuple[IgnoredFields, ...] = ()
    sync_options: tuple[str, ...] = ()
    """Argo CD's options for the whole Application, such as `Replace=true`."""

    # Only for Helm:
    install_crds: CrdPolicy = CrdPolicy.CREATE
    upgrade_crds: CrdPolicy = CrdPolicy.SKIP
    runs_install_hooks: bool = True
    runs_upgrade_hooks: bool = True
    takes_ownership: bool = False
    """Helm's `--take-ownership`."""
    ownership_hint: str = "run the upgrade with --take-ownership"
    runs_after: tuple[str, ...] = ()
    """The names of the releases that are upgraded first."""
    reinstalls_for: tuple[str, ...] = ()
    """The parts of `ReleaseObjects.identity` whose change makes it uninstall the old release."""
    needs_new_chart_version: bool = False
    is_server_side: bool = False
    """Whether it's known to be Helm 4, which uses server-side apply."""

    @property
    def runs_helm(self) -> bool:
        """Whether Helm installs the objects. Other tools apply the output of `helm template`."""
        return self.tool is DeployTool.HELM


HELM = DeployerRules()
APPLY = DeployerRules(DeployTool.APPLY)


@dataclass(frozen=True, slots=True)
class UnreadValue:
    """The path of a value that no template names. `meant` is a similar one that they do, or "".

    `may_be_read` means that a template uses a map around it as a whole.
    """

    path: str
    meant: str
    may_be_read: bool


@dataclass(frozen=True, slots=True)
class ValueDependency:
    """A template that reads values which CI passes with `--set`, and a plan doesn't know.

    Attributes:
        template: Its path in the chart.
        keys: The values, such as `image.tag`.
        is_conditional: The values may decide which of its other lines are rendered.
        digest: Covers the code whose output depends on the values.
    """

    template: str
    keys: tuple[str, ...]
    is_conditional: bool
    digest: str


@dataclass(frozen=True, slots=True)
class ValuesFingerprint:
    """Helm values, reduced to their `versions` and a `digest` of all the rest. Never show it."""

    digest: str = field(default="", repr=False)
    versions: tuple[str, ...] = field(default=(), repr=False)


@dataclass(frozen=True, slots=True)
class ChartVersion:
    """A release's chart. Only `name` is known of a chart that couldn't be pulled.

    Of the paths of the values that the release sets, `known_values` are those that the chart has a
    default for, and `unknown_values` the others. `cluster_reads` names what its templates ask the
    cluster, which a plan can't answer. `value_paths` also has those of a chart in git, and
    `unread_values` are among them. `repeated_keys` has pairs of a values file and a path.

    The last two digests and `cluster_queries` are as in `ChartFingerprint`, and `value_queries` are
    such queries in the release's own `values`. `defaults` are the values of the chart and of its
    dependencies. `is_random` means that two renders of the same input differ.
    """

    name: str = ""
    version: str = ""
    content_digest: str = ""
    known_values: tuple[str, ...] = field(default=(), repr=False, compare=False)
    unknown_values: tuple[str, ...] = field(default=(), repr=False, compare=False)
    templates_digest: str = field(default="", compare=False)
    code_digest: str = field(default="", compare=False)
    cluster_reads: tuple[str, ...] = field(default=(), compare=False)
    value_paths: tuple[str, ...] = field(default=(), repr=False, compare=False)
    unread_values: tuple[UnreadValue, ...] = field(default=(), repr=False)
    repeated_keys: tuple[tuple[str, str], ...] = ()
    cluster_queries: tuple[str, ...] = field(default=(), repr=False, compare=False)
    value_queries: tuple[str, ...] = field(default=(), repr=False, compare=False)
    values: ValuesFingerprint = field(default=ValuesFingerprint(), repr=False, compare=False)
    defaults: ValuesFingerprint = field(default=ValuesFingerprint(), repr=False, compare=False)
    is_random: bool = field(default=False, compare=False)
    tells_install_from_upgrade: bool = field(default=False, compare=False)
    is_rendered_by_helm_4: bool = field(default=False, compare=False)
    asked_apis: tuple[str, ...] | None = field(default=None, repr=False, compare=False)
    """The APIs that it asks the cluster for, or None if it may ask for any."""
    ci_dependencies: tuple[ValueDependency, ...] = field(default=(), repr=False, compare=False)

    def reads_more_than(self, other: "ChartVersion") -> bool:
        """Return whether it asks the cluster something that the `other` version doesn't."""
        return not set(self.cluster_reads).issubset(other.cluster_reads)


def has_new_queries(current: Iterable[ChartVersion], proposed: Iterable[ChartVersion]) -> bool:
    """Return whether charts or their values have a new use of `lookup` or `.Capabilities`."""
    before, after = Counter[str](), Counter[str]()
    for queries, charts in ((before, current), (after, proposed)):
        for chart in charts:
            queries.update((*chart.cluster_queries, *chart.value_queries))
    return not after <= before


@dataclass(frozen=True, slots=True)
class ReleaseObjects:
    """A deployer and its objects, on one side. The field `deployer` identifies it on both sides.

    `text` is a YAML stream. It's needed if `deployer_rules` runs Helm, or if the side has several
    deployers and `members` isn't set. Objects of `crds/` are either marked by helm's `# Source:`
    comments, or passed in `crds_directory`. `namespace` is the default namespace. `name` is
    `NAMESPACE/NAME` of a Helm release, if known. `chart` is set only if Helm installs it. `charts`
    has all that are rendered, also by Argo CD or kustomize.
    """

    deployer_rules: DeployerRules
    text: str = field(default="", repr=False)
    crds_directory: str = field(default="", repr=False)
    namespace: str = ""
    name: str = ""
    deployer: str = ""
    members: tuple[Identity, ...] | None = field(default=None, repr=False)
    storage_namespace: str = ""
    chart: ChartVersion = ChartVersion()
    charts: tuple[ChartVersion, ...] = ()

    # Facts about the change that the compared objects don't show:
    hold: str = ""
    """Why the change doesn't reach the deployer. On the current side: why its deletion doesn't."""
    is_recreated: bool = False
    is_empty: bool = False
    has_changed_files: bool = True
    """Whether it may see the new files before its own new settings."""
    has_other_changes: bool = False
    """Whether objects of this deployer change that are compared elsewhere."""

    @property
    def kind(self) -> str:
        """The deployer's kind, for messages."""
        kind, separator, _ = self.deployer.partition("/")
        return kind if separator else "release" if self.deployer_rules.runs_helm else "deployment"

    @property
    def identity(self) -> dict[str, str]:
        """What identifies a Helm release. An unknown part is ""."""
        namespace, _, name = self.name.rpartition("/")
        return {
            "namespace": namespace,
            "name": name,
            "storage namespace": self.storage_namespace,
            "chart": self.chart.name,
        }


def find_release_moves(
    current: Sequence[ReleaseObjects], proposed: Sequence[ReleaseObjects]
) -> Iterator[tuple[Identity, ReleaseObjects, ReleaseObjects]]:
    """Yield each member that a Helm release gets from another, with the old and the new release."""
    old_releases = defaultdict[Identity, dict[str, ReleaseObjects]](dict)
    for release in current:
        if release.deployer_rules.runs_helm:
            for identity in release.members or ():
                old_releases[identity][release.name] = release
    for release in proposed:
        if release.deployer_rules.runs_helm:
            for identity in release.members or ():
                previous = old_releases.get(identity)
                if previous and release.name not in previous:
                    yield identity, next(iter(previous.values())), release


def correct_source_comments(text: str, templates: str | None = None) -> str:
    """Return helm's output without the `# Source:` comments that name the wrong directory.

    Helm prints `crds/` first, and copies those files with their comments. If they have such
    comments, pass the output without `crds/` as `templates`, to tell where they end.
    """
    start, *files = _split_files(text)
    if templates is None:
        end = len(list(takewhile(_IN_CRDS_DIRECTORY.match, files)))
    else:
        template_files = _split_files(templates)[1:]
        end = max(len(files) - len(template_files), 0)
        files[end:] = template_files
    for number, file in enumerate(files):
        if bool(_IN_CRDS_DIRECTORY.match(file)) != (number < end):
            files[number] = file.replace("# Source: ", "# ", 1)
    return start + "".join(files)


def _split_files(text: str) -> list[str]:
    """Split helm's output before each file. The first part is what precedes the first file."""
    parts = f"\n{text}".split(f"\n{_FILE_START}")
    parts = [f"{part}\n" for part in parts[:-1]] + parts[-1:]
    return [parts[0][1:], *(_FILE_START + part for part in parts[1:])]


def split_crds_directory(text: str) -> tuple[str, str]:
    """Split helm's output into the objects of the templates, and those of `crds/`."""
    templates, crds = list[str](), list[str]()
    for file in _split_files(text):
        (crds if _IN_CRDS_DIRECTORY.match(file) else templates).append(file)
    return "".join(templates), "".join(crds)
