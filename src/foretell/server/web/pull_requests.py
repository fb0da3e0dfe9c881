"""Summarize each pull request of the home page, in agreement with its comments and checks.

A pull request can have plans from the webhook and from the API, for several deployments. Its row
shows the worst result among those that decide its head commit.

The stored headlines and summaries are usually enough, so the number of queries doesn't depend on
the number of rows. The exception is a requested plan that is worse than a newer one with other
selectors. Only their full reports show whether the newer plan has replaced the bad targets, so
those are read once, and the result is cached.
"""

import asyncio
from collections import defaultdict
from collections.abc import Hashable, Mapping, Sequence
from datetime import datetime
from enum import StrEnum

from foretell.frozen import Frozen, replace
from foretell.model.delivery import DeliveryStatus
from foretell.model.inputs.revision import is_same_commit
from foretell.model.plan import Plan, PlanId, PlanStatus
from foretell.model.status.commit_report import CommitReport
from foretell.model.status.conclusion import Conclusion, choose_conclusion
from foretell.model.status.summary import Summary
from foretell.report.layout import ReportLayout
from foretell.report.sections.headline.counts import summarize_plan
from foretell.report.sections.headline_model import NO_RENDERED_CHANGES, DisplayStatus, Headline
from foretell.server.plans.commit_report import select_current_plans
from foretell.server.plans.delivery import is_reportable
from foretell.server.plans.outages import describe_outage
from foretell.server.plans.repository_plan import load_commit_report
from foretell.server.plans.scoped_plans import ScopedReports, select_visible_plans
from foretell.server.plans.unread_files import find_unread_files
from foretell.server.store.pages import ListedPullRequest
from foretell.server.store.postgres import Tx
from foretell.server.store.pull_requests import PullRequestState
from foretell.text.wording import join_names

_MAX_CACHED_RESULTS = 2000


class RowStatus(StrEnum):
    """The text in the status column, from worst to best."""

    BLOCKED = "Blocked"
    EXPIRED = "Expired"  # outranks the rest, because an expired plan may have been blocked
    NOT_PLANNED = "Not planned"
    NOT_POSTED = "Not posted"
    CANCELED = "Canceled"
    COMPUTING = "Computing"
    PASSED = "Passed"
    SKIPPED = "Skipped"


_STATUS_BY_CONCLUSION = {
    Conclusion.FAILURE: RowStatus.BLOCKED,
    Conclusion.ACTION_REQUIRED: RowStatus.NOT_PLANNED,
    Conclusion.CANCELED: RowStatus.CANCELED,
    None: RowStatus.COMPUTING,  # the check is pending
    Conclusion.NEUTRAL: RowStatus.PASSED,
    Conclusion.SKIPPED: RowStatus.SKIPPED,
    Conclusion.SUCCESS: RowStatus.PASSED,
}


class _Result(Frozen):
    """The result of a plan or a pull request. `plan` is the one that the row links to, if any."""

    headline: Headline
    status: RowStatus
    plan: Plan | None = None


_EXPIRED_WEBHOOK_PLAN = _Result(
    Headline("Comment `foretell plan` to plan it again", DisplayStatus.UNSUPPORTED),
    RowStatus.EXPIRED,
)
_EXPIRED_REQUESTED_PLAN = _Result(
    Headline("A plan has expired: request it again", DisplayStatus.UNSUPPORTED), RowStatus.EXPIRED
)
_UNPLANNED_HEAD = _Result(
    Headline("The head commit has no result: request a plan", DisplayStatus.UNKNOWN),
    RowStatus.NOT_PLANNED,
)

_Results = Mapping[PlanId, _Result]
"""The result of each plan on its own. Omits expired plans."""


class PullRequestRow(Frozen):
    """A pull request with its worst result."""

    pull: ListedPullRequest
    result: _Result


class PullRequestRows:
    """Loads the rows, and caches the results that need full reports."""

    def __init__(self) -> None:
        self._cache: dict[Hashable, _Result] = {}

    async def load(
        self, tx: Tx, pulls: Sequence[ListedPullRequest], now: datetime
    ) -> list[PullRequestRow]:
        """Return a row for each pull request."""
        plans = {plan.id: plan for pull in pulls for plan in pull.plans if not plan.is_expired(now)}
        summaries = await tx.get_summaries(list(plans))
        headlines = await tx.get_headlines(list(plans))
        results = {
            id: _make_result(plan, summaries.get(id), headlines.get(id))
            for id, plan in plans.items()
        }

        rows = []
        for pull in pulls:
            candidates = [
                await self._load_requested_result(tx, requested, results)
                for requested in _group_requested_plans(pull)
            ]
            if pull.state:
                candidates.append(_choose_webhook_result(pull.state, pull.plans, results))
            worst = min(candidates, key=_rank_result, default=_UNPLANNED_HEAD)
            rows.append(PullRequestRow(pull, worst))
        return rows

    async def _load_requested_result(
        self, tx: Tx, plans: Sequence[Plan], results: _Results
    ) -> _Result:
        """Return the worst result of one deployment's visible plans, which are newest first."""
        if any(plan.id not in results for plan in plans):
            return _EXPIRED_REQUESTED_PLAN

        worst = min((results[plan.id] for plan in plans), key=_rank_result)
        if worst.plan is plans[0]:  # the newest plan decides all of its targets
            return worst

        key = tuple(
            (plan.id, plan.status, plan.fanned_out_at, plan.overrides, plan.delivery)
            for plan in plans
        )
        result = self._cache.pop(key, None) or await _combine_reports(tx, plans, results)
        self._cache[key] = result
        if len(self._cache) > _MAX_CACHED_RESULTS:
            least_recent_key = next(iter(self._cache))
            del self._cache[least_recent_key]
        return result


