"""Checks for what the owners of objects do: Helm releases, and Flux and Argo CD objects."""

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence

from foretell.kubernetes.diff.identity import Identity
from foretell.kubernetes.diff.releases import ReleaseObjects
from foretell.kubernetes.findings.cluster import RawFinding, Transition
from foretell.model.finding import Check, Severity
from foretell.model.result import Effect, Impact
from foretell.text.wording import join_names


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


def check_new_charts(cluster: Transition) -> Iterator[RawFinding]:
    """Find Helm values that lose their default, and charts that start to read the cluster."""
    for row in cluster.input.rows:
        charts = {release.owner: release.chart for release in row.current_releases}
        for release in (release for release in row.releases if release.owner in charts):
            chart, old = release.chart, charts[release.owner]
            name = f"The chart {chart.name} {chart.version}"
            if lost := [f"`{path}`" for path in chart.unknown_values if path in old.known_values]:
                message = f"{name} no longer has the value {join_names(lost)}"
                yield RawFinding(
                    Severity.NOTE, Check.UNKNOWN_VALUES, None, "", message, row=row.name
                )
            if old.version and chart.reads_more_than(old):
                message = f"{name} starts to ask the cluster what to render"
                yield RawFinding(Severity.NOTE, Check.ASKS_CLUSTER, None, "", message, row=row.name)


def _map_owners(releases: Sequence[ReleaseObjects]) -> Mapping[Identity, set[str]]:
    owners = defaultdict(set)
    for release in releases:
        for identity in release.members or ():
            # The configured path has no name. Several charts may install the same CRD.
            if release.owner and not (release.crds_folder and identity.kind.endswith("Definition")):
                owners[identity].add(release.owner)
    return owners
