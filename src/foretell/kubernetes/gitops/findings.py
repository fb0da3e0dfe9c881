"""Check the rows of a target together, because their objects refer to each other."""

from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace

from foretell.kubernetes.agent import Manifests
from foretell.kubernetes.diff.identity import KubeObject
from foretell.kubernetes.findings.cluster import ClusterInput, ComparedRow
from foretell.kubernetes.findings.collect import collect_findings
from foretell.kubernetes.findings.projects import APPLICATION, PROJECT
from foretell.kubernetes.gitops.applications import Row
from foretell.kubernetes.gitops.pairs import SourcePairs
from foretell.model.inventory import CompareSettings
from foretell.model.result import Done, KindResult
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
        self, diffs: Mapping[str, Done], rows: Sequence[Row], isolation: Isolation
    ) -> dict[str, Done]:
        """Return the diffs of the rows, each with the findings that its changes cause."""
        diffs = dict(diffs)
        related_objects = defaultdict[str, list[KubeObject]](list)
        for row in rows:
            if not diffs[row.name].is_affected:
                for item in row.sides[-1].objects:
                    related_objects[item.cluster].append(item.value)
        # With `--all`, unaffected sources have render problems too. The findings must be the same.
        has_render_problems = any(
            pair.after and pair.after.lacks_objects for pair in self.pairs.affected
        )
        complete, argo_objects = set(), []
        for render in self.pairs.proposed:
            if not render.lacks_objects:
                complete.add(render.source.title)
            for item in render.objects:
                if item.identity.group_kind in (APPLICATION, PROJECT):
                    argo_objects.append(item.value)

        for name, compared in self._rows.items():
            cluster = ClusterInput(
                compared,
                self.settings,
                related_objects[name],
                has_render_problems=has_render_problems
                or name in self.pairs.skipped_related_sources,
                lacks_related_sources=name in self.pairs.skipped_related_sources,
                kube_version="" if name else self.kube_version,
                placeholders=self.placeholders,
                rendered_deployers=complete,
                argo_objects=argo_objects,
            )
            review = await collect_findings(cluster, isolation, self.api_servers)
            for row_name in {row.name for row in compared}:
                first, *others = diffs[row_name].results
                results = review.add_to(first, row_name), *others
                diffs[row_name] = replace(diffs[row_name], results=results)
        return diffs
