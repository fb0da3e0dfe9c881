"""Test data and fixtures for the store's contract."""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta

import pytest

from foretell.engine.planned import PlannedInvocation, PlannedTarget
from foretell.model.diagnostic import Diagnostic
from foretell.model.inputs.context import AgentRef, Checkout, Version
from foretell.model.inputs.dispatch import DispatchContext
from foretell.model.inputs.inventory import (
    AgentSpec,
    Deployment,
    Environment,
    Policy,
    PolicyRule,
    Resource,
)
from foretell.model.inputs.side_builder import SideBuilder
from foretell.model.inputs.target import Target
from foretell.model.plan import (
    AgentId,
    CommitRef,
    DeploymentId,
    EnvironmentId,
    InvocationId,
    Plan,
    PlanId,
    PlanRequest,
    ResourceId,
    TargetId,
    WorkspaceId,
)
from foretell.model.results.change import Action, ResourceChange
from foretell.model.results.evidence import Phase
from foretell.model.results.result import Done, Kind, KindResult, PolicySides, with_facts
from foretell.model.results.round_facts import RemoteChange, RoundFacts, SourceUse
from foretell.model.verdict import Verdict
from foretell.reasons import Reason
from foretell.server.store.inventory import Workspace
from foretell.server.store.postgres import Store
from foretell.server.store.queue import Job, Step
from foretell.system.ids import new_id
from foretell.text.diff.fields import FieldAction, FieldChange

NOW = datetime(2026, 5, 4, 12, 30, 0, 123456, tzinfo=UTC)
MINUTE = timedelta(minutes=1)
UNUSUAL_TEXT = "a\x00b\ud800c\ue000d\ue0000041\u2028e\\u0000 é 😀"
"""Text that a database might reject, but that a store must preserve."""
UNUSUAL_JSON = {
    UNUSUAL_TEXT: [
        UNUSUAL_TEXT,
        None,
        True,
        2**70,
        -(2**63),
        1e300,
        1e22,
        0.1,
        -0.5,
        {},
        [],
        "\ue000n1",
    ],
    "z": 1,
    "a": {"nested": {"deeply": [1, 2.0, "3"]}},
}

QueueReader = Callable[[], Awaitable[Mapping[tuple[Step, str], timedelta]]]
"""Returns the committed jobs in the queue, each with its remaining delay."""


@dataclass(frozen=True)
class StoreHarness:
    """A store, and a workspace with one deployment, two environments and two resources."""

    store: Store
    workspace: Workspace = field(
        default_factory=lambda: Workspace(WorkspaceId(new_id()), f"w-{new_id()}", "Team")
    )
    deployment: Deployment = field(
        default_factory=lambda: Deployment(DeploymentId(new_id()), f"api-{new_id()}", "API")
    )
    environments: tuple[Environment, ...] = field(
        default_factory=lambda: (
            Environment(EnvironmentId(new_id()), "staging"),
            Environment(EnvironmentId(new_id()), "Production"),
        )
    )
    resources: tuple[Resource, ...] = field(
        default_factory=lambda: (
            Resource(ResourceId(new_id()), "eu-west", "Ireland"),
            Resource(ResourceId(new_id()), "ap-south", "Mumbai"),
        )
    )
    agent: AgentSpec = field(
        default_factory=lambda: AgentSpec(AgentId(new_id()), "argo", "argo-cd", {"url": "u"})
    )

    async def save_inventory(self) -> StoreHarness:
        async with self.store.begin() as tx:
            await tx.put_workspace(self.workspace)
            await tx.put_items(
                self.workspace.id,
                [self.deployment, *self.environments, *self.resources, self.agent],
            )
        return self

    def make_plan(
        self, *, pr: int | None = None, at: datetime = NOW, request: PlanRequest | None = None
    ) -> Plan:
        github = CommitRef("org", "app", "abc123", pr) if pr is not None else None
        return Plan(
            id=PlanId(new_id()),
            workspace_id=self.workspace.id,
            deployment_id=self.deployment.id,
            request=request or PlanRequest("v2", github=github),
            created_at=at,
            deadline_at=at + 30 * MINUTE,
            expires_at=at + 60 * MINUTE,
        )

    async def insert_plan(self, *, pr: int | None = None, at: datetime = NOW) -> Plan:
        """Save and return a plan that isn't fanned out yet."""
        plan = self.make_plan(pr=pr, at=at)
        async with self.store.begin() as tx:
            await tx.insert_plan(plan)
        return plan

    def make_invocation(
        self, plan: Plan, target: Target, *, type: str = "argo-cd"
    ) -> PlannedInvocation:
        id = InvocationId(new_id())
        builder = SideBuilder(self.deployment, lambda *_: True, Checkout("repo", "sha"))
        side = builder.build_side(target, self.agent, Version("v2", config={"image": UNUSUAL_TEXT}))
        agent = AgentRef(self.agent.id, type, type)
        context = DispatchContext(id, plan.id, plan.workspace_id, agent, side, None)
        return PlannedInvocation(id, agent, 5 * MINUTE, context)

    def make_targets(self, plan: Plan, *, agents: int = 1) -> tuple[PlannedTarget, ...]:
        """Return four unsorted targets."""
        targets = [Target(e, r) for e in self.environments for r in self.resources]
        return tuple(
            PlannedTarget(
                TargetId(new_id()),
                target,
                tuple(self.make_invocation(plan, target, type=f"agent-{n}") for n in range(agents)),
            )
            for target in targets
        )

    async def fan_out(
        self, *, pr: int | None = None, agents: int = 1
    ) -> tuple[Plan, tuple[InvocationId, ...]]:
        """Save a plan with its targets and jobs. Return the plan and its invocation ids."""
        plan = await self.insert_plan(pr=pr)
        targets = self.make_targets(plan, agents=agents)
        ids = tuple(i.id for target in targets for i in target.invocations)
        async with self.store.begin() as tx:
            await tx.insert_targets(plan, targets, NOW)
            await tx.enqueue([Job(Step.INVOKE, id) for id in ids])
        return plan, ids

    async def save_results(
        self, id: InvocationId, outcome: Done, verdicts: Sequence[Verdict] = ()
    ) -> bool:
        async with self.store.begin() as tx:
            invocation = await tx.start_attempt(id, NOW)
            return invocation is not None and await tx.save_done(
                invocation.id, outcome, verdicts, NOW
            )

    async def get_plan(self, plan_id: PlanId) -> Plan:
        async with self.store.begin() as tx:
            plan = await tx.get_plan(plan_id)
        assert plan is not None
        return plan


