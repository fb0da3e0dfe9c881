"""Turn findings into report lines, and define `FindingLine`, which all alerts use.

Targets with the same finding share a line:

    Will fail on 12 clusters: Service `web` can't change its `clusterIP` (immutable-field)

So do objects with the same problem:

    Breaks: Job `a` still reads Secret `db`, which this change deletes. The same applies to Job `b`
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from foretell.model.change import IF_PRUNED
from foretell.model.changed_file import ChangedFile, find_causes
from foretell.model.finding import Check, Finding, Severity, is_preexisting_limit
from foretell.model.impact import scales_to_zero
from foretell.model.plan import TargetId
from foretell.model.rollup import TargetRollup
from foretell.model.summary_text import format_denial_note
from foretell.prose import ObjectKey, Text
from foretell.report.changes.destinations import Destinations, Scopes
from foretell.report.changes.sentences import join_objects
from foretell.text.wording import format_count

LABELS = {Severity.FAILS: "Will fail", Severity.BREAKS: "Breaks", Severity.NOTE: "Note"}

LOSES_DATA = "Loses data"
MORE_PRIVILEGES = "More privileges"
NOT_CHECKED = "Not checked"

PRIVILEGE_CHECKS = (Check.MORE_PRIVILEGES, Check.EXPOSED)
_DEFAULT_MAX_LINES = 20
"""How many findings with one label a report lists. JSON has all of them."""
_MAX_LINES = {LABELS[Severity.NOTE]: 8, MORE_PRIVILEGES: 1_000}  # no new privilege should be hidden
_MAX_CAUSES = 2
_MAX_OBJECTS_PER_LINE = 6
_TONES = {Severity.FAILS: "denied", Severity.BREAKS: "warning", Severity.NOTE: "note"}


class DiffLink(NamedTuple):
    """The diff that a line links to on a page: its first target, and an object's title if any."""

    target_id: TargetId
    title: str = ""


class FindingLine(NamedTuple):
    """One alert in a report: a finding, denial, error, deletion or note.

    Attributes:
        severity: Sets the color and the order. `FAILS` is red, for failures, denials and lost
            data. `BREAKS` is yellow, for all other warnings.
        label: The first words, such as "Will fail". Each label has its own limit of lines.
        place: Follows the label if the line needs no other location: " on prod".
        text: Follows those directly, so it starts with a separator: ": ..." or " in web: ...".
        note: Follows the text in parentheses, such as the name of the check.
        block: Code for the reader to paste.
        items: A list to show below the line.
        causes: The path and line number of each edit that caused the finding.
        is_restart_note: Whether the line only notes a restart, or the downtime during one.
        is_preexisting: Whether it's about a check that the base can't run either, as without a CRD.
    """

    severity: Severity
    label: str
    text: str
    note: str = ""
    block: str = ""
    items: tuple[str, ...] = ()
    causes: tuple[tuple[str, int], ...] = ()
    is_restart_note: bool = False
    is_preexisting: bool = False
    link: DiffLink | None = None
    place: str = ""

    def at(self, where: str, place: str) -> "FindingLine":
        """Add the location. `place` names only the destinations, and `where` may say more."""
        if where == place:
            return self._replace(place=place)
        return self._replace(text=where + self.text)

    @property
    def tone(self) -> str:
        """The name of the line's style in the terminal and in CSS."""
        return _TONES[self.severity]

    def __str__(self) -> str:
        note = f" ({self.note})" if self.note else ""
        causes = "".join(f" {path}:{line}" for path, line in self.causes)
        return f"{self.label}{self.place}{self.text}{note}{causes}"


class _Entry(NamedTuple):
    """One target's finding, before it's merged with others of the same problem."""

    rollup: TargetRollup
    finding: Finding
    line: FindingLine


