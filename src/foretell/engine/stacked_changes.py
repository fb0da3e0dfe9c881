"""Leave out the changes of the pull requests below a stacked one, on a server's own inventory.

The plan and its rules cover the whole stack. If it passes, each target that the pull request itself
provably doesn't change is reported as unaffected. `planning/stacked.py` does this for a repository.
"""

from foretell.engine.agent.interface import Agents
from foretell.engine.outcomes.evaluation import EvaluatedResponse
from foretell.engine.outcomes.undeployed import compare_with_target_branch, is_unchanged
from foretell.engine.preexisting_denials import Evaluate, is_complete, list_verdicts
from foretell.frozen import replace
from foretell.model.inputs.dispatch import DispatchContext
from foretell.model.results.result import Done, KindResult


async def omit_changes_below(
    agents: Agents, context: DispatchContext, whole: EvaluatedResponse, evaluate: Evaluate
) -> EvaluatedResponse:
    """Return the response without the outcomes that only the pull requests below change."""
    branch = context.target_branch
    done = whole.response
    if not (branch and branch.own_base and is_complete(done)):
        return whole
    if any(verdict.blocks or verdict.is_preexisting for verdict in list_verdicts(whole)):
        return whole

    below = replace(branch, merge_base=branch.own_base, tip=branch.own_base)
    own = await compare_with_target_branch(agents, replace(context, target_branch=below))
    if not is_complete(own):
        return whole

    def narrow(outcome: Done, own_outcome: Done | None) -> Done:
        if own_outcome and not is_unchanged(own_outcome):
            return outcome
        equal = (KindResult(result.kind, "", "", has_changes=False) for result in outcome.results)
        return replace(outcome, results=tuple(equal), diagnostics=(), is_affected=False)

    applications = {
        name: narrow(outcome, own.applications.get(name))
        for name, outcome in done.applications.items()
    }
    return await evaluate(context, replace(narrow(done, own), applications=applications))
