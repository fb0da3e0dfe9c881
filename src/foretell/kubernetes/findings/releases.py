"""Checks for what the owners of objects do: Helm releases, and Flux and Argo CD objects."""

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence

from foretell.kubernetes.diff.identity import Identity
from foretell.kubernetes.diff.releases import ReleaseObjects
from foretell.kubernetes.findings.cluster import RawFinding, Transition
from foretell.model.finding import Check, Severity
from foretell.model.result import Effect, Impact


def check_recreated_data(cluster: Transition) -> Iterator[RawFinding]:
    """Find objects with data that the deployer deletes, although the manifests keep them."""
    for _, item, facts in cluster.updates:
        if facts.effect is Effect.RECREATED and facts.impact is Impact.DATA_LOSS:
            reason = f": {facts.reason}" if facts.reason else ""
            message = (
                f"{item} is created again, and can lose its data{reason}. "
                "Protect it from deletion in an earlier commit"
            )
            yield item.report(Severity.NOTE, Check.RECREATED, (), message)


def check_several_owners(cluster: Transition) -> Iterator[RawFinding]:
    """Find objects that get a second owner."""
    for row in cluster.input.rows:
        before = _map_owners(row.current_releases)
        for identity, owners in _map_owners(row.releases).items():
            item = cluster.after.objects.get(identity)
            if item and len(before.get(identity, ())) < 2 <= len(owners) and not item.is_hook:
                names = " and ".join(sorted(owners))
                message = f"{item} is deployed by {names}, which overwrite each other"
                yield item.report(Severity.NOTE, Check.SEVERAL_OWNERS, (), message)


def _map_owners(releases: Sequence[ReleaseObjects]) -> Mapping[Identity, set[str]]:
    owners = defaultdict(set)
    for release in releases:
        for identity in release.members or ():
            # The configured path has no name. Several charts may install the same CRD.
            if release.owner and not (release.crds_folder and identity.kind.endswith("Definition")):
                owners[identity].add(release.owner)
    return owners
