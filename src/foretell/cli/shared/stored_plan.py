"""Read a plan that is stored on a server, for `foretell plan` and `foretell show`."""

from foretell.cli.shared.client import ApiClient, DeploymentRef, open_client
from foretell.cli.shared.options import Server
from foretell.frozen import replace
from foretell.model.plan import PlanId
from foretell.model.status.commit_report import CommitReport
from foretell.report.diffs.context import find_results_to_fetch, with_context_lines


async def fetch_report(
    server: Server, deployment: DeploymentRef, plan_id: str, context_lines: int | None = None
) -> CommitReport:
    """Return the report of a plan in its current state."""
    async with open_client(server.url, server.token) as client:
        report = await client.read_plan(deployment, PlanId(plan_id))
        return await apply_context_lines(client, deployment, report, context_lines)


async def apply_context_lines(
    client: ApiClient, deployment: DeploymentRef, report: CommitReport, context_lines: int | None
) -> CommitReport:
    """Return the report with `context_lines` unchanged lines around each change.

    This fetches the whole objects of the results. With None, the server's diffs are kept.
    """
    if context_lines is None:
        return report

    (plan,) = report.plans
    changes_by_result = {
        result_id: await client.read_changes(deployment, plan.id, result_id)
        for result_id in find_results_to_fetch(plan)
    }
    return replace(report, plans=(with_context_lines(plan, changes_by_result, context_lines),))
