"""Checks for what the deployers of objects do: Helm releases, and Flux and Argo CD objects."""

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace

from foretell.kubernetes.diff.effects import pair_deployers
from foretell.kubernetes.diff.identity import CRD, Identity
from foretell.kubernetes.diff.releases import ReleaseObjects, find_release_moves
from foretell.kubernetes.diff.upgrades import ObjectKey, find_unmanaged_crds
from foretell.kubernetes.findings.cluster import (
    ClusterObject,
    ClusterState,
    ComparedApplication,
    RawFinding,
    Transition,
    join_objects,
)
from foretell.model.change import Effect, Impact
from foretell.model.finding import Check, Severity


def check_recreated_data(cluster: Transition) -> Iterator[RawFinding]:
    """Find objects with data that the deployer deletes, although the manifests keep them."""
    for _, item, facts in cluster.updates:
        if facts.effect is Effect.RECREATED and facts.impact is Impact.DATA_LOSS:
            reason = f": {facts.reason}" if facts.reason else ""
            message = (
                f"{item} is deleted and created again, and can lose its data{reason}. "
                "To keep it, first deploy a change that turns off its pruning"
            )
            yield item.report(Severity.NOTE, Check.RECREATED, (), message)


def check_several_owners(cluster: Transition) -> Iterator[RawFinding]:
    """Find objects that get a second deployer."""
    for application in cluster.input.applications:
        before = _map_deployers(application.current_releases)
        for identity, deployers in _map_deployers(application.releases).items():
            item = cluster.after.objects.get(identity)
            if item and len(before.get(identity, ())) < 2 <= len(deployers) and not item.is_hook:
                names = " and ".join(sorted(deployers))
                message = f"{item} is deployed by {names}, which overwrite each other"
                yield item.report(Severity.NOTE, Check.SEVERAL_OWNERS, (), message)


def check_helm_ownership(cluster: Transition) -> Iterator[RawFinding]:
    """Find objects that stay, and get another Helm release, which doesn't adopt them.

    Source: `checkOwnership` in Helm's pkg/action/validate.go.
    """
    for application in cluster.input.applications:
        refused = defaultdict[tuple[str, str, str], list[ClusterObject]](list)
        for identity, old, new in _list_moves(cluster, application):
            item = cluster.after.objects.get(identity)
            if item is None or item.is_hook or new.deployer_rules.takes_ownership:
                continue
            if _is_in_crds_directory(identity, new) or _is_uninstalled(old, application):
                continue
            if _is_given_up_first(identity, old, new, application):
                continue
            refused[old.name, new.name, new.deployer_rules.ownership_hint].append(item)
        for (old_name, new_name, hint), items in refused.items():
            message = (
                f"Helm refuses to install {join_objects(items)} with the release `{new_name}`, "
                f"because the owner is `{old_name}` (invalid ownership metadata). Uninstall "
                f"that release first, or {hint}"
            )
            finding = items[0].report(Severity.FAILS, Check.SEVERAL_OWNERS, (), message)
            yield replace(finding, application=application.name)


def _list_moves(
    cluster: Transition, application: ComparedApplication
) -> Iterator[tuple[Identity, ReleaseObjects, ReleaseObjects]]:
    """Like `find_release_moves`. A release without `members` has all objects of its application."""

    def add_members(release: ReleaseObjects, state: ClusterState) -> ReleaseObjects:
        if release.members is not None or not release.name:
            return release
        members = tuple(
            item.identity for item in state.objects.values() if item.application is application
        )
        return replace(release, members=members)

    return find_release_moves(
        [add_members(release, cluster.before) for release in application.current_releases],
        [add_members(release, cluster.after) for release in application.releases],
    )


def _is_in_crds_directory(identity: Identity, release: ReleaseObjects) -> bool:
    """Return whether Helm skips the object if it exists, because it's a CRD of `crds/`."""
    if identity.group_kind != CRD:
        return False
    key = ObjectKey(identity.kind, identity.namespace, identity.name)
    return key in find_unmanaged_crds(release, [key])


def _is_given_up_first(
    identity: Identity, old: ReleaseObjects, new: ReleaseObjects, application: ComparedApplication
) -> bool:
    """Return whether the old release deletes the object in an upgrade that comes first."""
    upgraded = next((release for release in application.releases if release.name == old.name), None)
    is_dropped = upgraded is not None and identity not in (upgraded.members or ())
    return is_dropped and old.identity["name"] in new.deployer_rules.runs_after


def _is_uninstalled(release: ReleaseObjects, application: ComparedApplication) -> bool:
    """Return whether the deployer uninstalls a current release before it installs others."""
    deployers = pair_deployers(application.current_releases, application.releases)
    deployer = next(
        deployer
        for deployer in deployers
        if deployer.current and deployer.current.deployer == release.deployer
    )
    return deployer.is_reinstalled or (
        deployer.is_deleted and not release.deployer_rules.no_cascade
    )


def _map_deployers(releases: Sequence[ReleaseObjects]) -> Mapping[Identity, set[str]]:
    deployers = defaultdict(set)
    for release in releases:
        for identity in release.members or ():
            # The configured path has no name. Several charts may install the same CRD.
            if release.deployer and not (
                release.crds_directory and identity.kind.endswith("Definition")
            ):
                deployers[identity].add(release.deployer)
    return deployers
