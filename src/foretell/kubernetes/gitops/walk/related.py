"""Select the unchanged sources (directories or charts) that the checks need as context.

To check an edited Service, for example, the plan needs the Ingress that routes to it. Each check
declares such needs as *lookup keys*: a name, kind or namespace that another source must mention.

Remote charts are slow, and a shared namespace can have dozens, so each cluster has a budget for
them. The report counts those that exceed it. See ADR 46.
"""

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property, partial

from foretell.kubernetes.diff.identity import KubeObject
from foretell.kubernetes.findings.custom_kinds import guess_chart_names, needs_crd
from foretell.kubernetes.findings.lookup_keys import list_groups_without_crd, list_lookup_keys
from foretell.kubernetes.gitops.walk.selection import RenderReason, SourceSelection, WordFilter
from foretell.kubernetes.gitops.walk.word_search import (
    has_any_lookup_key,
    may_install_any_chart,
    may_install_chart,
)
from foretell.kubernetes.sources.crd_stubs import make_crd_stub
from foretell.kubernetes.sources.objects import RenderedObject

MAX_REMOTE_RELATED_SOURCES = 10
"""The budget: how many sources with a remote chart are rendered for the checks of one cluster."""
_OPERATOR_WORDS = ("operator", "controller", "installCRDs")


@dataclass(frozen=True)
class RevisionObjects:
    """The objects that have been rendered so far in each revision."""

    base: Sequence[RenderedObject]
    head: Sequence[RenderedObject]

    @cached_property
    def changed(self) -> list[RenderedObject]:
        """The added and removed objects, and both versions of each edited one."""
        old = {(manifest.key, manifest.text): manifest for manifest in self.base}
        new = {(manifest.key, manifest.text): manifest for manifest in self.head}
        return [manifest for key, manifest in (old | new).items() if (key in old) != (key in new)]


class RelatedSources:
    """Selects sources for the checks, and tracks the budgets during one pass."""

    def __init__(self, selection: SourceSelection, *, has_mandatory_rules: bool) -> None:
        self._selection = selection
        self._has_mandatory_rules = has_mandatory_rules
        self._has_api_server = bool(selection.finder and selection.finder.validates)
        self._budget_by_cluster = defaultdict[str, int](lambda: MAX_REMOTE_RELATED_SOURCES)
        self._over_budget_by_cluster = defaultdict[str, set[str]](set)

    async def select_by_lookup_keys(self, objects: RevisionObjects) -> None:
        """Select the sources that match a lookup key of the changes in their cluster."""
        changed_clusters = {manifest.cluster for manifest in objects.changed}
        clusters_with_unrendered = {entry.source.cluster for entry in self._selection.unrendered}
        for cluster in sorted(changed_clusters & clusters_with_unrendered):
            related = await self._find_related(cluster, objects)
            # Local sources may lead to more relevant charts, so they're rendered first. The pass
            # calls this again whenever a source was selected.
            if local := related.keys() - self._find_remote_charts(cluster):
                for fingerprint in local:
                    self._selection.select([fingerprint], related[fingerprint])
            else:
                self._select_remote_charts(cluster, related)

    async def select_crd_charts(self, objects: RevisionObjects) -> bool:
        """Select charts that may install a CRD which the API server needs to validate a change.

        Only a render shows which CRDs a remote chart has, so this guesses from names. It stops at
        the first guess that fits the budget, and returns whether there was one. If the CRD is still
        missing after those renders, the next call makes a broader guess.
        """
        if not self._has_api_server:
            return False

        selection = self._selection
        clusters = {
            manifest.cluster
            for manifest in objects.changed
            if needs_crd(manifest.identity.group_kind)
        }
        for cluster in sorted(clusters):
            groups = await selection.isolation.run(
                list_groups_without_crd,
                _list_manifests(objects.base, cluster),
                _list_manifests(objects.head, cluster),
            )
            if not groups:
                continue

            if matches := await self._guess_crd_charts(cluster, groups):
                remote = self._find_remote_charts(cluster).intersection(matches)
                self._budget_by_cluster[cluster] -= len(remote)
                return selection.select(matches, RenderReason.SCHEMA)
        return False

    async def _guess_crd_charts(self, cluster: str, api_groups: Iterable[str]) -> list[str]:
        """Return the fingerprints for the narrowest guess whose skipped sources fit the budget."""
        entries = self._selection.list_in_cluster(cluster)
        likely_names = [name for group in api_groups for name in guess_chart_names(group)]
        narrowest_first: list[WordFilter] = [
            partial(may_install_chart, likely_names),
            partial(may_install_chart, _OPERATOR_WORDS),
            may_install_any_chart,
        ]
        for guess in narrowest_first:
            matches = await self._selection.search_skipped(guess, entries)
            # All matches must fit, although only the remote charts use up the budget.
            if matches and len(matches) <= self._budget_by_cluster[cluster]:
                return matches
        return []

    def count_skipped(self) -> dict[str, int]:
        """Count by cluster the sources that exceeded the budget, and weren't selected later."""
        counts = {}
        for cluster, fingerprints in self._over_budget_by_cluster.items():
            if skipped := fingerprints - self._selection.reasons.keys():
                counts[cluster] = len(skipped)
        return counts

    async def _find_related(
        self, cluster: str, objects: RevisionObjects
    ) -> dict[str, RenderReason]:
        """Return the skipped sources that match, by fingerprint, with the most relevant first."""
        selection = self._selection
        lookup_keys = await selection.isolation.run(
            list_lookup_keys,
            _list_manifests(objects.base, cluster),
            _list_manifests(objects.head, cluster),
            validates=self._has_api_server,
        )
        # The budget is spent in this order, and a source that matches both keeps the first reason.
        most_relevant_first = [
            (RenderReason.RELATED, [key for key in lookup_keys if key.is_specific]),
            (RenderReason.SAME_NAMESPACE, [key for key in lookup_keys if not key.is_specific]),
        ]

        entries = selection.list_in_cluster(cluster)
        related: dict[str, RenderReason] = {}
        for reason, keys in most_relevant_first:
            if keys:
                has_key = partial(has_any_lookup_key, keys)
                for fingerprint in await selection.search_skipped(has_key, entries):
                    related.setdefault(fingerprint, reason)
        return related

    def _select_remote_charts(self, cluster: str, related: Mapping[str, RenderReason]) -> None:
        for fingerprint, reason in related.items():
            # A policy rule that can block the merge needs these findings, so it may overdraw the
            # budget. `select_crd_charts` has no such exception.
            if self._has_mandatory_rules or self._budget_by_cluster[cluster] > 0:
                self._selection.select([fingerprint], reason)
                self._budget_by_cluster[cluster] -= 1
            else:
                self._over_budget_by_cluster[cluster].add(fingerprint)

    def _find_remote_charts(self, cluster: str) -> set[str]:
        entries = self._selection.list_in_cluster(cluster)
        return {entry.fingerprint for entry in entries if entry.inputs.has_remote_charts}


def _list_manifests(objects: Iterable[RenderedObject], cluster: str) -> list[KubeObject]:
    """Return a cluster's objects without large CRD schemas, which are slow to copy to a sandbox."""
    return [make_crd_stub(manifest).value for manifest in objects if manifest.cluster == cluster]
