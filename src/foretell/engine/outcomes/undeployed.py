"""Don't blame a pull request for changes that are merged, but not yet deployed.

A server compares a pull request with the deployed version (RFC 0004). If production lags behind
main, then every pull request shows main's changes, even one that only edits the README:

    deployed ──── main deletes a ConfigMap ──── the pull request edits the README

So for the webhook's plans, the agent also compares the pull request with its target branch. If the
two are provably equal for a cluster or application, it's *exempt*: it keeps its diff, but none of
its rules, findings or errors block the check. Without a proof, it's evaluated as usual, and
`engine/preexisting_denials.py` may still exempt single rules.

Below, `vs_deployed` and `vs_branch` are the outcomes of these two comparisons.
"""

import asyncio

from foretell.bugs import format_stack
from foretell.engine.agent.interface import EQUAL_INPUTS, Agents
from foretell.engine.planned import FinalStatus
from foretell.errors import AgentError, ForetellError
from foretell.frozen import replace
from foretell.model.diagnostic import Diagnostic, assess_completeness, is_unknown
from foretell.model.finding import Severity
from foretell.model.inputs.dispatch import DispatchContext
from foretell.model.inputs.revision import is_same_commit, make_merge_base_side
from foretell.model.invocation import Invocation, Status
from foretell.model.plan import PlanReason, PlanStatus
from foretell.model.results.result import UNRENDERED, Done, KindResult, get_facts, with_facts
from foretell.model.status.state import TEMPORARY_REASONS
from foretell.reasons import Consequence, Reason
from foretell.system.quiet import get_log
from foretell.system.target_secrets import collect_target_secrets

_COMPARISON_TIMEOUT_SECONDS = 300
_BRANCH_UNAVAILABLE = "the target branch can't be read"


async def exempt_undeployed_changes(
    agents: Agents, invocation: Invocation, response: Done | FinalStatus
) -> Done | FinalStatus:
    """Set `matches_target_branch` on a response and its applications, wherever that is proven.

    Also records which of the pull request's files the agent reads, and which have an effect.
    """
    if not _needs_comparison(invocation, response):
        return response

    vs_branch = await compare_with_target_branch(agents, invocation.context)
    if vs_branch is None:
        return response
    if vs_branch.outage:
        return replace(response, outage=vs_branch.outage)

    changed_files = _list_changed_files(vs_branch)
    if isinstance(response, Done):
        all_facts = list(map(get_facts, list_outcomes(vs_branch)))
        facts = replace(
            get_facts(response),
            shown_files=tuple(path for one in all_facts for path in one.shown_files),
            unseen_files=tuple(path for one in all_facts for path in one.unseen_files),
        )
        response = with_facts(replace(response, changed_files=changed_files), facts)
    if not all(map(is_conclusive, list_outcomes(vs_branch))):
        return response
    if _may_hide_change(response, vs_branch, invocation.context):
        return response

    if isinstance(response, Done):
        return _exempt_unchanged_applications(vs_deployed=response, vs_branch=vs_branch)

    # The plan has failed, which isn't the pull request's fault if it changes nothing here.
    if all(map(is_unchanged, list_outcomes(vs_branch))):
        unknown = KindResult(UNRENDERED, current="", proposed="", has_changes=None)
        return _exempt(Done((unknown,), failure=response.message, changed_files=changed_files))
    return response


def _needs_comparison(invocation: Invocation, response: Done | FinalStatus) -> bool:
    """Return whether the response could block the check, or show somebody else's changes."""
    branch = invocation.context.target_branch
    if not (branch and branch.plans_merge and invocation.plan_status is PlanStatus.COMPUTING):
        return False
    if isinstance(response, FinalStatus):
        return response.status is Status.ERRORED and response.reason != PlanReason.INTERNAL

    # Never exempt a config that renders the target branch itself (`revision: main`), even with
    # policies. It looks unchanged now, but gets the pull request's changes after the merge.
    if is_same_commit(response.compared.proposed_commit, branch.tip):
        return False
    # A rule can also deny objects that don't change, and so can a file that no target reads.
    if invocation.has_policies or branch.may_change_input:
        return True
    return any(outcome.failure or _may_change(outcome) for outcome in list_outcomes(response))


