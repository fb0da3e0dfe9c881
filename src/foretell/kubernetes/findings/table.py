"""The table of all checks that need no API server, and the masking of their findings."""

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence

from foretell.kubernetes.findings import (
    containers,
    gateways,
    network,
    new_references,
    order,
    permissions,
    privileges,
    projects,
    queries,
    references,
    refusals,
    releases,
    rollouts,
    scaling,
    selectors,
    texts,
    values,
)
from foretell.kubernetes.findings.cluster import ClusterInput, ClusterState, RawFinding, Transition
from foretell.kubernetes.findings.validation.trial import Validation
from foretell.kubernetes.findings.validation.verdicts import list_verdicts
from foretell.model.finding import Check, Finding, Severity, format_message_ending, sort_findings
from foretell.secrets.masking import mask_credentials

CheckFunction = Callable[[Transition], Iterable[RawFinding]]
_ROLLOUT_CHECKS = (Check.RESTART, Check.DOWNTIME)


def _only_new(find: Callable[[ClusterState], Iterable[RawFinding]]) -> CheckFunction:
    """Return a check for the problems that `find` sees after the change, and not before."""

    def check(cluster: Transition) -> Iterator[RawFinding]:
        findings = list(find(cluster.after))
        before = find(cluster.before) if findings else ()
        known = {(item.check, item.subject, item.field) for item in before}
        return (item for item in findings if (item.check, item.subject, item.field) not in known)

    return check


def _needs_all_neighbors(find: CheckFunction) -> CheckFunction:
    """Return a check that concludes from an absent object, and so can't run without all of them."""
    return lambda cluster: () if cluster.input.lacks_neighbors else find(cluster)


API_SERVER_CHECKS: Sequence[CheckFunction] = (
    refusals.check_immutable_fields,
    refusals.check_removed_apis,
    refusals.check_crd_versions,
    refusals.check_data_size,
)
"""Checks for what an API server would refuse too."""
CHECKS: Sequence[CheckFunction] = (
    *API_SERVER_CHECKS,
    refusals.check_misspelled_kinds,
    refusals.check_default_classes,
    refusals.check_annotation_size,
    refusals.check_release_size,
    references.check_deleted_scopes,
    references.check_removed_objects,
    _needs_all_neighbors(references.check_changed_references),
    _needs_all_neighbors(new_references.check_new_references),
    new_references.check_middlewares,
    _needs_all_neighbors(references.check_new_namespaces),
    references.check_missing_parts,
    _only_new(new_references.find_missing_secret_keys),
    references.check_dependency_cycles,
    order.check_early_workloads,
    _needs_all_neighbors(order.check_early_custom_resources),
    _needs_all_neighbors(permissions.check_lost_permissions),
    _needs_all_neighbors(permissions.check_renamed_subjects),
    _needs_all_neighbors(permissions.check_lost_verbs),
    privileges.check_new_privileges,
    _only_new(gateways.find_unadmitted_routes),
    _needs_all_neighbors(_only_new(gateways.find_missing_grants)),
    _only_new(projects.find_unpermitted_applications),
    projects.check_project_objects,
    selectors.check_service_selectors,
    _needs_all_neighbors(selectors.check_new_services),
    selectors.check_target_ports,
    _needs_all_neighbors(selectors.check_new_target_ports),
    selectors.check_protocols,
    selectors.check_other_selectors,
    selectors.check_selected_versions,
    selectors.check_added_backends,
    selectors.check_monitored_ports,
    _only_new(containers.find_probes_without_port),
    containers.check_probed_numbers,
    containers.check_lost_variables,
    _only_new(containers.find_forbidden_root),
    containers.check_image_names,
    _only_new(containers.find_shared_ports),
    containers.check_trailing_newlines,
    scaling.check_dropped_replicas,
    _only_new(scaling.find_contested_replicas),
    _needs_all_neighbors(scaling.check_autoscaler_requests),
    _needs_all_neighbors(scaling.check_lost_autoscalers),
    _only_new(scaling.find_exceeded_quotas),
    _needs_all_neighbors(scaling.check_budgets),
    _needs_all_neighbors(_only_new(network.find_blocked_dns)),
    _needs_all_neighbors(network.check_isolated_pods),
    _needs_all_neighbors(network.check_lost_policies),
    _needs_all_neighbors(network.check_allowed_ports),
    network.check_lost_addresses,
    network.check_exposed_services,
    network.check_host_names,
    _only_new(network.find_duplicate_routes),
    _only_new(rollouts.find_wrong_units),
    _only_new(rollouts.find_shared_claims),
    rollouts.check_blocked_rollouts,
    rollouts.check_stopped_workloads,
    rollouts.check_renamed_stateful_sets,
    rollouts.check_lost_claims,
    queries.check_queries,
    texts.check_embedded_files,
    releases.check_recreated_data,
    releases.check_several_owners,
    releases.check_helm_ownership,
    values.check_new_charts,
    values.check_unread_values,
    values.check_repeated_keys,
    values.check_large_numbers,
    rollouts.check_restarts,
    rollouts.check_stale_config,
)


def run_checks(
    cluster: ClusterInput, validation: Validation | None = None
) -> dict[str, tuple[Finding, ...]]:
    """Return the masked findings by the name of their row, with those of the API server."""
    transition = Transition(cluster)
    findings = [finding for check in CHECKS for finding in check(transition)]
    if validation:
        findings = [*list_verdicts(transition, validation, findings), *findings]
    return _publish(findings, transition)


def _publish(findings: Sequence[RawFinding], cluster: Transition) -> dict[str, tuple[Finding, ...]]:
    if not findings:
        return {}

    def mask(text: str) -> str:
        return mask_credentials(cluster.secrets.mask_title(text))

    by_row = defaultdict[str, list[Finding]](list)
    refused = {item.subject for item in findings if item.severity is Severity.FAILS}
    findings = [
        item
        for item in findings
        if item.check not in _ROLLOUT_CHECKS or item.subject not in refused
    ]
    severities = dict(cluster.input.settings.checks)
    # One object can have the same problem in several fields.
    for raw in {(item.subject, item.message): item for item in findings}.values():
        if (severity := severities.get(raw.check, raw.severity)) is None:
            continue
        message = raw.message + format_message_ending(judge=raw.judge)
        parts = raw.subject.title if raw.subject else "", raw.field, message, raw.reason, raw.judge
        by_row[_choose_row(raw, cluster)].append(
            Finding(severity, raw.check.value, *map(mask, parts))
        )
    return {name: sort_findings(items) for name, items in by_row.items()}


def _choose_row(finding: RawFinding, cluster: Transition) -> str:
    """Return the row of the cause or the subject, or else the first row that changes."""
    if finding.row is not None:
        return finding.row
    for identity in filter(None, (finding.cause, finding.subject)):
        item = cluster.after.objects.get(identity) or cluster.before.objects.get(identity)
        if item and item.row and cluster.is_changed(item):
            return item.row.name
    return max(cluster.input.rows, key=lambda row: bool(row.changes)).name
