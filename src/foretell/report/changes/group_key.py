"""Define the identity of a change group.

Targets share a group if their `GroupKey` is equal, and the digests of a "Reviewed" mark are derived
from the same key. So two groups never share a mark. A key must have nothing that differs between
two plans with the same outcome, such as an id or the time of an override.
"""

from collections.abc import Callable, Iterable
from typing import NamedTuple

from foretell.model.finding import Finding, Severity
from foretell.model.override import list_overriders
from foretell.model.status.rollup import TargetRollup
from foretell.model.status.summary import ChangeKey, TargetCategory, classify_target
from foretell.model.status.summary_text import explain_missing_result
from foretell.model.verdict import Verdict, VerdictStatus
from foretell.report.changes.target_status import UNDEPLOYED, is_partly_unknown


class FindingKey(NamedTuple):
    """A finding. `subject` is its object, without the namespace. `text` has code in backticks."""

    severity: Severity
    check: str
    subject: str
    text: str


class VerdictKey(NamedTuple):
    """A rule's decision. `messages` are its denials or its error."""

    policy: str
    rule: str
    status: VerdictStatus
    blocks: bool
    overriders: tuple[str, ...]
    messages: tuple[str, ...]
    warnings: tuple[str, ...]


class GroupKey(NamedTuple):
    """Everything that is equal for the targets of a change group.

    Attributes:
        message: Why the result is missing, or `UNDEPLOYED`, or "".
        kinds: The kind and `has_changes` of each result that may have changes.
        findings: All but restarts and notes about the setup, which get no alert either.
        verdicts: All but those that pass without a warning.
    """

    changes: tuple[ChangeKey, ...]
    category: TargetCategory
    is_partly_unknown: bool
    message: str
    kinds: tuple[tuple[str, bool | None], ...]
    findings: tuple[FindingKey, ...]
    verdicts: tuple[VerdictKey, ...]

    def rename(self, changes: Iterable[ChangeKey], rename: Callable[[str], str]) -> GroupKey:
        """Return the key with other changes, and with `rename` applied to findings and verdicts."""
        findings = tuple(
            finding._replace(subject=rename(finding.subject), text=rename(finding.text))
            for finding in self.findings
        )
        verdicts = tuple(
            verdict._replace(
                messages=tuple(map(rename, verdict.messages)),
                warnings=tuple(map(rename, verdict.warnings)),
            )
            for verdict in self.verdicts
        )
        return self._replace(changes=tuple(sorted(changes)), findings=findings, verdicts=verdicts)


def make_group_key(rollup: TargetRollup, changes: Iterable[ChangeKey]) -> GroupKey:
    """Return the key of a target, given the keys of its changes."""
    kinds = tuple(
        (result.kind, result.has_changes)
        for result in rollup.deciding_results
        if result.has_changes is not False
    )
    findings = (one for one in rollup.findings if not (one.is_restart_note or one.is_standing))
    return GroupKey(
        changes=tuple(sorted(changes)),
        category=classify_target(rollup),
        is_partly_unknown=is_partly_unknown(rollup),
        message=UNDEPLOYED if rollup.is_undeployed else explain_missing_result(rollup),
        kinds=kinds,
        findings=tuple(map(_make_finding_key, findings)),
        verdicts=tuple(map(_make_verdict_key, list_notable_verdicts(rollup))),
    )


def list_notable_verdicts(rollup: TargetRollup) -> list[Verdict]:
    """Return the verdicts with a denial, an error or a warning."""
    return [
        verdict
        for verdict in rollup.verdicts
        if verdict.status is not VerdictStatus.PASSED or verdict.warnings
    ]


def _make_finding_key(finding: Finding) -> FindingKey:
    subject = finding.about.short.title if finding.about else ""
    return FindingKey(finding.severity, finding.check, subject, finding.text.styled)


def _make_verdict_key(verdict: Verdict) -> VerdictKey:
    messages = [verdict.message, *(denial.message for denial in verdict.denials)]
    return VerdictKey(
        policy=verdict.policy,
        rule=verdict.rule,
        status=verdict.status,
        blocks=verdict.blocks,
        overriders=tuple(sorted(list_overriders(verdict.overrides))),
        messages=tuple(filter(None, messages)),
        warnings=verdict.warnings,
    )
