"""The table of all checks that need no API server, and the masking of their findings."""

from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence

from foretell.kubernetes.findings import refusals
from foretell.kubernetes.findings.cluster import ClusterInput, RawFinding, Transition
from foretell.model.finding import Finding, sort_findings
from foretell.secrets.masking import Secrets, mask_credentials
from foretell.secrets.names import get_name_patterns

CHECKS: Sequence[Callable[[Transition], Iterable[RawFinding]]] = (refusals.check_immutable_fields,)


def run_checks(cluster: ClusterInput) -> dict[str, tuple[Finding, ...]]:
    """Return the masked findings by the name of their row."""
    transition = Transition(cluster)
    return _publish([finding for check in CHECKS for finding in check(transition)], transition)


def _publish(findings: Sequence[RawFinding], cluster: Transition) -> dict[str, tuple[Finding, ...]]:
    if not findings:
        return {}
    mask = _make_mask(cluster)
    by_row = defaultdict[str, list[Finding]](list)
    for raw in findings:
        texts = raw.subject.title if raw.subject else "", raw.field, raw.message
        by_row[_choose_row(raw, cluster)].append(
            Finding(raw.severity, raw.check.value, *map(mask, texts))
        )
    return {name: sort_findings(items) for name, items in by_row.items()}


def _make_mask(cluster: Transition) -> Callable[[str], str]:
    values = (value for row in cluster.input.rows for value in row.unmasked.secrets)
    secrets = Secrets(get_name_patterns(cluster.input.settings), values)
    for item in cluster.neighbors:
        if item.identity.kind == "Secret":
            secrets.collect(item.value)
    return lambda text: mask_credentials(secrets.mask_title(text))


def _choose_row(finding: RawFinding, cluster: Transition) -> str:
    for identity in filter(None, (finding.cause, finding.subject)):
        item = cluster.after.objects.get(identity) or cluster.before.objects.get(identity)
        if item and item.row:
            return item.row.name
    return next(row.name for row in cluster.input.rows if row.changes)
