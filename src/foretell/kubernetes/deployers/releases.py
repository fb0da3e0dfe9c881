"""Describe the deployers of one revision, in a form that is the same for all tools.

A *deployer* is the Flux Kustomization, HelmRelease or Argo CD Application that deploys objects.
ResourceSets and ApplicationSets count too. So does a directory or chart that the user deploys
directly, whose `deployer` is None.

flux/deployer.py and argocd/deployer.py translate manifests to these types, and
diff/deployment/effects.py evaluates them. For example, a Kustomization with `prune: false` becomes:

    ReleaseObjects(
        DeployerRules(DeployTool.FLUX, no_prune="its Kustomization has prune: false", ...),
        deployer=ObjectKey("Kustomization", "flux-system", "web"),
    )
"""

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from enum import StrEnum
from typing import Literal, Self

from msgspec import field

from foretell.frozen import Frozen, NoRepr, replace
from foretell.kubernetes.deployers.chart_versions import ChartVersion
from foretell.kubernetes.objects.identity import Identity, KubeObject
from foretell.prose import ObjectKey
from foretell.text.globs import Dialect, matches_glob

_NO_CHART = ChartVersion()

ReleaseSetting = Literal["namespace", "name", "storage namespace", "chart"]
"""A setting that identifies a Helm release, as messages name it."""


MANUAL_SYNC = "at the next manual sync"
"""The `delay` of an Application without automated sync."""


class DeployTool(StrEnum):
    """The tool that applies a deployer's objects. It decides which annotations count."""

    UNKNOWN = "unknown"
    APPLY = "apply"
    """Any tool that applies plain manifests, and may prune them."""
    HELM = "helm"
    FLUX = "kustomize.toolkit.fluxcd.io"
    FLUX_OPERATOR = "fluxcd.controlplane.io"
    ARGO_CD = "argo-cd"
    APPLICATION_SET = "application-set"


class CrdPolicy(StrEnum):
    """How a chart's `crds/` is applied, as in a HelmRelease's `upgrade.crds`. It's never pruned."""

    SKIP = "Skip"
    CREATE = "Create"
    CREATE_REPLACE = "CreateReplace"


class IgnoredFields(Frozen):
    """An entry of Argo CD's `ignoreDifferences`, or of a Flux Kustomization's `ignore`.

    Attributes:
        pointers, jq: The ignored fields, as JSON pointers and jq path expressions.
        patterns: Regular expressions that an object's `group`, `version`, `kind`, `namespace` and
            `name` must match in full. A missing key matches all objects.
        labels, annotations: Label selectors that the object must match, such as `tier=web`.
    """

    pointers: tuple[str, ...] = ()
    jq: tuple[str, ...] = ()
    patterns: Mapping[str, str] = field(default_factory=dict)
    labels: str = ""
    annotations: str = ""


class ResourceFilter(Frozen):
    """An entry of Argo CD's `resource.exclusions`. An empty list matches everything.

    Attributes:
        groups: Globs, in which "" is the core group.
        kinds: Names, or `*`.
    """

    groups: tuple[str, ...] = ()
    kinds: tuple[str, ...] = ()

    def matches(self, group: str, kind: str) -> bool:
        has_kind = not self.kinds or "*" in self.kinds or kind in self.kinds
        globs = self.groups or ("*",)
        return has_kind and any(matches_glob(group, glob, Dialect.GOBWAS) for glob in globs)


class DeployerRules(Frozen):
    """The settings of a deployer. The defaults describe `helm upgrade --install`.

    The rules from `suspension` to `force` are off if they are "". Otherwise, they hold the
    explanation that reports show, such as "its Kustomization is suspended".

    Attributes:
        suspension: Nothing is applied.
        source_suspension: Its Flux source, such as a GitRepository, fetches no new files.
        delay: Changes are applied later, such as "at the next manual sync".
        no_update: Existing objects aren't updated.
        no_prune: Objects that are no longer rendered stay in the cluster.
        is_known_to_prune: The user states that it prunes, whatever its tool does by default.
        no_cascade: Objects stay in the cluster if the deployer is deleted.
        waits_for_prune: `no_cascade` lasts only until somebody prunes the deployer by hand.
        no_emptying: Nothing is applied if no object would be left (Argo CD's `allowEmpty`).
        force: An object is recreated if an immutable field changes.
        managed_namespace: The Namespace that Argo CD applies for `managedNamespaceMetadata`.
        undoes_edits: It reverts a manual edit without waiting for a commit, as `selfHeal` does.
        syncs_applications: An ApplicationSet starts the syncs of its Applications itself.
        sync_options: Argo CD's options for the whole Application, such as `Replace=true`.
        excluded, included: Argo CD ignores the excluded kinds. If any are included, it ignores
            all others too.
        applies_only_crds: Objects of other kinds in a chart's `crds/` are ignored.
        takes_ownership: Existing objects are adopted, as with Helm's `--take-ownership`.
        ownership_hint: Instructions for turning on `takes_ownership`.
        runs_after: The names of the releases that are upgraded first.
        reinstalls_for: If one of these settings changes, the old release is uninstalled.
        needs_new_chart_version: Chart edits are only deployed when Chart.yaml gets a new version.
    """

    tool: DeployTool = DeployTool.HELM
    suspension: str = ""
    source_suspension: str = ""
    delay: str = ""
    no_update: str = ""
    no_prune: str = ""
    is_known_to_prune: bool = False
    no_cascade: str = ""
    waits_for_prune: bool = False
    no_emptying: str = ""
    force: str = ""
    creates_namespace: bool = False
    managed_namespace: NoRepr[KubeObject | None] = None
    ignored: tuple[IgnoredFields, ...] = ()
    sync_options: tuple[str, ...] = ()
    undoes_edits: bool = False
    syncs_applications: bool = False
    excluded: tuple[ResourceFilter, ...] = ()
    included: tuple[ResourceFilter, ...] = ()

    # Only for Helm:
    install_crds: CrdPolicy = CrdPolicy.CREATE
    upgrade_crds: CrdPolicy = CrdPolicy.SKIP
    applies_only_crds: bool = False
    runs_install_hooks: bool = True
    runs_upgrade_hooks: bool = True
    takes_ownership: bool = False
    ownership_hint: str = "run the upgrade with --take-ownership"
    runs_after: tuple[str, ...] = ()
    reinstalls_for: tuple[ReleaseSetting, ...] = ()
    needs_new_chart_version: bool = False

    @property
    def runs_helm(self) -> bool:
        """Whether Helm installs the objects. Other tools apply the output of `helm template`."""
        return self.tool is DeployTool.HELM

    @property
    def uninstalls_old_release(self) -> bool:
        """Whether a renamed release is uninstalled. Flux does that, and the helm CLI doesn't."""
        return bool(self.reinstalls_for)

    def with_pruning(self, prune: bool | None) -> Self:
        """Return the rules with the option `prune` of an agent's config, if that is set."""
        if prune is False:
            reason = "its deployment has prune: false"
            return replace(self, no_prune=reason, no_cascade=reason)
        return replace(self, is_known_to_prune=bool(prune))


