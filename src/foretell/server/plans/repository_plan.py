"""Convert the stored plan of a whole repository into a report for each deployment.

If a server reads the deployments from a repository, it stores one plan with all their targets, plus
a `RepositoryRecord` with their names and the changed files. Comments and pages need a
`CommitReport` instead, which has one `PlanReport` per deployment.
"""

from collections import defaultdict

from foretell.frozen import replace
from foretell.model.plan import Plan, PlanStatus
from foretell.model.status.commit_report import CommitReport, RepositoryRecord
from foretell.model.status.plan_report import PlanReport
from foretell.model.status.summary import summarize
from foretell.planning.risk import assess_risk
from foretell.server.store.postgres import Tx


async def load_commit_report(tx: Tx, plan: Plan, plan_report: PlanReport) -> CommitReport:
    """Convert the report of any stored plan to a `CommitReport`.

    Only a completed plan gets a risk rating. It's computed on each load, because overriding a
    policy denial changes it.
    """
    commit_report = CommitReport.from_plan(plan_report)
    if plan_report.status is not PlanStatus.COMPLETED:
        return commit_report

    # The report is partial if selectors omit targets, or other plans cover parts of the repository.
    is_whole = not plan.request.has_selectors
    if record := await tx.get_repository_record(plan.id):
        commit_report = _make_repository_report(plan_report, record)
        is_whole = is_whole and not plan.request.webhook.other_deployment_count
    unused_policies = plan.request.webhook.unused_policies
    commit_report = replace(commit_report, is_whole=is_whole, unused_policies=unused_policies)
    return replace(commit_report, risk=assess_risk(commit_report))


def _make_repository_report(plan_report: PlanReport, record: RepositoryRecord) -> CommitReport:
    return CommitReport(
        tag=plan_report.tag,
        plans=tuple(split_by_deployment(plan_report, record)),
        files=record.files,
        ambiguities=record.ambiguities,
        github=plan_report.github,
        inventory_changes=record.inventory_changes,
        entry_problems=record.entry_problems,
        lists_files=True,
    )


def split_by_deployment(plan_report: PlanReport, record: RepositoryRecord) -> list[PlanReport]:
    """Return a report for each deployment of the repository, even if it has no targets."""
    targets = defaultdict(list)
    for rollup in plan_report.targets:
        # A target carries its deployment's slug only in a report that mixes deployments.
        target = replace(rollup.target, deployment="")
        targets[rollup.target.deployment].append(replace(rollup, target=target, deployment=""))
    return [
        replace(
            plan_report,
            deployment_slug=slug,
            deployment_name=name,
            message="",
            targets=tuple(targets[slug]),
            summary=summarize(targets[slug]),
        )
        for slug, name in record.deployments.items()
    ]