def _may_hide_change(
    response: Done | FinalStatus, vs_branch: Done, context: DispatchContext
) -> bool:
    """Return whether the plan has failed, and may have missed the files that really change.

    With a typo such as `revision: "{ version.tag }"`, both revisions have the same config.
    """
    assert context.target_branch is not None
    has_failed = isinstance(response, FinalStatus) or bool(response.failure)
    return has_failed and vs_branch.changed_files is None and context.target_branch.may_change_input


async def compare_with_target_branch(agents: Agents, context: DispatchContext) -> Done | None:
    """Return the agent's comparison, a failure for an outage, or None. It never raises."""
    agent = agents.find(context.agent.type)
    assert agent is not None, "the agent has responded"
    try:
        async with asyncio.timeout(_COMPARISON_TIMEOUT_SECONDS):
            with collect_target_secrets():
                return await agent.compare_with_target_branch(make_branch_context(context))
    except (ForetellError, TimeoutError) as error:
        # Log only the type, because the message may quote a secret.
        get_log().info("target_branch.not_compared", error=type(error).__name__)
        is_temporary = isinstance(error, AgentError) and error.reason in TEMPORARY_REASONS
        if is_temporary or isinstance(error, TimeoutError):
            return Done((), failure=_BRANCH_UNAVAILABLE, outage=_BRANCH_UNAVAILABLE)
    except Exception as error:
        get_log().error("plan.crashed", stack_trace=format_stack(error))
    return None


def make_branch_context(context: DispatchContext) -> DispatchContext:
    """Return the context with the target branch in place of the deployed version."""
    assert context.target_branch is not None
    assert context.github is not None
    side = make_merge_base_side(context.side, context.target_branch, context.github)
    return replace(context, current=side)


def _exempt_unchanged_applications(*, vs_deployed: Done, vs_branch: Done) -> Done:
    """Return `vs_deployed`, in which each outcome that is unchanged in `vs_branch` is exempt."""
    # The target branch may have moved an object to another application. The two comparisons then
    # list it under different names, so the objects are matched too.
    changed_by_pull_request = list_all_changed_objects(vs_branch)

    def reconcile(*, vs_deployed: Done, vs_branch: Done) -> Done:
        objects = _list_changed_objects(vs_deployed)
        if is_unchanged(vs_branch) and changed_by_pull_request.isdisjoint(objects):
            return _exempt(vs_deployed)
        return _accept_unreachable_sources(vs_deployed=vs_deployed, vs_branch=vs_branch)

    # `vs_branch` is conclusive, so it omits only applications that the pull request doesn't reach.
    applications = {
        name: reconcile(
            vs_deployed=outcome, vs_branch=vs_branch.applications.get(name, EQUAL_INPUTS)
        )
        for name, outcome in vs_deployed.applications.items()
    }
    cluster = reconcile(vs_deployed=vs_deployed, vs_branch=vs_branch)
    return replace(cluster, applications=applications)


def _accept_unreachable_sources(*, vs_deployed: Done, vs_branch: Done) -> Done:
    """Mark download failures as pre-existing, if the pull request only changes something else.

    Otherwise, while one chart's host is down, mandatory rules would deny every change beside that
    chart as incomplete. `vs_branch` is conclusive, so it didn't need the unreachable chart.
    """
    reasons = {
        diagnostic.reason for diagnostic in vs_deployed.diagnostics if _limits_rules(diagnostic)
    }
    if reasons != {Reason.NOT_FETCHED}:
        return vs_deployed

    # The rules evaluate `vs_deployed`, so it must have every object that the pull request changes.
    changed_objects = _list_changed_objects(vs_branch)
    if not changed_objects or not changed_objects.issubset(_list_changed_objects(vs_deployed)):
        return vs_deployed

    diagnostics = [
        replace(diagnostic, is_preexisting=True) if _limits_rules(diagnostic) else diagnostic
        for diagnostic in vs_deployed.diagnostics
    ]
    results = [result for result in vs_deployed.results if result.kind != UNRENDERED]
    return replace(vs_deployed, results=tuple(results), diagnostics=tuple(diagnostics))


