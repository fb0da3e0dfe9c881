"""Combine the plans that the webhook started for a pull request's head into one report."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from itertools import starmap

from foretell.engine.plans.repository_plan import load_commit_report
from foretell.engine.store.interface import Tx
from foretell.model.commit import CommitReport
from foretell.model.plan import Plan
from foretell.model.summary import PlanReport, needs_comment
from foretell.report.risk import assess_risk


@dataclass(frozen=True, slots=True)
class HeadReport:
    """The report on a pull request's head.

    `is_complete` is False until every deployment that is planned automatically has a plan. Before
    that, a check could pass although a missing plan fails. `needs_comment` says whether to create a
    comment if there is none.
    """

    report: CommitReport
    is_complete: bool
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
    members: list[tuple[Plan, PlanReport]] = []
    commits: list[CommitReport] = []
    for member in plans:
        if stored := await tx.get_report(member.id):
            stored = replace(stored, url=make_url(stored), github=None, push=None)
            commits.append(await load_commit_report(tx, member, stored))
            members += ((member, report) for report in commits[-1].plans)
    report = CommitReport(
        plan.request.tag,
        tuple(sorted((item for _, item in members), key=lambda item: item.deployment_slug)),
        tuple(file for commit in commits for file in commit.files),
        tuple(text for commit in commits for text in commit.ambiguities),
        plan.request.github,
        tuple(text for commit in commits for text in commit.inventory_changes),
        suggestions=next((commit.suggestions for commit in commits if commit.suggestions), None),
        files_url=f"{plan.request.webhook.repository_url}/blob/{plan.request.tag}/",
    )
    is_complete = await _has_all_plans(tx, plan, plans)
    knows_files = any(commit.lists_files for commit in commits)
    if knows_files and not report.is_computing:
        report = replace(report, risk=assess_risk(replace(report, is_whole=is_complete)))
    is_only_deployment = is_complete and len(members) == 1 and not report.is_computing
    has_news = report.has_unplanned_changes or any(starmap(_needs_comment, members))
    return HeadReport(report, is_complete, is_only_deployment or has_news)


async def _has_all_plans(tx: Tx, newest: Plan, plans: Sequence[Plan]) -> bool:
    webhook, ref = newest.request.webhook, newest.request.github
    state = await tx.get_pull_request_state(webhook.pull_request_key)
    if state is None or ref is None or state.planned_sha != ref.sha:
        return False
    planned_ids = {
        plan.deployment_id
        for plan in plans
        if plan.request.webhook.base_branch == state.pull_request.base
    }
    return planned_ids.issuperset(state.planned_deployments)


def _needs_comment(plan: Plan, report: PlanReport) -> bool:
    webhook = plan.request.webhook
    return webhook.is_requested or needs_comment(
        report.status, report.reason, report.summary, is_untouched=webhook.is_untouched
    )