def list_finding_lines(
    targets: Sequence[TargetRollup], destinations: Destinations, files: Sequence[ChangedFile] = ()
) -> list[FindingLine]:
    """Return a line for each distinct finding, the most urgent first. Restarts share one line."""
    causes_by_message = find_causes(files)
    by_object = defaultdict[tuple[FindingLine, ObjectKey | None], list[_Entry]](list)
    restarts = defaultdict[ObjectKey, list[TargetRollup]](list)
    for rollup in targets:
        for finding in _list_unrepeated_findings(rollup):
            if is_restart(finding) and finding.about:
                restarts[destinations.identify(finding.about)].append(rollup)
            else:
                causes = tuple(causes_by_message.get(finding.message, ())[:_MAX_CAUSES])
                line = _make_line(finding, _describe_check(finding, rollup))._replace(causes=causes)
                problem = line._replace(text=str(identify_problem(rollup, finding, destinations)))
                subject = finding.about and destinations.generalize(rollup, finding.about)
                by_object[problem, subject].append(_Entry(rollup, finding, line))

    by_problem = defaultdict[tuple[Scopes, FindingLine], list[_Entry]](list)
    for (problem, _), entries in by_object.items():
        scopes = destinations.list_scopes(entry.rollup for entry in entries)
        by_problem[scopes, problem] += entries

    lines = []
    for entries in by_problem.values():
        affected = [entry.rollup for entry in entries]
        line = _merge_entries(entries, destinations)
        lines.append(line.at(destinations.locate_object(affected), destinations.locate(affected)))
    if restarts:
        lines.append(_make_restart_line(restarts, destinations))
    return sort_lines(_limit_lines(lines))


def identify_problem(rollup: TargetRollup, finding: Finding, destinations: Destinations) -> Text:
    """Return a key that is equal for findings that differ only in their object or destination."""
    if not finding.about or finding.check in (Check.LOST_DATA, *PRIVILEGE_CHECKS):
        return finding.text  # a reviewer has to weigh each of these on its own

    subject = finding.about.short if finding.about.kind else finding.about.name
    text = _generalize_use(finding).substitute({subject: ""})
    keys = (fact for fact in text.facts if isinstance(fact, ObjectKey) and not fact.namespace)
    return text.substitute({key: destinations.generalize(rollup, key) for key in keys})


def _generalize_use(finding: Finding) -> Text:
    """Return the text with "uses" as its verb. A missing object breaks all of its users alike."""
    if finding.check not in (Check.MISSING_OBJECT, Check.MISSING_KEY_OR_PORT):
        return finding.text
    return finding.text.substitute({"reads": "uses", "mounts": "uses"})


def _merge_entries(entries: Sequence[_Entry], destinations: Destinations) -> FindingLine:
    """Return the first entry's line, with the names of the other objects."""
    rollup, first, line = entries[0]
    findings = [entry.finding for entry in entries]
    words = {fact for other in findings for fact in other.text.facts if isinstance(fact, str)}
    text = first.text if words <= set(first.text.facts) else _generalize_use(first)

    subjects = [destinations.identify(other.about) for other in findings if other.about]
    text = text.substitute({key.short: key for key in subjects[:1]})
    sentence = text.styled
    if others := [key.styled for key in list(dict.fromkeys(subjects))[1:] if key not in text.facts]:
        period = "" if sentence.endswith((".", "?")) else "."
        sentence += f"{period} The same applies to {join_objects(others, _MAX_OBJECTS_PER_LINE)}"
    return line._replace(text=f": {sentence}", link=DiffLink(rollup.target.id, first.object))


def _list_unrepeated_findings(rollup: TargetRollup) -> Iterator[Finding]:
    """Skip the notes that only repeat the warning "Scales to 0" of `deletions.py`."""
    stopped = {change.title for change in rollup.resources if scales_to_zero(change)}
    for finding in rollup.findings:
        is_downtime_note = finding.check == Check.DOWNTIME and finding.severity is Severity.NOTE
        if not (is_downtime_note and finding.object in stopped):
            yield finding


def describe_findings(findings: Sequence[Finding]) -> list[FindingLine]:
    """Return a line for each finding, without a location, as `foretell tfplan` shows them."""
    return [_make_line(finding, finding.check) for finding in findings]


def sort_lines(lines: Iterable[FindingLine]) -> list[FindingLine]:
    """Return the red lines, then the yellow ones, and then the notes."""
    return sorted(lines, key=lambda line: list(Severity).index(line.severity))


