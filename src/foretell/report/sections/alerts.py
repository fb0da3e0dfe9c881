"""Collect the alerts below the headline: the lines that a reviewer must not miss.

    Will fail on staging: Service `web` can't change its `clusterIP`     findings.py
    Denied on prod by `two-replicas`: production needs 2                 this module
    Deletes on prod: ConfigMap `web`                                     deletions.py
    Unknown on dev: the registry doesn't answer                          diagnostics.py

This module writes the lines about policy rules, and the agents' errors and notes. Targets with the
same message share a line.
"""

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence

from foretell.model.diagnostic import describe_diagnostics, describe_new_errors
from foretell.model.finding import Severity
from foretell.model.invocation import Status
from foretell.model.results.result import join_notes
from foretell.model.status.changed_file import ChangedFile, Coverage
from foretell.model.status.rollup import TargetRollup, list_open_diagnostics
from foretell.model.status.state import InvocationState
from foretell.model.status.summary_text import describe_changes, format_denial_note
from foretell.model.verdict import Denial, Verdict, VerdictStatus
from foretell.reasons import Reason
from foretell.report.changes.destinations import Destinations
from foretell.report.changes.name_patterns import merge_patterns
from foretell.report.changes.quoting import format_code, quote_name
from foretell.report.changes.target_status import describe_inputs, is_stack
from foretell.report.sections.deletions import list_deletion_lines
from foretell.report.sections.diagnostics import list_diagnostic_lines
from foretell.report.sections.findings import DiffLink, FindingLine, list_finding_lines, sort_lines
from foretell.report.sections.headline.counts import INTERRUPTIONS
from foretell.report.sections.headline_model import Clause, DisplayStatus

# An alert's severity sets its color and position. It doesn't block the pull request.
_RED = Severity.FAILS
_YELLOW = Severity.BREAKS
_ANY_SUBJECT = "the change"


def list_alerts(
    targets: Sequence[TargetRollup], destinations: Destinations, files: Sequence[ChangedFile] = ()
) -> list[FindingLine]:
    """Return red alerts, yellow ones, and then notes. Within each, the order below is kept.

    Args:
        files: The changed files, to link each finding to the line that caused it, and to omit
            what "Not covered" already says.
    """
    lines = list_finding_lines(targets, destinations, files)
    lines += _merge_targets(_list_denials, targets, destinations, has_link=True)
    lines += _merge_targets(_list_rule_warnings, targets, destinations, has_link=True)
    lines += _list_error_lines(targets, destinations)
    lines += list_deletion_lines(targets, destinations)
    uncovered = {file.path for file in files if file.coverage is Coverage.NOT_COVERED}
    lines += list_diagnostic_lines(targets, destinations, uncovered)
    lines += _merge_targets(_list_notes, targets, destinations)
    return sort_lines(lines)


def list_unfinished_lines(
    targets: Sequence[TargetRollup], destinations: Destinations
) -> Iterator[FindingLine]:
    """Yield a note for the targets without a result yet. A table of targets shows them itself."""

    def list_lines(rollup: TargetRollup) -> Iterator[FindingLine]:
        if not rollup.settled:
            yield FindingLine(Severity.NOTE, "Note", f": {describe_changes(rollup)}")

    return _merge_targets(list_lines, targets, destinations)


def _merge_targets(
    list_lines: Callable[[TargetRollup], Iterable[FindingLine]],
    targets: Sequence[TargetRollup],
    destinations: Destinations,
    *,
    has_link: bool = False,
) -> Iterator[FindingLine]:
    """Yield each distinct line once, with a phrase for its targets such as " in web on prod".

    The last `{}` in the text of a claim stands for the application or the object.
    """
    targets_by_line = defaultdict[FindingLine, list[TargetRollup]](list)
    for rollup in targets:
        for line in list_lines(rollup):
            targets_by_line[line].append(rollup)

    for template, affected in targets_by_line.items():
        line = template.at(affected, destinations.locate_applications(affected))
        if line.claim:
            subject = _name_only_object(affected, destinations) if line.label == "Denied" else None
            claim = line.claim._replace(names_object=bool(subject))
            subject = subject or _name_application(affected, destinations)
            text = subject.join(claim.text.rsplit("{}", 1))
            line = line._replace(claim=claim._replace(text=_capitalize(text)))
        yield line._replace(link=DiffLink(affected[0].target.id)) if has_link else line


