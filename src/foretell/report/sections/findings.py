"""Turn findings into report lines, and define `FindingLine`, which all alerts use.

Targets with the same finding share a line:

    Will fail on 12 clusters: Service `web` can't change its `clusterIP` (immutable-field)

So do objects with the same problem:

    Breaks: Job `a` still reads Secret `db`, which this change deletes. The same applies to Job `b`
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import chain
from typing import NamedTuple

from foretell.model.finding import Check, Finding, Severity
from foretell.model.plan import TargetId
from foretell.model.results.change import IF_PRUNED, PENDING
from foretell.model.results.impact import scales_to_zero
from foretell.model.status.changed_file import ChangedFile, find_causes
from foretell.model.status.rollup import TargetRollup
from foretell.model.status.summary_text import format_denial_note
from foretell.model.verdict import Verdict
from foretell.prose import ObjectKey, Text
from foretell.report.changes.destinations import Destinations
from foretell.report.changes.sentences import Verb, name_or_count, wrap_names
from foretell.report.changes.target_status import IF_IT_IS_DEPLOYED, is_destroyed, is_standalone
from foretell.report.sections.headline_model import Clause, DisplayStatus
from foretell.text.wording import format_count

LABELS = {Severity.FAILS: "Will fail", Severity.BREAKS: "Breaks", Severity.NOTE: "Note"}

_LOSES_DATA = "Loses data"
_PRIVILEGE_CHECKS = (Check.MORE_PRIVILEGES, Check.EXPOSED)
_NOTABLE_NOTES: Mapping[str, str] = {
    Check.DOWNTIME: "Downtime",
    Check.NO_RESTART: "No restart",
    **dict.fromkeys(_PRIVILEGE_CHECKS, "More privileges"),
}
"""The notes that are yellow, and their labels."""
_MAX_CAUSES = 2
_TONES = {Severity.FAILS: "denied", Severity.BREAKS: "warning", Severity.NOTE: "note"}
_Patterns = Mapping[str | ObjectKey, str | ObjectKey]


class DiffLink(NamedTuple):
    """The diff that a line links to on a page: its first target, and an object's title if any."""

    target_id: TargetId
    title: str = ""


class FindingLine(NamedTuple):
    """One alert in a report: a finding, denial, error, deletion or note.

    Attributes:
        severity: Sets the color and the order. `FAILS` is red, for failures, denials and lost
            data. `BREAKS` is yellow, for all other warnings.
        label: The first words, such as "Will fail".
        place: Follows the label: " on prod".
        text: Follows those directly, so it starts with a separator: ": ...".
        note: Follows the text in parentheses, such as the name of the check.
        block: Code for the reader to paste.
        items: A list to show below the line.
        causes: The path and line number of the first edits that caused the finding.
        other_cause_count: The number of further such edits.
        claim: For a problem or a gap, the headline if this is the first one.
        fails_check: Whether it's a reason why the check fails.
        advice: A sentence with the fix, which follows the text and is never cut with it.
        targets: Those that `place` names.
    """

    severity: Severity
    label: str
    text: str
    note: str = ""
    block: str = ""
    items: tuple[str, ...] = ()
    causes: tuple[tuple[str, int], ...] = ()
    other_cause_count: int = 0
    link: DiffLink | None = None
    place: str = ""
    claim: Clause | None = None
    fails_check: bool = False
    advice: str = ""
    targets: Sequence[TargetRollup] = ()

    def at(self, targets: Sequence[TargetRollup], place: str) -> FindingLine:
        """Add the location."""
        claim = self.claim and self.claim._replace(targets=targets)
        return self._replace(place=place, targets=targets, claim=claim)

    def with_names(
        self, start: str, names: Sequence[str], end: str = "", noun: str = "object"
    ) -> FindingLine:
        """Append names to the text. If they don't fit, count them, and list them below."""
        first, *others = wrap_names(names)
        if not others:
            return self._replace(text=self.text + start + first + end)
        count = format_count(len(names), noun)
        return self._replace(text=self.text + start + count + end, items=(first, *others))

    def with_causes(self, causes: Sequence[tuple[str, int]]) -> FindingLine:
        """Add the first few edits, and count the others."""
        shown = tuple(causes[:_MAX_CAUSES])
        return self._replace(causes=shown, other_cause_count=len(causes) - len(shown))

    @property
    def other_causes(self) -> str:
        """The words that follow the causes, such as " and 3 more lines", or ""."""
        count = self.other_cause_count
        return f" and {format_count(count, 'more line')}" if count else ""

    @property
    def ending(self) -> str:
        """The advice with the punctuation that joins it to the text, or ""."""
        period = "" if self.text.endswith((".", "?")) else "."
        return self.advice and f"{period} {self.advice}"

    @property
    def tone(self) -> str:
        """The name of the line's style in the terminal and in CSS."""
        return _TONES[self.severity]

    def __str__(self) -> str:
        note = f" ({self.note})" if self.note else ""
        causes = "".join(f" {path}:{line}" for path, line in self.causes) + self.other_causes
        return f"{self.label}{self.place}{self.text}{self.ending}{note}{causes}"


