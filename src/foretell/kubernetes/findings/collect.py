"""Collect the findings for the change of one cluster.

The built-in checks of `table.py` always run. If a private kube-apiserver could refuse a part of
the change, it first tries the change in a *dry run* (see `validation/`). Independently of that, the
Kyverno CLI evaluates the cluster's policies (see `policies/`).

Manifests are untrusted, so they're analyzed in `isolation.run`, which may use a sandboxed process.
The functions passed to it must be at module level, with picklable arguments and results.
"""

from collections.abc import Iterable, Mapping, Sequence

from msgspec import field, structs

from foretell.errors import InvalidRequest, Unavailable
from foretell.frozen import Frozen, replace
from foretell.kubernetes.findings.cluster import ClusterInput
from foretell.kubernetes.findings.policies.batches import KyvernoBatch, KyvernoRun
from foretell.kubernetes.findings.policies.evaluation import PolicyEvaluation, plan_baseline_batches
from foretell.kubernetes.findings.table import run_checks
from foretell.kubernetes.findings.transition import Transition
from foretell.kubernetes.findings.validation.candidates import list_candidates
from foretell.kubernetes.findings.validation.catalog import list_types_without_crd, make_crds
from foretell.kubernetes.findings.validation.deletions import list_deletions
from foretell.kubernetes.findings.validation.dry_run import DryRun, DryRunResult, Validation
from foretell.kubernetes.findings.validation.harmless import is_image_update
from foretell.kubernetes.findings.validation.selection import plan_baseline, plan_dry_run
from foretell.kubernetes.findings.validation.verdicts import find_accepted_updates
from foretell.model.finding import Finding, sort_findings
from foretell.model.results.change import ResourceChange
from foretell.model.results.change_summary import assess_change
from foretell.model.results.result import KindResult
from foretell.system.api_server import ApiServers, CannotStart
from foretell.system.isolation.sandbox import Isolation
from foretell.system.schema_catalog import SchemaCatalog
from foretell.system.tool_log import explain_tools

_MAX_SCHEMAS = 50
_NOTHING_SENT = Validation(DryRunResult(version="", failures={}))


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

    def extend(self, findings: Mapping[str, Sequence[Finding]]) -> Review:
        """Return a copy with more findings, which replace those about the same problems."""
        replaced = {finding.problem_key for added in findings.values() for finding in added}
        merged = {
            name: tuple(finding for finding in old if finding.problem_key not in replaced)
            for name, old in self.findings.items()
        }
        for name, added in findings.items():
            merged[name] = (*merged.get(name, ()), *added)
        return replace(self, findings=merged)

    def add_to(self, result: KindResult, application: str = "") -> KindResult:
        """Return an application's result with its findings and corrected changes."""
        findings = sort_findings((*result.findings, *self.findings.get(application, ())))
        return replace(result, findings=findings, resources=self.correct(result.resources))


class _ToolWork(Frozen):
    """The input for the API server, unless its outcome is known, and for the Kyverno CLI."""

    validation: DryRun | Validation
    batches: Sequence[KyvernoBatch]


async def collect_findings(
    cluster: ClusterInput, isolation: Isolation, servers: ApiServers | None
) -> Review:
    """Check the change of one cluster. Without `servers`, only the built-in checks run."""
    if not cluster.has_changes:
        return Review()
    if servers is None:
        return Review(await isolation.run(run_checks, cluster))

    # The server can overrule the diff about an immutable field only if it gets the object.
    if _predicts_refusal(cluster):
        cluster = replace(cluster, validates_all=True)

    has_catalog = servers.catalog is not None
    work = await isolation.run(_check_or_plan_work, cluster, has_catalog=has_catalog)
    if isinstance(work, Review):
        return work

    kyverno = await _evaluate_policies(cluster, work.batches, isolation, servers)
    if isinstance(work.validation, Validation):
        return await _review(cluster, work.validation, kyverno, isolation)

    cluster, catalog_problem = await _add_catalog(cluster, isolation, servers.catalog)
    dry_run = work.validation
    if cluster.catalog_crds:  # the first plan of the dry run lacks them
        dry_run = await isolation.run(plan_dry_run, cluster)
    with explain_tools("to let an API server validate the change"):
        cluster, validation = await _validate(cluster, dry_run, isolation, servers)
    validation = replace(validation, catalog_problem=catalog_problem)
    return await _review(cluster, validation, kyverno, isolation)


