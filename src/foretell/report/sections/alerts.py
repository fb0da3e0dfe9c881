"""Collect the alerts below the headline: the lines that a reviewer must not miss.

    Will fail on staging: Service `web` can't change its `clusterIP`     findings.py
    Denied on prod by `two-replicas`: production needs 2                 this module
    Deletes on prod: ConfigMap `web`                                     deletions.py
    Unknown on dev: the registry doesn't answer. Check the URL ...       this module

This module writes the lines about policy rules, and about planning itself: the agents' errors and
notes, and the diagnostics. Targets with the same message share a line.
"""

from collections import defaultdict
from collections.abc import Callable, Container, Iterable, Iterator, Sequence

from foretell.model.changed_file import ChangedFile
from foretell.model.diagnostic import Diagnostic, describe_diagnostics, describe_new_errors
from foretell.model.finding import Severity
from foretell.model.invocation import Status
from foretell.model.result import join_notes
from foretell.model.rollup import TargetRollup, list_open_diagnostics
from foretell.model.state import InvocationState
from foretell.model.summary_text import format_denial_note
from foretell.model.verdict import Denial, VerdictStatus
from foretell.reasons import Reason
from foretell.report.changes.destinations import Destinations
from foretell.report.changes.quoting import format_code
from foretell.report.changes.sentences import join_objects
from foretell.report.changes.target_status import has_render_finding
from foretell.report.sections.deletions import list_deletion_lines
from foretell.report.sections.diagnostics import explain_diagnostic
from foretell.report.sections.findings import DiffLink, FindingLine, list_finding_lines, sort_lines

# An alert's severity sets its color and position. It doesn't block the pull request.
_RED = Severity.FAILS
_YELLOW = Severity.BREAKS


def list_alerts(
    targets: Sequence[TargetRollup],
    destinations: Destinations,
    files: Sequence[ChangedFile] = (),
    removed_applications: Container[str] = (),
) -> list[FindingLine]:
    """Return red alerts, yellow ones, and then notes. Within each, the order below is kept.

    Args:
        files: The changed files, to link each finding to the line that caused it.
        removed_applications: Their deleted objects are listed only if data is lost.
    """
    lines = list_finding_lines(targets, destinations, files)
    lines += _merge_targets(_list_denials, targets, destinations, has_link=True)
    lines += _merge_targets(_list_rule_errors, targets, destinations)
    lines += _merge_targets(_list_rule_warnings, targets, destinations, has_link=True)
    lines += _merge_targets(_list_errors, targets, destinations)
    lines += list_deletion_lines(targets, destinations, removed_applications)
    lines += _list_diagnostic_lines(targets, destinations)
    lines += _merge_targets(_list_notes, targets, destinations)

    # Limitations that the base branch has too are listed under "About this plan" instead.
    return sort_lines(line for line in lines if not line.is_preexisting)


def _merge_targets(
    list_lines: Callable[[TargetRollup], Iterable[FindingLine]],
    targets: Sequence[TargetRollup],
    destinations: Destinations,
    *,
    has_link: bool = False,
) -> Iterator[FindingLine]:
    """Yield each distinct line once, with a phrase for its targets such as " in web on prod"."""
    targets_by_line = defaultdict[FindingLine, list[TargetRollup]](list)
    for rollup in targets:
        for line in list_lines(rollup):
            targets_by_line[line].append(rollup)

    for line, affected in targets_by_line.items():
        located = line.at(destinations.locate_applications(affected), destinations.locate(affected))
        yield located._replace(link=DiffLink(affected[0].target.id)) if has_link else located


def _list_denials(rollup: TargetRollup) -> Iterator[FindingLine]:
    for verdict in rollup.verdicts:
        # The built-in checks produce verdicts too, but `findings.py` reports those.
        if verdict.status is not VerdictStatus.DENIED or verdict.is_finding:
            continue

        note = format_denial_note(verdict)
        suffix = f" ({note})" if note else ""
        for denial in verdict.denials or (Denial("no reason given"),):
            text = f" by {format_code(verdict.rule)}: {denial.message}{suffix}"
            yield FindingLine(_RED if verdict.blocks else _YELLOW, "Denied", text)


def _list_rule_errors(rollup: TargetRollup) -> Iterator[FindingLine]:
    for verdict in rollup.verdicts:
        if verdict.status is VerdictStatus.ERRORED:
            text = f": the rule {format_code(verdict.rule)} can't be evaluated: {verdict.message}"
            yield FindingLine(_RED, "Error", text)