class _Entry(NamedTuple):
    """One target's finding, before it's merged with others of the same problem."""

    name: str
    rollup: TargetRollup
    finding: Finding


def list_finding_lines(
    targets: Sequence[TargetRollup], destinations: Destinations, files: Sequence[ChangedFile] = ()
) -> list[FindingLine]:
    """Return a line for each distinct finding, except for restarts and standing notes."""
    causes_by_message = find_causes(files)
    by_problem = defaultdict[tuple[FindingLine, Text, bool], list[_Entry]](list)
    patterns = _find_name_patterns(targets, destinations)
    for rollup in targets:
        pending_notes = {change.title: change.pending_note for change in rollup.resources}
        for finding in _list_alerting_findings(rollup):
            line = _make_line(finding, _describe_check(finding, rollup))
            is_conditional = finding.check == Check.LOST_DATA and is_standalone(rollup)
            start = IF_IT_IS_DEPLOYED if is_conditional else ""
            line = line._replace(text=start, fails_check=_blocks(finding, rollup))
            line = line.with_causes(causes_by_message.get(finding.message, ()))
            # A finding about lost data replaces the alert that would have the mark.
            pending_note = pending_notes.get(finding.object, "")
            line = line._replace(note=", ".join(filter(None, (line.note, pending_note))))
            is_pending = pending_note == PENDING and not line.fails_check
            # With a list, a path that isn't in it is probably not deployed.
            is_unlisted = destinations.has_list and is_standalone(rollup) and not line.fails_check
            if is_unlisted and line.severity is Severity.FAILS:
                line = line._replace(severity=Severity.BREAKS)

            name = destinations.identify(finding.about).styled if finding.about else ""
            problem = _identify_problem(finding).substitute(patterns)
            by_problem[line, problem, is_unlisted or is_pending].append(
                _Entry(name, rollup, finding)
            )

    lines = []
    for (line, _, is_secondary), entries in by_problem.items():
        pairs = [(entry.name, entry.rollup) for entry in entries]
        merged_names = destinations.merge_names(pairs)
        by_name = defaultdict[str, list[_Entry]](list)
        for entry in entries:
            by_name[merged_names[entry.name]].append(entry)

        for names, affected in destinations.group_by_scopes(pairs):
            merged = _merge_findings(line, {name: by_name[name] for name in names}, patterns)
            if is_secondary:
                merged = merged._replace(claim=None)
            link = DiffLink(affected[0].target.id, by_name[names[0]][0].finding.object)
            lines.append(
                merged._replace(link=link).at(affected, destinations.locate_object(affected))
            )
    return sort_lines(lines)


def _list_alerting_findings(rollup: TargetRollup) -> Iterator[Finding]:
    stopped = {change.title for change in rollup.resources if scales_to_zero(change)}
    for finding in rollup.findings:
        is_downtime_note = finding.check == Check.DOWNTIME and finding.severity is Severity.NOTE
        is_repeated = is_downtime_note and finding.object in stopped  # by `deletions.py`
        if not (is_repeated or finding.is_restart_note or finding.is_standing):
            yield finding


def _identify_problem(finding: Finding) -> Text:
    """Return a key that is equal for findings that differ only in their object."""
    if not finding.about or finding.check in (Check.LOST_DATA, *_PRIVILEGE_CHECKS):
        return finding.text  # a reviewer has to weigh each of these on its own
    subject = finding.about.short if finding.about.kind else finding.about.name
    return _generalize_use(finding).substitute({subject: ""})


def _find_name_patterns(targets: Sequence[TargetRollup], destinations: Destinations) -> _Patterns:
    """Map the objects that findings mention to their patterns, such as `web-<env>`, if any."""
    pairs = []
    for rollup in targets:
        facts = (fact for finding in rollup.findings for fact in finding.text.facts)
        pairs += [(fact, rollup) for fact in facts if isinstance(fact, ObjectKey)]
    names = destinations.merge_names((key.styled, rollup) for key, rollup in pairs)
    return {key: names[key.styled] for key, _ in pairs}


def _generalize_use(finding: Finding) -> Text:
    """Return the text with "uses" as its verb. A missing object breaks all of its users alike."""
    if finding.check not in (Check.MISSING_OBJECT, Check.MISSING_KEY_OR_PORT):
        return finding.text
    return finding.text.substitute({"reads": "uses", "mounts": "uses"})


