"""The table of all checks that need no API server, and the masking of their findings."""

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import NamedTuple

from foretell.kubernetes.findings import (
    claims,
    containers,
    gateways,
    lookups,
    network,
    network_policies,
    new_references,
    order,
    permissions,
    ports,
    privileges,
    projects,
    queries,
    references,
    refusals,
    releases,
    rollouts,
    scaling,
    selectors,
    sizes,
    texts,
    units,
    values,
)
from foretell.kubernetes.findings.cluster import ClusterInput, ClusterState, RawFinding, Transition
from foretell.kubernetes.findings.lookups import Lookup
from foretell.kubernetes.findings.validation.dry_run import Validation
from foretell.kubernetes.findings.validation.verdicts import list_verdicts
from foretell.model.finding import Check, Finding, Severity, format_message_ending, sort_findings
from foretell.secrets.masking import mask_credentials

CheckFunction = Callable[[Transition], Iterable[RawFinding]]
_ROLLOUT_CHECKS = (Check.RESTART, Check.DOWNTIME)


class CheckEntry(NamedTuple):
    """A check, and the lookups that find the unchanged objects which it reads."""

    find: CheckFunction
    lookups: Sequence[Lookup]


def _only_new(find: Callable[[ClusterState], Iterable[RawFinding]]) -> CheckFunction:
    """Return a check for the problems that `find` sees after the change, and not before."""

    def check(cluster: Transition) -> Iterator[RawFinding]:
        findings = list(find(cluster.after))
        before = find(cluster.before) if findings else ()
        known = {(item.check, item.subject, item.field) for item in before}
        return (item for item in findings if (item.check, item.subject, item.field) not in known)

    return check


def _needs_all_related_sources(find: CheckFunction) -> CheckFunction:
    """Return a check that concludes from an absent object, and so can't run without all of them."""
    return lambda cluster: () if cluster.input.lacks_related_sources else find(cluster)


