"""Record the baseline of a diff, and warn if the diff has unrelated changes.

A server compares a pull request with the deployed version (RFC 0004). So a diff can show changes
that the pull request doesn't make:

    main:  A ──── B ──── C
                  └───── pull request

- If A is deployed, the diff includes B, which is merged but not deployed.
- If C is deployed, and the pull request is planned without merging C, the diff seems to undo C.
"""

from foretell.engine.agent.interface import Agent
from foretell.frozen import replace
from foretell.model.diagnostic import Diagnostic
from foretell.model.inputs.dispatch import DispatchContext
from foretell.model.inputs.revision import is_same_commit
from foretell.model.results.baseline import Baseline, ComparedRevisions
from foretell.model.results.result import VALUES, Done
from foretell.reasons import Reason
from foretell.text.version_labels import abbreviate_version


def add_baseline(done: Done, context: DispatchContext, agent: Agent) -> Done:
    """Add the baseline, and notes on unrelated changes, to an outcome and its applications."""
    if _shows_all_as_new(done):
        context = replace(context, current=None)  # the agent has rejected the merge base, if any

    compared = done.compared
    if compared.baseline is None:
        compared = _fill_in_baseline(compared, context, agent)

    notes = [*context.record_diagnostics, *_explain_unrelated_changes(compared, context)]
    if agent.renders_records:
        notes += _explain_missing_record(done, compared, context)

    applications = {
        name: _add_to_outcome(application, compared, notes)
        for name, application in done.applications.items()
    }
    return replace(_add_to_outcome(done, compared, notes), applications=applications)


def _explain_missing_record(
    done: Done, compared: ComparedRevisions, context: DispatchContext
) -> list[Diagnostic]:
    detail = "no deployed version is recorded"
    if context.current and context.current.is_merge_base:
        baseline = "the target branch" if compared.merged_into else "the pull request's merge base"
        detail += f", so this plan compares with {baseline}"
        return [Diagnostic(Reason.NOT_RECORDED, detail, is_preexisting=True)]
    if compared.baseline or _shows_all_as_new(done):
        return []

    # A plug-in may read the live state without declaring it, so go by its results.
    is_all_new = all(result.has_changes and not result.current for result in done.results)
    return [Diagnostic(Reason.NOT_RECORDED, detail)] if is_all_new else []


def _shows_all_as_new(done: Done) -> bool:
    """Return whether the agent itself has reported that it had no current side."""
    return any(
        diagnostic.reason is Reason.NOT_RECORDED
        for outcome in (done, *done.applications.values())
        for diagnostic in outcome.diagnostics
    )


def _fill_in_baseline(
    compared: ComparedRevisions, context: DispatchContext, agent: Agent
) -> ComparedRevisions:
    # This case must come first: Terraform compares with live objects even if the plan has a base.
    if agent.detects_drift:
        return replace(compared, baseline=Baseline.LIVE, version="")
    if context.base:
        return replace(compared, baseline=Baseline.BASE, version=context.base.revision)

    current = context.current
    if current is None:
        is_live = agent.reads_live_state(context.side.agent_config)
        return replace(compared, baseline=Baseline.LIVE if is_live else None, version="")
    if current.is_merge_base:  # no deployed version is recorded
        version = compared.merged_into or current.version.tag
        return replace(compared, baseline=Baseline.BASE, version=version)
    return replace(compared, baseline=Baseline.DEPLOYED, version=current.version.tag)


def _explain_unrelated_changes(
    compared: ComparedRevisions, context: DispatchContext
) -> list[Diagnostic]:
    branch = context.target_branch
    github = context.github
    if branch is None or github is None:
        return []
    if not is_same_commit(compared.proposed_commit, github.sha):
        return []  # the agent hasn't rendered the pull request's commit

    notes = []
    # The newest commit of the target branch that the plan includes.
    newest_planned = compared.merged_into or branch.merge_base
    if branch.tip and newest_planned != branch.tip:
        detail = (
            f"the branch is behind {branch.name}, so what was merged since it started is missing "
            f"from this plan, and can show as undone. Merge {branch.name} into it, or rebase it"
        )
        notes.append(Diagnostic(Reason.BEHIND, detail))

    recent_commits = (newest_planned, branch.tip, compared.proposed_commit)
    is_outdated = bool(compared.current_commit) and compared.current_commit not in recent_commits
    if compared.baseline is Baseline.DEPLOYED and is_outdated:
        detail = (
            f"the deployed version {abbreviate_version(compared.version)} isn't the newest commit "
            f"of {branch.name}, so the diff includes any changes that are merged but not deployed"
        )
        notes.append(Diagnostic(Reason.NOT_DEPLOYED, detail))
    return notes


def _add_to_outcome(done: Done, compared: ComparedRevisions, notes: list[Diagnostic]) -> Done:
    # If no object changes, there are no undeployed changes to explain, even if Helm values differ.
    results = [result for result in done.results if result.kind != VALUES]
    if all(result.has_changes is False for result in results):
        notes = [note for note in notes if note.reason is not Reason.NOT_DEPLOYED]

    if not (notes and done.is_affected):
        return replace(done, compared=compared)
    return replace(done, compared=compared, diagnostics=(*notes, *done.diagnostics))
