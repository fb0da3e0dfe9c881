"""Combine an application's diffs in all clusters into one outcome.

A *diagnostic* is something that the plan couldn't determine. One that hides objects, such as a
chart that can't be downloaded, removes the result's content hash. Unless it's pre-existing, it also
adds a second, Unknown result with the diff of the input files.
"""

from collections.abc import Sequence
from dataclasses import replace

from foretell.kubernetes.diff.comparison import SCHEME
from foretell.kubernetes.gitops.compare.applications import ApplicationObjects
from foretell.kubernetes.gitops.compare.cluster_diff import ClusterComparer, ClusterDiff
from foretell.kubernetes.helm.rule_input import changes_a_deployer
from foretell.model.diagnostic import Diagnostic, is_unknown
from foretell.model.digest import digest
from foretell.model.result import Done, KindResult, Unmasked
from foretell.model.rollup import aggregate_has_changes
from foretell.reasons import Reason

_SKIPPED_RELATED_SOURCES = Diagnostic(
    Reason.SKIPPED_RELATED_SOURCES,
    "too many other charts may relate to this change, so the checks saw only some of them. To "
    "check against all of them, plan with `--all`",
    is_preexisting=True,
)
_ADMISSION_POLICIES = Diagnostic(
    Reason.NOT_CHECKED,
    "the cluster's Kyverno or Gatekeeper policies weren't evaluated. To test them, pass them the "
    "output of `foretell render`",
    is_preexisting=True,
)


async def combine_cluster_diffs(
    comparer: ClusterComparer,
    application: ApplicationObjects,
    diffs: Sequence[ClusterDiff],
    secrets: frozenset[str],
) -> Done:
    """Return the application's outcome, still without findings and with unmasked diagnostics."""
    result = _merge_cluster_results([diff.result for diff in diffs])
    if not all(diagnostic.is_note for diagnostic in application.diagnostics):
        # The hash wouldn't cover the missing objects, or the real inputs behind an assumption.
        result = replace(result, content_hash="", plan_key_id="")

    results = [result]
    if is_unknown(application.diagnostics):
        all_secrets = secrets.union(result.unmasked.secrets if result.unmasked else ())
        results.append(await comparer.failed_sources.diff_changed_inputs(application, all_secrets))

    diagnostics = list(application.diagnostics)
    for diff in diffs:
        diagnostics += diff.diagnostics
    if result.has_changes:
        if comparer.pairs.has_admission_policies:
            diagnostics.append(_ADMISSION_POLICIES)
        if any(diff.cluster in comparer.pairs.skipped_related_sources for diff in diffs):
            diagnostics.append(_SKIPPED_RELATED_SOURCES)

    # With `follow: false`, the diff shows an edited HelmRelease, but not the objects of its chart.
    shows_deployed_objects = comparer.target.config.follow or not changes_a_deployer(result)
    return Done(
        tuple(results),
        notes=tuple(dict.fromkeys(note for diff in diffs for note in diff.notes)),
        diagnostics=tuple(diagnostics),
        is_fully_shown=shows_deployed_objects and all(diff.is_fully_shown for diff in diffs),
    )


def _merge_cluster_results(results: Sequence[KindResult]) -> KindResult:
    """Return one result for all clusters, so that a policy rule gets all changes at once."""
    if len(results) == 1:
        return results[0]
    hashes = [result.content_hash for result in results]
    return replace(
        results[0],
        current="---\n".join(result.current for result in results if result.current),
        proposed="---\n".join(result.proposed for result in results if result.proposed),
        has_changes=aggregate_has_changes(result.has_changes for result in results),
        content_hash=digest(SCHEME, hashes) if all(hashes) else "",
        diff="".join(result.diff or "" for result in results),
        additions=sum(result.additions for result in results),
        deletions=sum(result.deletions for result in results),
        resources=tuple(change for result in results for change in result.resources),
        suppressed=sum(result.suppressed for result in results),
        unmasked=_merge_unmasked([result.unmasked for result in results if result.unmasked]),
    )


def _merge_unmasked(clusters: Sequence[Unmasked]) -> Unmasked:
    return Unmasked(
        current=[obj for cluster in clusters for obj in cluster.current],
        proposed=[obj for cluster in clusters for obj in cluster.proposed],
        changes=tuple(change for cluster in clusters for change in cluster.changes),
        secrets=frozenset(secret for cluster in clusters for secret in cluster.secrets),
        variants=tuple(variant for cluster in clusters for variant in cluster.variants),
    )
