"""Schedule the progress reports of a plan: the first one soon, then at growing intervals.

The queue holds at most one waiting report job per plan, so one update covers all targets that
finished since the last. To stay within GitHub's rate limits, a plan that runs for half an hour gets
only about seven updates.
"""

from datetime import datetime, timedelta

from foretell.model.plan import Plan
from foretell.server.store.queue import Job, Step

FIRST_DELAY = timedelta(seconds=2)
"""The time from creating a plan's targets (the fan-out) to the first progress report."""
MIN_DELAY = timedelta(seconds=10)


def make_first_report_job(plan: Plan) -> list[Job]:
    """Return a job that reports the new plan to GitHub, or [] if it shows no progress there."""
    return [Job(Step.REPORT, plan.id)] if _shows_progress(plan) else []


def make_progress_job(plan: Plan, now: datetime) -> list[Job]:
    """Return a delayed job that reports progress, or [] if the plan shows none on GitHub."""
    if not _shows_progress(plan):
        return []
    if plan.fanned_out_at is None:  # the plan is being fanned out right now
        return [Job(Step.REPORT, plan.id, after=FIRST_DELAY)]

    # Waiting twice the plan's age gives updates at about 12 s, 36 s, 108 s and so on.
    age = now - plan.created_at
    return [Job(Step.REPORT, plan.id, after=max(2 * age, MIN_DELAY))]


def _shows_progress(plan: Plan) -> bool:
    return plan.request.github is not None and plan.request.webhook.refresh is None
