"""Check the rows of a target together, because their objects refer to each other."""

from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace

from foretell.kubernetes.agent import Manifests, TargetDiff
from foretell.kubernetes.findings.cluster import ClusterInput, ComparedRow
from foretell.kubernetes.findings.collect import collect_findings
from foretell.kubernetes.findings.projects import APPLICATION, PROJECT
from foretell.kubernetes.gitops.applications import Row
from foretell.kubernetes.gitops.pairs import SourcePairs, list_objects
from foretell.model.inventory import CompareSettings
from foretell.model.result import KindResult
from foretell.system.api_server import ApiServers
from foretell.system.sandbox import Isolation


@dataclass(frozen=True, slots=True)
class ComparedClusters:
    """Collects the compared rows of each cluster. "" is the target's own."""

    settings: CompareSettings
    kube_version: str
    pairs: SourcePairs
    placeholders: frozenset[str]
    api_servers: ApiServers | None
    _rows: dict[str, list[ComparedRow]] = field(default_factory=lambda: defaultdict(list))

    def add(self, cluster: str, row: Row, result: KindResult, *sides: Manifests | None) -> None:
        """Remember the result for a row's objects in one cluster, and its two sides."""
        assert result.unmasked, "a comparison of manifests has real values"
        before, after = (side.releases if side else () for side in sides)
        compared = ComparedRow(result.resources, result.unmasked, row.name, after, before)
        self._rows[cluster].append(compared)

    async def add_findings(
        self, diffs: Mapping[str, TargetDiff], rows: Sequence[Row], isolation: Isolation
    ) -> dict[str, TargetDiff]:
        """Return the diffs of the rows, each with the findings that its changes cause."""
        diffs = dict(diffs)
        unaffected = [row for row in rows if not diffs[row.name].is_affected]
        neighbors = [item for row in unaffected for item in row.sides[-1].objects]
        # With `--all`, unaffected sources have gaps too. The findings must be the same.
        affected = (pair.after for pair in self.pairs.pairs if pair.is_affected and pair.after)
        has_gaps = any(render.lacks_objects for render in affected)
        complete = {x.source.title for x in self.pairs.proposed if not x.lacks_objects}
        argo_objects = [
            item.value
            for item in list_objects(self.pairs.proposed)
            if item.identity.group_kind in (APPLICATION, PROJECT)
        ]
        for name, compared in self._rows.items():
            cluster = ClusterInput(
                compared,
                self.settings,
                [item.value for item in neighbors if item.cluster == name],
                has_gaps=has_gaps or name in self.pairs.skipped_neighbors,
                lacks_neighbors=name in self.pairs.skipped_neighbors,
                kube_version="" if name else self.kube_version,
                placeholders=self.placeholders,
                rendered_owners=complete,
                argo_objects=argo_objects,
            )
            review = await collect_findings(cluster, isolation, self.api_servers)
            for row_name in {row.name for row in compared}:
                first, *others = diffs[row_name].results
                results = review.add_to(first, row_name), *others
                diffs[row_name] = replace(diffs[row_name], results=results)
        return diffs
