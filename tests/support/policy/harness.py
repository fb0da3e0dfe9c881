"""A plan with rules on a real database; its steps are called one by one."""

from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from typing import Any

import httpx
import psycopg

from foretell.engine.agent.interface import Agent
from foretell.inventory.secrets import SecretResolver
from foretell.inventory.selectors import Selectors
from foretell.model.finding import Finding, Severity
from foretell.model.inputs.dispatch import DispatchContext
from foretell.model.inputs.inventory import (
    AgentSpec,
    Deployment,
    Environment,
    InventoryItem,
    Policy,
    PolicyRule,
    Resource,
)
from foretell.model.limits import PlanLimits
from foretell.model.plan import (
    AgentId,
    DeploymentId,
    EnvironmentId,
    JsonObject,
    Plan,
    PlanRequest,
    ResourceId,
    WorkspaceId,
)
from foretell.model.results.result import Done, Kind, KindResult, Outcome
from foretell.model.roles import Role
from foretell.model.status.plan_report import PlanReport
from foretell.policy.validator import Validator
from foretell.server.api.app import create_app
from foretell.server.api.services import Services
from foretell.server.auth.tokens import Grant, create_token
from foretell.server.plans.repository_deployments import RepositoryDeployments
from foretell.server.steps.submit import Submission, submit
from foretell.server.store.inventory import Workspace
from foretell.server.store.postgres import Store
from foretell.server.worker.tasks import Tasks
from foretell.system.clock import SystemClock
from foretell.system.isolation.sandbox import ThreadIsolation
from foretell.testing.scripted import ScriptedAgent
from tests.support.documents import read_report
from tests.support.engine.fakes import FakeAgents

WORKSPACE = Workspace(WorkspaceId("a1111111-0000-4000-8000-000000000000"), "shop", "Shop")
LIMITS = PlanLimits(workspace_per_minute=10**6)
DEPLOYMENT_PATH = "/v1/workspaces/shop/deployments/web"
KINDS = ("manifest", "cr", "plan")


class ConfigDrivenAgent(Agent):
    """An agent whose results come from the version's config: `{kind: has_changes}`.

    A string in place of the boolean becomes the proposed content.
    """

    type = "scripted"

    async def plan(self, context: DispatchContext, state: JsonObject | None) -> Outcome:
        side = context.side
        kinds: Mapping[str, bool | str | None] = side.version.config["kinds"][
            side.resource["identifier"]
        ]
        return Done(tuple(_make_result(kind, changed) for kind, changed in kinds.items()))


def _make_result(kind: str, changed: bool | str | None) -> KindResult:
    if kind == "refused":
        finding = Finding(Severity.FAILS, "too-large", "A/a", "", "A/a is too large")
        return KindResult(Kind(kind), "", "", True, findings=(finding,))
    if isinstance(changed, str):
        return KindResult(Kind(kind), "", changed, True)
    before, after = "kind: A\n", "kind: B\n" if changed else "kind: A\n"
    return KindResult(Kind(kind), before, after, changed, diff="-A\n+B\n" if changed else None)


