"""The API with a real database and worker, and an agent that tests can pause."""

import asyncio
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from datetime import timedelta
from typing import Any

import httpx
import uvicorn
from fastapi import FastAPI

from foretell.engine.agent.interface import Agent
from foretell.errors import InvalidRequest, Problem
from foretell.inventory.secrets import SecretResolver
from foretell.inventory.selectors import Selectors
from foretell.inventory.validation import FieldError
from foretell.model.inputs.dispatch import DispatchContext
from foretell.model.inputs.inventory import (
    AgentSpec,
    Deployment,
    Environment,
    InventoryItem,
    Resource,
)
from foretell.model.limits import PlanLimits
from foretell.model.plan import (
    AgentId,
    DeploymentId,
    EnvironmentId,
    JsonObject,
    PlanId,
    PlanStatus,
    ResourceId,
    WorkspaceId,
)
from foretell.model.results.change import Action, ResourceChange
from foretell.model.results.result import Done, Kind, KindResult, Outcome
from foretell.model.roles import Role
from foretell.model.verdict import Rule
from foretell.server.api.app import create_app
from foretell.server.api.services import Services
from foretell.server.auth.tokens import Grant, create_token
from foretell.server.plans.repository_deployments import RepositoryDeployments
from foretell.server.store.inventory import Workspace
from foretell.server.store.postgres import Store
from foretell.server.store.queue.driver import PostgresQueue
from foretell.server.worker.queue import Queue, QueueOptions
from foretell.server.worker.tasks import Tasks
from foretell.system.clock import SystemClock
from foretell.system.isolation.sandbox import ThreadIsolation
from foretell.text.diff.unified import diff_texts
from tests.support.engine.fakes import ScriptedValidator
from tests.support.waiting import TIMEOUT

UNCHANGED_LINE = "port: 80\n"
"""A line that is the same on both sides of the agent's diff."""
CANARY = "c4n4ry-s3cr3t-value"


class PausableAgent(Agent):
    """An agent that returns at once, unless the test clears `unpaused`."""

    type = "held"
    request_keys = frozenset({"values"})
    optional_request_keys = frozenset({"labels"})

    def __init__(self) -> None:
        self.unpaused = asyncio.Event()
        self.unpaused.set()
        self.called = asyncio.Event()
        self.contexts: list[DispatchContext] = []
        self.abandoned = asyncio.Event()

    def find_config_errors(self, config: JsonObject, *, partial: bool) -> Sequence[FieldError]:
        if isinstance(config.get("values", {}), dict):
            return ()
        return [FieldError(("values",), "expected a map")]

    async def plan(self, context: DispatchContext, state: JsonObject | None) -> Outcome:
        self.called.set()
        self.contexts.append(context)
        await self.unpaused.wait()
        side = context.side
        has_changes = side.resource["identifier"] != "same"
        image = side.version.tag if has_changes else "v1"
        before, after = f"image: v1\n{UNCHANGED_LINE}", f"image: {image}\n{UNCHANGED_LINE}"
        diff = diff_texts(before, after)
        change = ResourceChange(
            "Deployment", "web", Action.MODIFY, "shop", "apps/v1", before, after, diff.text, 1, 1
        )
        return Done(
            (
                KindResult(
                    Kind("manifest"),
                    before,
                    after,
                    has_changes,
                    content_hash="sha:1",
                    diff=diff.text,
                    additions=diff.additions,
                    deletions=diff.deletions,
                    resources=(change,) if has_changes else (),
                ),
            )
        )

    async def abandon(self, context: DispatchContext, state: JsonObject | None) -> None:
        self.abandoned.set()


class SingleAgentRegistry:
    def __init__(self, agent: Agent) -> None:
        self._agent = agent

    def find(self, type: str) -> Agent | None:
        return self._agent if type == self._agent.type else None

    def list_types(self) -> Sequence[str]:
        return [self._agent.type]

    def list_problems(self) -> Mapping[str, str]:
        return {}


class OffsetClock(SystemClock):
    """The machine's clock, ahead by a time that a test sets."""

    ahead = timedelta(0)

    def now(self) -> Any:
        return super().now() + self.ahead


@dataclass
class ApiHarness:
    """The API with its store and fakes, two workspaces, and a token for each role."""

    app: FastAPI
    store: Store
    agent: PausableAgent
    clock: OffsetClock
    dsn: str
    tokens: dict[str, str] = field(default_factory=dict)
    workspaces: dict[str, Workspace] = field(default_factory=dict)

    def client(self, token_name: str = "planner") -> httpx.AsyncClient:
        """Return a client with this token, or without one for "".

        By default, it waits for a plan as long as the server allows.
        """
        token = self.tokens.get(token_name)
        return httpx.AsyncClient(
            transport=httpx.ASGITransport(self.app),
            base_url="http://foretell.test",
            headers={"Authorization": f"Bearer {token}", "Prefer": "wait=30"} if token else {},
            timeout=TIMEOUT,
        )

    async def submit(self, tag: str = "v2", **headers: str) -> dict[str, Any]:
        """Request a plan, and wait as long as the header `Prefer` says."""
        async with self.client() as client:
            response = await client.post(PLAN_PATH, json={"tag": tag}, headers=headers)
        assert response.status_code in (200, 202), response.text
        document: dict[str, Any] = response.json()
        return document

    async def wait_until_settled(self, plan_id: str) -> None:
        """Wait until the plan is no longer computing."""
        async with asyncio.timeout(TIMEOUT), self.store.watch(PlanId(plan_id)) as notifications:
            async for _ in notifications:
                async with self.store.begin() as tx:
                    plan = await tx.get_plan(PlanId(plan_id))
                if plan is None or plan.status is not PlanStatus.COMPUTING:
                    return


