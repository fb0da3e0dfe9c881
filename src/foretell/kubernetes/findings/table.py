"""The table of built-in checks, which need no API server, and `run_checks`, which runs them.

To add a check:

1. Write a `check_*` function that takes a `Transition`, the cluster before and after the change.
   Or write a `find_*` function that takes one `ClusterState`, and wrap it in `_only_new`.
2. Add it to `CHECKS` with its *lookups* (`lookups.py`). A plan skips most unchanged applications,
   and the lookups make it render those whose objects the check reads.

No check depends on another, so a new entry can go next to those of its subject. Of two findings
with the same object and the same message, the later one is kept.
"""

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from operator import attrgetter
from typing import NamedTuple

from foretell.frozen import replace
from foretell.kubernetes.findings import lookups
from foretell.kubernetes.findings.checks import (
    containers,
    embedded_files,
    gateways,
    helm_values,
    live_objects,
    middlewares,
    network,
    network_policies,
    new_references,
    order,
    permissions,
    ports,
    privileges,
    projects,
    promql,
    quantity_units,
    references,
    refusals,
    releases,
    rollouts,
    scaling,
    selectors,
    sizes,
    volume_claims,
)
from foretell.kubernetes.findings.cluster import ClusterInput, ClusterState, RawFinding
from foretell.kubernetes.findings.lookups import Lookup
from foretell.kubernetes.findings.policies.batches import KyvernoRun
from foretell.kubernetes.findings.policies.verdicts import list_policy_verdicts
from foretell.kubernetes.findings.transition import Transition
from foretell.kubernetes.findings.validation.dry_run import Validation
from foretell.kubernetes.findings.validation.verdicts import list_verdicts
from foretell.model.finding import Check, Finding, Severity, sort_findings
from foretell.secrets.masking import mask_credentials

CheckFunction = Callable[[Transition], Iterable[RawFinding]]

_ROLLOUT_CHECKS = (Check.RESTART, Check.DOWNTIME)


class CheckEntry(NamedTuple):
    """A check, and the lookups that find the unchanged objects which it reads.

    Attributes:
        needs_all_sources: Skip the check if the plan left out a related chart. Set it if an object
            in that chart could disprove the finding, like the Secret for a new reference.
    """

    find: CheckFunction
    lookups: Sequence[Lookup]
    needs_all_sources: bool = False

    def run(self, cluster: Transition) -> Iterable[RawFinding]:
        """Return the findings, or none if the check is skipped."""
        if self.needs_all_sources and cluster.input.lacks_related_sources:
            return ()
        return self.find(cluster)


def _only_new(find: Callable[[ClusterState], Iterable[RawFinding]]) -> CheckFunction:
    """Return a check for the problems that `find` sees after the change, and not before."""
    identify = attrgetter("check", "subject", "field")

    def check(cluster: Transition) -> Iterator[RawFinding]:
        findings = list(find(cluster.head))
        old_findings = find(cluster.base) if findings else ()
        preexisting = {identify(old) for old in old_findings}
        return (new for new in findings if identify(new) not in preexisting)

    return check