@dataclass
class PolicyHarness:
    """Plans one deployment with a test's targets and rules."""

    store: Store
    dsn: str
    validator: Validator
    clock: SystemClock = field(default_factory=SystemClock)

    async def save_inventory(self, targets: Sequence[str], *policies: Policy) -> None:
        """Save an inventory with these resources, all of them targets."""
        items: list[InventoryItem] = [
            Deployment(DeploymentId(_make_id(1)), "web", "Web"),
            Environment(EnvironmentId(_make_id(2)), "production"),
            AgentSpec(AgentId(_make_id(3)), "agent", "scripted"),
            *(
                Resource(ResourceId(_make_id(10 + number)), name, name)
                for number, name in enumerate(targets)
            ),
            *policies,
        ]
        async with self.store.begin() as tx:
            await tx.put_workspace(WORKSPACE)
            await tx.put_items(WORKSPACE.id, items)

    async def run_plan(self, config: Mapping[str, Any], *, resources: str = "") -> PlanReport:
        """Plan a version with this config, and return the report."""
        plan = await self.submit(config, resources)
        tasks = self.make_tasks()
        await tasks.fan_out(plan.id)
        for invocation in await self.list_unsettled_invocations(plan):
            await tasks.invoke(invocation)
        await tasks.settle(plan.id)
        async with self.store.begin() as tx:
            report = await tx.get_report(plan.id)
        assert report is not None
        return report

    async def submit(self, config: Mapping[str, Any], resources: str = "") -> Plan:
        request = PlanRequest("v2", config=config, resource_selector=resources)
        submission = Submission(WORKSPACE.id, DeploymentId(_make_id(1)), request)
        return await submit(
            self.store, Selectors(ThreadIsolation()), self.clock, LIMITS, submission=submission
        )

    def make_tasks(self) -> Tasks:
        return Tasks(
            self.store,
            FakeAgents(ConfigDrivenAgent()),
            self.validator,
            None,
            Selectors(ThreadIsolation()),
            SecretResolver({}, []),
            self.clock,
            isolation=ThreadIsolation(),
        )

    async def list_unsettled_invocations(self, plan: Plan) -> list[str]:
        rows = await self.query(
            "SELECT id::text FROM deployment_plan_target_result "
            "WHERE plan_id::text = %s AND status = 'computing' AND id = invocation_id",
            plan.id,
        )
        return [str(row[0]) for row in rows]

    async def query(self, query: str, *values: Any) -> list[tuple[Any, ...]]:
        async with await psycopg.AsyncConnection.connect(self.dsn) as connection:
            return await (await connection.execute(query.encode(), values)).fetchall()


class PolicyApi:
    """The API on the harness's store. Each client gets a new token with a name and a role."""

    def __init__(self, harness: PolicyHarness) -> None:
        self._harness = harness
        self.app = create_app(
            Services(
                store=harness.store,
                selectors=Selectors(ThreadIsolation()),
                validator=harness.validator,
                clock=harness.clock,
                limits=LIMITS,
                agents=FakeAgents(ScriptedAgent()),
                repositories=RepositoryDeployments(Selectors(ThreadIsolation())),
                isolation=ThreadIsolation(),
            )
        )

    @asynccontextmanager
    async def open_client(
        self, name: str, role: Role = Role.ADMIN
    ) -> AsyncIterator[httpx.AsyncClient]:
        grant = Grant(name, role, WORKSPACE.id)
        token, _ = await create_token(self._harness.store, self._harness.clock, grant)
        async with httpx.AsyncClient(
            transport=httpx.ASGITransport(self.app),
            base_url="http://foretell.test",
            headers={"Authorization": f"Bearer {token}"},
        ) as client:
            yield client

    async def override(
        self, plan: PlanReport, name: str, *, role: Role = Role.ADMIN, **body: Any
    ) -> httpx.Response:
        body = {"rule": "freeze", "reason": "the fix for the outage", **body}
        async with self.open_client(name, role) as client:
            return await client.post(f"{DEPLOYMENT_PATH}/plan/{plan.id}/overrides", json=body)

    async def get_plan(self, plan: PlanReport) -> tuple[PlanReport, str]:
        """Return the plan and its ETag."""
        async with self.open_client("reader", Role.VIEWER) as client:
            response = await client.get(f"{DEPLOYMENT_PATH}/plan/{plan.id}")
        assert response.status_code == 200, response.text
        return read_report(response.json()), response.headers["ETag"]


def _make_id(number: int) -> str:
    return f"a0000000-0000-4000-8000-{number:012d}"


def make_policy(name: str, *rules: PolicyRule, selector: str = "") -> Policy:
    number = sum(name.encode())
    return Policy(_make_id(1_000_000 + number), name, selector, rules)