def _merge_findings(
    line: FindingLine, by_name: Mapping[str, Sequence[_Entry]], patterns: _Patterns
) -> FindingLine:
    """Return the line with the first object's finding, and with the names of the other objects."""
    name, copies = next(iter(by_name.items()))
    first = copies[0].finding
    findings = (entries[0].finding for entries in by_name.values())
    words = {fact for finding in findings for fact in finding.text.facts if isinstance(fact, str)}
    text = first.text if words <= set(first.text.facts) else _generalize_use(first)
    mentioned = {fact.styled for fact in text.facts if isinstance(fact, ObjectKey)}
    if first.about:
        text = text.substitute({first.about.short: name})
    problems = {_identify_problem(entry.finding) for entry in chain(*by_name.values())}
    if len(problems) > 1:
        text = text.substitute(patterns)

    line = line._replace(text=f"{line.text}: {text.styled}", claim=_make_claim(line, by_name))
    if names := [name for name in list(by_name)[1:] if name not in mentioned]:
        period = "" if line.text.endswith((".", "?")) else "."
        line = line.with_names(f"{period} The same applies to ", names)
    return line


def _make_claim(line: FindingLine, by_name: Mapping[str, Sequence[_Entry]]) -> Clause | None:
    names = list(by_name)
    entries = list(chain(*by_name.values()))
    finding = entries[0].finding
    status = DisplayStatus.BLOCKED if line.fails_check else DisplayStatus.DELETES
    if finding.check == Check.NOT_CHECKED:
        verb = Verb("can't be validated", "can't be validated") if line.fails_check else None
    elif finding.severity is Severity.FAILS:
        verb = Verb("will fail", "will fail")
    elif finding.check == Check.LOST_DATA and all(is_destroyed(one.rollup) for one in entries):
        verb = Verb("is destroyed with its data", "are destroyed with their data")
    elif finding.check == Check.LOST_DATA:
        verb = Verb("loses its data", "lose their data")
    else:
        verb = Verb("breaks", "break") if finding.severity is Severity.BREAKS else None
    if verb is None:
        return None

    subject = name_or_count(names, (entry.finding.kind for entry in entries)) or "The deployment"
    text = f"{subject} {verb.plural if names[1:] else verb.singular}"
    return Clause(text, status, needs_pruning=IF_PRUNED in finding.text.facts, names_object=True)


def describe_findings(findings: Sequence[Finding]) -> list[FindingLine]:
    """Return a line for each finding, without a location, as `foretell tfplan` shows them."""
    return [_make_line(finding, finding.check) for finding in findings]


def sort_lines(lines: Iterable[FindingLine]) -> list[FindingLine]:
    """Return the red lines, the yellow ones and the notes. Whatever fails the check leads."""

    def rank(line: FindingLine) -> tuple[int, bool, bool]:
        return list(Severity).index(line.severity), not line.fails_check, line.label != _LOSES_DATA

    return sorted(lines, key=rank)


def _make_line(finding: Finding, note: str) -> FindingLine:
    line = FindingLine(
        severity=finding.severity,
        label=LABELS[finding.severity],
        text=f": {finding.text.styled}",
        note=", ".join(filter(None, (note, finding.validator))),
        block=finding.snippet,
    )
    if finding.check == Check.NOT_CHECKED and finding.severity is Severity.FAILS:
        return line._replace(label="Error")

    # Lost data must stand out, even if it doesn't block the change.
    if finding.check == Check.LOST_DATA and finding.severity is not Severity.FAILS:
        severity = Severity.BREAKS if IF_PRUNED in finding.text.facts else Severity.FAILS
        return line._replace(severity=severity, label=_LOSES_DATA, note="")

    if finding.severity is Severity.NOTE and finding.check in _NOTABLE_NOTES:
        if finding.field == "spec.suspend":  # a suspended Job serves no traffic
            return line._replace(note="")
        return line._replace(severity=Severity.BREAKS, label=_NOTABLE_NOTES[finding.check], note="")
    return line


def _list_verdicts(finding: Finding, rollup: TargetRollup) -> list[Verdict]:
    if finding.severity is not Severity.FAILS:
        return []
    return [one for one in rollup.verdicts if one.is_finding and one.rule == finding.check]


def _blocks(finding: Finding, rollup: TargetRollup) -> bool:
    return any(verdict.blocks for verdict in _list_verdicts(finding, rollup))


def _describe_check(finding: Finding, rollup: TargetRollup) -> str:
    """Return the name of the finding's check, and who has overridden it."""
    parts = [] if finding.check == Check.NOT_CHECKED else [finding.check]
    parts += map(format_denial_note, _list_verdicts(finding, rollup))
    return ", ".join(filter(None, dict.fromkeys(parts)))


def split_code(text: str) -> list[tuple[str, bool]]:
    """Split a message into pairs of (text, is_code). Unbalanced backticks are plain text.

    >>> split_code("set `replicas` to 2")
    [('set ', False), ('replicas', True), (' to 2', False)]
    """
    parts = text.split("`") if text.count("`") % 2 == 0 else [text]
    return [(part, index % 2 == 1) for index, part in enumerate(parts)]
