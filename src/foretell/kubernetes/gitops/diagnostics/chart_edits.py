"""Select the releases of a target whose renders may hide an edit.

`releases/unseen_edits.py` tests the edits. It renders with the `contexts` of both sides, plus the
placeholders and APIs that the walk has added to `walked`.
"""

from collections.abc import Iterator
from functools import partial

from foretell.frozen import replace
from foretell.kubernetes.diff.chart_versions import ClusterRead
from foretell.kubernetes.gitops.pairs import Render, SourcePair, SourcePairs
from foretell.kubernetes.releases.unseen_edits import (
    diagnose_edits_behind_queries,
    diagnose_edits_behind_values,
    diagnose_unseen_edits,
)
from foretell.kubernetes.sources.rendering import RenderContext
from foretell.kubernetes.sources.specs import DeploySpec, Directory, Release
from foretell.model.diagnostic import Diagnostic, is_unknown
from foretell.model.inventory import Guesses
from foretell.model.result import Done
from foretell.model.sides import Sides


async def diagnose_cluster_dependent_edits(
    pairs: SourcePairs, contexts: Sides[RenderContext], walked: RenderContext
) -> list[Diagnostic]:
    """Report the edits that need something from the cluster, and that another edit's diff hides."""
    diagnostics = []
    for pair in pairs.affected:
        base, head = pair.base, pair.head
        if base is None or head is None or base.objects == head.objects:
            continue  # `diff/chart_updates.py` and `hidden_values.py` explain an empty diff

        with_facts = contexts.map(partial(_with_facts_of, walked, pair.source.cluster))
        omits_values = any(problem.omits_values for problem in head.problems)
        for release, reads in _pair_releases(base, head):
            diagnostic = None
            if omits_values and walked.is_local(release.latest.chart):
                diagnostic = await diagnose_edits_behind_values(with_facts, release)
            elif reads:
                diagnostic = await diagnose_edits_behind_queries(with_facts, release, reads)
            if diagnostic:
                diagnostics.append(diagnostic.with_subject(pair.source.deployed_by))
    return diagnostics


def _pair_releases(
    base: Render, head: Render
) -> Iterator[tuple[Sides[Release], list[ClusterRead]]]:
    """Yield the releases that both renders have, each with the queries that its deployment runs."""
    spec = head.source.spec
    if isinstance(spec, DeploySpec) and any(isinstance(part, Directory) for part in spec.sources):
        return  # outside of Argo CD, kustomize renders its charts without a cluster

    in_base = {
        (release.name, chart.name): (release, chart)
        for release, chart in zip(base.releases, base.charts, strict=True)
    }
    for new, chart in zip(head.releases, head.charts, strict=True):
        if (new.name, chart.name) not in in_base:
            continue
        old, old_chart = in_base[new.name, chart.name]
        reads = {*old_chart.cluster_reads, *chart.cluster_reads}
        if not head.source.helm_release:  # only Helm itself runs `lookup`
            reads.discard("lookup")
        yield Sides(old, new), sorted(reads)


async def add_unseen_edits(
    diff: Done,
    root: SourcePair,
    contexts: Sides[RenderContext],
    walked: RenderContext,
    *,
    guesses: Guesses,
) -> Done:
    """Report the edits that may only show with values which the plan lacks."""
    old = root.base.source.helm_release if root.base else None
    new = root.head.source.helm_release if root.head else None
    has_ci_keys = any(chart.overridden_values for render in root for chart in render.charts)
    if not (old and new and root.is_affected and (guesses.has_guessed_values or has_ci_keys)):
        return diff

    with_facts = contexts.map(partial(_with_facts_of, walked, root.source.cluster))
    added = await diagnose_unseen_edits(with_facts, Sides(old, new), guesses)
    return replace(
        diff,
        diagnostics=(*added, *diff.diagnostics),
        lacks_only_deployers=diff.lacks_only_deployers and not is_unknown(added),
    )


def _with_facts_of(walked: RenderContext, cluster: str, context: RenderContext) -> RenderContext:
    apis = walked.crd_apis.get(cluster, ())
    return replace(context, assumed_values=walked.assumed_values, cluster_apis=apis)