API_SERVER_CHECKS: Sequence[CheckEntry] = (
    CheckEntry(refusals.check_immutable_fields, lookups.NOTHING),
    CheckEntry(refusals.check_removed_apis, lookups.NOTHING),
    CheckEntry(refusals.check_crd_versions, lookups.CUSTOM_RESOURCES),
    CheckEntry(sizes.check_data_size, lookups.NOTHING),
)
"""Checks for what an API server would refuse too."""
CHECKS: Sequence[CheckEntry] = (
    *API_SERVER_CHECKS,
    CheckEntry(refusals.check_misspelled_kinds, lookups.NOTHING),
    CheckEntry(refusals.check_default_classes, lookups.DEFAULT_CLASSES),
    CheckEntry(sizes.check_annotation_size, lookups.NOTHING),
    CheckEntry(sizes.check_release_size, lookups.NOTHING),
    CheckEntry(references.check_deleted_scopes, lookups.NOTHING),
    CheckEntry(references.check_removed_objects, lookups.REFERENCES),
    CheckEntry(_needs_all_related_sources(references.check_changed_references), lookups.REFERENCES),
    CheckEntry(_needs_all_related_sources(new_references.check_new_references), lookups.REFERENCES),
    CheckEntry(new_references.check_middlewares, lookups.REFERENCES),
    CheckEntry(_needs_all_related_sources(references.check_new_namespaces), lookups.NOTHING),
    CheckEntry(references.check_missing_parts, lookups.REFERENCES),
    CheckEntry(_only_new(new_references.find_missing_secret_keys), lookups.REFERENCES),
    CheckEntry(references.check_dependency_cycles, lookups.REFERENCES),
    CheckEntry(order.check_early_workloads, lookups.REFERENCES),
    CheckEntry(_needs_all_related_sources(order.check_early_custom_resources), lookups.NOTHING),
    CheckEntry(_needs_all_related_sources(permissions.check_lost_permissions), lookups.PERMISSIONS),
    CheckEntry(_needs_all_related_sources(permissions.check_renamed_subjects), lookups.PERMISSIONS),
    CheckEntry(_needs_all_related_sources(permissions.check_lost_verbs), lookups.PERMISSIONS),
    CheckEntry(privileges.check_new_privileges, lookups.PERMISSIONS),
    CheckEntry(_only_new(gateways.find_unadmitted_routes), lookups.ROUTES),
    CheckEntry(_needs_all_related_sources(_only_new(gateways.find_missing_grants)), lookups.ROUTES),
    CheckEntry(_only_new(projects.find_unpermitted_applications), lookups.PROJECTS),
    CheckEntry(projects.check_project_sources, lookups.PROJECTS),
    CheckEntry(projects.check_project_objects, lookups.NOTHING),
    CheckEntry(selectors.check_service_selectors, lookups.SELECTORS),
    CheckEntry(_needs_all_related_sources(selectors.check_new_services), lookups.NOTHING),
    CheckEntry(ports.check_target_ports, lookups.SELECTORS),
    CheckEntry(_needs_all_related_sources(ports.check_new_target_ports), lookups.NOTHING),
    CheckEntry(ports.check_protocols, lookups.SELECTORS),
    CheckEntry(selectors.check_other_selectors, lookups.SELECTORS),
    CheckEntry(selectors.check_selected_versions, lookups.SELECTORS),
    CheckEntry(selectors.check_added_backends, lookups.SELECTORS),
    CheckEntry(ports.check_monitored_ports, lookups.SELECTORS),
    CheckEntry(_only_new(containers.find_probes_without_port), lookups.NOTHING),
    CheckEntry(containers.check_probed_numbers, lookups.NOTHING),
    CheckEntry(containers.check_lost_variables, lookups.VARIABLES),
    CheckEntry(_only_new(containers.find_forbidden_root), lookups.NOTHING),
    CheckEntry(containers.check_image_names, lookups.NOTHING),
    CheckEntry(_only_new(containers.find_shared_ports), lookups.NOTHING),
    CheckEntry(containers.check_trailing_newlines, lookups.REFERENCES),
    CheckEntry(scaling.check_dropped_replicas, lookups.SCALING),
    CheckEntry(_only_new(scaling.find_contested_replicas), lookups.SCALING),
    CheckEntry(_needs_all_related_sources(scaling.check_autoscaler_requests), lookups.SCALING),
    CheckEntry(_needs_all_related_sources(scaling.check_lost_autoscalers), lookups.SCALING),
    CheckEntry(_only_new(scaling.find_exceeded_quotas), lookups.SCALING),
    CheckEntry(_needs_all_related_sources(scaling.check_budgets), lookups.SCALING),
    CheckEntry(
        _needs_all_related_sources(_only_new(network_policies.find_blocked_dns)), lookups.SELECTORS
    ),
    CheckEntry(_needs_all_related_sources(network_policies.check_isolated_pods), lookups.SELECTORS),
    CheckEntry(_needs_all_related_sources(network_policies.check_lost_policies), lookups.SELECTORS),
    CheckEntry(_needs_all_related_sources(network_policies.check_allowed_ports), lookups.SELECTORS),
    CheckEntry(network.check_lost_addresses, lookups.NOTHING),
    CheckEntry(network.check_exposed_services, lookups.NOTHING),
    CheckEntry(network.check_host_names, lookups.NOTHING),
    CheckEntry(_only_new(network.find_duplicate_routes), lookups.REFERENCES),
    CheckEntry(_only_new(units.find_wrong_units), lookups.NOTHING),
    CheckEntry(_only_new(claims.find_shared_claims), lookups.CLAIMS),
    CheckEntry(claims.check_blocked_rollouts, lookups.CLAIMS),
    CheckEntry(rollouts.check_stopped_workloads, lookups.NOTHING),
    CheckEntry(claims.check_renamed_stateful_sets, lookups.NOTHING),
    CheckEntry(claims.check_lost_claims, lookups.NOTHING),
    CheckEntry(queries.check_queries, lookups.NOTHING),
    CheckEntry(texts.check_embedded_files, lookups.NOTHING),
    CheckEntry(releases.check_recreated_data, lookups.NOTHING),
    CheckEntry(releases.check_several_owners, lookups.NOTHING),
    CheckEntry(releases.check_helm_ownership, lookups.NOTHING),
    CheckEntry(values.check_new_charts, lookups.NOTHING),
    CheckEntry(values.check_unread_values, lookups.NOTHING),
    CheckEntry(values.check_repeated_keys, lookups.NOTHING),
    CheckEntry(values.check_large_numbers, lookups.NOTHING),
    CheckEntry(rollouts.check_restarts, lookups.NOTHING),
    CheckEntry(rollouts.check_stale_config, lookups.REFERENCES),
)


def run_checks(
    cluster: ClusterInput, validation: Validation | None = None
) -> dict[str, tuple[Finding, ...]]:
    """Return the masked findings by the name of their application, with those of the API server."""
    transition = Transition(cluster)
    findings = [finding for check in CHECKS for finding in check.find(transition)]
    if validation:
        findings = [*list_verdicts(transition, validation, findings), *findings]
    return _publish(findings, transition)


def _publish(findings: Sequence[RawFinding], cluster: Transition) -> dict[str, tuple[Finding, ...]]:
    if not findings:
        return {}

    def mask(text: str) -> str:
        return mask_credentials(cluster.secrets.mask_title(text))

    by_application = defaultdict[str, list[Finding]](list)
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
        message = raw.message + format_message_ending(validator=raw.validator)
        parts = (
            raw.subject.title if raw.subject else "",
            raw.field,
            message,
            raw.reason,
            raw.validator,
        )
        by_application[_choose_application(raw, cluster)].append(
            Finding(severity, raw.check.value, *map(mask, parts))
        )
    return {name: sort_findings(items) for name, items in by_application.items()}


def _choose_application(finding: RawFinding, cluster: Transition) -> str:
    """Return the application of the cause or the subject, or else the first one that changes."""
    if finding.application is not None:
        return finding.application
    for identity in filter(None, (finding.cause, finding.subject)):
        item = cluster.after.objects.get(identity) or cluster.before.objects.get(identity)
        if item and item.application and cluster.is_changed(item):
            return item.application.name
    return max(cluster.input.applications, key=lambda application: bool(application.changes)).name
