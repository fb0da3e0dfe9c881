"""Group the findings of all targets into the lines that every report starts with."""

import re
from collections import defaultdict
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from foretell.model.commit import ChangedFile, find_causes
from foretell.model.finding import Check, Finding, Severity
from foretell.model.places import describe_place
from foretell.model.result import ResourceChange
from foretell.model.rollup import TargetRollup
from foretell.model.summary import format_denial_note
from foretell.text.wording import join_names

MAX_LINES = {Severity.FAILS: 20, Severity.BREAKS: 20, Severity.NOTE: 8}
"""How many findings of each severity a report lists. JSON has all of them."""
_Targets = dict[str, TargetRollup]
RESTARTS = "Restarts"
_JUDGE = re.compile(r" \((kube-apiserver [^()]++)\)$")
LABELS = {Severity.FAILS: "Will fail", Severity.BREAKS: "Breaks", Severity.NOTE: "Note"}
_TONES = {Severity.FAILS: "denied", Severity.BREAKS: "warning", Severity.NOTE: "note"}


class FindingLine(NamedTuple):
    """A line such as "Will fail on 12 clusters: MESSAGE (CHECK)". `text` follows the label."""

    severity: Severity
    label: str
    text: str
    note: str = ""
    block: str = ""
    """Code to paste."""
    items: tuple[str, ...] = ()
    """A list that follows the line."""

    @property
    def tone(self) -> str:
        """The name of its color, as for a remark."""
        return _TONES[self.severity]

    def __str__(self) -> str:
        return f"{self.label}{self.text}" + (f" ({self.note})" if self.note else "")


def split_code(text: str) -> list[tuple[str, bool]]:
    """Return the parts of a message, each with whether it's in backticks."""
    parts = text.split("`") if text.count("`") % 2 == 0 else [text]
    return [(part, index % 2 == 1) for index, part in enumerate(parts)]


def list_finding_lines(
    targets: Sequence[TargetRollup], files: Sequence[ChangedFile] = (), *, is_named: bool = False
) -> list[FindingLine]:
    """Return a line for each distinct finding, the worst first. All restarts share one line.

    With `is_named`, the reader knows the targets. A line then only names them if it lacks some.
    A line ends with its causes in `files`.
    """

    def locate(places: _Targets) -> str:
        is_known = is_named and len(places) == len(targets)
        # The target of `foretell diff` has no name.
        is_nameless = not targets[0].target.resource_name
        return "" if is_known or is_nameless else f" on {describe_place(list(places.values()))}"

    groups, restarts, restarted = _group_findings(targets, files)
    lines = []
    for severity, limit in MAX_LINES.items():
        if severity is Severity.NOTE and restarts:
            lines.append(_describe_restarts(restarts, locate(restarted)))
        # What wasn't checked comes last.
        keys = [key for key in groups if key[0] is severity]
        keys.sort(key=lambda key: key[1] == Check.NOT_CHECKED)
        lines += (_describe_finding(*key, locate(groups[key])) for key in keys[:limit])
        if count := len(keys[limit:]):
            lines.append(FindingLine(severity, LABELS[severity], f": and {count:,} more"))
    return lines


def _group_findings(
    targets: Sequence[TargetRollup], files: Sequence[ChangedFile]
) -> tuple[Mapping[tuple[Severity, str, str, str], _Targets], list[Finding], _Targets]:
    """Return the targets by severity, check, message and note, and the restarts with theirs."""
    groups = defaultdict[tuple[Severity, str, str, str], _Targets](dict)
    restarts, restarted, shared_messages = [], _Targets(), _merge_unchecked(targets)
    causes = find_causes(files)
    for rollup in targets:
        for finding in rollup.findings:
            if (finding.severity, finding.check) == (Severity.NOTE, Check.RESTART):
                restarts.append(finding)
                restarted[rollup.target.id] = rollup
            else:
                message = shared_messages.get(finding.message, finding.message)
                places = [f"{path}:{line}" for path, line in causes.get(finding.message, ())]
                note = _get_note(finding, rollup) + (f", {join_names(places, 2)}" if places else "")
                groups[finding.severity, finding.check, message, note][rollup.target.id] = rollup
    return groups, restarts, restarted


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


def _merge_unchecked(targets: Sequence[TargetRollup]) -> Mapping[str, str]:
    """Map the messages "OBJECTS: REASON" to one message, if several have the same reason."""
    by_reason = defaultdict[str, dict[str, Finding]](dict)
    for finding in (finding for rollup in targets for finding in rollup.findings):
        reason = finding.message.partition(": ")[2]
        if finding.check == Check.NOT_CHECKED and finding.object and reason:
            by_reason[reason][finding.message] = finding
    merged: dict[str, str] = {}
    for reason, findings in by_reason.items():
        if len(findings) > 1:
            name = remove_namespace(next(iter(findings.values())).object)
            merged |= dict.fromkeys(findings, f"{name} and other objects: {reason}")
    return merged


def remove_namespace(title: str) -> str:
    """Return the kind and name in an object's title."""
    parts = title.split("/")
    return f"{parts[0]}/{parts[-1]}" if parts[1:] else title


def _get_note(finding: Finding, rollup: TargetRollup) -> str:
    """Return the name of the check, and who has overridden it."""
    verdicts = (item for item in rollup.verdicts if item.is_finding and item.rule == finding.check)
    overrides = map(format_denial_note, verdicts) if finding.severity is Severity.FAILS else ()
    check = "" if finding.check == Check.NOT_CHECKED else finding.check
    return ", ".join(filter(None, dict.fromkeys((check, *overrides))))


def _describe_finding(
    severity: Severity, check: str, message: str, note: str, place: str
) -> FindingLine:
    if judge := _JUDGE.search(message):  # one pair of brackets is enough
        message, note = message[: judge.start()], f"{note}, {judge[1]}"
    label = "Not checked" if check == Check.NOT_CHECKED else LABELS[severity]
    message, _, block = message.partition("\n```\n")
    return FindingLine(severity, label, f"{place}: {message}", note, block.removesuffix("\n```"))


def describe_findings(findings: Sequence[Finding]) -> list[FindingLine]:
    """Return a line for each finding of a result that has no target."""
    return [_describe_finding(x.severity, x.check, x.message, x.check, "") for x in findings]


def _describe_restarts(restarts: Sequence[Finding], place: str) -> FindingLine:
    # Environments often have a namespace of their own, so it doesn't count.
    names = list(dict.fromkeys(remove_namespace(finding.object) for finding in restarts))
    names.sort(key=lambda name: not name.startswith("StatefulSet/"))
    text = f" {' and '.join(names)}{place}"
    if len(names) > 2:
        text = f" {len(names):,} workloads{place}, among them {names[0]}"
    return FindingLine(Severity.NOTE, RESTARTS, text)
