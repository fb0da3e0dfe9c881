"""Prepare the checks' raw findings for the report: filter, mask and group them."""

from collections import defaultdict
from collections.abc import Sequence

from foretell.kubernetes.findings.cluster import RawFinding
from foretell.kubernetes.findings.transition import Transition
from foretell.model.finding import Check, Finding, Severity, format_message_ending, sort_findings
from foretell.secrets.masking import mask_credentials

_ROLLOUT_CHECKS = (Check.RESTART, Check.DOWNTIME)


def publish_findings(
    findings: Sequence[RawFinding], cluster: Transition
) -> dict[str, tuple[Finding, ...]]:
    """Return the masked findings with their configured severity, by application name."""

    def mask(text: str) -> str:
        return mask_credentials(cluster.secrets.mask_title(text))

    configured_severities = dict(cluster.input.settings.checks)
    by_application = defaultdict[str, list[Finding]](list)
    for raw in _drop_redundant(findings):
        severity = configured_severities.get(raw.check, raw.severity)
        if severity is None:  # the user has turned the check off
            continue
        finding = Finding(
            severity,
            raw.check.value,
            object=mask(raw.subject.title if raw.subject else ""),
            field=mask(raw.field),
            message=mask(raw.message + format_message_ending(validator=raw.validator)),
            reason=mask(raw.reason),
            validator=mask(raw.validator),
            kind=mask(raw.subject.kind if raw.subject else ""),
            name=mask(raw.subject.name if raw.subject else ""),
        )
        by_application[_choose_application(raw, cluster)].append(finding)
    return {name: sort_findings(group) for name, group in by_application.items()}


def _drop_redundant(findings: Sequence[RawFinding]) -> list[RawFinding]:
    refused = {finding.subject for finding in findings if finding.severity is Severity.FAILS}
    unique = {}
    for finding in findings:
        # A workload that fails to deploy needs no warning about its rollout.
        if finding.check in _ROLLOUT_CHECKS and finding.subject in refused:
            continue
        # One object can have the same problem in several fields. The last one is kept.
        unique[finding.subject, finding.message] = finding
    return list(unique.values())


def _choose_application(finding: RawFinding, cluster: Transition) -> str:
    """Return the application of the cause or the subject, or else the first one that changes."""
    if finding.application is not None:
        return finding.application
    for identity in filter(None, (finding.cause, finding.subject)):
        resource = cluster.head.objects.get(identity) or cluster.base.objects.get(identity)
        if resource and resource.application and cluster.is_changed(resource):
            return resource.application.name

    applications = cluster.input.applications
    changed = (application for application in applications if application.changes)
    return next(changed, applications[0]).name