def _list_rule_warnings(rollup: TargetRollup) -> Iterator[FindingLine]:
    for verdict in rollup.verdicts:
        for warning in verdict.warnings:
            yield FindingLine(_YELLOW, "Warning", f" by {format_code(verdict.rule)}: {warning}")


def _list_errors(rollup: TargetRollup) -> Iterator[FindingLine]:
    for agent in rollup.agents:
        message = agent.invocation.message
        if message and agent.status is Status.ERRORED:
            # Prefer the render errors to the message, which also repeats all other diagnostics.
            errors = describe_new_errors(agent.invocation.evidence.diagnostics)
            yield FindingLine(_RED, "Error", f": {errors or message}")
        elif message and agent.status is Status.UNSUPPORTED:
            yield FindingLine(Severity.NOTE, "Not supported", f": {message}")


def _list_diagnostic_lines(
    targets: Sequence[TargetRollup], destinations: Destinations
) -> Iterator[FindingLine]:
    """Yield a line for each distinct reason and detail, with all the objects that it applies to."""
    targets_by_diagnostic = defaultdict[Diagnostic, list[TargetRollup]](list)
    objects_by_diagnostic = defaultdict[Diagnostic, list[str]](list)
    for rollup in targets:
        for diagnostic in _select_diagnostics(rollup):
            without_subject = diagnostic.with_subject(None)
            targets_by_diagnostic[without_subject].append(rollup)
            if diagnostic.about and diagnostic.about.kind:
                objects_by_diagnostic[without_subject].append(diagnostic.about.short.styled)

    for diagnostic, affected in targets_by_diagnostic.items():
        objects = list(dict.fromkeys(objects_by_diagnostic[diagnostic]))
        if objects:
            where = f" for {join_objects(objects)}{destinations.locate(affected)}"
        else:
            where = destinations.locate_applications(affected)
        yield _make_diagnostic_line(diagnostic).at(where, destinations.locate(affected))


def _select_diagnostics(rollup: TargetRollup) -> Iterator[Diagnostic]:
    """Yield the diagnostics that the change causes, unless another alert already reports them."""
    diagnostics = list_open_diagnostics(rollup)
    reasons = {diagnostic.reason for diagnostic in diagnostics}
    # A render error makes everything below it unknown. That is noise until the error is fixed.
    if not (rollup.status is Status.ERRORED and Reason.NEW_ERROR in reasons):
        has_finding = has_render_finding(rollup)
        for diagnostic in diagnostics:
            if not (has_finding and diagnostic.is_certain):
                yield diagnostic

    for diagnostic in rollup.diagnostics:
        if diagnostic.is_assumption and not diagnostic.is_preexisting:
            yield diagnostic


def _make_diagnostic_line(diagnostic: Diagnostic) -> FindingLine:
    text = f": {explain_diagnostic(diagnostic)}"
    if diagnostic.reason is Reason.NEW_ERROR:
        return FindingLine(_RED, "Error", text)
    if diagnostic.reason is Reason.REPAIRED:
        return FindingLine(Severity.NOTE, "Repaired", text)
    return FindingLine(_YELLOW, "Assumed" if diagnostic.is_assumption else "Unknown", text)


def _list_notes(rollup: TargetRollup) -> Iterator[FindingLine]:
    """Yield the agents' notes.

    If a result is unknown and has no diagnostic, its notes are the only explanation, so they are
    shown as warnings.
    """
    for agent in rollup.agents:
        if agent.status is not Status.COMPLETED:
            continue
        is_unexplained = agent.has_changes is None and not list_open_diagnostics(rollup)
        severity, label = (_YELLOW, "Unknown") if is_unexplained else (Severity.NOTE, "Note")
        for note in _list_agent_notes(agent.invocation):
            yield FindingLine(severity, label, f": {note}")


def _list_agent_notes(invocation: InvocationState) -> list[str]:
    evidence = invocation.evidence
    informational = [
        diagnostic
        for diagnostic in evidence.diagnostics
        if diagnostic.is_note
        and not diagnostic.is_preexisting
        and diagnostic.reason is not Reason.MISSING_VALUES  # a rule's denial has it, if any applies
    ]
    notes = [text.styled for text in describe_diagnostics(informational)]
    if not invocation.results:  # no agent has run, and the message has the reason
        notes.append(invocation.message)
    return [join_notes([note]) for note in dict.fromkeys(notes) if note]
