"""Keep a plan of another version away from a commit's checks (ADR 72).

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
from foretell.errors import AgentRejected
from foretell.forges.github.forge import Forge
from foretell.frozen import replace
from foretell.model.context import DispatchContext
from foretell.model.plan import CommitRef, Plan, PlanStatus, make_supersede_key
from foretell.server.plans.git_sources import group_by_source, retry_briefly
from foretell.server.plans.progress import make_first_report_job
from foretell.server.store.postgres import Tx


async def list_requested_commits(targets: Sequence[PlannedTarget], agents: Agents) -> set[str]:
    """Return the revisions that a request selects in the repository that it reports on.

    Raises AgentRejected if git stays unavailable.
    """
    revisions = set()
    for agent, contexts in group_by_source(targets, agents):
        for context in contexts:
            # Skip a broken target, which reports its own error. The group's others may still pass.
            revision = await retry_briefly(partial(_find_requested_commit, agent, context))
            if revision:
                revisions.add(revision)
                break
    return revisions


async def _find_requested_commit(agent: Agent, context: DispatchContext) -> str | None:
    """Return the head's commit unless the request selects another, or None after an error."""
    assert context.head is not None
    head = context.head.sha
    with suppress(AgentRejected), mask_errors():
        source = await agent.find_git_source(context)
        revision = await source.resolve(context.plan_id) if source else None
        is_other = source and revision and revision != head and await source.has_commit(head)
        return revision if is_other else head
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