CHANGE = ResourceChange(
    kind="Deployment",
    name="web",
    action=Action.MODIFY,
    namespace="shop",
    api_version="apps/v1",
    before=f"before {UNUSUAL_TEXT}",
    after="after",
    diff="-a\n+b\n",
    additions=1,
    deletions=1,
    notes=("renamed to X", UNUSUAL_TEXT),
    fields=(FieldChange("spec.a", FieldAction.MODIFY, 1.0, UNUSUAL_TEXT, new_line=3),),
    is_kept=True,
    result_kind="manifest",
)
MANIFEST = KindResult(
    kind=Kind("manifest"),
    current=f"old\n{UNUSUAL_TEXT}",
    proposed="new\n",
    has_changes=True,
    content_hash="h1:00",
    plan_key_id="k1",
    approval="p2:approved",
    diff=f"-{UNUSUAL_TEXT}\n+new\n",
    additions=1,
    deletions=2,
    resources=(CHANGE,),
    suppressed=3,
    fields=CHANGE.fields,
    policy=PolicySides(None, UNUSUAL_JSON),
)
UNKNOWN_RESULT = KindResult(Kind("cr"), "", "", None)
UNCHANGED_RESULT = KindResult(Kind("plan"), "same", "same", False, diff="")
FACTS = RoundFacts(
    uses=(SourceUse(("a.yaml",), "Application/a/b", diagnostic=Diagnostic(Reason.PLUGIN, "own")),),
    lacks_only_deployers=True,
    remotes=(RemoteChange("1.0.0", "1.1.0", can_move=True),),
    is_fully_shown=True,
)
PHASES = Phase("render", 1.25), Phase("x", 0.1)
DONE = with_facts(
    Done((MANIFEST, UNKNOWN_RESULT, UNCHANGED_RESULT), notes=(UNUSUAL_TEXT,), phases=PHASES), FACTS
)
UNCHANGED = Done((UNCHANGED_RESULT,))
POLICY = Policy(
    id=new_id(),
    name="replicas",
    rules=(PolicyRule("two", "package p\n", "at least two", mandatory=False),),
    overrides_role="admin",
    overrides_count=2,
)


class StoreTests:
    """Base class of the tests. Implementations override `store` and `read_queue`."""

    @pytest.fixture
    def store(self) -> Store:
        raise NotImplementedError("override this to return a store on an empty, migrated database")

    @pytest.fixture
    def read_queue(self) -> QueueReader:
        raise NotImplementedError("override this to return a reader of the store's queue")

    @pytest.fixture
    async def harness(self, store: Store) -> StoreHarness:
        return await StoreHarness(store).save_inventory()