def _choose_webhook_result(
    state: PullRequestState, plans: Sequence[Plan], results: _Results
) -> _Result:
    if notice := state.notice:  # the head commit has no plan, only a message
        has_passed = notice.conclusion is Conclusion.SUCCESS
        icon = DisplayStatus.UNCHANGED if has_passed else DisplayStatus.UNKNOWN
        return _Result(Headline(notice.title, icon), _STATUS_BY_CONCLUSION[notice.conclusion])

    head_plans = list(filter(state.is_head_plan, plans))
    current = select_current_plans(head_plans)
    by_deployment = {plan.deployment_id: results[plan.id] for plan in current if plan.id in results}
    candidates = list(by_deployment.values())
    if outage := describe_outage(head_plans):
        candidates.append(
            _Result(Headline(outage.title, DisplayStatus.UNKNOWN), RowStatus.COMPUTING)
        )
    elif not by_deployment or set(state.planned_deployments) - by_deployment.keys():
        return _EXPIRED_WEBHOOK_PLAN

    unread = find_unread_files(current)
    if files := [file for file in unread if not file.is_unread_data]:
        is_blocked = any(file.blocks for file in files)
        icon = DisplayStatus.BLOCKED if is_blocked else DisplayStatus.UNKNOWN
        headline = Headline(f"No plan covers {join_names([file.path for file in files])}", icon)
        status = RowStatus.BLOCKED if is_blocked else RowStatus.PASSED
        candidates.append(_Result(headline, status, current[0]))

    result = min(candidates, key=_rank_result)
    if unread and result.headline.status is DisplayStatus.UNCHANGED:
        return replace(result, headline=NO_RENDERED_CHANGES)
    return result


def _group_requested_plans(pull: ListedPullRequest) -> list[list[Plan]]:
    """Return the API's visible plans of the head commit, as one list for each deployment."""
    head = pull.head
    by_deployment = defaultdict(list)
    for plan in pull.requested_plans:
        if is_same_commit(pull.get_commit(plan), head):
            by_deployment[plan.deployment_id].append(plan)
    return [select_visible_plans(plans) for plans in by_deployment.values()]


async def _combine_reports(tx: Tx, plans: Sequence[Plan], results: _Results) -> _Result:
    """Return the worst result, after reducing each plan to the targets that it decides."""
    reports = [report for plan in plans if (report := await tx.get_report(plan.id))]
    if len(reports) < len(plans):
        return _EXPIRED_REQUESTED_PLAN
    scoped = await asyncio.to_thread(ScopedReports, reports)

    candidates = []
    for plan, report in zip(plans, reports, strict=True):
        narrowed = await asyncio.to_thread(scoped.narrow, report)
        if narrowed is report or plan.status is PlanStatus.COMPUTING:
            candidates.append(results[plan.id])
            continue

        commit = await load_commit_report(tx, plan, narrowed)
        if narrowed.targets or commit.blocking_files or commit.has_failing_entry:
            candidates.append(await asyncio.to_thread(_summarize_commit, plan, commit))
    return min(candidates, key=_rank_result)


def _summarize_commit(plan: Plan, commit: CommitReport) -> _Result:
    status = _qualify(_STATUS_BY_CONCLUSION[commit.conclusion], plan)
    return _Result(ReportLayout(commit).headline, status, plan)


def _make_result(plan: Plan, summary: Summary | None, headline: Headline | None) -> _Result:
    headline = headline or summarize_plan(plan.status, plan.reason, summary)
    if plan.status is PlanStatus.COMPUTING:
        status = RowStatus.COMPUTING
    elif headline.status is DisplayStatus.BLOCKED:  # the summary doesn't count blocking files
        status = RowStatus.BLOCKED
    else:
        status = _STATUS_BY_CONCLUSION[choose_conclusion(plan.status, plan.reason, summary)]
    return _Result(headline, _qualify(status, plan), plan)


def _qualify(status: RowStatus, plan: Plan) -> RowStatus:
    """Don't call a plan passed if GitHub should show it, but doesn't."""
    has_failed = plan.delivery is not None and plan.delivery.status is DeliveryStatus.FAILED
    is_missing = has_failed and is_reportable(plan)
    return RowStatus.NOT_POSTED if is_missing and status is RowStatus.PASSED else status


def _rank_result(result: _Result) -> tuple[int, int]:
    """Return a sort key that puts the worst result first."""
    # A skipped plan ranks by its headline: after one with changes, but before "No changes".
    status = RowStatus.PASSED if result.status is RowStatus.SKIPPED else result.status
    return list(RowStatus).index(status), result.headline.status.rank