PLAN_PATH = "/v1/workspaces/shop/deployments/web/plan"
NO_WAIT = {"Prefer": "wait=0"}


def make_items(prefix: str) -> list[InventoryItem]:
    """Return one deployment with three targets in two environments."""

    def make_id(number: int) -> str:
        return f"{prefix}0000000-0000-4000-8000-{number:012d}"

    return [
        Deployment(
            DeploymentId(make_id(1)), "web", "Web", job_agent_config={"key": {"env": "KEY"}}
        ),
        Environment(EnvironmentId(make_id(2)), "prod", 'resource.identifier != "lab"'),
        Environment(EnvironmentId(make_id(3)), "stage", 'resource.identifier == "lab"'),
        Resource(ResourceId(make_id(4)), "eu-1", "Europe"),
        Resource(ResourceId(make_id(5)), "same", "Same"),
        Resource(ResourceId(make_id(6)), "lab", "Lab"),
        AgentSpec(AgentId(make_id(7)), "held", "held", {"token": {"env": "TOKEN"}}),
    ]


class FakeValidator(ScriptedValidator):
    """Rejects rules with the word BROKEN, and warns about rules with the word DEAD."""

    async def check(self, rules: Sequence[Rule]) -> Sequence[Problem]:
        broken = [f"{rule.policy}/{rule.name}" for rule in rules if "BROKEN" in rule.rego]
        if broken:
            raise InvalidRequest(f"the rules have errors: {', '.join(broken)}")
        return [Problem(f"{rule.name}:1", "rego", "dead") for rule in rules if "DEAD" in rule.rego]


async def make_api_harness(
    store: Store,
    dsn: str,
    limits: PlanLimits | None = None,
    webhook_secret: bytes | None = None,
) -> ApiHarness:
    clock, agent = OffsetClock(), PausableAgent()
    app = create_app(
        Services(
            store=store,
            selectors=Selectors(ThreadIsolation()),
            validator=FakeValidator(),
            clock=clock,
            limits=limits or PlanLimits(),
            agents=SingleAgentRegistry(agent),
            webhook_secret=webhook_secret,
            repositories=RepositoryDeployments(Selectors(ThreadIsolation())),
            isolation=ThreadIsolation(),
        )
    )
    api = ApiHarness(app, store, agent, clock, dsn)
    for prefix, slug in (("a", "shop"), ("b", "rival")):
        workspace = Workspace(
            WorkspaceId(f"{prefix}1111111-0000-4000-8000-000000000000"), slug, slug
        )
        api.workspaces[slug] = workspace
        async with store.begin() as tx:
            await tx.put_workspace(workspace)
            await tx.put_items(workspace.id, make_items(prefix))
    grants = {
        "root": Grant("root", Role.ADMIN, None),
        "rival": Grant("rival", Role.ADMIN, api.workspaces["rival"].id),
    } | {role.value: Grant(role.value, role, api.workspaces["shop"].id) for role in Role}
    for name, grant in grants.items():
        api.tokens[name], _ = await create_token(store, clock, grant)
    return api


@asynccontextmanager
async def run_worker(api: ApiHarness, **overrides: Any) -> AsyncIterator[None]:
    """Run a worker until the end of the block. `overrides` are passed to `Tasks`."""
    tasks = Tasks(
        api.store,
        SingleAgentRegistry(api.agent),
        FakeValidator(),
        None,
        Selectors(ThreadIsolation()),
        SecretResolver({}, []),
        api.clock,
        isolation=ThreadIsolation(),
        **overrides,
    )
    queue = Queue(PostgresQueue(api.dsn), tasks.get_handlers(), QueueOptions())
    task = asyncio.create_task(queue.run())
    async with asyncio.timeout(TIMEOUT):
        await queue.listening.wait()
    try:
        yield
    finally:
        api.agent.unpaused.set()
        async with asyncio.timeout(TIMEOUT):
            await queue.stop()
            await task


@asynccontextmanager
async def serve_locally(app: FastAPI) -> AsyncIterator[str]:
    """Serve the application on a free port, and return its address."""
    config = uvicorn.Config(
        app, port=0, log_config=None, access_log=False, lifespan="off", timeout_graceful_shutdown=1
    )
    server = uvicorn.Server(config)
    sockets = [config.bind_socket()]
    task = asyncio.create_task(server.serve(sockets))
    try:
        async with asyncio.timeout(TIMEOUT):
            while not server.started:
                await asyncio.sleep(0)
        yield f"http://127.0.0.1:{sockets[0].getsockname()[1]}"
    finally:
        server.should_exit = True
        async with asyncio.timeout(TIMEOUT):
            await task