CHECKS: Sequence[CheckEntry] = (
    # Objects that the cluster refuses
    CheckEntry(refusals.check_immutable_fields, lookups.NOTHING),
    CheckEntry(refusals.check_removed_apis, lookups.NOTHING),
    CheckEntry(refusals.check_crd_versions, lookups.CUSTOM_RESOURCES),
    CheckEntry(sizes.check_data_size, lookups.NOTHING),
    CheckEntry(refusals.check_misspelled_kinds, lookups.NOTHING),
    CheckEntry(refusals.check_default_classes, lookups.DEFAULT_CLASSES),
    CheckEntry(sizes.check_annotation_size, lookups.NOTHING),
    CheckEntry(sizes.check_release_size, lookups.NOTHING),
    # References, and the order of deployment
    CheckEntry(references.check_deleted_scopes, lookups.NOTHING),
    CheckEntry(references.check_removed_objects, lookups.REFERENCES),
    CheckEntry(references.check_changed_references, lookups.REFERENCES, needs_all_sources=True),
    CheckEntry(new_references.check_new_references, lookups.REFERENCES, needs_all_sources=True),
    CheckEntry(middlewares.check_middlewares, lookups.REFERENCES),
    CheckEntry(references.check_new_namespaces, lookups.NOTHING, needs_all_sources=True),
    CheckEntry(references.check_missing_parts, lookups.REFERENCES),
    CheckEntry(_only_new(new_references.find_missing_secret_keys), lookups.REFERENCES),
    CheckEntry(references.check_dependency_cycles, lookups.REFERENCES),
    CheckEntry(order.check_early_workloads, lookups.REFERENCES),
    CheckEntry(order.check_early_custom_resources, lookups.NOTHING, needs_all_sources=True),
    # Permissions: RBAC, pod privileges, Gateways and Argo CD projects
    CheckEntry(permissions.check_lost_permissions, lookups.PERMISSIONS, needs_all_sources=True),
    CheckEntry(permissions.check_renamed_subjects, lookups.PERMISSIONS, needs_all_sources=True),
    CheckEntry(permissions.check_lost_verbs, lookups.PERMISSIONS, needs_all_sources=True),
    CheckEntry(privileges.check_new_privileges, lookups.PERMISSIONS),
    CheckEntry(_only_new(gateways.find_unadmitted_routes), lookups.ROUTES),
    CheckEntry(_only_new(gateways.find_missing_grants), lookups.ROUTES, needs_all_sources=True),
    CheckEntry(_only_new(projects.find_unpermitted_applications), lookups.PROJECTS),
    CheckEntry(projects.check_project_sources, lookups.PROJECTS),
    CheckEntry(projects.check_project_objects, lookups.NOTHING),
    # Selectors and ports
    CheckEntry(selectors.check_service_selectors, lookups.SELECTORS),
    CheckEntry(selectors.check_new_services, lookups.NOTHING, needs_all_sources=True),
    CheckEntry(ports.check_target_ports, lookups.SELECTORS),
    CheckEntry(ports.check_new_target_ports, lookups.NOTHING, needs_all_sources=True),
    CheckEntry(ports.check_protocols, lookups.SELECTORS),
    CheckEntry(selectors.check_other_selectors, lookups.SELECTORS),
    CheckEntry(selectors.check_selected_versions, lookups.SELECTORS),
    CheckEntry(selectors.check_added_backends, lookups.SELECTORS),
    CheckEntry(ports.check_monitored_ports, lookups.SELECTORS),
    # Containers
    CheckEntry(_only_new(containers.find_probes_without_port), lookups.NOTHING),
    CheckEntry(containers.check_probed_numbers, lookups.NOTHING),
    CheckEntry(containers.check_lost_variables, lookups.VARIABLES),
    CheckEntry(_only_new(containers.find_forbidden_root), lookups.NOTHING),
    CheckEntry(containers.check_image_names, lookups.NOTHING),
    CheckEntry(_only_new(containers.find_shared_ports), lookups.NOTHING),
    CheckEntry(containers.check_trailing_newlines, lookups.REFERENCES),
    # Scaling
    CheckEntry(scaling.check_dropped_replicas, lookups.SCALING),
    CheckEntry(_only_new(scaling.find_contested_replicas), lookups.SCALING),
    CheckEntry(scaling.check_autoscaler_requests, lookups.SCALING, needs_all_sources=True),
    CheckEntry(scaling.check_lost_autoscalers, lookups.SCALING, needs_all_sources=True),
    CheckEntry(_only_new(scaling.find_exceeded_quotas), lookups.SCALING),
    CheckEntry(scaling.check_budgets, lookups.SCALING, needs_all_sources=True),
    # Networking
    CheckEntry(
        _only_new(network_policies.find_blocked_dns), lookups.SELECTORS, needs_all_sources=True
    ),
    CheckEntry(network_policies.check_isolated_pods, lookups.SELECTORS, needs_all_sources=True),
    CheckEntry(network_policies.check_lost_policies, lookups.SELECTORS, needs_all_sources=True),
    CheckEntry(network_policies.check_allowed_ports, lookups.SELECTORS, needs_all_sources=True),
    CheckEntry(network.check_lost_addresses, lookups.NOTHING),
    CheckEntry(network.check_exposed_services, lookups.NOTHING),
    CheckEntry(network.check_host_names, lookups.NOTHING),
    CheckEntry(_only_new(network.find_duplicate_routes), lookups.REFERENCES),
    # Resources, storage and availability
    CheckEntry(_only_new(quantity_units.find_wrong_units), lookups.NOTHING),
    CheckEntry(_only_new(volume_claims.find_shared_claims), lookups.CLAIMS),
    CheckEntry(volume_claims.check_blocked_rollouts, lookups.CLAIMS),
    CheckEntry(rollouts.check_stopped_workloads, lookups.NOTHING),
    CheckEntry(volume_claims.check_renamed_stateful_sets, lookups.NOTHING),
    CheckEntry(volume_claims.check_lost_claims, lookups.NOTHING),
    # Syntax of embedded text
    CheckEntry(promql.check_queries, lookups.NOTHING),
    CheckEntry(embedded_files.check_embedded_files, lookups.NOTHING),
    # Releases and Helm values
    CheckEntry(releases.check_recreated_data, lookups.NOTHING),
    CheckEntry(releases.check_several_deployers, lookups.NOTHING),
    CheckEntry(releases.check_helm_ownership, lookups.NOTHING),
    CheckEntry(helm_values.check_chart_upgrades, lookups.NOTHING),
    CheckEntry(helm_values.check_unread_values, lookups.NOTHING),
    CheckEntry(helm_values.check_repeated_keys, lookups.NOTHING),
    CheckEntry(helm_values.check_large_numbers, lookups.NOTHING),
    # The real cluster
    CheckEntry(live_objects.check_exports, lookups.NOTHING),
    CheckEntry(live_objects.check_manual_edits, lookups.NOTHING),
    CheckEntry(live_objects.check_live_owners, lookups.NOTHING),
    # Restarts
    CheckEntry(rollouts.check_restarts, lookups.NOTHING),
    CheckEntry(rollouts.check_config_changes, lookups.REFERENCES),
)


