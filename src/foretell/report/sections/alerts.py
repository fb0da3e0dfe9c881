"""List what a reviewer must not miss: findings, denials, errors, deletions, diagnostics and notes.

Red is for what needs action: failures, denials and lost data. Yellow is for what breaks, other
deletions, new privileges, and the diagnostics that the change causes.
"""

from collections import Counter, defaultdict
from collections.abc import Container, Iterable, Iterator, Sequence

from foretell.model.commit import ChangedFile
from foretell.model.diagnostic import INFORMATIONAL, Diagnostic, describe_diagnostics
from foretell.model.finding import Check, Severity, is_preexisting_limit
from foretell.model.impact import get_impact, is_destructive, rank_by_risk, scales_to_zero
from foretell.model.result import Action, Effect, Impact, ResourceChange, Status, join_notes
from foretell.model.rollup import InvocationState, TargetRollup
from foretell.reasons import Reason
from foretell.report.changes.destinations import Destinations
from foretell.report.changes.quoting import format_code
from foretell.report.changes.sentences import join_objects, name_objects, reword_titles
from foretell.report.changes.target_status import has_render_finding
from foretell.report.sections.diagnostics import explain_diagnostic, list_open_diagnostics
from foretell.report.sections.findings import (
    LOSES_DATA,
    FindingLine,
    list_finding_lines,
    list_unexplained_refusals,
    name_finding_object,
    sort_lines,
)
from foretell.report.sections.verdicts import list_verdict_lines
from foretell.text.wording import join_with_and

NOT_CHECKED = "Not checked"
_OBJECTS_PER_LINE = 5
_MAX_SHORT_NAME_LENGTH = 70
_MAX_KEPT_NAMES = 10
_WHAT_GOES_ALONG = {
    "Namespace": ", with everything in it",
    "CustomResourceDefinition": ", with all objects of its kind",
}
_KEEPS_ITS_DATA = ("StatefulSet", "PersistentVolumeClaim")
"""The claims of a StatefulSet stay. For a claim, a finding says whether its volume goes too."""


def list_alerts(
    targets: Sequence[TargetRollup],
    destinations: Destinations,
    files: Sequence[ChangedFile] = (),
    removed_applications: Container[str] = (),
) -> list[FindingLine]:
    """Return all lines, the most urgent first.

    Of the `removed_applications`, only the deletions that lose data are listed.
    """
    lines = list_finding_lines(targets, destinations, files)
    lines += list_verdict_lines(targets, destinations)
    lines += _list_errors(targets, destinations)
    lines += _list_deletions(targets, destinations, removed_applications)
    lines += _list_diagnostics(targets, destinations)
    lines += _list_notes(targets, destinations)
    return sort_lines(line for line in lines if line.label != NOT_CHECKED)


def list_preexisting_facts(targets: Iterable[TargetRollup]) -> list[str]:
    """Return the sentences of "About this plan": what would be true without this change."""
    diagnostics = list[Diagnostic]()
    unchecked = defaultdict[str, dict[str, None]](dict)
    for rollup in targets:
        diagnostics += (
            diagnostic for diagnostic in rollup.diagnostics if diagnostic.is_preexisting
        )
        for finding in filter(is_preexisting_limit, rollup.findings):
            names = unchecked[finding.reason]  # objects with the same reason share a sentence
            if finding.reason != finding.message:
                names[name_finding_object(finding)] = None
    sentences = list(describe_diagnostics(diagnostics))
    for reason, names in unchecked.items():
        sentences.append(": ".join(filter(None, (NOT_CHECKED, join_objects([*names]), reason))))
    return [_start_sentence(reword_titles(sentence)) for sentence in sentences]


def _start_sentence(text: str) -> str:
    """Capitalize the first word if it's ours, and not a name or a path."""
    word = text.partition(" ")[0]
    return (
        text.replace(word, word.capitalize(), 1)
        if word in ("the", "a", "it", "no", "too")
        else text
    )


