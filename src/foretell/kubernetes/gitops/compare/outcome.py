"""Combine an application's diffs in all clusters into one outcome, and record how complete it is.

A *diagnostic* is something that the plan couldn't determine. One that hides objects, such as a
chart that can't be downloaded, removes the result's content hash. Unless it's pre-existing, it also
adds a second, Unknown result with the diff of the input files.
"""

from collections.abc import Sequence
from dataclasses import replace

from foretell.kubernetes.diff.comparison import SCHEME
from foretell.kubernetes.gitops.compare.applications import ApplicationObjects
from foretell.kubernetes.gitops.compare.cluster_diff import ClusterComparer, ClusterDiff
from foretell.kubernetes.gitops.incomparable import LeftOut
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
    if any(
        diagnostic.hides_objects or diagnostic.is_assumption
        for diagnostic in application.diagnostics
    ):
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
        is_input_complete=_is_policy_input_complete(application, diffs, comparer.left_out),
    )


def _is_policy_input_complete(
    application: ApplicationObjects, diffs: Sequence[ClusterDiff], left_out: LeftOut
) -> bool:
    """Return whether policy rules get every object that the application deploys."""
    if any(diff.result.has_changes is None for diff in diffs):
        return False

    reasons = {
        diagnostic.reason
        for diagnostic in application.diagnostics
        if is_unknown([diagnostic])
        or diagnostic.reason in (Reason.PLACEHOLDER, Reason.ASSUMED_SOURCE)
    }
    return not reasons or _only_repairs_yaml(reasons, application, left_out)


def _only_repairs_yaml(
    reasons: set[Reason], application: ApplicationObjects, left_out: LeftOut
) -> bool:
    """Return whether the only problem is ambiguous YAML in the base, which the head repairs.

    The new objects can't be compared then (`ONE_SIDE`), but rules still get them.
    """
    if reasons not in ({Reason.MALFORMED_YAML}, {Reason.MALFORMED_YAML, Reason.ONE_SIDE}):
        return False
    if left_out.base:
        return False
    head_renders = (pair.head for pair in application.pairs if pair.head and pair.is_affected)
    return not any(render.problems for render in head_renders)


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
