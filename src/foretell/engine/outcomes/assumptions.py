"""Add what was assumed about a target to its outcome, before anything evaluates that (ADR 41).

An assumed render can show a change, but proves nothing. So its findings don't block, and it's
incomplete input for a mandatory rule. An error blocks only if no deployer could avoid it.
`planning/fallback/` decides what to assume.
"""

from collections.abc import Sequence
from dataclasses import replace

from foretell.engine.store.rows import FinalStatus
from foretell.model.context import DispatchContext
from foretell.model.diagnostic import (
    Assumption,
    AssumptionKind,
    Diagnostic,
    describe_diagnostics,
    is_unknown,
    make_suggestion,
)
from foretell.model.finding import Check, Finding, Severity, sort_findings
from foretell.model.result import Done, Kind, KindResult, SourceUse, Status
from foretell.model.revision import is_pinned
from foretell.model.rollup import CRASH_REASONS
from foretell.reasons import Reason
from foretell.text.wording import join_names

_NOT_RENDERED = KindResult(Kind("manifest"), "", "", has_changes=None)


def apply_assumption(context: DispatchContext, response: Done | FinalStatus) -> Done | FinalStatus:
    """Return an agent's response with the target's assumption as a diagnostic, if it has one."""
    assumption = context.assumption
    if assumption is None:
        return response
    if assumption.kind is AssumptionKind.DEFAULT_VALUES:
        return _add_defaults_note(response, assumption)
    if isinstance(response, Done):
        done = response
    elif response.status is Status.ERRORED and response.reason not in CRASH_REASONS:
        done = Done((_NOT_RENDERED,), failure=response.message)
    else:
        return response

    if assumption.kind is not AssumptionKind.NO_DEPLOYER:
        applications = {
            name: _assume(application, assumption, context)
            for name, application in done.applications.items()
        }
        return replace(_assume(done, assumption, context), applications=applications)
    # Discovery has chosen this target, and its applications have real deployers.
    if done.failure:
        needs_diagnostic = not context.has_mandatory_rules  # otherwise, the error stays an error
    else:
        needs_diagnostic = any(result.resources for result in done.results)
    return _assume(done, assumption, context) if needs_diagnostic else response


def _add_defaults_note(response: Done | FinalStatus, assumption: Assumption) -> Done | FinalStatus:
    """The defaults are a real use of a chart, so their errors and findings count."""
    if not (isinstance(response, Done) and response.is_affected):
        return response
    diagnostic = Diagnostic(Reason.DEFAULT_VALUES, assumption.detail, is_preexisting=True)
    return replace(response, diagnostics=(*response.diagnostics, diagnostic))


def _assume(done: Done, assumption: Assumption, context: DispatchContext) -> Done:
    if not done.is_affected:
        return done
    if done.failure:
        done = _exempt_failure(done)
        if not assumption.is_probably_undeployed:
            done = _report_certain_errors(done, context)
    if assumption.kind is AssumptionKind.THIS_REVISION:
        deployers = [use for use in done.uses if use.has_other_source and use.deployer]
        detail = describe_sources(deployers) if deployers else assumption.detail
        suggestion = confirm_sources(deployers) if deployers else assumption.suggestion
        diagnostic = Diagnostic(Reason.ASSUMED_SOURCE, detail, suggestion=suggestion)
    else:
        is_in_both_revisions = bool(context.current and context.proposed)
        # An unplanned source is only shown because of this change, so its note isn't folded away.
        is_unplanned = assumption.kind is AssumptionKind.UNPLANNED_SOURCE
        diagnostic = Diagnostic(
            Reason.RENDERED_STANDALONE,
            assumption.detail,
            is_preexisting=is_in_both_revisions and not is_unplanned,
            suggestion=assumption.suggestion,
        )
    return replace(done, diagnostics=(*done.diagnostics, diagnostic), is_input_complete=False)


def _exempt_failure(done: Done) -> Done:
    """Make an error unknown, because the source's real deployer may provide what it lacks."""
    diagnostics = done.diagnostics
    if not is_unknown(diagnostics):
        diagnostics += (Diagnostic(Reason.OLD_ERROR, f"it fails on its own: {done.failure}"),)
    results = [replace(result, has_changes=result.has_changes or None) for result in done.results]
    return replace(done, results=tuple(results), diagnostics=diagnostics, failure="", notes=())


def _report_certain_errors(done: Done, context: DispatchContext) -> Done:
    """Add a finding for each certain error. Unlike a failure, a finding can be overridden."""
    severity = dict(context.compare.checks).get(Check.RENDER_ERROR, Severity.FAILS)
    if severity is None:
        return done

    errors = describe_diagnostics(
        diagnostic for diagnostic in done.diagnostics if diagnostic.is_certain
    )
    findings = [Finding(severity, Check.RENDER_ERROR.value, "", "", error) for error in errors]

    first, *others = done.results
    first = replace(first, findings=sort_findings((*first.findings, *findings)))
    return replace(done, results=(first, *others))


def describe_sources(deployers: Sequence[SourceUse]) -> str:
    """Say that deployers were followed into the planned revision, and what would confirm that."""
    if names := sorted({f"`{use.missing_source}`" for use in deployers if use.missing_source}):
        return f"it is planned as if the GitRepository {join_names(names)} were this repository"
    if not any(use.files or not use.deployer for use in deployers):
        revisions = join_names(sorted({f"`{use.revision}`" for use in deployers}))
        return (
            f"it is planned with the files of this revision, but deploys those of {revisions}. "
            "If you merge into that branch, set `discovery.branch`"
        )
    return f"it {describe_revisions(deployers)}"


def confirm_sources(deployers: Sequence[SourceUse]) -> str:
    """Return the suggestion that makes the assumption of `describe_sources` true, or ""."""
    if names := sorted({use.missing_source for use in deployers} - {""}):
        return make_suggestion(repoAliases=[f"GitRepository/{name}" for name in names])
    branch, *others = {use.revision.removeprefix("refs/heads/") for use in deployers}
    return "" if others or is_pinned(branch) else make_suggestion(branch=branch)


def describe_revisions(deployers: Sequence[SourceUse]) -> str:
    """Say when deployers that track other revisions get the change, and what to do about it."""
    revisions = sorted({use.revision.removeprefix("refs/heads/") for use in deployers})
    names = join_names([f"`{revision.removeprefix('refs/tags/')}`" for revision in revisions])
    if all(map(is_pinned, revisions)):
        return f"is pinned to {names}, and is deployed when this reaches a revision that it tracks"
    return (
        f"is deployed when this reaches {names}. If you merge into that branch, set "
        "`discovery.branch`"
    )
