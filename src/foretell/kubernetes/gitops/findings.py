"""Check the applications of a target together, because their objects refer to each other."""

from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace

from foretell.kubernetes.agent.manifests import Manifests
from foretell.kubernetes.diff.identity import KubeObject
from foretell.kubernetes.findings.cluster import ClusterInput, ComparedApplication
from foretell.kubernetes.findings.collect import collect_findings
from foretell.kubernetes.findings.projects import APPLICATION, PROJECT
from foretell.kubernetes.gitops.applications import ApplicationObjects
from foretell.kubernetes.gitops.pairs import SourcePairs
from foretell.model.inventory import CompareSettings
from foretell.model.result import Done, KindResult
from foretell.system.api_server import ApiServers
from foretell.system.sandbox import Isolation


@dataclass(frozen=True, slots=True)
class ComparedClusters:
    """Collects the compared applications of each cluster. "" is the target's own."""

    settings: CompareSettings
    kube_version: str
    pairs: SourcePairs
    placeholders: frozenset[str]
    api_servers: ApiServers | None
    _applications: dict[str, list[ComparedApplication]] = field(
        default_factory=lambda: defaultdict(list)
    )

    def add(
        self,
        cluster: str,
        application: ApplicationObjects,
        result: KindResult,
        *sides: Manifests | None,
    ) -> None:
        """Remember the result for an application's objects in one cluster, and its two sides."""
        assert result.unmasked, "a comparison of manifests has real values"
        before, after = (side.releases if side else () for side in sides)
        compared = ComparedApplication(
            result.resources, result.unmasked, application.name, after, before
        )
        self._applications[cluster].append(compared)

    async def add_findings(
        self,
        diffs: Mapping[str, Done],
        applications: Sequence[ApplicationObjects],
        isolation: Isolation,
    ) -> dict[str, Done]:
        """Return the diffs of the applications, each with the findings that its changes cause."""
        diffs = dict(diffs)
        related_objects = defaultdict[str, list[KubeObject]](list)
        for application in applications:
            if not diffs[application.name].is_affected:
                for item in application.sides[-1].objects:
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

        for name, compared in self._applications.items():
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
            for application_name in {application.name for application in compared}:
                first, *others = diffs[application_name].results
                results = review.add_to(first, application_name), *others
                diffs[application_name] = replace(diffs[application_name], results=results)
        return diffs
