"""The one way to get findings, for `foretell diff` and for all agents that compare manifests."""

from collections.abc import Mapping

from foretell.kubernetes.findings.cluster import ClusterInput
from foretell.kubernetes.findings.table import run_checks
from foretell.model.finding import Finding
from foretell.system.sandbox import Isolation


async def collect_findings(
    cluster: ClusterInput, isolation: Isolation
) -> Mapping[str, tuple[Finding, ...]]:
    """Return the masked findings of one cluster, by the name of the row that causes them."""
    if not any(row.changes or row.changes_owners for row in cluster.rows):
        return {}
    return await isolation.run(run_checks, cluster)