def _check_or_plan_work(cluster: ClusterInput, *, has_catalog: bool) -> Review | _ToolWork:
    """Return the work for the tools if the change may need any, or else the final review.

    Both are in one function, so that a change without such work takes a single sandbox call.
    """
    transition = Transition(cluster)
    validation = _plan_validation(transition, has_catalog=has_catalog)
    batches = PolicyEvaluation(transition).write_batches()
    if batches or isinstance(validation, DryRun):
        return _ToolWork(validation, batches)
    return Review(run_checks(cluster, validation, KyvernoRun()))


def _plan_validation(cluster: Transition, *, has_catalog: bool) -> DryRun | Validation:
    """Return a dry run, or the outcome if the change needs no API server."""
    candidates = list_candidates(cluster)
    image_updates = (is_image_update(update.old, update.new, cluster.head) for update in candidates)
    if all(image_updates) and not list_deletions(cluster):
        return Validation()

    dry_run = plan_dry_run(cluster.input)
    if dry_run.needs_server or has_catalog:  # a catalog may provide a missing CRD
        return dry_run
    return _NOTHING_SENT


async def _evaluate_policies(
    cluster: ClusterInput,
    batches: Sequence[KyvernoBatch],
    isolation: Isolation,
    servers: ApiServers,
) -> KyvernoRun:
    """Run the Kyverno CLI. After a violation, also try the current objects, to see if it's new."""
    if not batches:
        return KyvernoRun()

    from foretell.kubernetes.findings.policies.cli import run_kyverno  # few plans need it

    with explain_tools("to evaluate the cluster's Kyverno policies"):
        run = await run_kyverno(batches, servers.toolchain, servers.results)
        if not run.has_failures:
            return run
        batches = await isolation.run(plan_baseline_batches, cluster, run)
        baseline = await run_kyverno(batches, servers.toolchain, servers.results)
    return baseline if baseline.problem else replace(run, baseline_reports=baseline.reports)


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
) -> tuple[ClusterInput, Validation]:
    """Try the change. After a refusal, also try the current objects, to see if it's new.

    Returns:
        The input that the last dry run was planned from, and the outcome.
    """
    if not dry_run.needs_server:
        return cluster, _NOTHING_SENT

    from foretell.kubernetes.findings.validation.session import perform_dry_run  # slow to import

    try:
        result = await perform_dry_run(servers, dry_run)
        if not result.has_refusals:
            return cluster, Validation(result)

        # A skipped object may already have the same problem, which turns the refusal into a note.
        # If none was skipped, this result is cached.
        cluster = replace(cluster, validates_all=True)
        result = await perform_dry_run(servers, await isolation.run(plan_dry_run, cluster))
        baseline = await isolation.run(plan_baseline, cluster, result)
        return cluster, Validation(result, await perform_dry_run(servers, baseline))
    except Unavailable as error:
        has_crashed = not isinstance(error, CannotStart)
        return cluster, Validation(problem=error.message, has_crashed=has_crashed)


async def _review(
    cluster: ClusterInput, validation: Validation, kyverno: KyvernoRun, isolation: Isolation
) -> Review:
    """Run the checks, after the API server has overruled the diff about immutable fields."""
    if not validation.result or not _predicts_refusal(cluster):
        return Review(await isolation.run(run_checks, cluster, validation, kyverno))

    accepted = await isolation.run(find_accepted_updates, cluster, validation.result)
    applications = [
        replace(application, changes=_correct(application.changes, accepted))
        for application in cluster.applications
    ]
    corrected = replace(cluster, applications=applications)
    return Review(await isolation.run(run_checks, corrected, validation, kyverno), accepted)


def _predicts_refusal(cluster: ClusterInput) -> bool:
    changes = (change for application in cluster.applications for change in application.changes)
    return any(change.is_refused for change in changes)


def _correct(
    changes: Iterable[ResourceChange], accepted: frozenset[str]
) -> tuple[ResourceChange, ...]:
    return tuple(
        _mark_mutable(change) if change.title in accepted else change for change in changes
    )


def _mark_mutable(change: ResourceChange) -> ResourceChange:
    fields = tuple(structs.replace(changed, is_immutable=False) for changed in change.fields)
    return assess_change(replace(change, fields=fields, immutable_fields=()))
