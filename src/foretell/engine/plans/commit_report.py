"""Combine the plans of a pull request's head commit into the report for one comment and check.

The webhook starts one plan for each deployment, such as `web` and `database`. They are submitted
one by one, so `web` can finish before the plan of `database` exists. The check must not pass then.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace

from foretell.engine.plans.repository_plan import load_commit_report
from foretell.engine.store.interface import Tx
from foretell.model.commit import CommitReport
from foretell.model.conclusion import needs_comment
from foretell.model.plan import Plan, PlanRequest
from foretell.model.plan_report import PlanReport
from foretell.report.risk import assess_risk


@dataclass(frozen=True, slots=True)
class HeadReport:
    """The report on a pull request's head.

    Attributes:
        all_submitted: Whether all automatic plans have been submitted. They may still be running.
        needs_comment: Whether to create a comment if there is none yet.
    """

    report: CommitReport
    all_submitted: bool
    needs_comment: bool


async def load_head_report(
    tx: Tx, plan: Plan, make_url: Callable[[PlanReport], str]
) -> HeadReport | None:
    """Return the report on the head of `plan`, or None if its plans have been replaced or stopped.

    `make_url` returns the URL of a stored plan's page, or "".
    """
    plans = await tx.list_webhook_plans(plan)
    if not plans:
        return None

    commits = []
    has_noteworthy_plan = False
    for head_plan in plans:
        if stored := await tx.get_report(head_plan.id):
            stored = replace(stored, url=make_url(stored), github=None, push=None)
            commit = await load_commit_report(tx, head_plan, stored)
            commits.append(commit)
            has_noteworthy_plan = has_noteworthy_plan or _is_noteworthy(head_plan, commit)

    all_submitted = await _has_all_plans(tx, plan, plans)
    merged = _merge_reports(plan.request, commits, all_submitted=all_submitted)

    # A single deployment gets a comment even for "No changes".
    is_single_result = all_submitted and len(merged.plans) == 1 and not merged.is_computing
    should_comment = is_single_result or has_noteworthy_plan or merged.has_unplanned_changes
    return HeadReport(merged, all_submitted=all_submitted, needs_comment=should_comment)


def _merge_reports(
    request: PlanRequest, commits: Sequence[CommitReport], *, all_submitted: bool
) -> CommitReport:
    """Combine the reports. Rates the risk if they are finished, and list the changed files."""
    reports = [report for commit in commits for report in commit.plans]
    merged = CommitReport(
        tag=request.tag,
        plans=tuple(sorted(reports, key=lambda report: report.deployment_slug)),
        files=tuple(file for commit in commits for file in commit.files),
        ambiguities=tuple(text for commit in commits for text in commit.ambiguities),
        github=request.github,
        inventory_changes=tuple(text for commit in commits for text in commit.inventory_changes),
        suggestions=next((commit.suggestions for commit in commits if commit.suggestions), None),
        files_url=f"{request.webhook.repository_url}/blob/{request.tag}/",
    )
    if merged.is_computing or not any(commit.lists_files for commit in commits):
        return merged
    return replace(merged, risk=assess_risk(replace(merged, is_whole=all_submitted)))


async def _has_all_plans(tx: Tx, newest: Plan, plans: Sequence[Plan]) -> bool:
    ref = newest.request.github
    state = await tx.get_pull_request_state(newest.request.webhook.pull_request_key)
    # The `pull_request` step saves `planned_sha` only after it has submitted every plan.
    if state is None or ref is None or state.planned_sha != ref.sha:
        return False

    # If the pull request was retargeted, plans against its previous base branch don't count.
    planned_ids = {
        plan.deployment_id
        for plan in plans
        if plan.request.webhook.base_branch == state.pull_request.base
    }
    return planned_ids.issuperset(state.planned_deployments)


def _is_noteworthy(plan: Plan, commit: CommitReport) -> bool:
    """Return whether a deployment merits a comment. The plan of a whole repository has several."""
    webhook = plan.request.webhook
    return any(
        webhook.is_requested
        or needs_comment(
            report.status, report.reason, report.summary, is_untouched=webhook.is_untouched
        )
        for report in commit.plans
    )
