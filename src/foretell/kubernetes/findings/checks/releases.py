"""Checks for objects that are recreated, shared between deployers, or moved between releases.

`ReleaseObjects` describes any deployer in one revision:

    deployer    `HelmRelease/shop/web`; empty for the path at which the plan starts
    name        `shop/web`, the Helm release; empty if there is none, or it's unknown
    members     its objects; None if they aren't listed
"""

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from foretell.frozen import replace
from foretell.kubernetes.deployers.changes import pair_deployers
from foretell.kubernetes.deployers.helm_objects import is_in_crds_directory
from foretell.kubernetes.deployers.releases import ReleaseObjects, find_release_moves
from foretell.kubernetes.findings.cluster import (
    ClusterObject,
    ClusterState,
    ComparedApplication,
    RawFinding,
)
from foretell.kubernetes.findings.transition import Transition
from foretell.kubernetes.objects.identity import Identity
from foretell.model.finding import Check, Severity
from foretell.model.results.change import IF_PRUNED, Effect, Impact
from foretell.prose import ObjectKey, compose, join_facts


class _Move(NamedTuple):
    """An object that changes its Helm release."""

    identity: Identity
    old: ReleaseObjects
    new: ReleaseObjects


class _OwnershipConflict(NamedTuple):
    """The cause of a refusal. Objects with the same conflict share one finding."""

    old_release: str
    new_release: str
    hint: str


def check_recreated_data(cluster: Transition) -> Iterator[RawFinding]:
    """Find objects with data that the deployer deletes, although the manifests keep them.

        apps/web/claim.yaml -> apps/storage/claim.yaml  # moves to another Flux Kustomization

    The old Kustomization can prune the claim first. The new one then creates an empty volume.
    """
    for _, resource, facts in cluster.updates:
        if facts.effect is Effect.RECREATED and facts.impact is Impact.DATA_LOSS:
            reason = compose(t": {facts.reason}") if facts.reason else ""
            if facts.needs_pruning:
                reason = compose(t"{reason}, {IF_PRUNED}")
            message = compose(
                t"{resource} is deleted and created again, and can lose its data{reason}. To keep "
                t"it, first deploy a change that turns off its pruning"
            )
            yield resource.report(Severity.NOTE, Check.RECREATED, (), message)


def check_several_deployers(cluster: Transition) -> Iterator[RawFinding]:
    """Find objects that get a second deployer.

        resources: [../common]  # apps/web
        resources: [../common]  # apps/api: new

    Both deployers apply the objects in `common`, and each overwrites the other's version.
    """
    for application in cluster.input.applications:
        old_deployers = _map_deployers(application.old_releases)
        for identity, deployers in _map_deployers(application.new_releases).items():
            was_shared = len(old_deployers.get(identity, ())) > 1
            if was_shared or len(deployers) == 1:
                continue
            resource = cluster.head.objects.get(identity)
            if resource and not resource.is_hook:
                names = join_facts(sorted(deployers), len(deployers), " and ")
                message = compose(t"{resource} is deployed by {names}, which overwrite each other")
                yield resource.report(Severity.NOTE, Check.SEVERAL_OWNERS, (), message)


def _map_deployers(releases: Sequence[ReleaseObjects]) -> Mapping[Identity, set[ObjectKey]]:
    """Map each object to its deployers."""
    deployers = defaultdict(set)
    for release in releases:
        if not release.deployer:  # the directory at which the plan starts, such as `clusters/prod`
            continue
        for identity in release.members or ():
            # Several charts may ship the same CustomResourceDefinition in `crds/`.
            may_be_shared = release.crds_directory and identity.kind.endswith("Definition")
            if not may_be_shared:
                deployers[identity].add(release.deployer)
    return deployers


def check_helm_ownership(cluster: Transition) -> Iterator[RawFinding]:
    """Find existing objects that move to another Helm release, which doesn't adopt them.

        releases: [{name: shop, chart: ./web}]  # helmfile: the name was `web`

    An object that keeps its name still has `meta.helm.sh/release-name: web`, so installing `shop`
    fails. Mirrors `checkOwnership` in pkg/action/validate.go (Helm 3.19.0).
    """
    for application in cluster.input.applications:
        refused = defaultdict[_OwnershipConflict, list[ClusterObject]](list)
        for move in _list_moves(cluster, application):
            resource = cluster.head.objects.get(move.identity)
            rules = move.new.deployer_rules
            if resource is None or resource.is_hook or rules.takes_ownership:
                continue
            if is_in_crds_directory(move.identity, move.new):
                continue
            if _is_uninstalled(move.old, application) or _is_given_up_first(move, application):
                continue  # the object is gone when the new release is installed
            conflict = _OwnershipConflict(move.old.name, move.new.name, rules.ownership_hint)
            refused[conflict].append(resource)

        for conflict, objects in refused.items():
            message = compose(
                t"Helm refuses to install {join_facts(objects)} with the release "
                t"`{conflict.new_release}`, because the owner is `{conflict.old_release}` (invalid "
                t"ownership metadata). Uninstall that release first, or {conflict.hint}"
            )
            finding = objects[0].report(Severity.FAILS, Check.SEVERAL_OWNERS, (), message)
            yield replace(finding, application=application.name)


def _list_moves(cluster: Transition, application: ComparedApplication) -> Iterator[_Move]:
    base = [_add_members(old, application, cluster.base) for old in application.old_releases]
    head = [_add_members(new, application, cluster.head) for new in application.new_releases]
    return (_Move(*move) for move in find_release_moves(base, head))


def _add_members(
    release: ReleaseObjects, application: ComparedApplication, state: ClusterState
) -> ReleaseObjects:
    """Give a Helm release whose members aren't listed all objects of its application."""
    if release.name and release.members is None:
        objects = state.objects.values()
        members = (resource.identity for resource in objects if resource.application is application)
        return replace(release, members=tuple(members))
    return release


def _is_given_up_first(move: _Move, application: ComparedApplication) -> bool:
    """Return whether the old release deletes the object in an upgrade that comes first.

    Example: the object moves from `web` to `shop`, which has `needs: [web]` in the helmfile.
    """
    for upgraded in application.new_releases:
        if upgraded.name == move.old.name:
            is_dropped = move.identity not in (upgraded.members or ())
            name_without_namespace = move.old.release_settings["name"]
            return is_dropped and name_without_namespace in move.new.deployer_rules.runs_after
    return False


def _is_uninstalled(release: ReleaseObjects, application: ComparedApplication) -> bool:
    """Return whether the deployer uninstalls a current release before it installs others."""
    pairs = pair_deployers(application.old_releases, application.new_releases)
    # `release` comes from `old_releases`, and each of those is in a pair.
    change = next(pair for pair in pairs if pair.old and pair.old.deployer == release.deployer)
    return change.is_reinstalled or change.deletes_its_objects