def run_checks(
    cluster: ClusterInput, validation: Validation | None = None, kyverno: KyvernoRun | None = None
) -> dict[str, tuple[Finding, ...]]:
    """Return the masked findings by application name, with those of the API server and Kyverno."""
    transition = Transition(cluster)
    findings = [finding for check in CHECKS for finding in check.run(transition)]
    if validation:
        server_findings = list_verdicts(transition, validation, built_in=findings)
        findings = [*server_findings, *findings]
    if kyverno:
        findings += list_policy_verdicts(transition, kyverno)
    return _publish_findings(findings, transition)


def _publish_findings(
    findings: Sequence[RawFinding], cluster: Transition
) -> dict[str, tuple[Finding, ...]]:
    """Return the masked findings with their configured severity, by application name."""

    def mask(text: str) -> str:
        return mask_credentials(cluster.secrets.mask_title(text))

    configured_severities = dict(cluster.input.settings.checks)
    by_application = defaultdict[str, list[Finding]](list)
    for raw in _drop_redundant(findings, configured_severities):
        severity = configured_severities.get(raw.check, raw.severity)
        if severity is None:  # the user has turned the check off
            continue
        finding = Finding.of(
            severity,
            raw.check,
            raw.subject.key if raw.subject else None,
            raw.message,
            field=raw.field,
            reason=raw.reason,
            validator=raw.validator,
        )
        finding = replace(finding, is_preexisting=raw.is_preexisting)
        by_application[_choose_application(raw, cluster)].append(finding.masked(mask))
    return {name: sort_findings(group) for name, group in by_application.items()}


def _drop_redundant(
    findings: Sequence[RawFinding], configured_severities: Mapping[str, Severity | None]
) -> list[RawFinding]:
    refused = {finding.subject for finding in findings if finding.severity is Severity.FAILS}
    invalid = {
        finding.subject
        for finding in findings
        if finding.check is Check.REFUSED
        and finding.severity is Severity.FAILS
        and configured_severities.get(finding.check, Severity.FAILS) is Severity.FAILS
    }

    unique = {}
    for finding in findings:
        # A workload that fails to deploy needs no warning about its rollout.
        if finding.check in _ROLLOUT_CHECKS and finding.subject in refused:
            continue
        # The cluster keeps the current version of an invalid object, with its labels or selector.
        if finding.check is Check.EMPTY_SELECTOR and finding.cause in invalid:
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
    changed = (
        application
        for application in applications
        if application.changes or application.changes_managed_namespace
    )
    return next(changed, applications[0]).name
