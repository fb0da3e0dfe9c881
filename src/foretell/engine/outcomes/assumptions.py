"""Mark the outcome of a render that rests on an assumption.

Suppose that a pull request edits `apps/web`, and Foretell finds no deployer for it.
`planning/fallback/` then renders it standalone. That shows the change, but proves nothing, because
the real deployer may add values or variables:

- The outcome gets a diagnostic that states the assumption, so its findings don't block.
- Mandatory policy rules treat it as incomplete input.
- A render error makes it unknown instead of failed. Only a *certain* error blocks, which no
  deployer could avoid, such as a syntax error. `_must_keep_failure` has the exception.

The kind of assumption decides how far this applies:

    DEFAULT_VALUES   a chart gets a note. Unless CI installs its defaults, a failure that other
                     values could avoid becomes unknown
    LIVE_DEFINITION  Argo CD's render is real, so errors stay, but an empty diff becomes unknown
    ORDER            likewise, and a diff is only one of the possible results
    NO_DEPLOYER      to the directory's own objects: the applications in it have real deployers
    all others       to the outcome and each of its applications
"""

import re
from collections.abc import Iterable

from foretell.engine.outcomes.source_notes import diagnose_sources
from foretell.engine.planned import FinalStatus
from foretell.frozen import replace
from foretell.model.diagnostic import (
    Assumption,
    AssumptionKind,
    Diagnostic,
    describe_diagnostics,
    describe_new_errors,
    is_unknown,
)
from foretell.model.finding import Check, Finding, Severity, sort_findings
from foretell.model.inputs.dispatch import DispatchContext
from foretell.model.invocation import Status
from foretell.model.results.result import Done, Kind, KindResult, get_facts
from foretell.model.status.state import CRASH_REASONS
from foretell.prose import Text, compose
from foretell.reasons import Reason

_NOT_RENDERED = KindResult(Kind("manifest"), current="", proposed="", has_changes=None)
_IMMUTABLE = re.compile(r"immutable|may not change|cannot change|updates to .{0,400} are forbidden")
"""Matches the API server's words for a field that the built-in check doesn't know."""
_UNREFERENCED = (AssumptionKind.NO_DEPLOYER, AssumptionKind.UNREFERENCED_RELEASE)


def apply_assumption(context: DispatchContext, response: Done | FinalStatus) -> Done | FinalStatus:
    """Return an agent's response with the target's assumption as a diagnostic or a note."""
    assumption = context.assumption
    if assumption is None:
        return response
    if assumption.kind is AssumptionKind.DEFAULT_VALUES:
        if assumption.may_have_values and isinstance(response, Done):
            response = _exempt_defaults(response, context)
        return _add_defaults_note(response, assumption)
    if assumption.kind is AssumptionKind.LIVE_DEFINITION:
        return _qualify_definition(response, Diagnostic.note(assumption.detail))
    if assumption.kind is AssumptionKind.ORDER:
        text = compose(t"{assumption.detail}").advise(t"Merge the policy first")
        return _qualify_definition(response, Diagnostic.of(Reason.TIMING, text))
    if _must_keep_failure(response, assumption, context):
        return response

    done = (
        response if isinstance(response, Done) else Done((_NOT_RENDERED,), failure=response.message)
    )
    if assumption.kind is AssumptionKind.NO_DEPLOYER:
        has_own_outcome = done.failure or any(result.resources for result in done.results)
        return _mark_as_assumed(done, assumption, context) if has_own_outcome else response

    applications = {
        name: _mark_as_assumed(application, assumption, context)
        for name, application in done.applications.items()
    }
    return replace(_mark_as_assumed(done, assumption, context), applications=applications)


def _must_keep_failure(
    response: Done | FinalStatus, assumption: Assumption, context: DispatchContext
) -> bool:
    """Return whether the response is a failure that the assumption doesn't exempt."""
    # A directory without a deployer may still be deployed, so mandatory rules keep its error.
    is_strict = assumption.kind in _UNREFERENCED and context.has_mandatory_rules
    if isinstance(response, Done):
        return is_strict and bool(response.failure)

    # An assumption can cause a render error, but not a crash or an unsupported target.
    is_render_error = response.status is Status.ERRORED and response.reason not in CRASH_REASONS
    return is_strict or not is_render_error


def _exempt_defaults(done: Done, context: DispatchContext) -> Done:
    """Turn the errors and failures that other values may avoid into an unknown result."""
    diagnostics = []
    for diagnostic in done.diagnostics:
        is_exempt = diagnostic.reason is Reason.NEW_ERROR and not diagnostic.is_certain
        diagnostics.append(_blame_defaults(diagnostic.text) if is_exempt else diagnostic)

    configured = dict(context.compare.checks)
    results = []
    for result in done.results:
        kept = []
        for finding in result.findings:
            is_failure = finding.severity is Severity.FAILS and finding.check not in configured
            if is_failure and not _changes_immutable_field(finding):
                diagnostics.append(_blame_defaults(finding.text))
            else:
                kept.append(finding)
        results.append(replace(result, findings=tuple(kept)))

    if all(diagnostic.reason is not Reason.ONLY_DEFAULTS for diagnostic in diagnostics):
        return done

    # A placeholder for the missing value would keep each finding from blocking.
    findings = (finding for result in results for finding in result.findings)
    if any(one.severity is Severity.FAILS and _changes_immutable_field(one) for one in findings):
        diagnostics = list(map(_reduce_placeholder_to_note, diagnostics))

    is_render_error = done.failure == describe_new_errors(done.diagnostics)
    return replace(
        done,
        results=_make_unchanged_unknown(results),
        diagnostics=tuple(diagnostics),
        failure=describe_new_errors(diagnostics) if is_render_error else done.failure,
    )


