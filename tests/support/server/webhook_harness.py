"""The API with its webhook. The tests run the worker's step themselves."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from datetime import timedelta
from typing import Any

import httpx

from foretell.inventory.template import Templates
from foretell.model.inputs.inventory import Deployment, InventoryItem
from foretell.model.limits import PlanLimits
from foretell.model.plan import DeploymentId, Plan, PlanRequest, WorkspaceId
from foretell.model.pull_request import PullRequestFilters, make_pr_key
from foretell.server.plans.repository_deployments import RepositoryDeployments
from foretell.server.steps.pull_request import PullRequestServices, pull_request
from foretell.server.steps.submit import Submission, submit
from foretell.server.store.postgres import Store
from tests.support.forges.github_events import SECRET, FakeForge, Pull, send_event
from tests.support.server.api_harness import ApiHarness, make_api_harness

NO_DEBOUNCE = timedelta(0)


@dataclass
class WebhookHarness:
    """A pull request on GitHub, and the installation that plans it."""

    api: ApiHarness
    pull: Pull
    forge: FakeForge | None
    filters: PullRequestFilters = field(default_factory=PullRequestFilters)
    limits: PlanLimits = field(default_factory=PlanLimits)
    debounce_delay: timedelta = NO_DEBOUNCE
    templates: Templates | None = None
    owners: Mapping[str, str] = field(default_factory=dict)

    @property
    def check_id(self) -> str:
        """The external id of the webhook's check."""
        return f"{self.api.workspaces['shop'].id}/scope"

    async def deliver(
        self, event: Mapping[str, Any] | bytes, name: str = "pull_request", **headers: str
    ) -> httpx.Response:
        """Send a webhook event, and leave it in the queue."""
        async with self.api.client("") as client:
            return await send_event(client, event, name, **headers)

    async def run_step(self, key: str = "") -> None:
        """Run the worker's step for the pull request once."""
        pull = self.pull
        pr_key = make_pr_key(pull.host, pull.owner, pull.repo, pull.number)
        await pull_request(self.make_services(), key or pr_key)

    async def process(self, event: Mapping[str, Any], name: str = "pull_request") -> None:
        """Send a webhook event and run the step for it."""
        response = await self.deliver(event, name)
        assert response.status_code == 202, response.text
        commit_key = f"github.com/{self.pull.owner}/{self.pull.repo}@{self.pull.sha}"
        await self.run_step(commit_key if name.startswith("check") else "")

    def make_services(self) -> PullRequestServices:
        api = self.api
        return PullRequestServices(
            store=api.store,
            forge=self.forge,
            repositories=RepositoryDeployments(
                api.app.state.services.selectors, self.templates, self.owners
            ),
            clock=api.clock,
            submit_plan=self._submit_plan,
            filters=self.filters,
            debounce_delay=self.debounce_delay,
        )

    async def _submit_plan(
        self, workspace: WorkspaceId, deployment: DeploymentId, request: PlanRequest, key: str
    ) -> Plan:
        api = self.api
        submission = Submission(workspace, deployment, request, key)
        selectors = api.app.state.services.selectors
        return await submit(api.store, selectors, api.clock, self.limits, submission=submission)

    async def list_plans(self, workspace: str = "shop") -> Sequence[Plan]:
        """Return all plans of the workspace, newest first in each deployment."""
        id = self.api.workspaces[workspace].id
        async with self.api.store.begin() as tx:
            deployments = (await tx.get_inventory(id)).deployments
            return [
                plan for item in deployments for plan in await tx.list_plans(id, item.id, "", 100)
            ]

    async def plan_states(self, workspace: str = "shop") -> list[tuple[str, str, str]]:
        """Return (deployment, start of the tag, status or reason) of each plan."""
        id = self.api.workspaces[workspace].id
        async with self.api.store.begin() as tx:
            names = {item.id: item.slug for item in (await tx.get_inventory(id)).deployments}
        return [
            (names[plan.deployment_id], plan.request.tag[:6], str(plan.reason or plan.status))
            for plan in await self.list_plans(workspace)
        ]

    async def put(self, *items: InventoryItem, workspace: str = "shop") -> None:
        async with self.api.store.begin() as tx:
            await tx.put_items(self.api.workspaces[workspace].id, items)


def make_deployment(number: int, slug: str, config: Mapping[str, Any], **extra: Any) -> Deployment:
    id = DeploymentId(f"c0000000-0000-4000-8000-{number:012d}")
    return Deployment(id, slug, slug, job_agent_config=config, **extra)


async def make_webhook_harness(store: Store, dsn: str) -> WebhookHarness:
    """Return an installation with a deployment that refers to acme/shop."""
    api = await make_api_harness(store, dsn, webhook_secret=SECRET)
    pull = Pull()
    webhook = WebhookHarness(api, pull, FakeForge(pull))
    await webhook.put(make_deployment(1, "front", {"repoURL": "git@github.com:acme/shop.git"}))
    return webhook
