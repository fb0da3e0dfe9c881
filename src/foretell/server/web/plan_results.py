"""Summarize the plans of a pull request's head commit, without reading their reports.

The stored headlines and summaries are usually enough, so the number of queries doesn't depend on
the number of plans. The exception is a requested plan that is worse than a newer one with other
selectors. Only their full reports show whether the newer plan has replaced the bad targets, so
those are read once, and the result is cached. Overrides can need the reports too.
"""

import asyncio
from collections.abc import Hashable, Iterable, Mapping, Sequence

from foretell.frozen import Frozen, replace
from foretell.model.override import Override, list_overriders
from foretell.model.plan import Plan, PlanId, PlanStatus
from foretell.model.status.commit_report import CommitReport
from foretell.model.status.conclusion import Conclusion, choose_conclusion
from foretell.model.status.summary import Summary
from foretell.report.layout import ReportLayout
from foretell.report.sections.headline.counts import summarize_plan
from foretell.report.sections.headline_model import NO_RENDERED_CHANGES, DisplayStatus, Headline
from foretell.server.plans.head_state import EXPIRED, rank_conclusion
from foretell.server.plans.repository_plan import load_commit_report
from foretell.server.plans.scoped_plans import ScopedReports
from foretell.server.plans.unread_files import find_unread_files
from foretell.server.store.postgres import Tx
from foretell.server.store.reports import CheckNotice
from foretell.text.wording import join_names

_MAX_CACHED_RESULTS = 2000


class Result(Frozen):
    """The result of one or several plans.

    Attributes:
        conclusion: That of the check, or None while it's pending.
        plan: The plan that the headline is about, if any.
        has_overrides: Whether a denial is overridden. Only `load_results` sets this.
    """

    headline: Headline
    conclusion: Conclusion | None
    plan: Plan | None = None
    is_expired: bool = False
    has_overrides: bool = False


Results = Mapping[PlanId, Result]
"""The result of each plan on its own. Omits expired plans."""


def _make_expired_result(advice: str) -> Result:
    headline = Headline(advice, DisplayStatus.UNSUPPORTED)
    return Result(headline, Conclusion.ACTION_REQUIRED, is_expired=True)


_EXPIRED_WEBHOOK_PLAN = _make_expired_result("Comment `foretell plan` to plan it again")
_EXPIRED_REQUESTED_PLAN = _make_expired_result("A plan has expired: request it again")


async def load_results(tx: Tx, plans: Sequence[Plan]) -> Results:
    """Return the result of each plan, with a fixed number of queries."""
    ids = [plan.id for plan in plans]
    summaries = await tx.get_summaries(ids)
    headlines = await tx.get_headlines(ids)
    conclusions = await tx.get_conclusions(ids)

    results = {}
    for plan in plans:
        summary = summaries.get(plan.id)
        headline = headlines.get(plan.id) or summarize_plan(plan.status, plan.reason, summary)
        conclusion = conclusions.get(plan.id) or _derive_conclusion(plan, summary, headline)
        has_overrides = bool(summary and summary.overridden)
        results[plan.id] = Result(headline, conclusion, plan, has_overrides=has_overrides)
    return results


async def select_overridden(
    tx: Tx, groups: Iterable[Sequence[Plan]], results: Results
) -> list[Sequence[Plan]]:
    """Return the groups of passing plans that would fail without their overrides.

    Within a group, the newest plan that has a target decides it. So the reports are read only if
    all overrides are in older plans.
    """
    selected = []
    for plans in groups:
        in_newest, *in_older = (results[plan.id].has_overrides for plan in plans)
        if in_newest or (any(in_older) and await load_overriders(tx, [plans])):
            selected.append(plans)
    return selected


