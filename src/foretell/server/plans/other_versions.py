"""Keep a plan of another version away from a commit's checks.

A request can name the deployed tag `v1`, and a denied pull request to report on. That is a valid
preview of a rollback, but its "No changes" must not replace the denial.

Only git can show which commit a tag means. So such a request starts out *detached*: it writes no
check, supersedes no plan, and has a comment of its own. The step `fan_out` attaches it, unless its
version is another commit of the pull request's repository. If that commit is a merge commit of the
head, the caller didn't mean to preview another version, so its delivery fails.
"""

from collections.abc import Sequence, Set
from contextlib import suppress
from datetime import datetime, timedelta
from functools import partial

from foretell.engine.agent.errors import mask_errors
from foretell.engine.agent.interface import Agent, Agents
from foretell.engine.planned import PlannedTarget
from foretell.errors import AgentRejected, RevisionNotFound
from foretell.forges.github.forge import Forge
from foretell.frozen import Frozen
from foretell.model.inputs.dispatch import DispatchContext
from foretell.model.plan import Plan, PlanRequest, PlanStatus
from foretell.server.plans.git_sources import group_by_source, retry_briefly
from foretell.server.plans.progress import make_first_report_job
from foretell.server.plans.superseding import lock_with_rivals, supersede_among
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


class VersionCheck(Frozen):
    """How a request's version relates to the commit that it reports on.

    Attributes:
        is_head: Each of the `revisions` is that commit, or its counterpart in GitHub's merge.
        is_replaced_merge: As in `WebhookContext`.
    """

    revisions: tuple[str, ...] = ()
    is_head: bool = True
    is_replaced_merge: bool | None = False


async def check_version(forge: Forge, request: PlanRequest, revisions: Set[str]) -> VersionCheck:
    """Ask GitHub about the revisions, unless that has been done for a plan that this repeats."""
    ref = request.github
    assert ref is not None, "only a reported plan is checked"
    for revision in sorted(revisions - {ref.sha, *request.webhook.verified_revisions}):
        if not await forge.is_same_change(ref, revision):
            is_merge = ref.pr_number is not None and await forge.is_merge_of(ref, revision)
            return VersionCheck(is_head=False, is_replaced_merge=is_merge)
    return VersionCheck(tuple(sorted(revisions)))


async def attach(
    tx: Tx, plan: Plan, version: VersionCheck, *, now: datetime, retention: timedelta
) -> None:
    """Give a detached plan its pull request's comment and checks, and let it supersede."""
    locked, rivals = await lock_with_rivals(tx, plan)
    if not (
        locked and locked.status is PlanStatus.COMPUTING and locked.request.webhook.is_detached
    ):
        return
    plan = locked.with_context(is_detached=False, verified_revisions=version.revisions)
    await tx.save_request(plan)
    await supersede_among(tx, plan, rivals, now=now, retention=retention)
    await tx.enqueue(make_first_report_job(plan))
