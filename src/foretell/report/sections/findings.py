"""Turn findings into report lines, and define `FindingLine`, which all alerts use.

Targets with the same finding share a line:

    Will fail on 12 clusters: Service `web` can't change its `clusterIP` (immutable-field)

So do objects with the same problem:

    Breaks: Job `a` still reads Secret `db`, which this change deletes. The same applies to Job `b`
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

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
_WAYS_OF_USE = ("reads", "mounts")
"""One deleted ConfigMap or Secret breaks its users alike, whichever way they use it."""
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
    """The line for one object's finding, before it's merged with others of the same `problem`."""

    line: FindingLine
    text: Text
    problem: Text
    object: ObjectKey | None


def list_finding_lines(
    targets: Sequence[TargetRollup], destinations: Destinations, files: Sequence[ChangedFile] = ()
) -> list[FindingLine]:
    """Return a line for each distinct finding, the most urgent first. Restarts share one line."""
    causes_by_message = find_causes(files)
    targets_by_entry = defaultdict[_Entry, list[TargetRollup]](list)
    links: dict[_Entry, DiffLink] = {}
    restarts = defaultdict[ObjectKey, list[TargetRollup]](list)
    for rollup in targets:
        for finding in _list_unrepeated_findings(rollup):
            if is_restart(finding) and finding.about:
                restarts[destinations.identify(finding.about)].append(rollup)
            else:
                causes = tuple(causes_by_message.get(finding.message, ())[:_MAX_CAUSES])
                line = _make_line(finding, _describe_check(finding, rollup))._replace(causes=causes)
                entry = _Entry(
                    line,
                    finding.text,
                    identify_problem(finding),
                    finding.about and finding.about.short,
                )
                targets_by_entry[entry].append(rollup)
                links.setdefault(entry, DiffLink(rollup.target.id, finding.object))

    entries_by_problem = defaultdict[tuple[Scopes, FindingLine], list[_Entry]](list)
    for entry, affected in targets_by_entry.items():
        scopes = destinations.list_scopes(affected)
        entries_by_problem[scopes, entry.line._replace(text=str(entry.problem))].append(entry)

    lines = []
    for entries in entries_by_problem.values():
        affected = targets_by_entry[entries[0]]
        line = _merge_entries(entries)._replace(link=links[entries[0]])
        lines.append(line.at(destinations.locate_object(affected), destinations.locate(affected)))
    if restarts:
        lines.append(_make_restart_line(restarts, destinations))
    return sort_lines(_limit_lines(lines))


def identify_problem(finding: Finding) -> Text:
    """Return a key that is equal for findings that differ only in their object."""
    if not finding.about or finding.check in (Check.LOST_DATA, *PRIVILEGE_CHECKS):
        return finding.text  # a reviewer has to weigh each of these on its own

    facts = list(_generalize_use(finding.text).facts)
    subject = finding.about.short if finding.about.kind else finding.about.name
    if subject in facts:
        facts[facts.index(subject)] = ""
    return Text(finding.text.wording, tuple(facts))


def _generalize_use(text: Text) -> Text:
    """Turn the verb in "Job `a` still mounts Secret `db`" into "uses"."""
    match text.facts:
        case (subject, verb, *others) if verb in _WAYS_OF_USE and others:
            return Text(text.wording, (subject, "uses", *others))
        case _:
            return text


def _merge_entries(entries: Sequence[_Entry]) -> FindingLine:
    """Return the first entry's line, with the names of the other objects."""
    first = entries[0]
    verbs = {entry.text.facts[1:2] for entry in entries}
    text = (_generalize_use(first.text) if len(verbs) > 1 else first.text).styled

    objects = dict.fromkeys(entry.object for entry in entries)
    named = (first.object, *first.text.facts)
    if others := [key.styled for key in objects if key and key not in named]:
        period = "" if text.endswith((".", "?")) else "."
        text += f"{period} The same applies to {join_objects(others, _MAX_OBJECTS_PER_LINE)}"
    return first.line._replace(text=f": {text}")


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
        return line._replace(severity=Severity.FAILS, label=LOSES_DATA, note="")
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


def name_finding_object(finding: Finding) -> str:
    """Return "Deployment `web`". The namespace is omitted, as it often differs by environment."""
    return finding.about.short.styled if finding.about else ""


def is_restart(finding: Finding) -> bool:
    """Return whether a finding only notes that a workload restarts."""
    return finding.severity is Severity.NOTE and finding.check == Check.RESTART


def is_downtime(finding: Finding) -> bool:
    """Return whether a finding notes that a workload is down while it restarts."""
    is_note = finding.severity is Severity.NOTE
    return is_note and finding.check == Check.DOWNTIME and bool(finding.reason)
