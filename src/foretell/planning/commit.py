"""How a commit is planned: on a laptop, in a pipeline, on a server and from Python (ADR 51).

A server spreads the first round over its workers, and then calls `conclude_commit`. All others call
`plan_commit`. No step edits a verdict: if it learns something about a target, it plans that target
again.

`report/layout.py` chooses what to say about the result, and `report/markdown/commit.py` writes the
comment. `forges/pipeline.py` posts it in a pipeline, and `forges/github/reporter.py` on a server.
"""

from collections.abc import Sequence
from dataclasses import replace

from foretell.model.commit import CommitReport
from foretell.model.summary import PlanReport
from foretell.planning.assumptions import (
    FallbackRenderer,
    remove_unproven_targets,
    remove_unused_defaults,
)
from foretell.planning.change import PlannedChange
from foretell.planning.planner import Planner
from foretell.planning.reverts import exempt_reverts
from foretell.planning.suggestions import collect_suggestions
from foretell.report.risk import assess_risk


async def plan_commit(
    change: PlannedChange, planner: Planner, deployment: str = ""
) -> CommitReport:
    """Plan all deployments of a change, or only the one whose slug is `deployment`.

    Raises InvalidRequest if there is no such deployment. The errors of targets are in the report.
    """
    # 1. Plan each target that the inventory lists, or that discovery has found. An agent renders
    # and compares both sides, and says which changed files the target reads. For Flux and Argo CD,
    # that's `ManifestsAgent` in `kubernetes/gitops/`. For Terraform, see `terraform/local/`.
    # `engine/outcomes/evaluation.py` then turns findings and rules into verdicts.
    selected, others = change.select_deployments(deployment)
    first_round = await planner.plan(selected, peers=others)
    return await conclude_commit(change, planner, first_round, is_whole=not others)


async def conclude_commit(
    change: PlannedChange, planner: Planner, first_round: Sequence[PlanReport], *, is_whole: bool
) -> CommitReport:
    """Return the report of a commit, given that of each deployment from the first round.

    Unless it `is_whole`, the first round has left out some deployments.
    """
    # 2. A change of an immutable field blocks, unless it only reverts a recent commit.
    reports = [await exempt_reverts(change, planner, report) for report in first_round]

    # 3. Say for each changed file which targets read it, or why none does. A target that may not
    # be deployed at all can't prove that a file changes nothing.
    reports = remove_unused_defaults(change, reports)
    if is_whole:
        reports = remove_unproven_targets(change, reports)
    files = await planner.isolation.run(change.compute_coverage, reports)

    # 4. Render the files that are left on an assumption. Only a plan of all deployments knows
    # which those are.
    fallback_renderer = FallbackRenderer(change, planner, reports, files)
    if is_whole:
        reports, files = await fallback_renderer.render_remaining_files()

    # 5. Sum it all up in one word, by which a workflow may merge the commit. A server assesses
    # the risk again whenever it reads the report, because an override can change it. Also offer
    # the settings that would resolve its diagnostics.
    report = CommitReport(
        planner.request.tag,
        _omit_emptied_deployments(reports, first_round),
        files,
        change.list_open_ambiguities(reports),
        inventory_changes=change.inventory_changes,
        is_whole=is_whole,
        approvals={
            id: result.approval for id, result in planner.results.items() if result.approval
        },
    )
    suggestions = collect_suggestions(change, report.targets, fallback_renderer.suggestions)
    return replace(report, risk=assess_risk(report), suggestions=suggestions)


def _omit_emptied_deployments(
    reports: Sequence[PlanReport], first_round: Sequence[PlanReport]
) -> tuple[PlanReport, ...]:
    """Return the reports, sorted by slug, without those that have lost all their targets."""
    always_empty = {report.deployment_slug for report in first_round if not report.targets}
    kept = [item for item in reports if item.targets or item.deployment_slug in always_empty]
    return tuple(sorted(kept, key=lambda report: report.deployment_slug))
