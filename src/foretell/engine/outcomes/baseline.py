"""Say what an outcome was compared with, and which of its changes a pull request doesn't cause.

A server compares with what is deployed (RFC 0004). So a diff can have more than the pull request's
own changes, for two reasons: its branch is behind the target branch, or the deployment is.
"""

from dataclasses import replace

from foretell.engine.agent.interface import Agent
from foretell.engine.store.pull_requests import Forge
from foretell.errors import ForetellError
from foretell.model.context import DispatchContext, TargetBranch
from foretell.model.diagnostic import Diagnostic
from foretell.model.plan import CommitRef, PlanRequest
from foretell.model.result import VALUES, Done
from foretell.model.revision import Baseline, ComparedRevisions, is_same_commit
from foretell.reasons import Reason
from foretell.system.quiet import get_log
from foretell.text.wording import abbreviate_hashes


async def find_target_branch(forge: Forge | None, request: PlanRequest) -> TargetBranch | None:
    """Return the target branch of the request's pull request as it is now, or None if unknown.

    An error of the forge is only logged, because a plan is useful without this answer.
    """
    webhook, branch = request.webhook, None
    if forge and request.github:
        try:
            branch = await _ask_forge(forge, request.github, webhook.base_branch)
        except ForetellError as error:
            get_log().warning("target_branch.unknown", error=error.message)
    if branch is None and webhook.merge_base:
        branch = TargetBranch(webhook.base_branch, webhook.merge_base)
    # A request to the API gets exactly the commit that it names.
    return branch and replace(branch, plans_merge=bool(webhook.pull_request_key))


async def _ask_forge(forge: Forge, head: CommitRef, name: str) -> TargetBranch | None:
    if not name and head.pr_number:
        pull_request = await forge.get_pull_request(head.owner, head.repo, head.pr_number)
        name = pull_request.base if pull_request else ""
    if not name:
        return None
    return await forge.compare_with_branch(head.owner, head.repo, name, head.sha)


def add_baseline(done: Done, context: DispatchContext, agent: Agent) -> Done:
    """Add the baseline, and notes on foreign changes, to an outcome and its applications."""
    compared = done.compared
    if compared.baseline is None:
        baseline, version = _choose_baseline(compared, context, agent)
        compared = replace(compared, baseline=baseline, version=version)
    notes = _explain_foreign_changes(compared, context)
    applications = {
        name: _add_to_outcome(application, compared, notes)
        for name, application in done.applications.items()
    }
    return replace(_add_to_outcome(done, compared, notes), applications=applications)


def _choose_baseline(
    compared: ComparedRevisions, context: DispatchContext, agent: Agent
) -> tuple[Baseline | None, str]:
    if agent.detects_drift:
        return Baseline.LIVE, ""
    if context.base:
        return Baseline.BASE, context.base.revision
    if context.current is None:
        is_live = agent.reads_live_state(context.side.agent_config)
        return Baseline.LIVE if is_live else None, ""
    if context.current.is_merge_base:
        return Baseline.BASE, compared.merged_into or context.current.version.tag
    return Baseline.DEPLOYED, context.current.version.tag


def _explain_foreign_changes(
    compared: ComparedRevisions, context: DispatchContext
) -> list[Diagnostic]:
    branch, head = context.target_branch, context.head
    if not (branch and head and is_same_commit(compared.proposed_commit, head.sha)):
        return []
    notes = []
    newest_planned = compared.merged_into or branch.merge_base
    if branch.tip and newest_planned != branch.tip:
        detail = (
            f"the branch is behind {branch.name}, so what was merged since it started is missing "
            f"from this plan, and can show as undone. Merge {branch.name} into it, or rebase it"
        )
        notes.append(Diagnostic(Reason.BEHIND, detail))
    up_to_date = (newest_planned, branch.tip, compared.proposed_commit)
    if compared.baseline is Baseline.DEPLOYED and compared.current_commit not in ("", *up_to_date):
        detail = (
            f"the deployed version {abbreviate_hashes(compared.version)} isn't the newest commit "
            f"of {branch.name}, so the diff includes any changes that are merged but not deployed"
        )
        notes.append(Diagnostic(Reason.NOT_DEPLOYED, detail))
    return notes


def _add_to_outcome(done: Done, compared: ComparedRevisions, notes: list[Diagnostic]) -> Done:
    results = [result for result in done.results if result.kind != VALUES]
    if all(result.has_changes is False for result in results):
        notes = [note for note in notes if note.reason is not Reason.NOT_DEPLOYED]
    if not (notes and done.is_affected):
        return replace(done, compared=compared)
    return replace(done, compared=compared, diagnostics=(*notes, *done.diagnostics))
