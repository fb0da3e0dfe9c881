"""The one way to get findings, for `foretell diff` and for all agents that compare manifests."""

from collections.abc import Mapping

from foretell.errors import Unavailable
from foretell.kubernetes.findings.cluster import ClusterInput
from foretell.kubernetes.findings.table import run_checks
from foretell.kubernetes.findings.validation.selection import plan_baseline, plan_trial
from foretell.kubernetes.findings.validation.trial import Validation
from foretell.model.finding import Finding
from foretell.system.api_server import ApiServers, CannotStart
from foretell.system.sandbox import Isolation


async def collect_findings(
    cluster: ClusterInput, isolation: Isolation, servers: ApiServers | None
) -> Mapping[str, tuple[Finding, ...]]:
    """Return the masked findings of one cluster, by the name of the row that causes them.

    Without `servers`, only the built-in checks run.
    """
    if not any(row.changes or row.changes_owners for row in cluster.rows):
        return {}
    validation = await _validate(cluster, isolation, servers) if servers else None
    return await isolation.run(run_checks, cluster, validation)


async def _validate(cluster: ClusterInput, isolation: Isolation, servers: ApiServers) -> Validation:
    from foretell.kubernetes.findings.validation.session import run_trial  # slow to import

    trial = await isolation.run(plan_trial, cluster)
    if not trial.steps:
        return Validation()
    try:
        result = await run_trial(servers, trial)
        if not any(failure.server_side or failure.pod for failure in result.failures.values()):
            return Validation(result)
        baseline = await isolation.run(plan_baseline, cluster, result)
        return Validation(result, await run_trial(servers, baseline))
    except Unavailable as error:
        return Validation(problem=error.message, has_crashed=not isinstance(error, CannotStart))
