"""Plan a commit. Laptops, pipelines, servers and the Python API share this procedure (ADR 51).

A *deployment* is an application or Terraform module, and a *target* is one deployment on one
cluster or Terraform workspace. The *first round* renders both revisions of each target, and records
which changed files it reads. Later rounds check for reverts, and render the files that none read.

A server spreads the first round over its workers, and then calls `conclude_commit`. All other
callers use `plan_commit`. To change a policy's verdict, a round must plan the target again.
"""

from collections.abc import Sequence
from dataclasses import replace

from foretell.model.commit import CommitReport
from foretell.model.plan_report import PlanReport
from foretell.planning.change import ALL_DEPLOYMENTS, PlannedChange
from foretell.planning.coverage import compute_coverage
from foretell.planning.fallback.draft import DraftReport
from foretell.planning.fallback.renderer import render_remaining_files
from foretell.planning.guessed_targets import remove_unproven_targets, remove_unused_defaults
from foretell.planning.planner import Planner
from foretell.planning.reports import list_targets
from foretell.planning.reverts import exempt_reverts
from foretell.planning.suggestions import collect_suggestions
from foretell.report.risk import assess_risk


async def plan_commit(
    change: PlannedChange, planner: Planner, deployment: str = ALL_DEPLOYMENTS
) -> CommitReport:
    """Plan all deployments of a change, or only the one whose slug is `deployment`.

    Raises InvalidRequest if there is no such deployment. The errors of targets are in the report.
    """
    selected, others = change.select_deployments(deployment)
    first_round = await planner.plan(selected, peers=others)
    return await conclude_commit(change, planner, first_round, is_whole=not others)


async def conclude_commit(
    change: PlannedChange, planner: Planner, first_round: Sequence[PlanReport], *, is_whole: bool
) -> CommitReport:
    """Run the later rounds, and return the report of the commit.

    Args:
        first_round: The report of each planned deployment.
        is_whole: Whether the first round included all targets. Otherwise, a file that seems unread
            may belong to one of the others, so it gets no fallback render.
    """
    reports = [await exempt_reverts(change, planner, report) for report in first_round]

    # Remove wrongly guessed targets before `compute_coverage`, or their files would count as read.
    reports = remove_unused_defaults(change, reports)
    if is_whole:
        reports = remove_unproven_targets(change, reports)

    files = await planner.isolation.run(compute_coverage, change, reports)
    draft = DraftReport(reports, files)
    if is_whole:
        draft = await render_remaining_files(change, planner, draft)

    # Only CI pipelines use these hashes, to authorize an apply. A server's lack the first round.
    approvals = {
        result_id: result.approval
        for result_id, result in planner.results.items()
        if result.approval
    }
    report = CommitReport(
        tag=planner.request.tag,
        plans=_omit_emptied_deployments(draft.reports, first_round),
        files=draft.files,
        ambiguities=_list_open_ambiguities(change, draft.reports),
        inventory_changes=change.inventory_review.changes,
        is_whole=is_whole,
        approvals=approvals,
    )

    suggestions = collect_suggestions(change, report.targets, draft.suggestions)
    # A server assesses the risk again whenever it reads the report, as an override can change it.
    return replace(report, risk=assess_risk(report), suggestions=suggestions)


def _list_open_ambiguities(change: PlannedChange, reports: Sequence[PlanReport]) -> tuple[str, ...]:
    """Return discovery's uncertain guesses, except those that a target's result already reports."""
    reported_texts = set[str]()
    assumed_paths = set[str]()
    for rollup in list_targets(reports):
        reported_texts.update(diagnostic.detail for diagnostic in rollup.diagnostics)
        if rollup.assumptions:
            assumed_paths.add(rollup.target.resource_name)

    texts = []
    for ambiguity in change.ambiguities:
        is_assumed = len(ambiguity.paths) == 1 and ambiguity.paths[0] in assumed_paths
        if not is_assumed and ambiguity.text not in reported_texts:
            texts.append(ambiguity.text)
    return tuple(texts)


def _omit_emptied_deployments(
    reports: Sequence[PlanReport], first_round: Sequence[PlanReport]
) -> tuple[PlanReport, ...]:
    """Return the reports, sorted by slug, without those that have lost all their targets."""
    always_empty = {report.deployment_slug for report in first_round if not report.targets}
    kept = [
        report for report in reports if report.targets or report.deployment_slug in always_empty
    ]
    return tuple(sorted(kept, key=lambda report: report.deployment_slug))
