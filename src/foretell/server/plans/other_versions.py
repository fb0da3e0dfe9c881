"""Keep a plan of another version away from a commit's checks.

A request can name the deployed tag `v1`, and a denied pull request to report on. That is a valid
preview of a rollback, but its "No changes" must not replace the denial.

Only git can show which commit a tag means. So such a request starts out *detached*: it writes no
check, supersedes no plan, and has a comment of its own. The step `fan_out` attaches it, unless its
version is another commit of the pull request's repository.
"""

from collections.abc import Iterable, Sequence
from contextlib import suppress
from datetime import datetime, timedelta
from functools import partial
from operator import attrgetter

from foretell.engine.agent.errors import mask_errors
from foretell.engine.agent.interface import Agent, Agents
from foretell.engine.planned import PlannedTarget
from foretell.errors import AgentRejected, RevisionNotFound
from foretell.forges.github.forge import Forge
from foretell.frozen import replace
from foretell.model.inputs.context import DispatchContext
from foretell.model.plan import CommitRef, Plan, PlanStatus, make_supersede_key
from foretell.server.plans.git_sources import group_by_source, retry_briefly
from foretell.server.plans.progress import make_first_report_job
from foretell.server.store.postgres import Tx


async def list_other_revisions(targets: Sequence[PlannedTarget], agents: Agents) -> set[str]:
    """Return the revisions that a request selects in place of `github.sha`, in that repository.

    Raises AgentRejected if git stays unavailable.
    """
    revisions = set()
    for agent, contexts in group_by_source(targets, agents):
        if revision := await retry_briefly(partial(_find_other_revision, agent, contexts)):
            revisions.add(revision)
    return revisions


async def _find_other_revision(agent: Agent, contexts: Sequence[DispatchContext]) -> str | None:
    """Use the first target whose config works. A broken one fails its own check."""
    for context in contexts:
        assert context.github is not None
        with suppress(AgentRejected), mask_errors():
            source = await agent.find_git_source(context)
            if source is None or source.revision in (None, context.github.sha):
                return None
            if not await source.has_commit(context.github.sha):
                return None  # another repository

            try:
                return await source.resolve(context.plan_id)
            except RevisionNotFound:
                return source.revision  # it could be pushed before the render
    return None


async def are_all_head(forge: Forge, ref: CommitRef, revisions: Iterable[str]) -> bool:
    """Return whether each revision is the reported commit, or its counterpart in a merge."""
    for revision in revisions:
        if revision != ref.sha and not await forge.is_same_change(ref, revision):
            return False
    return True


async def attach(tx: Tx, plan: Plan, *, now: datetime, retention: timedelta) -> None:
    """Give a detached plan its pull request's comment and checks. Only the newest plan stays."""
    request = replace(plan.request, webhook=replace(plan.request.webhook, is_detached=False))
    key = make_supersede_key(plan.deployment_id, request)
    # This locks the key, so no other transaction takes these plans in another order.
    others = await tx.list_plans_to_supersede(key) if key else []

    locked = await tx.get_plan(plan.id, lock=True)
    if not (
        locked and locked.status is PlanStatus.COMPUTING and locked.request.webhook.is_detached
    ):
        return
    plan = replace(locked, request=request)
    await tx.save_request(plan)

    # A later request may have been attached first.
    *older, _newest = sorted([*others, plan], key=attrgetter("created_at", "id"))
    await tx.supersede_plans(older, now, retention)
    await tx.enqueue(make_first_report_job(plan))
