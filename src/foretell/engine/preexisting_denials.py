"""Exempt the denials that a pull request only inherits from its target branch.

    deployed ──── main deletes a ConfigMap ──── the pull request updates an image

A rule against deletions denies this plan, although the pull request deletes nothing. So if the
webhook's plan is blocked, the rules and checks also evaluate each of its two parts:

    undeployed    the deployed version against the target branch
    own           the target branch against the pull request

A denial is *pre-existing* if the undeployed part gets the identical one, the own part passes that
rule, and no object changes in both parts. It's still shown, but doesn't block.
"""

import asyncio
from collections.abc import Awaitable, Callable, Container, Sequence
from itertools import chain
from typing import TypeGuard

from foretell.engine.agent.interface import Agents
from foretell.engine.attempts import AgentResponse, Requeue, describe_temporary_failure, run_attempt
from foretell.engine.outcomes.evaluation import EvaluatedResponse
from foretell.engine.outcomes.undeployed import (
    compare_with_target_branch,
    is_conclusive,
    list_all_changed_objects,
    list_outcomes,
    make_branch_context,
)
from foretell.frozen import replace
from foretell.model.inputs.dispatch import DispatchContext
from foretell.model.inputs.revision import is_same_commit
from foretell.model.invocation import Invocation
from foretell.model.plan import InvocationId
from foretell.model.results.result import Done
from foretell.model.verdict import Verdict, VerdictStatus
from foretell.system.clock import Clock
from foretell.system.ids import new_id

Evaluate = Callable[[DispatchContext, Done], Awaitable[EvaluatedResponse]]


async def exempt_preexisting_denials(
    agents: Agents,
    invocation: Invocation,
    whole: EvaluatedResponse,
    *,
    evaluate: Evaluate,
    clock: Clock,
) -> EvaluatedResponse:
    """Mark the pre-existing denials of a plan. If a part is incomplete or fails, there are none."""
    context = invocation.context
    branch = context.target_branch
    agent = agents.find(context.agent.type)
    candidates = {_identify(verdict) for verdict in list_verdicts(whole) if verdict.blocks}
    if not (candidates and branch and branch.plans_merge and agent and not agent.is_costly):
        return whole

    # If the config follows the target branch, no part has the pull request's change.
    done = whole.response
    if not is_complete(done) or is_same_commit(done.compared.proposed_commit, branch.tip):
        return whole

    # Rules that read unchanged objects must get them here too, as they do in the whole plan.
    own = await compare_with_target_branch(agents, replace(context, needs_all_objects=True))
    if not is_complete(own):
        return _add_outage(whole, own)

    own_context = make_branch_context(context)
    for verdict in list_verdicts(await evaluate(own_context, own)):
        if verdict.status is not VerdictStatus.PASSED:
            candidates.discard(_identify(verdict))
    if not candidates:
        return whole

    undeployed_context = replace(
        context, proposed=own_context.current, invocation_id=InvocationId(new_id())
    )
    undeployed = await _plan(agents, clock, replace(invocation, context=undeployed_context))
    if not is_complete(undeployed):
        return _add_outage(whole, undeployed)
    if list_all_changed_objects(own) & list_all_changed_objects(undeployed):
        return whole
    return _mark_preexisting(whole, await evaluate(undeployed_context, undeployed), candidates)


async def _plan(agents: Agents, clock: Clock, invocation: Invocation) -> AgentResponse:
    """Call the agent until it has finished or failed, within the invocation's timeout."""
    state = None
    while True:
        response = await run_attempt(agents, clock, replace(invocation, state=state))
        if not (isinstance(response, Requeue) and response.pending):
            return response
        state = response.pending.state
        await asyncio.sleep(response.delay.total_seconds())


def _add_outage(whole: EvaluatedResponse, part: AgentResponse | None) -> EvaluatedResponse:
    """Pass a temporary failure of a part on, so that the server tries the exemption again."""
    outage = describe_temporary_failure(part) if part else None
    return replace(whole, response=replace(whole.response, outage=outage)) if outage else whole


def _mark_preexisting(
    whole: EvaluatedResponse, undeployed: EvaluatedResponse, rules: Container[tuple[str, str]]
) -> EvaluatedResponse:
    """Mark each denial of one of the `rules` that the same application has in `undeployed`."""

    def mark(verdicts: Sequence[Verdict], earlier: Sequence[Verdict]) -> tuple[Verdict, ...]:
        denials = {
            _identify(old): old.denials for old in earlier if old.status is VerdictStatus.DENIED
        }
        marked = []
        for verdict in verdicts:
            rule = _identify(verdict)
            is_identical = (
                verdict.status is VerdictStatus.DENIED and denials.get(rule) == verdict.denials
            )
            marked.append(replace(verdict, is_preexisting=is_identical and rule in rules))
        return tuple(marked)

    by_resource = {old.resource: old.verdicts for old in undeployed.applications}
    applications = [
        replace(new, verdicts=mark(new.verdicts, by_resource.get(new.resource, ())))
        for new in whole.applications
    ]
    return replace(
        whole, verdicts=mark(whole.verdicts, undeployed.verdicts), applications=applications
    )


def is_complete(response: object) -> TypeGuard[Done]:
    """Return whether a response covers every affected object."""
    return isinstance(response, Done) and all(map(is_conclusive, list_outcomes(response)))


def list_verdicts(evaluated: EvaluatedResponse) -> list[Verdict]:
    """Return the verdicts of a target and of its applications."""
    of_applications = (application.verdicts for application in evaluated.applications)
    return list(chain(evaluated.verdicts, *of_applications))


def _identify(verdict: Verdict) -> tuple[str, str]:
    return verdict.policy, verdict.rule