async def load_overriders(tx: Tx, groups: Sequence[Sequence[Plan]]) -> tuple[str, ...]:
    """Read the reports, and return the people without whose overrides the groups would fail."""
    overrides: list[Override] = []
    for plans in groups:
        reports = [report for plan in plans if (report := await tx.get_report(plan.id))]
        targets = ScopedReports(reports).merge().targets if reports else ()
        for verdict in (verdict for rollup in targets for verdict in rollup.verdicts):
            if verdict.needs_override:
                overrides += verdict.overrides
    return list_overriders(overrides)


def choose_worst(results: Iterable[Result]) -> Result:
    """Return the result with the worst conclusion, or among passing ones, the worst headline."""

    def rank(result: Result) -> tuple[int, bool, int]:
        if result.conclusion and result.conclusion.is_passing:
            result = replace(result, conclusion=Conclusion.SUCCESS)
        return rank_conclusion(result), not result.is_expired, result.headline.status.rank

    return min(results, key=rank)


def convert_notice(notice: CheckNotice) -> Result:
    """Return the result of a head commit whose check has a fixed text."""
    if notice is EXPIRED:
        return _EXPIRED_WEBHOOK_PLAN
    has_passed = notice.conclusion is Conclusion.SUCCESS
    icon = DisplayStatus.UNCHANGED if has_passed else DisplayStatus.UNKNOWN
    return Result(Headline(notice.title, icon), notice.conclusion)


def combine_webhook_results(plans: Sequence[Plan], results: Results) -> Result | None:
    """Return the result of a head's deciding plans, or None if there are none."""
    if not plans:
        return None

    candidates = [results[plan.id] for plan in plans]
    unread = find_unread_files(plans)
    if files := [file for file in unread if not file.is_unread_data]:
        is_blocked = any(file.blocks for file in files)
        icon = DisplayStatus.BLOCKED if is_blocked else DisplayStatus.UNKNOWN
        headline = Headline(f"No plan covers {join_names([file.path for file in files])}", icon)
        conclusion = Conclusion.FAILURE if is_blocked else Conclusion.NEUTRAL
        candidates.append(Result(headline, conclusion, plans[0]))

    result = choose_worst(candidates)
    if any(plan.status is PlanStatus.COMPUTING for plan in plans):
        return replace(result, conclusion=None)  # their one check waits for all of them
    if unread and result.headline.status is DisplayStatus.UNCHANGED:
        return replace(result, headline=NO_RENDERED_CHANGES)
    return result


class RequestedResults:
    """Combines the API's plans of one deployment, and caches the results that need full reports."""

    def __init__(self) -> None:
        self._cache: dict[Hashable, Result] = {}

    async def combine(self, tx: Tx, plans: Sequence[Plan], results: Results) -> Result:
        """Return the worst result of the visible plans, which are newest first."""
        if any(plan.id not in results for plan in plans):
            return _EXPIRED_REQUESTED_PLAN

        worst = choose_worst(results[plan.id] for plan in plans)
        if worst.plan is plans[0]:  # the newest plan decides all of its targets
            return worst

        key = tuple((plan.id, plan.status, plan.fanned_out_at, plan.overrides) for plan in plans)
        result = self._cache.pop(key, None) or await _combine_reports(tx, plans, results)
        self._cache[key] = result
        if len(self._cache) > _MAX_CACHED_RESULTS:
            least_recent_key = next(iter(self._cache))
            del self._cache[least_recent_key]
        return result


async def _combine_reports(tx: Tx, plans: Sequence[Plan], results: Results) -> Result:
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
    return choose_worst(candidates)


def _summarize_commit(plan: Plan, commit: CommitReport) -> Result:
    return Result(ReportLayout(commit).headline, commit.conclusion, plan)


def _derive_conclusion(
    plan: Plan, summary: Summary | None, headline: Headline
) -> Conclusion | None:
    """Return the conclusion of a plan that has no stored one."""
    if plan.status is PlanStatus.COMPUTING:
        return None
    # The summary counts neither blocking files nor wrong inventory entries.
    if headline.status in (DisplayStatus.BLOCKED, DisplayStatus.ERRORED):
        return Conclusion.FAILURE
    return choose_conclusion(plan.status, plan.reason, summary)
