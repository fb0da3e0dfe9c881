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
from typing import NamedTuple

from foretell.model.changed_file import ChangedFile
from foretell.model.diagnostic import Diagnostic, describe_diagnostics, describe_new_errors
from foretell.model.finding import Severity
from foretell.model.invocation import Status
from foretell.model.result import join_notes
from foretell.model.rollup import TargetRollup, list_open_diagnostics
from foretell.model.state import InvocationState
from foretell.model.summary_text import format_denial_note
from foretell.model.verdict import Denial, Verdict, VerdictStatus
from foretell.reasons import Reason
from foretell.report.changes.destinations import Destinations
from foretell.report.changes.quoting import format_code
from foretell.report.changes.sentences import join_objects
from foretell.report.changes.target_status import has_render_finding
from foretell.report.sections.deletions import list_deletion_lines
from foretell.report.sections.diagnostics import explain_diagnostic
from foretell.report.sections.findings import DiffLink, FindingLine, list_finding_lines, sort_lines

# An alert's severity sets its color and position. It doesn't block the pull request.
_RED = Severity.FAILS  # planning ended in an error
_YELLOW = Severity.BREAKS  # the plan may be incomplete or wrong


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
    lines += _list_verdict_lines(targets, destinations)
    lines += _list_error_lines(targets, destinations)
    lines += list_deletion_lines(targets, destinations, removed_applications)
    lines += _list_diagnostic_lines(targets, destinations)
    lines += _list_note_lines(targets, destinations)

    # Limitations that the base branch has too are listed under "About this plan" instead.
    return sort_lines(line for line in lines if not line.is_preexisting)


class _RuleMessage(NamedTuple):
    rule: str
    text: str
    severity: Severity


def _list_verdict_lines(
    targets: Sequence[TargetRollup], destinations: Destinations
) -> Iterator[FindingLine]:
    """Yield the rules' denials, then their evaluation errors, and then their warnings."""
    for denial, where, link in _group_rule_messages(_list_denials, targets, destinations):
        text = f"{where} by {format_code(denial.rule)}: {denial.text}"
        yield FindingLine(denial.severity, "Denied", text, link=link)

    for error, where, _ in _group_rule_messages(_list_rule_errors, targets, destinations):
        text = f"{where}: the rule {format_code(error.rule)} can't be evaluated: {error.text}"
        yield FindingLine(error.severity, "Error", text)

    for warning, where, link in _group_rule_messages(_list_rule_warnings, targets, destinations):
        text = f"{where} by {format_code(warning.rule)}: {warning.text}"
        yield FindingLine(warning.severity, "Warning", text, link=link)


def _group_rule_messages(
    list_messages: Callable[[Verdict], Iterable[_RuleMessage]],
    targets: Sequence[TargetRollup],
    destinations: Destinations,
) -> Iterator[tuple[_RuleMessage, str, DiffLink]]:
    """Yield each distinct message, with a phrase for its targets such as " in web on prod"."""
    targets_by_message = defaultdict[_RuleMessage, list[TargetRollup]](list)
    for rollup in targets:
        for verdict in rollup.verdicts:
            for message in list_messages(verdict):
                targets_by_message[message].append(rollup)

    for message, affected in targets_by_message.items():
        yield message, destinations.locate_applications(affected), DiffLink(affected[0].target.id)


def _list_denials(verdict: Verdict) -> Iterator[_RuleMessage]:
    # The built-in checks produce verdicts too, but `findings.py` reports those.
    if verdict.status is not VerdictStatus.DENIED or verdict.is_finding:
        return

    note = format_denial_note(verdict)
    suffix = f" ({note})" if note else ""
    severity = Severity.FAILS if verdict.blocks else Severity.BREAKS
    for denial in verdict.denials or (Denial("no reason given"),):
        yield _RuleMessage(verdict.rule, denial.message + suffix, severity)


def _list_rule_errors(verdict: Verdict) -> Iterator[_RuleMessage]:
    if verdict.status is VerdictStatus.ERRORED:
        yield _RuleMessage(verdict.rule, verdict.message, Severity.FAILS)


def _list_rule_warnings(verdict: Verdict) -> Iterator[_RuleMessage]:
    for warning in verdict.warnings:
        yield _RuleMessage(verdict.rule, warning, Severity.BREAKS)


def _list_error_lines(
    targets: Sequence[TargetRollup], destinations: Destinations
) -> Iterator[FindingLine]:
    targets_by_message = defaultdict[tuple[Status, str], list[TargetRollup]](list)
    for rollup in targets:
        for agent in rollup.agents:
            if agent.status in (Status.ERRORED, Status.UNSUPPORTED) and agent.invocation.message:
                targets_by_message[agent.status, _describe_error(agent.invocation)].append(rollup)

    for (status, message), affected in targets_by_message.items():
        text = f"{destinations.locate_applications(affected)}: {message}"
        if status is Status.ERRORED:
            yield FindingLine(_RED, "Error", text)
        else:
            yield FindingLine(Severity.NOTE, "Not supported", text)


def _describe_error(invocation: InvocationState) -> str:
    """Prefer the render errors to the message, which also repeats all other diagnostics."""
    return describe_new_errors(invocation.evidence.diagnostics) or invocation.message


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
        yield _make_diagnostic_line(diagnostic, where)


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


def _make_diagnostic_line(diagnostic: Diagnostic, where: str) -> FindingLine:
    text = f"{where}: {explain_diagnostic(diagnostic)}"
    if diagnostic.reason is Reason.NEW_ERROR:
        return FindingLine(_RED, "Error", text)
    if diagnostic.reason is Reason.REPAIRED:
        return FindingLine(Severity.NOTE, "Repaired", text)
    return FindingLine(_YELLOW, "Assumed" if diagnostic.is_assumption else "Unknown", text)


def _list_note_lines(
    targets: Sequence[TargetRollup], destinations: Destinations
) -> Iterator[FindingLine]:
    """Yield the agents' notes.

    If a result is unknown and has no diagnostic, its notes are the only explanation, so they are
    shown as warnings.
    """
    targets_by_note = defaultdict[tuple[bool, str], list[TargetRollup]](list)
    for rollup in targets:
        for agent in rollup.agents:
            if agent.status is Status.COMPLETED:
                is_unexplained = agent.has_changes is None and not list_open_diagnostics(rollup)
                for note in _list_agent_notes(agent.invocation):
                    targets_by_note[is_unexplained, note].append(rollup)

    for (is_unexplained, note), affected in targets_by_note.items():
        text = f"{destinations.locate_applications(affected)}: {note}"
        if is_unexplained:
            yield FindingLine(_YELLOW, "Unknown", text)
        else:
            yield FindingLine(Severity.NOTE, "Note", text)


def _list_agent_notes(invocation: InvocationState) -> list[str]:
    evidence = invocation.evidence
    informational = [
        diagnostic
        for diagnostic in evidence.diagnostics
        if diagnostic.is_note and not diagnostic.is_preexisting
    ]
    notes = [text.styled for text in describe_diagnostics(informational)]
    if not invocation.results:  # no agent has run, and the message has the reason
        notes.append(invocation.message)
    return [join_notes([note]) for note in dict.fromkeys(notes) if note]