def _make_line(finding: Finding, note: str) -> FindingLine:
    line = FindingLine(
        severity=finding.severity,
        label=LABELS[finding.severity],
        text=f": {finding.text.styled}",
        note=", ".join(filter(None, (note, finding.validator))),
        block=finding.snippet,
        is_restart_note=is_downtime(finding),
        is_preexisting=is_preexisting_limit(finding),
    )

    # Lost data and new privileges must stand out, even if they don't block the change.
    if finding.check == Check.LOST_DATA and finding.severity is not Severity.FAILS:
        severity = Severity.BREAKS if IF_PRUNED in finding.text.facts else Severity.FAILS
        return line._replace(severity=severity, label=LOSES_DATA, note="")
    if finding.check in PRIVILEGE_CHECKS and finding.severity is Severity.NOTE:
        return line._replace(severity=Severity.BREAKS, label=MORE_PRIVILEGES, note="")

    # A suspended Job or CronJob serves no traffic, so the name of its check would mislead.
    is_suspension = finding.check == Check.DOWNTIME and finding.field == "spec.suspend"
    if is_suspension and finding.severity is Severity.NOTE:
        return line._replace(note="")

    if line.is_preexisting:
        return line._replace(label=NOT_CHECKED)
    if finding.check == Check.NOT_CHECKED:
        return line._replace(label="Not validated")
    return line


def _describe_check(finding: Finding, rollup: TargetRollup) -> str:
    """Return the name of the finding's check, and who has overridden it."""
    parts = [] if finding.check == Check.NOT_CHECKED else [finding.check]
    if finding.severity is Severity.FAILS:
        for verdict in rollup.verdicts:
            if verdict.is_finding and verdict.rule == finding.check:
                parts.append(format_denial_note(verdict))
    return ", ".join(filter(None, dict.fromkeys(parts)))


def _make_restart_line(
    targets_by_workload: Mapping[ObjectKey, list[TargetRollup]], destinations: Destinations
) -> FindingLine:
    """Return one line for all restarts. StatefulSets come first, as a long list is cut."""
    targets = [rollup for affected in targets_by_workload.values() for rollup in affected]
    keys = sorted(targets_by_workload, key=lambda key: key.kind != "StatefulSet")
    text = f"{destinations.locate(targets)}: {join_objects([key.styled for key in keys])}"
    return FindingLine(Severity.NOTE, "Restarts", text, is_restart_note=True)


def _limit_lines(lines: Sequence[FindingLine]) -> list[FindingLine]:
    """Limit each label separately, so that a flood of one kind of finding can't hide another."""
    by_label = defaultdict[str, list[FindingLine]](list)
    for line in lines:
        by_label[line.label].append(line)

    kept = []
    for label, same_label in by_label.items():
        limit = _MAX_LINES.get(label, _DEFAULT_MAX_LINES)
        kept += same_label[:limit]
        if count := len(same_label[limit:]):
            text = f": `--output json` lists {format_count(count, 'other finding')} of this kind"
            first = same_label[0]
            kept.append(
                FindingLine(first.severity, label, text, is_preexisting=first.is_preexisting)
            )
    return kept


def split_code(text: str) -> list[tuple[str, bool]]:
    """Split a message into pairs of (text, is_code). Unbalanced backticks are plain text.

    >>> split_code("set `replicas` to 2")
    [('set ', False), ('replicas', True), (' to 2', False)]
    """
    parts = text.split("`") if text.count("`") % 2 == 0 else [text]
    return [(part, index % 2 == 1) for index, part in enumerate(parts)]


def is_restart(finding: Finding) -> bool:
    """Return whether a finding only notes that a workload restarts."""
    return finding.severity is Severity.NOTE and finding.check == Check.RESTART


def is_downtime(finding: Finding) -> bool:
    """Return whether a finding notes that a workload is down while it restarts."""
    is_note = finding.severity is Severity.NOTE
    return is_note and finding.check == Check.DOWNTIME and bool(finding.reason)
