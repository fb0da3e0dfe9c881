"""The one way to get findings, for `foretell diff` and for all agents that compare manifests."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace

from msgspec import structs

from foretell.errors import InvalidRequest, Unavailable
from foretell.kubernetes.findings.cluster import ClusterInput
from foretell.kubernetes.findings.table import run_checks
from foretell.kubernetes.findings.transition import Transition
from foretell.kubernetes.findings.validation.catalog import list_types_without_crd, make_crds
from foretell.kubernetes.findings.validation.dry_run import DryRun, Validation
from foretell.kubernetes.findings.validation.selection import (
    needs_server,
    plan_baseline,
    plan_dry_run,
)
from foretell.kubernetes.findings.validation.verdicts import find_accepted_updates
from foretell.model.change import ResourceChange
from foretell.model.change_summary import assess_change
from foretell.model.finding import Finding, sort_findings
from foretell.model.result import KindResult
from foretell.system.api_server import ApiServers, CannotStart
from foretell.system.sandbox import Isolation
from foretell.system.schema_catalog import SchemaCatalog
from foretell.system.tool_log import explain_tools

_MAX_SCHEMAS = 50


@dataclass(frozen=True, slots=True)
class Review:
    """The masked findings of one cluster, by the name of the application that causes them.

    `accepted` has the titles of the objects whose fields only seemed to be immutable.
    """

    findings: Mapping[str, tuple[Finding, ...]] = field(default_factory=dict)
    accepted: frozenset[str] = frozenset()

    def correct(self, changes: Iterable[ResourceChange]) -> tuple[ResourceChange, ...]:
        """Return the changes, without the immutable fields that the API server has updated."""
        return tuple(_mark_mutable(x) if x.title in self.accepted else x for x in changes)

    def add_to(self, result: KindResult, application: str = "") -> KindResult:
        """Return an application's result with its findings and corrected changes."""
        findings = sort_findings((*result.findings, *self.findings.get(application, ())))
        return replace(result, findings=findings, resources=self.correct(result.resources))


def _mark_mutable(change: ResourceChange) -> ResourceChange:
    fields = tuple(structs.replace(item, is_immutable=False) for item in change.fields)
    return assess_change(replace(change, fields=fields, immutable_fields=()))


async def collect_findings(
    cluster: ClusterInput, isolation: Isolation, servers: ApiServers | None
) -> Review:
    """Check the change of one cluster. Without `servers`, only the built-in checks run."""
    if not any(
        application.changes or application.changes_deployers for application in cluster.applications
    ):
        return Review()
    if servers is None:
        return Review(await isolation.run(run_checks, cluster))
    dry_run = await isolation.run(_check_or_plan_dry_run, cluster)
    if isinstance(dry_run, Review):
        return dry_run
    cluster, problem = await _add_catalog(cluster, isolation, servers.catalog)
    if cluster.catalog_crds:
        dry_run = await isolation.run(plan_dry_run, cluster)
    with explain_tools("to let an API server validate the change"):
        validation = await _validate(cluster, dry_run, isolation, servers)
    validation = replace(validation, catalog_problem=problem)
    review = Review()
    changes = (change for application in cluster.applications for change in application.changes)
    if validation.result and any(change.is_refused for change in changes):
        accepted = await isolation.run(find_accepted_updates, cluster, validation.result)
        review = Review(accepted=accepted)
        applications = [
            replace(application, changes=review.correct(application.changes))
            for application in cluster.applications
        ]
        cluster = replace(cluster, applications=applications)
    return replace(review, findings=await isolation.run(run_checks, cluster, validation))


def _check_or_plan_dry_run(cluster: ClusterInput) -> Review | DryRun:
    """Return the findings, or else a dry run, if an API server could add one."""
    if needs_server(Transition(cluster)):
        return plan_dry_run(cluster)
    return Review(run_checks(cluster, Validation()))


async def _add_catalog(
    cluster: ClusterInput, isolation: Isolation, catalog: SchemaCatalog | None
) -> tuple[ClusterInput, str]:
    """Return the cluster with the CRDs that the catalog provides, or else why it can't be read."""
    if catalog is None:
        return cluster, ""
    try:
        types = await isolation.run(list_types_without_crd, cluster)
        schemas = {type_: await catalog.read(*type_) for type_ in sorted(types)[:_MAX_SCHEMAS]}
        return replace(cluster, catalog_crds=await isolation.run(make_crds, schemas)), ""
    except (InvalidRequest, Unavailable) as error:
        return cluster, error.message


async def _validate(
    cluster: ClusterInput, dry_run: DryRun, isolation: Isolation, servers: ApiServers
) -> Validation:
    from foretell.kubernetes.findings.validation.session import perform_dry_run  # slow to import

    try:
        result = await perform_dry_run(servers, dry_run)
        if not any(failure.server_side or failure.pod for failure in result.failures.values()):
            return Validation(result)
        baseline = await isolation.run(plan_baseline, cluster, result)
        return Validation(result, await perform_dry_run(servers, baseline))
    except Unavailable as error:
        return Validation(problem=error.message, has_crashed=not isinstance(error, CannotStart))
