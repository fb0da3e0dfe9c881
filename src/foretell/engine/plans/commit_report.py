"""Combine the plans of a pull request's head commit into the report for one comment and check.

The webhook starts one `Plan` (a job) for each deployment, an application or Terraform module. Its
result is a `PlanReport`, and a `CommitReport` lists several of those in `plans`. Plans are
submitted one by one, so `web` can finish before `database` has a plan. The check must then wait.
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

    parts: list[CommitReport] = []
    has_noteworthy_plan = False
    for head_plan in plans:
        if plan_report := await tx.get_report(head_plan.id):
            # Drop the details for a plan's own comment: its commit (`github`), which the merged
            # report names once, and its differences from the previous `push`.
            plan_report = replace(plan_report, url=make_url(plan_report), github=None, push=None)
            part = await load_commit_report(tx, head_plan, plan_report)
            parts.append(part)
            has_noteworthy_plan = has_noteworthy_plan or _is_noteworthy(head_plan, part)

    all_submitted = await _has_all_plans(tx, plan, plans)
    merged = _merge_reports(plan.request, parts, all_submitted=all_submitted)

    # A single deployment gets a comment even for "No changes".
    is_single_result = all_submitted and len(merged.plans) == 1 and not merged.is_computing
    should_comment = is_single_result or has_noteworthy_plan or merged.has_unplanned_changes
    return HeadReport(merged, all_submitted=all_submitted, needs_comment=should_comment)


def _merge_reports(
    request: PlanRequest, parts: Sequence[CommitReport], *, all_submitted: bool
) -> CommitReport:
    """Merge the parts. The risk is rated if all have finished, and one lists the changed files."""
    plan_reports = [plan_report for part in parts for plan_report in part.plans]
    merged = CommitReport(
        tag=request.tag,
        plans=tuple(sorted(plan_reports, key=lambda report: report.deployment_slug)),
        files=tuple(file for part in parts for file in part.files),
        ambiguities=tuple(text for part in parts for text in part.ambiguities),
        github=request.github,
        inventory_changes=tuple(text for part in parts for text in part.inventory_changes),
        suggestions=next((part.suggestions for part in parts if part.suggestions), None),
        files_url=f"{request.webhook.repository_url}/blob/{request.tag}/",
    )
    if merged.is_computing or not any(part.lists_files for part in parts):
        return merged
    # While plans are missing, `is_whole=False` keeps the risk at "unknown" or worse.
    merged = replace(merged, is_whole=all_submitted)
    return replace(merged, risk=assess_risk(merged))


async def _has_all_plans(tx: Tx, newest: Plan, plans: Sequence[Plan]) -> bool:
    head = newest.request.github
    state = await tx.get_pull_request_state(newest.request.webhook.pull_request_key)
    # The `pull_request` step saves `planned_sha` only after it has submitted every plan.
    if state is None or head is None or state.planned_sha != head.sha:
        return False

    # If the pull request was retargeted, plans against its previous base branch don't count.
    planned_ids = {
        plan.deployment_id
        for plan in plans
        if plan.request.webhook.base_branch == state.pull_request.base
    }
    return planned_ids.issuperset(state.planned_deployments)


def _is_noteworthy(plan: Plan, part: CommitReport) -> bool:
    """Return whether a deployment merits a comment. The plan of a whole repository has several."""
    webhook = plan.request.webhook
    return any(
        webhook.is_requested
        or needs_comment(
            report.status, report.reason, report.summary, is_untouched=webhook.is_untouched
        )
        for report in part.plans
    )