def loses_data(rollup: TargetRollup, change: ResourceChange) -> bool:
    """Return whether the target deletes or replaces an object together with its data."""
    if not is_destructive(change):
        return False
    if _has_loss_finding(rollup, change):
        return True
    return get_impact(change) is Impact.DATA_LOSS and change.kind not in _KEEPS_ITS_DATA


def _has_loss_finding(rollup: TargetRollup, change: ResourceChange) -> bool:
    findings = (finding for result in rollup.results for finding in result.findings)
    return any(x.check == Check.LOST_DATA and x.object == change.title for x in findings)


def _list_errors(
    targets: Sequence[TargetRollup], destinations: Destinations
) -> Iterator[FindingLine]:
    kinds = {
        Status.ERRORED: (Severity.FAILS, "Error"),
        Status.UNSUPPORTED: (Severity.NOTE, "Not supported"),
    }
    targets_by_message = defaultdict[tuple[Status, str], list[TargetRollup]](list)
    for rollup in targets:
        for agent in rollup.agents:
            if agent.status in kinds and agent.invocation.message:
                targets_by_message[agent.status, agent.invocation.message].append(rollup)
    for (status, message), found in targets_by_message.items():
        yield FindingLine(*kinds[status], f"{destinations.locate_applications(found)}: {message}")


def _list_deletions(
    targets: Sequence[TargetRollup],
    destinations: Destinations,
    removed_applications: Container[str],
) -> Iterator[FindingLine]:
    """Yield a line for each group of objects that share their fate and their destinations."""
    targets_by_fate = defaultdict[tuple[FindingLine, str, str], list[TargetRollup]](list)
    for rollup in targets:
        # If the list is cut, a thousand ConfigMaps must not displace the one NetworkPolicy.
        counts = Counter(change.kind for change in rollup.resources)
        changes = sorted(rollup.resources, key=lambda x: (rank_by_risk(x), counts[x.kind]))
        refused = list_unexplained_refusals(rollup)
        for change, name in zip(changes, name_objects(changes), strict=True):
            line = _describe_fate(rollup, change, is_refused=change in refused)
            is_expected = (
                line
                and line.label == "Deletes"
                and destinations.name_application(rollup, change) in removed_applications
            )
            if line and not is_expected:
                targets_by_fate[line, name, change.name].append(rollup)  # `name` may be cut
    names_by_line = defaultdict[tuple[FindingLine, str], list[str]](list)
    for (line, name, _), found in targets_by_fate.items():
        names_by_line[line, destinations.locate_object(found)].append(name)
    for (line, destination), names in names_by_line.items():
        if line.severity is Severity.NOTE:
            yield line._replace(
                text=f"{destination}: {join_objects(names, _MAX_KEPT_NAMES)}{line.text}"
            )
            continue
        # A line that is too long would be cut, and its last objects would be lost.
        has_long_name = max(map(len, names)) > _MAX_SHORT_NAME_LENGTH
        size = 1 if line.label == LOSES_DATA or has_long_name else _OBJECTS_PER_LINE
        for start in range(0, len(names), size):
            objects = join_with_and(names[start : start + size])
            yield line._replace(text=f"{destination}: {objects}{line.text}")


def _describe_fate(
    rollup: TargetRollup, change: ResourceChange, *, is_refused: bool
) -> FindingLine | None:
    """Return the line for an object that stops or goes away. Its text follows the name."""
    note = ", ".join(filter(None, (change.reason, *change.notes)))
    if is_refused:
        fields = join_with_and(list(map(format_code, change.immutable_fields)))
        return FindingLine(Severity.BREAKS, "Can't update in place", f", because of {fields}")
    if scales_to_zero(change):
        return FindingLine(Severity.BREAKS, "Scales to 0", "")
    if change.effect is Effect.KEPT:
        return FindingLine(Severity.NOTE, "Stays, but is no longer managed", "", note)
    if not is_destructive(change) or _has_loss_finding(rollup, change):
        return None
    is_replaced = change.action is Action.REPLACE
    if loses_data(rollup, change):
        verb = "replaced" if is_replaced else "deleted"
        text = f" is {verb}{_WHAT_GOES_ALONG.get(change.kind, '')}"
        return FindingLine(Severity.FAILS, LOSES_DATA, text, note)
    # A Job can't be updated, so releases routinely replace it.
    severity = Severity.NOTE if change.kind == "Job" else Severity.BREAKS
    return FindingLine(severity, "Replaces" if is_replaced else "Deletes", "", note)


