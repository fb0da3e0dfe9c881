"""Collect the findings for the change of one cluster.

The built-in checks of `table.py` always run. If a private kube-apiserver could refuse a part of
the change, it first tries the change in a *dry run* (see `validation/`).

Manifests are untrusted, so they're analyzed in `isolation.run`, which may use a sandboxed process.
The functions passed to it must be at module level, with picklable arguments and results.
"""

from collections.abc import Iterable, Mapping

from msgspec import field, structs

from foretell.errors import InvalidRequest, Unavailable
from foretell.frozen import Frozen, replace
from foretell.kubernetes.findings.cluster import ClusterInput
from foretell.kubernetes.findings.table import run_checks
from foretell.kubernetes.findings.transition import Transition
from foretell.kubernetes.findings.validation.candidates import needs_server
from foretell.kubernetes.findings.validation.catalog import list_types_without_crd, make_crds
from foretell.kubernetes.findings.validation.dry_run import DryRun, StepErrors, Validation
from foretell.kubernetes.findings.validation.selection import plan_baseline, plan_dry_run
from foretell.kubernetes.findings.validation.verdicts import find_accepted_updates
from foretell.model.change import ResourceChange
from foretell.model.change_summary import assess_change
from foretell.model.finding import Finding, sort_findings
from foretell.model.result import KindResult
from foretell.system.api_server import ApiServers, CannotStart
from foretell.system.isolation.sandbox import Isolation
from foretell.system.schema_catalog import SchemaCatalog
from foretell.system.tool_log import explain_tools

_MAX_SCHEMAS = 50


class Review(Frozen):
    """The result of checking one cluster.

    Attributes:
        findings: The masked findings, by the name of the application that causes them.
        accepted: The titles of the objects that the API server updated, although the diff
            predicted a refusal because of an immutable field.
    """

    findings: Mapping[str, tuple[Finding, ...]] = field(default_factory=dict)
    accepted: frozenset[str] = frozenset()

    def correct(self, changes: Iterable[ResourceChange]) -> tuple[ResourceChange, ...]:
        """Return the changes, with no field marked as immutable in the `accepted` objects."""
        return _correct(changes, self.accepted)

    def add_to(self, result: KindResult, application: str = "") -> KindResult:
        """Return an application's result with its findings and corrected changes."""
        findings = sort_findings((*result.findings, *self.findings.get(application, ())))
        return replace(result, findings=findings, resources=self.correct(result.resources))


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

    outcome = await isolation.run(_check_or_plan_dry_run, cluster)
    if isinstance(outcome, Review):
        return outcome

    cluster, catalog_problem = await _add_catalog(cluster, isolation, servers.catalog)
    # The first plan of the dry run lacks the catalog's CRDs.
    dry_run = await isolation.run(plan_dry_run, cluster) if cluster.catalog_crds else outcome
    with explain_tools("to let an API server validate the change"):
        validation = await _validate(cluster, dry_run, isolation, servers)
    return await _review(cluster, replace(validation, catalog_problem=catalog_problem), isolation)


def _check_or_plan_dry_run(cluster: ClusterInput) -> Review | DryRun:
    """Return a dry run if the change needs one, or else the final review.

    Both are in one function, so that a change without a dry run takes a single sandbox call.
    """
    if needs_server(Transition(cluster)):
        return plan_dry_run(cluster)
    return Review(run_checks(cluster, Validation()))


async def _add_catalog(
    cluster: ClusterInput, isolation: Isolation, catalog: SchemaCatalog | None
) -> tuple[ClusterInput, str | None]:
    """Return the cluster with `catalog_crds`, and the error message if the catalog fails."""
    if catalog is None:
        return cluster, None
    try:
        types = await isolation.run(list_types_without_crd, cluster)
        schemas = {
            object_type: await catalog.read(object_type.api_version, object_type.kind)
            for object_type in sorted(types)[:_MAX_SCHEMAS]
        }
        return replace(cluster, catalog_crds=await isolation.run(make_crds, schemas)), None
    except (InvalidRequest, Unavailable) as error:
        return cluster, error.message


async def _validate(
    cluster: ClusterInput, dry_run: DryRun, isolation: Isolation, servers: ApiServers
) -> Validation:
    """Try the change. After a refusal, also try the current objects, to see if it's new."""
    from foretell.kubernetes.findings.validation.session import perform_dry_run  # slow to import

    try:
        result = await perform_dry_run(servers, dry_run)
        if not any(isinstance(failure, StepErrors) for failure in result.failures.values()):
            return Validation(result)
        baseline = await isolation.run(plan_baseline, cluster, result)
        return Validation(result, await perform_dry_run(servers, baseline))
    except Unavailable as error:
        return Validation(problem=error.message, has_crashed=not isinstance(error, CannotStart))


async def _review(cluster: ClusterInput, validation: Validation, isolation: Isolation) -> Review:
    """Run the checks, after the API server has overruled the diff about immutable fields."""
    changes = (change for application in cluster.applications for change in application.changes)
    if not validation.result or not any(change.is_refused for change in changes):
        return Review(await isolation.run(run_checks, cluster, validation))

    accepted = await isolation.run(find_accepted_updates, cluster, validation.result)
    applications = [
        replace(application, changes=_correct(application.changes, accepted))
        for application in cluster.applications
    ]
    corrected = replace(cluster, applications=applications)
    return Review(await isolation.run(run_checks, corrected, validation), accepted)


def _correct(
    changes: Iterable[ResourceChange], accepted: frozenset[str]
) -> tuple[ResourceChange, ...]:
    return tuple(
        _mark_mutable(change) if change.title in accepted else change for change in changes
    )


def _mark_mutable(change: ResourceChange) -> ResourceChange:
    fields = tuple(structs.replace(changed, is_immutable=False) for changed in change.fields)
    return assess_change(replace(change, fields=fields, immutable_fields=()))