def _exempt(outcome: Done) -> Done:
    """Return the outcome with its diffs, but with nothing that blocks a check."""
    replaced_reasons = (Reason.NOT_DEPLOYED, Reason.NEW_ERROR, Reason.SHARED_OBJECT)
    diagnostics = [
        diagnostic
        for diagnostic in outcome.diagnostics
        if diagnostic.reason not in replaced_reasons
    ]
    if outcome.failure:
        diagnostics.insert(0, Diagnostic(Reason.OLD_ERROR, outcome.failure))
    if any(result.has_changes for result in outcome.results):
        detail = "merged, not yet deployed: the pull request doesn't cause these changes"
        diagnostics.insert(0, Diagnostic(Reason.NOT_DEPLOYED, detail))

    return replace(
        outcome,
        results=tuple(replace(result, findings=()) for result in outcome.results),
        diagnostics=tuple(diagnostics),
        failure="",
        matches_target_branch=True,
    )


def is_conclusive(vs_branch: Done) -> bool:
    """Return whether a comparison with the target branch covers every affected object."""
    if not vs_branch.is_affected:
        return True
    is_limited = any(map(_limits_rules, vs_branch.diagnostics))
    return vs_branch.is_complete and not vs_branch.failure and not is_limited


def _limits_rules(diagnostic: Diagnostic) -> bool:
    """Return whether rules may get other objects than those that will be deployed."""
    if diagnostic.reason is Reason.ASSUMED_INVENTORY:  # it concerns only the old side
        return False
    if diagnostic.reason is Reason.HIDDEN_SECRET:  # they get it as modified
        return False
    return is_unknown([diagnostic]) or diagnostic.is_assumption


def is_unchanged(vs_branch: Done) -> bool:
    """Return whether a conclusive comparison found equal inputs, or equal renders."""
    consequences = assess_completeness(vs_branch.diagnostics)
    if Consequence.OUTSIDE_DIFF in consequences or Consequence.UNKNOWN in consequences:
        return False
    return not vs_branch.is_affected or all(map(_has_identical_renders, vs_branch.results))


def _has_identical_renders(result: KindResult) -> bool:
    if result.has_changes is not False or result.suppressed:
        return False
    # A change to one application can break another one, whose own objects stay the same.
    if any(finding.severity is not Severity.NOTE for finding in result.findings):
        return False
    # "No changes" disregards ignored and random fields, which rules can still read.
    return result.unmasked is not None and result.unmasked.current == result.unmasked.proposed


def _may_change(outcome: Done) -> bool:
    if Consequence.OUTSIDE_DIFF in assess_completeness(outcome.diagnostics):
        return True
    return any(result.has_changes is not False for result in outcome.results)


def _list_changed_files(vs_branch: Done) -> tuple[str, ...] | None:
    if vs_branch.changed_files is None:
        return None
    paths = {path for outcome in list_outcomes(vs_branch) for path in outcome.changed_files or ()}
    return tuple(sorted(paths))


def list_outcomes(done: Done) -> list[Done]:
    """Return the target's own outcome, and those of its applications."""
    return [done, *done.applications.values()]


def list_all_changed_objects(done: Done) -> set[str]:
    """Return the changed objects of a target and of its applications."""
    return {title for outcome in list_outcomes(done) for title in _list_changed_objects(outcome)}


def _list_changed_objects(outcome: Done) -> set[str]:
    """Return titles such as `ConfigMap/shop/menu`."""
    return {change.title for result in outcome.results for change in result.resources}
