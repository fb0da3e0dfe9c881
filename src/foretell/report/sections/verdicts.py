"""Write the alerts for policy rules: denials, evaluation errors and warnings.

A *verdict* is the result of one rule for one target, such as a cluster. Targets with the same
message share a line:

    Denied on prod-eu and prod-us by `two-replicas`: production needs 2 replicas
"""

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import NamedTuple

from foretell.model.finding import Severity
from foretell.model.rollup import TargetRollup
from foretell.model.summary_text import format_denial_note
from foretell.model.verdict import Denial, Verdict, VerdictStatus
from foretell.report.changes.destinations import Destinations
from foretell.report.changes.quoting import format_code
from foretell.report.sections.findings import FindingLine


class _RuleMessage(NamedTuple):
    rule: str
    text: str
    severity: Severity


def list_verdict_lines(
    targets: Sequence[TargetRollup], destinations: Destinations
) -> Iterator[FindingLine]:
    """Yield the denials, then the evaluation errors, and then the warnings."""
    for denial, where in _group_messages(_list_denials, targets, destinations):
        text = f"{where} by {format_code(denial.rule)}: {denial.text}"
        yield FindingLine(denial.severity, "Denied", text)

    for error, where in _group_messages(_list_errors, targets, destinations):
        text = f"{where}: the rule {format_code(error.rule)} can't be evaluated: {error.text}"
        yield FindingLine(error.severity, "Error", text)

    for warning, where in _group_messages(_list_warnings, targets, destinations):
        text = f"{where} by {format_code(warning.rule)}: {warning.text}"
        yield FindingLine(warning.severity, "Warning", text)


def _group_messages(
    list_messages: Callable[[Verdict], Iterable[_RuleMessage]],
    targets: Sequence[TargetRollup],
    destinations: Destinations,
) -> Iterator[tuple[_RuleMessage, str]]:
    """Yield each distinct message, with a phrase for its targets such as " in web on prod"."""
    targets_by_message = defaultdict[_RuleMessage, list[TargetRollup]](list)
    for rollup in targets:
        for verdict in rollup.verdicts:
            for message in list_messages(verdict):
                targets_by_message[message].append(rollup)

    for message, affected in targets_by_message.items():
        yield message, destinations.locate_applications(affected)


def _list_denials(verdict: Verdict) -> Iterator[_RuleMessage]:
    # The built-in checks produce verdicts too, but `findings.py` reports those.
    if verdict.status is not VerdictStatus.DENIED or verdict.is_finding:
        return

    note = format_denial_note(verdict)
    suffix = f" ({note})" if note else ""
    severity = Severity.FAILS if verdict.blocks else Severity.BREAKS
    for denial in verdict.denials or (Denial("no reason given"),):
        yield _RuleMessage(verdict.rule, denial.message + suffix, severity)


def _list_errors(verdict: Verdict) -> Iterator[_RuleMessage]:
    if verdict.status is VerdictStatus.ERRORED:
        yield _RuleMessage(verdict.rule, verdict.message, Severity.FAILS)


def _list_warnings(verdict: Verdict) -> Iterator[_RuleMessage]:
    for warning in verdict.warnings:
        yield _RuleMessage(verdict.rule, warning, Severity.BREAKS)