HELM = DeployerRules()
APPLY = DeployerRules(DeployTool.APPLY)


class ReleaseObjects(Frozen):
    """A deployer with its objects at one revision. It needn't be a Helm release.

    Attributes:
        text: The objects as a YAML stream. Required for Helm, and to match objects to one of
            several deployers if `members` is None.
        crds_directory: The YAML of `crds/`, unless `# Source:` comments mark it in `text`.
        namespace: The default for objects that set none.
        helm_release: Its namespace and name, or None if there is no release or it's unknown.
        deployer: The key by which the revisions are paired.
        members: The identities of the objects, which saves parsing `text`.
        chart: The chart that Helm installs. Empty for other tools.
        charts: All rendered charts, including those that Argo CD or Kustomize render.
        hold: Why the change doesn't reach the deployer, or "". For example, its parent may be
            suspended. At the base revision, this refers to the deployer's deletion.
        is_recreated: The deployer itself is deleted, although it's still rendered. It's then
            created again, unless `hold` is set.
        is_empty: It renders no objects, except for hooks.
        has_changed_files: Its files may change, so it may apply them with its old settings.
        has_other_changes: Some of its objects change, but are compared in another application.
        is_one_sided: It wasn't followed at the other revision, where it may have any object.
        needs_pruning: Its manifest is deleted, but only if an unknown tool prunes.
    """

    deployer_rules: DeployerRules
    text: NoRepr[str] = ""
    crds_directory: NoRepr[str] = ""
    namespace: str = ""
    helm_release: tuple[str, str] | None = None
    deployer: ObjectKey | None = None
    members: NoRepr[tuple[Identity, ...] | None] = None
    storage_namespace: str = ""
    chart: ChartVersion = _NO_CHART
    charts: tuple[ChartVersion, ...] = ()

    # source_agents/cascade.py derives these from the cluster. argocd/server/plan.py also sets
    # `is_empty`.
    hold: str = ""
    is_recreated: bool = False
    is_empty: bool = False
    has_changed_files: bool = True
    has_other_changes: bool = False
    is_one_sided: bool = False
    needs_pruning: bool = False

    @property
    def name(self) -> str:
        """`NAMESPACE/NAME` of the Helm release, or "" if there is none."""
        return "/".join(self.helm_release or ())

    @property
    def is_direct(self) -> bool:
        """Whether the user deploys this directory or chart, without a Flux or Argo CD object."""
        return self.deployer is None

    @property
    def kind(self) -> str:
        """The deployer's kind, for messages."""
        if self.deployer:
            return self.deployer.kind
        return "release" if self.deployer_rules.runs_helm else "deployment"

    @property
    def release_settings(self) -> dict[ReleaseSetting, str]:
        """The settings that identify a Helm release, with "" if unknown."""
        namespace, name = self.helm_release or ("", "")
        return {
            "namespace": namespace,
            "name": name,
            "storage namespace": self.storage_namespace,
            "chart": self.chart.name,
        }


def find_release_moves(
    base: Sequence[ReleaseObjects], head: Sequence[ReleaseObjects]
) -> Iterator[tuple[Identity, ReleaseObjects, ReleaseObjects]]:
    """Yield (object, old release, new release) for each object that switches Helm releases."""
    old_releases = defaultdict[Identity, dict[str, ReleaseObjects]](dict)
    for identity, release in _list_known_helm_members(base):
        old_releases[identity][release.name] = release

    for identity, release in _list_known_helm_members(head):
        previous = old_releases.get(identity)
        if previous and release.name not in previous:
            yield identity, next(iter(previous.values())), release


def _list_known_helm_members(
    releases: Sequence[ReleaseObjects],
) -> Iterator[tuple[Identity, ReleaseObjects]]:
    for release in releases:
        if release.deployer_rules.runs_helm and release.members is not None:
            for identity in release.members:
                yield identity, release