def _name_only_object(targets: Sequence[TargetRollup], destinations: Destinations) -> str | None:
    """Name the object that is the whole change of each target, if there is one."""
    names, *others = {tuple(map(destinations.name_object, rollup.resources)) for rollup in targets}
    return names[0] if len(names) == 1 and not others else None


def _name_application(targets: Sequence[TargetRollup], destinations: Destinations) -> str:
    name, *others = set(map(destinations.name_application, targets))
    return name if name and not others else _ANY_SUBJECT


def _capitalize(text: str) -> str:
    return text[0].upper() + text[1:] if text.startswith(_ANY_SUBJECT) else text


def _list_denials(rollup: TargetRollup) -> Iterator[FindingLine]:
    # The built-in checks produce verdicts too, but `findings.py` reports those.
    for verdict in (verdict for verdict in rollup.verdicts if not verdict.is_finding):
        rule, name = format_code(verdict.rule), quote_name(verdict.rule)
        if verdict.status is VerdictStatus.ERRORED:
            text = f": the rule {rule} can't be evaluated: {verdict.message}"
            yield _judge(
                verdict, FindingLine(_RED, "Error", text), f"The rule {name} can't evaluate"
            )
        elif verdict.status is VerdictStatus.DENIED:
            severity = _RED if verdict.blocks else _YELLOW
            is_blocked = verdict.only_lacks_input and verdict.blocks
            note = format_denial_note(verdict)
            for denial in verdict.denials or (Denial("no reason given"),):
                text = f" by {rule}: {denial.message}" + (f" ({note})" if note else "")
                line = FindingLine(severity, "Blocked" if is_blocked else "Denied", text)
                start = "Incomplete input blocks" if is_blocked else f"The rule {name} denies"
                yield _judge(verdict, line, start)


def _judge(verdict: Verdict, line: FindingLine, start: str) -> FindingLine:
    """Give the line of a verdict its claim, if the verdict blocks the change."""
    if not verdict.blocks:
        return line
    claim = Clause(start + " {}", DisplayStatus.BLOCKED)
    return line._replace(claim=claim, fails_check=True)


def _list_rule_warnings(rollup: TargetRollup) -> Iterator[FindingLine]:
    for verdict in rollup.verdicts:
        for warning in verdict.warnings:
            yield FindingLine(_YELLOW, "Warning", f" by {format_code(verdict.rule)}: {warning}")


def _list_error_lines(
    targets: Sequence[TargetRollup], destinations: Destinations
) -> Iterator[FindingLine]:
    """Yield the agents' errors. Those that differ only by their target's name share a line."""
    merged = merge_patterns(
        (line.text, destinations.make_error_pattern(line.text, rollup))
        for rollup in targets
        for line in _list_errors(rollup)
    )

    def list_lines(rollup: TargetRollup) -> Iterator[FindingLine]:
        return (line._replace(text=merged[line.text]) for line in _list_errors(rollup))

    return _merge_targets(list_lines, targets, destinations)


def _list_errors(rollup: TargetRollup) -> Iterator[FindingLine]:
    verb = "planned" if is_stack(rollup) else "rendered"
    for agent in rollup.agents:
        message = agent.invocation.message
        if agent.status is Status.ERRORED:
            # `diagnostics.py` reports render errors, and the message would only repeat them.
            if not describe_new_errors(agent.invocation.evidence.diagnostics):
                ending = INTERRUPTIONS.get(agent.invocation.reason)
                headline = f"The plan of {{}} {ending}" if ending else f"{{}} can't be {verb}"
                claim = Clause(headline, DisplayStatus.ERRORED)
                text = f": {message or 'no reason given'}"
                yield FindingLine(_RED, "Error", text, claim=claim, fails_check=True)
        elif message and agent.status is Status.UNSUPPORTED:
            yield FindingLine(Severity.NOTE, "Note", f": not supported: {message}")


def _list_notes(rollup: TargetRollup) -> Iterator[FindingLine]:
    """Yield the agents' notes.

    If a result is unknown and has no diagnostic, its notes are the only explanation, so they are
    shown as warnings.
    """
    for agent in rollup.agents:
        if agent.status is not Status.COMPLETED:
            continue
        notes = _list_agent_notes(agent.invocation)
        if agent.has_changes is None and not list_open_diagnostics(rollup):
            claim = Clause("Can't tell what changes in {}", DisplayStatus.UNKNOWN)
            for note in notes or [describe_inputs(rollup) or "no reason given"]:
                yield FindingLine(_YELLOW, "Unknown", f": {note}", claim=claim)
        else:
            yield from (FindingLine(Severity.NOTE, "Note", f": {note}") for note in notes)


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