def _list_diagnostics(
    targets: Sequence[TargetRollup], destinations: Destinations
) -> Iterator[FindingLine]:
    """Yield the diagnostics and the assumptions that this change causes."""
    targets_by_diagnostic = defaultdict[Diagnostic, list[TargetRollup]](list)
    subjects = defaultdict[Diagnostic, dict[str, None]](dict)
    for rollup in targets:
        is_errored = rollup.status is Status.ERRORED  # then its message has the errors
        diagnostics = [
            x
            for x in list_open_diagnostics(rollup)
            if not is_errored or x.reason is not Reason.NEW_ERROR
        ]
        if has_render_finding(rollup):
            diagnostics = [diagnostic for diagnostic in diagnostics if not diagnostic.is_certain]
        diagnostics += (x for x in rollup.diagnostics if x.is_assumption and not x.is_preexisting)
        for diagnostic in diagnostics:
            key = Diagnostic(diagnostic.reason, diagnostic.detail)
            targets_by_diagnostic[key].append(rollup)
            kind, *others = diagnostic.subject.split("/")
            subjects[key].update({reword_titles(f"{kind}/{others[-1]}"): None} if others else {})
    for diagnostic, found in targets_by_diagnostic.items():
        severity, label = Severity.BREAKS, "Assumed" if diagnostic.is_assumption else "Unknown"
        if diagnostic.reason is Reason.NEW_ERROR:
            severity, label = Severity.FAILS, "Error"
        elif diagnostic.reason is Reason.REPAIRED:
            severity, label = Severity.NOTE, "Repaired"
        where = destinations.locate_applications(found)
        if names := list(subjects[diagnostic]):
            where = f" for {join_objects(names)}{destinations.locate(found)}"
        yield FindingLine(severity, label, f"{where}: {explain_diagnostic(diagnostic)}")


def _list_notes(
    targets: Sequence[TargetRollup], destinations: Destinations
) -> Iterator[FindingLine]:
    """Yield the agents' notes. If no diagnostic explains an unknown result, its notes have to."""
    targets_by_note = defaultdict[tuple[bool, str], list[TargetRollup]](list)
    for rollup in targets:
        for agent in rollup.agents:
            if agent.status is Status.COMPLETED:
                is_unexplained = agent.has_changes is None and not list_open_diagnostics(rollup)
                for line in _list_agent_notes(agent.invocation):
                    targets_by_note[is_unexplained, line].append(rollup)
    for (is_unexplained, line), found in targets_by_note.items():
        text = f"{destinations.locate_applications(found)}: {reword_titles(line)}"
        if is_unexplained:
            yield FindingLine(Severity.BREAKS, "Unknown", text)
        else:
            yield FindingLine(Severity.NOTE, "Note", text)


def _list_agent_notes(invocation: InvocationState) -> list[str]:
    evidence = invocation.evidence
    informational = [
        diagnostic
        for diagnostic in evidence.diagnostics
        if diagnostic.reason in INFORMATIONAL and not diagnostic.is_preexisting
    ]
    notes = [*describe_diagnostics(informational), *evidence.notes]
    if not invocation.results:  # no agent has run, and the message says why
        notes.append(invocation.message)
    return [join_notes([note]) for note in dict.fromkeys(notes) if note]
