"""Group the findings of all targets into the lines that every report starts with."""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from foretell.model.commit import ChangedFile, find_causes
from foretell.model.finding import Check, Finding, Severity, is_preexisting_limit
from foretell.model.result import ResourceChange
from foretell.model.rollup import TargetRollup
from foretell.model.summary import format_denial_note
from foretell.report.changes.destinations import Destinations
from foretell.report.changes.sentences import join_objects, reword_titles
from foretell.text.wording import format_count

LABELS = {Severity.FAILS: "Will fail", Severity.BREAKS: "Breaks", Severity.NOTE: "Note"}
LOSES_DATA, MORE_PRIVILEGES, RESTARTS = "Loses data", "More privileges", "Restarts"
PRIVILEGE_CHECKS = (Check.MORE_PRIVILEGES, Check.EXPOSED)
_MAX_LINES = {"Note": 8, MORE_PRIVILEGES: 1_000}
_DEFAULT_MAX_LINES = 20
"""How many findings with one label a report lists. JSON has all of them."""
_MAX_CAUSES = 2
_TONES = {Severity.FAILS: "denied", Severity.BREAKS: "warning", Severity.NOTE: "note"}


class FindingLine(NamedTuple):
    """A line such as "Will fail on 12 clusters: MESSAGE (CHECK)". `text` follows the label.

    `severity` is the line's color: red for `fails`, which needs action, and yellow for `breaks`.
    """

    severity: Severity
    label: str
    text: str
    note: str = ""
    block: str = ""
    """Code to paste."""
    items: tuple[str, ...] = ()
    """A list that follows the line."""
    causes: tuple[tuple[str, int], ...] = ()
    """The files and lines that have caused it."""
    is_downtime: bool = False

    @property
    def tone(self) -> str:
        """The name of its color, as for a note."""
        return _TONES[self.severity]

    def __str__(self) -> str:
        note = f" ({self.note})" if self.note else ""
        causes = "".join(f" {path}:{line}" for path, line in self.causes)
        return f"{self.label}{self.text}{note}{causes}"


def split_code(text: str) -> list[tuple[str, bool]]:
    """Return the parts of a message, each with whether it's in backticks."""
    parts = text.split("`") if text.count("`") % 2 == 0 else [text]
    return [(part, index % 2 == 1) for index, part in enumerate(parts)]


def list_finding_lines(
    targets: Sequence[TargetRollup], destinations: Destinations, files: Sequence[ChangedFile] = ()
) -> list[FindingLine]:
    """Return a line for each distinct finding, the most urgent first. Restarts share one line."""
    targets_by_line = defaultdict[FindingLine, list[TargetRollup]](list)
    restarting = defaultdict[str, list[TargetRollup]](list)
    causes = find_causes(files)
    for rollup in targets:
        for finding in rollup.findings:
            if (finding.severity, finding.check) == (Severity.NOTE, Check.RESTART):
                restarting[name_finding_object(finding)].append(rollup)
                continue
            line = _make_line(finding, _get_note(finding, rollup))
            own_causes = tuple(causes.get(finding.message, ())[:_MAX_CAUSES])
            targets_by_line[line._replace(causes=own_causes)].append(rollup)
    lines = [
        line._replace(text=destinations.locate_object(found) + line.text)
        for line, found in targets_by_line.items()
    ]
    if restarting:
        destination = destinations.locate(
            [rollup for found in restarting.values() for rollup in found]
        )
        names = sorted(restarting, key=lambda name: not name.startswith("StatefulSet"))
        lines.append(FindingLine(Severity.NOTE, RESTARTS, f"{destination}: {join_objects(names)}"))
    return sort_lines(_limit_lines(lines))


def sort_lines(lines: Iterable[FindingLine]) -> list[FindingLine]:
    """Return the red lines, then the yellow ones, and then the notes."""
    return sorted(lines, key=lambda line: list(Severity).index(line.severity))


def _limit_lines(lines: Sequence[FindingLine]) -> list[FindingLine]:
    """Keep the first lines of each label, so that none can push out those of another."""
    by_label = defaultdict[str, list[FindingLine]](list)
    for line in lines:
        by_label[line.label].append(line)
    kept = []
    for label, own in by_label.items():
        limit = _MAX_LINES.get(label, _DEFAULT_MAX_LINES)
        kept += own[:limit]
        if count := len(own[limit:]):
            text = f": `--output json` lists {format_count(count, 'other finding')} of this kind"
            kept.append(FindingLine(own[0].severity, label, text))
    return kept


def is_failing(rollup: TargetRollup) -> bool:
    """Return whether a finding blocks the target."""
    return any(verdict.is_finding and verdict.blocks for verdict in rollup.verdicts)


def is_breaking(rollup: TargetRollup) -> bool:
    """Return whether the target's changes break something."""
    return any(finding.severity is Severity.BREAKS for finding in rollup.findings)


def list_changes_without_failure(rollup: TargetRollup) -> list[ResourceChange]:
    """Return the changes of the objects that no finding with the severity `fails` is about."""
    titles = {finding.object for finding in rollup.findings if finding.severity is Severity.FAILS}
    return [change for change in rollup.resources if change.title not in titles]


def list_unexplained_refusals(rollup: TargetRollup) -> list[ResourceChange]:
    """Return the updates of immutable fields that no finding explains.

    A finding knows better whether the update fails: a Job, for example, may be gone by then.
    """
    explained = {item.object for item in rollup.findings if item.check == Check.IMMUTABLE_FIELD}
    changes = list_changes_without_failure(rollup)
    return [change for change in changes if change.is_refused and change.title not in explained]


def name_finding_object(finding: Finding) -> str:
    """Return "Deployment `web`". Environments often have their own namespace, so it's left out."""
    kind, *others = finding.object.split("/")
    return reword_titles(f"{kind}/{others[-1]}") if others else f"`{finding.object}`"


def _get_note(finding: Finding, rollup: TargetRollup) -> str:
    """Return the name of the check, and who has overridden it."""
    verdicts = (item for item in rollup.verdicts if item.is_finding and item.rule == finding.check)
    overrides = map(format_denial_note, verdicts) if finding.severity is Severity.FAILS else ()
    check = "" if finding.check == Check.NOT_CHECKED else finding.check
    return ", ".join(filter(None, dict.fromkeys((check, *overrides))))


def _make_line(finding: Finding, note: str) -> FindingLine:
    severity, label = finding.severity, LABELS[finding.severity]
    note = ", ".join(filter(None, (note, finding.validator)))  # one pair of brackets is enough
    if severity is not Severity.FAILS and finding.check == Check.LOST_DATA:
        severity, label, note = Severity.FAILS, LOSES_DATA, ""
    elif severity is Severity.NOTE and finding.check in PRIVILEGE_CHECKS:
        severity, label, note = Severity.BREAKS, MORE_PRIVILEGES, ""
    elif finding.check == Check.NOT_CHECKED:
        label = "Not checked" if is_preexisting_limit(finding) else "Not validated"
    text = f": {reword_titles(finding.statement)}"
    return FindingLine(
        severity, label, text, note, finding.snippet, is_downtime=is_downtime(finding)
    )


def is_downtime(finding: Finding) -> bool:
    """Return whether a finding notes that a workload is down while it restarts."""
    is_note = finding.severity is Severity.NOTE
    return is_note and finding.check == Check.DOWNTIME and bool(finding.reason)


def describe_findings(findings: Sequence[Finding]) -> list[FindingLine]:
    """Return a line for each finding of a result that has no target."""
    return [_make_line(finding, finding.check) for finding in findings]
