"""`foretell plan --workspace`: request a plan from a server, and wait for its report."""

import asyncio
import time
from typing import Any

from foretell.cli.shared.client import ApiClient, DeploymentRef, open_client
from foretell.cli.shared.options import Server
from foretell.cli.shared.stored_plan import apply_context_lines
from foretell.errors import InvalidRequest
from foretell.frozen import Frozen, replace
from foretell.model.delivery import DeliveryStatus
from foretell.model.plan import CommitRef
from foretell.model.status.commit_report import CommitReport
from foretell.model.status.plan_report import PlanReport
from foretell.planning.options import ProgressCallback
from foretell.report.document.schema import DiffMode
from foretell.system.ids import new_id

FIRST_WAIT_SECONDS = 5
"""How long the first request waits. Plans with fast agents finish within this time."""
DELIVERY_TIMEOUT_SECONDS = 600
"""How long to wait for the comment and the checks. GitHub allows one write per second."""
OUTAGE_TIMEOUT_SECONDS = 60
"""How long to wait instead, if the last attempt to write them has failed."""
_DELIVERY_POLL_SECONDS = 0.5


class RemotePlanOptions(Frozen):
    """The options of a plan on a server.

    Attributes:
        tag: The version to plan.
        context_lines: The number of unchanged lines around each change, or None for the default.
        github: The commit that gets the comment and checks, if any.
    """

    workspace: str
    deployment: str
    tag: str
    environment_selector: str = ""
    resource_selector: str = ""
    wait: bool = True
    context_lines: int | None = None
    github: CommitRef | None = None

    def make_body(self) -> dict[str, Any]:
        """Return the body of the API request."""
        body: dict[str, Any] = {"tag": self.tag}
        if self.environment_selector:
            body["environmentSelector"] = self.environment_selector
        if self.resource_selector:
            body["resourceSelector"] = self.resource_selector
        if ref := self.github:
            body["github"] = {"owner": ref.owner, "repo": ref.repo, "sha": ref.sha}
            if ref.pr_number is not None:
                body["github"]["prNumber"] = ref.pr_number
        return body


async def plan_remotely(
    server: Server, options: RemotePlanOptions, progress: ProgressCallback
) -> CommitReport:
    """Request a plan and return its report, which is finished unless `wait` is off.

    Raises ForetellError with the server's error. If interrupted, the plan continues on the server.
    """
    deployment = DeploymentRef(options.workspace, options.deployment)
    async with open_client(server.url, server.token) as client:
        wait_seconds = FIRST_WAIT_SECONDS if options.wait else 0
        report = await client.submit(
            deployment, options.make_body(), idempotency_key=new_id(), wait_seconds=wait_seconds
        )

        if options.wait and report.is_computing:
            (plan,) = report.plans
            await _wait_for_plan(client, deployment, plan, progress)
            report = await client.read_plan(deployment, plan.id)

        if options.wait:
            (plan,) = report.plans
            report = replace(report, plans=(await _wait_for_delivery(client, deployment, plan),))
        return await apply_context_lines(client, deployment, report, options.context_lines)


async def _wait_for_plan(
    client: ApiClient, deployment: DeploymentRef, report: PlanReport, progress: ProgressCallback
) -> None:
    """Follow the plan's events until it ends, and show how many targets are finished."""
    unknown_total = 0
    settled_ids: set[str] = set()
    async for event in client.stream_events(deployment, report.id):
        if event.name == "target":
            settled_ids.add(event.id)
            progress(report.deployment_name, len(settled_ids), unknown_total, "")


async def _wait_for_delivery(
    client: ApiClient, deployment: DeploymentRef, plan: PlanReport
) -> PlanReport:
    """Return the plan with its newest `delivery`, which is pending only after the timeout."""
    started = time.monotonic()
    while plan.delivery and plan.delivery.status is DeliveryStatus.PENDING:
        timeout = OUTAGE_TIMEOUT_SECONDS if plan.delivery.message else DELIVERY_TIMEOUT_SECONDS
        if time.monotonic() - started > timeout:
            break
        await asyncio.sleep(_DELIVERY_POLL_SECONDS)
        (newer,) = (await client.read_plan(deployment, plan.id, DiffMode.NONE)).plans
        plan = replace(plan, delivery=newer.delivery)
    return plan


def make_github_ref(repo: str, sha: str, pr: int | None) -> CommitRef | None:
    """Return the commit that gets the comment and checks, or None without a repository.

    Raises InvalidRequest if `repo` isn't OWNER/NAME, if `sha` or `pr` is given without `repo`, or
    if `repo` is given without `sha`.
    """
    if not repo:
        if sha or pr is not None:
            raise InvalidRequest("--sha and --pr need a --repo OWNER/NAME")
        return None

    owner, _, name = repo.partition("/")
    if not owner or not name or "/" in name or ":" in repo:
        raise InvalidRequest(f"--repo: expected OWNER/NAME, found {repo!r}")
    if not sha:
        raise InvalidRequest("--repo needs --sha, the commit to plan")
    return CommitRef(owner, name, sha, pr)