def _blame_defaults(text: Text) -> Diagnostic:
    return Diagnostic.of(Reason.ONLY_DEFAULTS, compose(t"with only its default values: {text}"))


def _reduce_placeholder_to_note(diagnostic: Diagnostic) -> Diagnostic:
    is_new = diagnostic.reason is Reason.PLACEHOLDER and not diagnostic.is_preexisting
    return Diagnostic.note(diagnostic.text) if is_new else diagnostic


def _changes_immutable_field(finding: Finding) -> bool:
    return finding.check == Check.IMMUTABLE_FIELD or bool(_IMMUTABLE.search(finding.message))


def _add_defaults_note(response: Done | FinalStatus, assumption: Assumption) -> Done | FinalStatus:
    if not (isinstance(response, Done) and response.is_affected):
        return response
    diagnostic = Diagnostic(Reason.DEFAULT_VALUES, assumption.detail, is_preexisting=True)
    return replace(response, diagnostics=(*response.diagnostics, diagnostic))


def _qualify_definition(response: Done | FinalStatus, diagnostic: Diagnostic) -> Done | FinalStatus:
    if not isinstance(response, Done):
        return response
    diagnostics = (diagnostic, *response.diagnostics)
    return replace(
        response, results=_make_unchanged_unknown(response.results), diagnostics=diagnostics
    )


def _make_unchanged_unknown(results: Iterable[KindResult]) -> tuple[KindResult, ...]:
    """Change each `has_changes=False` to None, which means unknown."""
    return tuple(replace(result, has_changes=result.has_changes or None) for result in results)


def _mark_as_assumed(done: Done, assumption: Assumption, context: DispatchContext) -> Done:
    if not done.is_affected:
        return done
    if done.failure:
        done = _exempt_failure(done)
        if not assumption.is_probably_undeployed:
            done = _report_certain_errors(done, context)

    diagnostic = _make_diagnostic(done, assumption, context)
    is_configured = Check.IMMUTABLE_FIELD in dict(context.compare.checks)
    if diagnostic.reason is Reason.RENDERED_STANDALONE and not is_configured:
        results = tuple(
            replace(result, findings=sort_findings(map(_qualify_job_failure, result.findings)))
            for result in done.results
        )
        done = replace(done, results=results)
    return replace(done, diagnostics=(*done.diagnostics, diagnostic))


def _qualify_job_failure(finding: Finding) -> Finding:
    """Make a Job's failed update conditional: without a deployer, nothing keeps the old Job."""
    is_job_update = finding.kind == "Job" and finding.check == Check.IMMUTABLE_FIELD
    if not is_job_update or finding.severity is not Severity.FAILS:
        return finding
    caveat = compose(t". The update fails if the Job still exists")
    return replace(finding.append(caveat), severity=Severity.NOTE)


def _make_diagnostic(done: Done, assumption: Assumption, context: DispatchContext) -> Diagnostic:
    detail = assumption.detail
    if assumption.kind is AssumptionKind.THIS_REVISION:
        # The assumption's text covers the whole plan. Narrow it to this outcome's deployers.
        deployers = [use for use in get_facts(done).uses if use.has_other_source and use.deployer]
        if deployers:
            return diagnose_sources(deployers)
        return Diagnostic(Reason.ASSUMED_SOURCE, detail, condition="if deployed")

    text = Text.of(detail)
    if assumption.manner and all(result.has_changes is None for result in done.results):
        text = compose(t"Foretell tried to render {assumption.path} {assumption.manner}")
    elif assumption.manner:
        text = compose(t"{assumption.path} was rendered {assumption.manner}")

    is_preexisting = bool(context.current and context.proposed)
    return Diagnostic.of(Reason.RENDERED_STANDALONE, text, is_preexisting=is_preexisting)


def _exempt_failure(done: Done) -> Done:
    """Turn a failure into an unknown result: the real deployer may provide a missing value."""
    diagnostics = tuple(
        diagnostic for diagnostic in done.diagnostics if not diagnostic.is_plain_note
    )
    if not is_unknown(diagnostics):
        diagnostics += (
            Diagnostic(Reason.OLD_ERROR, f"rendering with guessed settings fails: {done.failure}"),
        )

    results = _make_unchanged_unknown(done.results)  # a failed render can't prove "No changes"
    return replace(done, results=results, diagnostics=diagnostics, failure="")


def _report_certain_errors(done: Done, context: DispatchContext) -> Done:
    """Add a finding for each certain error. Unlike a failure, a finding can be overridden."""
    severity = dict(context.compare.checks).get(Check.RENDER_ERROR, Severity.FAILS)
    if severity is None:  # the check is turned off
        return done

    errors = describe_diagnostics(
        diagnostic for diagnostic in done.diagnostics if diagnostic.is_certain
    )
    findings = [Finding.of(severity, Check.RENDER_ERROR, None, text) for text in errors]

    first, *others = done.results  # `run_attempt` rejects an outcome without results
    first = replace(first, findings=sort_findings((*first.findings, *findings)))
    return replace(done, results=(first, *others))
