"""Job handlers. Each calls one step of a plan, and passes it its dependencies.

    [pull_request →] submit → fan_out → invoke → settle [→ conclude] → report

`foretell.server.steps` describes the steps.
"""

from collections.abc import Mapping
from datetime import timedelta

from msgspec import field

from foretell.engine.agent.interface import Agents
from foretell.engine.attempts import DEFAULT_PLAN_TTL
from foretell.engine.outcomes.rules import PolicyGate
from foretell.forges.github.forge import Forge
from foretell.frozen import Frozen
from foretell.inventory.secrets import SecretResolver
from foretell.inventory.selectors import Selectors
from foretell.inventory.template import Templates
from foretell.model.limits import PlanLimits
from foretell.model.plan import DeploymentId, InvocationId, Plan, PlanId, PlanRequest, WorkspaceId
from foretell.model.pull_request import PullRequestFilters
from foretell.policy.validator import Validator
from foretell.server.plans.repository_deployments import RepositoryDeployments
from foretell.server.plans.repository_planner import RepositoryPlanner
from foretell.server.plans.unread_files import SelectPassedData, UnreadFileFinder
from foretell.server.steps.conclude import conclude
from foretell.server.steps.fan_out import fan_out
from foretell.server.steps.invoke import invoke
from foretell.server.steps.pull_request import PullRequestServices, pull_request
from foretell.server.steps.refresh import refresh
from foretell.server.steps.report import Reporter, report
from foretell.server.steps.settle import settle
from foretell.server.steps.submit import Submission, submit
from foretell.server.steps.sweep import sweep
from foretell.server.store.postgres import Store
from foretell.server.store.queue import Step
from foretell.server.worker.queue import Handler
from foretell.system.clock import Clock
from foretell.system.isolation.sandbox import Isolation


class Tasks(Frozen):
    """The queue's steps with everything they need.

    Attributes:
        validator: Evaluates the rules of policies.
        reporter: Publishes plans on GitHub. None without credentials.
        isolation: The sandbox for functions that process untrusted input.
        forge: The host of the pull requests, such as GitHub. None if none is configured.
        repository_owners: Maps `OWNER/NAME` or `OWNER/*` to the slug of the workspace that owns it.
        repository_planner: Plans whole repositories.
        request_selectors: Replaces `selectors` in short steps, which must not wait for renders.
        select_passed_data: Reads a repository's scripts for the files that they deploy as data.
    """

    store: Store
    agents: Agents
    validator: Validator
    reporter: Reporter | None
    selectors: Selectors
    secrets: SecretResolver
    clock: Clock
    isolation: Isolation
    forge: Forge | None = None
    limits: PlanLimits = field(default_factory=PlanLimits)
    pull_request_filters: PullRequestFilters = field(default_factory=PullRequestFilters)
    plan_ttl: timedelta = DEFAULT_PLAN_TTL
    templates: Templates | None = None
    repository_owners: Mapping[str, str] = field(default_factory=dict)
    repository_planner: RepositoryPlanner | None = None
    request_selectors: Selectors | None = None
    select_passed_data: SelectPassedData | None = None

    @property
    def repositories(self) -> RepositoryDeployments:
        """Return the service that finds the deployments of a repository."""
        selectors = self.request_selectors or self.selectors
        return RepositoryDeployments(selectors, self.templates, self.repository_owners)

    def get_handlers(self) -> Mapping[Step, Handler]:
        """Return the function that runs the jobs of each step."""
        return {
            Step.FAN_OUT: self.fan_out,
            Step.INVOKE: self.invoke,
            Step.SETTLE: self.settle,
            Step.CONCLUDE: self.conclude,
            Step.REPORT: self.report,
            Step.PULL_REQUEST: self.pull_request,
            Step.REFRESH: self.refresh,
        }

    async def submit(self, submission: Submission) -> Plan:
        """Create a plan. Called directly, not as a queued job."""
        selectors = self.request_selectors or self.selectors
        return await submit(self.store, selectors, self.clock, self.limits, submission=submission)

    async def fan_out(self, id: str) -> None:
        """Create the targets and invocations of a plan."""
        await fan_out(
            self.store,
            self.agents,
            self.selectors,
            self.clock,
            plan_id=PlanId(id),
            repository=self.repository_planner,
            forge=self.forge,
            retention=self.limits.retention,
        )

    async def invoke(self, id: str) -> None:
        """Call the agent of an invocation, and evaluate the rules on its results."""
        gate = PolicyGate(self.validator, self.selectors, self.isolation)
        await invoke(self.store, self.agents, gate, self.clock, invocation_id=InvocationId(id))

    async def settle(self, id: str) -> None:
        """Complete a plan if all its invocations are settled."""
        await settle(self.store, self.clock, PlanId(id))

    async def conclude(self, id: str) -> None:
        """Finish a plan that has changed files."""
        files = UnreadFileFinder(
            self.store,
            self.agents,
            self.forge,
            self.isolation,
            select_passed_data=self.select_passed_data,
        )
        await conclude(
            self.store, self.clock, PlanId(id), repository=self.repository_planner, files=files
        )

    async def report(self, id: str) -> None:
        """Show a plan's current state on GitHub."""
        await report(self.store, self.reporter, id)

    async def refresh(self, id: str) -> None:
        """Pass the changes of a workspace's records and inventory on to its open pull requests."""
        await refresh(self.store, self.clock, WorkspaceId(id))

    async def sweep(self) -> None:
        """Stop overdue plans, requeue lost jobs, and delete expired data and agents' leftovers.

        Called regularly, not by the queue.
        """
        await sweep(self.store, self.agents, self.secrets, self.clock, plan_ttl=self.plan_ttl)

    async def pull_request(self, id: str) -> None:
        """Handle the pending webhook events of one pull request or commit."""
        services = PullRequestServices(
            store=self.store,
            forge=self.forge,
            repositories=self.repositories,
            clock=self.clock,
            submit_plan=self._submit_plan,
            filters=self.pull_request_filters,
            retention=self.limits.retention,
        )
        await pull_request(services, id)

    async def _submit_plan(
        self,
        workspace_id: WorkspaceId,
        deployment_id: DeploymentId,
        request: PlanRequest,
        idempotency_key: str,
    ) -> Plan:
        return await self.submit(Submission(workspace_id, deployment_id, request, idempotency_key))
