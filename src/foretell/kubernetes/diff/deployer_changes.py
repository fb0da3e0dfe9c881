"""Pair the deployers of two revisions, and detect suspensions, deletions and reinstalls.

A *deployer* is the Flux Kustomization, HelmRelease or Argo CD Application that deploys objects. Its
own change can affect objects whose manifests stay the same. For example, if a HelmRelease gets
another `storageNamespace`, Flux uninstalls the release and installs it again.
"""

from collections.abc import Sequence
from dataclasses import dataclass

from foretell.kubernetes.diff.releases import DeployerRules, ReleaseObjects
from foretell.model.change import Effect


@dataclass(frozen=True, slots=True, eq=False)
class DeployerChange:
    """One deployer at both revisions. Instances are compared and hashed by object identity.

    Attributes:
        current: The base revision, or None if the deployer is new.
        proposed: The head revision, or None if the deployer is removed.
    """

    current: ReleaseObjects | None
    proposed: ReleaseObjects | None

    @property
    def latest(self) -> ReleaseObjects:
        """The head revision, or the base revision of a removed deployer."""
        release = self.proposed or self.current
        assert release is not None
        return release

    @property
    def title(self) -> str:
        """Such as `HelmRelease/shop/web`, or "" for a path that the user deploys directly."""
        return self.latest.deployer

    @property
    def rules(self) -> DeployerRules:
        """The rules of the latest revision."""
        return self.latest.deployer_rules

    @property
    def earliest_rules(self) -> DeployerRules:
        """The oldest rules with which the deployer may apply the change.

        New files and new settings reach it in either order. If one commit removes a file and sets
        `prune: false`, Flux may prune the object before the Kustomization is updated.
        """
        if self.current and self.proposed and self.proposed.has_changed_files:
            return self.current.deployer_rules
        return self.rules

    @property
    def suspension(self) -> str:
        """Why none of its changes are applied, or ""."""
        if self.earliest_rules.suspension and self.rules.suspension:
            return self.rules.suspension
        if self.latest.hold:
            return self.latest.hold
        return self.rules.no_emptying if self.latest.is_empty else ""

    @property
    def is_resumed(self) -> bool:
        """Whether its suspension, or that of its Flux source, ends."""
        if not (self.current and self.proposed):
            return False
        old = self.current.deployer_rules
        new = self.proposed.deployer_rules
        was_suspended = bool(old.suspension or old.source_suspension)
        return was_suspended and not (new.suspension or new.source_suspension or self.suspension)

    @property
    def delay(self) -> str:
        """When its changes are applied, such as "at the next manual sync", or "" for at once.

        For `reconcileStrategy: ChartVersion`, see helmcharts.md (source-controller 1.10.3). A chart
        edit marks all changes as delayed, although Flux applies new `spec.values` at once.
        """
        if self.current and self.rules.needs_new_chart_version:
            old = self.current.chart
            new = self.latest.chart
            is_edited = old.content_digest != new.content_digest
            if is_edited and (old.name, old.version) == (new.name, new.version):
                return "when the version in Chart.yaml changes"
        return self.rules.delay

    @property
    def releases_earlier_edits(self) -> bool:
        """Whether a new chart version also deploys edits merged without one (see `delay`)."""
        if not (self.current and self.proposed):
            return False
        old = self.current.chart.version
        new = self.proposed.chart.version
        has_new_version = bool(old and new) and old != new
        return has_new_version and self.current.deployer_rules.needs_new_chart_version

    @property
    def changed_identity_key(self) -> str | None:
        """The first changed setting that makes it a different Helm release, such as "name".

        Mirrors `ReleaseTargetChanged` in internal/action/verify.go (helm-controller 1.7.3).
        """
        old = (self.current or self.latest).identity
        new = self.latest.identity
        for key in ("namespace", "name", *self.rules.reinstalls_for):
            are_both_known = old[key] and new[key]
            if are_both_known and old[key] != new[key]:
                return key
        return None

    @property
    def is_reinstalled(self) -> bool:
        """Whether Flux uninstalls the Helm release, because the release gets a new identity."""
        is_suspended = self.rules.suspension or self.suspension
        return self.changed_identity_key in self.rules.reinstalls_for and not is_suspended

    @property
    def is_deleted(self) -> bool:
        """Whether the deployer itself is deleted, even if it's created again."""
        return self.proposed is None or self.proposed.is_recreated

    @property
    def deletion(self) -> Effect:
        """For a deployer that `is_deleted`: RECREATED if it comes back, and otherwise DELETED."""
        return Effect.RECREATED if self.proposed and not self.proposed.hold else Effect.DELETED

    @property
    def is_install(self) -> bool:
        """Whether Helm installs a release, instead of upgrading one."""
        if self.current is None or self.changed_identity_key:
            return True
        return self.is_deleted and not self.current.deployer_rules.no_cascade


def pair_deployers(
    current: Sequence[ReleaseObjects], proposed: Sequence[ReleaseObjects]
) -> list[DeployerChange]:
    """Pair the deployers of one cluster by their titles.

    A suspended HelmRelease that is deleted leaves its Helm release installed (`reconcileDelete`,
    helm-controller 1.7.3). A new HelmRelease for that release upgrades it, so the two are paired.
    """
    unpaired = {release.deployer: release for release in current}
    new_titles = {release.deployer for release in proposed}
    abandoned = {
        (release.name, release.storage_namespace): release.deployer
        for release in current
        if release.name and release.deployer_rules.no_cascade and release.deployer not in new_titles
    }

    deployers = []
    for release in proposed:
        title = release.deployer
        if title not in unpaired:
            title = abandoned.get((release.name, release.storage_namespace), title)
        deployers.append(DeployerChange(unpaired.pop(title, None), release))
    return [*deployers, *(DeployerChange(release, None) for release in unpaired.values())]
