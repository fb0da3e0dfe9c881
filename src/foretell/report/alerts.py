"""List what a reviewer must not miss: findings, denials, errors, deletions and notes.

The severity of a line is its urgency: `fails` needs action, and `breaks` needs attention.
"""

from collections import defaultdict
from collections.abc import Sequence

from foretell.model.commit import ChangedFile
from foretell.model.finding import Check, Severity
from foretell.model.impact import get_impact
from foretell.model.places import MAX_NAMED_TARGETS, describe_place
from foretell.model.result import Impact
from foretell.model.rollup import TargetRollup
from foretell.model.summary import format_target_name
from foretell.report.findings import FindingLine, list_finding_lines
from foretell.report.rows import MAX_LISTED_TARGETS, MAX_NAMES_PER_ROW, Remark, collect_remarks
from foretell.text.wording import join_names

_SEVERITIES = {"denied": Severity.FAILS, "errored": Severity.FAILS, "warning": Severity.BREAKS}


def list_alerts(
    targets: Sequence[TargetRollup], files: Sequence[ChangedFile] = (), *, is_named: bool = False
) -> list[FindingLine]:
    """Return the lines of `list_finding_lines` and the remarks. Objects share a remark's line."""
    lines = [
        line._replace(severity=Severity.FAILS) if line.severity is Severity.BREAKS else line
        for line in list_finding_lines(targets, files, is_named=is_named)
    ]
    by_name = {format_target_name(rollup): rollup for rollup in targets}
    changes = (change for rollup in targets for change in rollup.resources)
    harmed = {x.title for x in changes if x.is_refused or get_impact(x) is Impact.DATA_LOSS}
    subjects = defaultdict[tuple[FindingLine, tuple[str, ...]], list[str]](list)
    for section in collect_remarks(targets):
        for remark, names in section.remarks.items():
            found = [by_name[name] for name in names]
            if not all(_reports_loss(rollup, remark) for rollup in found):
                line = _make_line(section.label, remark, found, remark.subject in harmed)
                subjects[line, names].append(remark.subject and f" `{remark.subject}`")
    for (line, _), codes in subjects.items():
        for start in range(0, len(codes), MAX_NAMES_PER_ROW):
            text = ",".join(codes[start : start + MAX_NAMES_PER_ROW]) + line.text
            lines.append(line._replace(text=text))
    return lines


def _make_line(
    label: str, remark: Remark, targets: Sequence[TargetRollup], is_harmed: bool
) -> FindingLine:
    """Return the line of a remark, without its subject."""
    severity, note = _SEVERITIES.get(remark.severity, Severity.NOTE), remark.note
    if remark.is_object and not is_harmed:
        # A Job can't be updated, so releases routinely replace it.
        severity = Severity.NOTE if remark.subject.startswith("Job/") else Severity.BREAKS
    if note.startswith("replaced"):
        label, note = "Replaces", note.partition(", ")[2]
    if label == "Note" and all(rollup.has_changes is None for rollup in targets):
        label = "Unknown"
    if len(targets) > MAX_NAMED_TARGETS:
        names = join_names(list(map(format_target_name, targets)), MAX_LISTED_TARGETS)
        note = f"{note}; {names}" if note else names
    message = remark.message and f": {remark.message}"
    return FindingLine(severity, label, f" on {describe_place(targets)}{message}", note)


def _reports_loss(rollup: TargetRollup, remark: Remark) -> bool:
    """Return whether an urgent finding already says that the remark's object loses its data."""
    loss = Severity.BREAKS, Check.LOST_DATA, remark.subject
    findings = (finding for result in rollup.results for finding in result.findings)
    return remark.is_object and any((x.severity, x.check, x.object) == loss for x in findings)
