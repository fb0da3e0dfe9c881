"""Run a whole plan in one process, without a database or a queue.

An invocation is an asyncio task here and a queued job on a server. Both call the same functions, so
they produce the same report.

`PlanRunner` has three stages: `prepare`, `announce_targets` and `run_prepared`. They are separate,
so that `planning/planner.py` can plan several deployments that depend on each other.
"""

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from datetime import timedelta
from functools import partial

from msgspec import field

from foretell.engine.agent.interface import Agents
from foretell.engine.attempts import (
    DEFAULT_PLAN_TTL,
    Requeue,
    abandon_invocation,
    run_attempt,
    sweep_agents,
)
from foretell.engine.in_memory_results import (
    FinishedInvocation,
    InMemoryResults,
    make_target_states,
)
from foretell.engine.outcomes.evaluation import evaluate_response
from foretell.engine.outcomes.rule_selection import apply_policies
from foretell.engine.outcomes.rules import PolicyGate
from foretell.engine.planned import (
    FinalStatus,
    PlanInputs,
    PlannedInvocation,
    PlannedTarget,
    make_plan,
)
from foretell.engine.targets.builder import build_targets
from foretell.errors import InvalidRequest
from foretell.frozen import Frozen, replace
from foretell.inventory.identity import make_workspace_id
from foretell.inventory.secrets import SecretResolver
from foretell.inventory.selectors import Selectors
from foretell.model.inputs.dispatch import DispatchContext
from foretell.model.inputs.inventory import AgentSpec, Policy
from foretell.model.invocation import Invocation
from foretell.model.limits import PlanLimits
from foretell.model.plan import (
    InvocationId,
    Plan,
    PlanReason,
    PlanRequest,
    PlanStatus,
    ResultId,
    TargetId,
)
from foretell.model.results.result import Done, KindResult
from foretell.model.status.plan_report import PlanReport, make_report
from foretell.model.status.rollup import aggregate_targets
from foretell.model.status.state import TargetState
from foretell.policy.validator import Validator
from foretell.system.clock import Clock
from foretell.system.isolation.sandbox import Isolation

ProgressCallback = Callable[[int, int, str], None]
"""Called with the number of finished invocations, their total, and the reason for waiting."""

_ABANDON_TIMEOUT = timedelta(seconds=15)
"""How long an agent may clean up after its plan is canceled."""
_STALL_TIMEOUT = timedelta(seconds=10)
_MAX_CONCURRENT_EVALUATIONS = 4


class FinishedPlan(Frozen):
    """A plan's report, and the full, masked content of the results that it refers to.

    `invocations` omits those that ended without results.
    """

    report: PlanReport
    invocations: Mapping[InvocationId, Invocation] = field(default_factory=dict)
    results: Mapping[ResultId, KindResult] = field(default_factory=dict)


class PreparedPlan(Frozen):
    """A plan with its targets, before any agent has run."""

    workspace_slug: str
    inputs: PlanInputs
    plan: Plan
    targets: Sequence[PlannedTarget] = ()

    def list_contexts(self) -> list[DispatchContext]:
        """Return the input of each invocation that calls an agent."""
        return [context for target in self.targets for context in target.list_contexts()]


class PlanRunner(Frozen):
    """Runs plans in memory. A workspace is a tenant, and not a Terraform workspace.

    Attributes:
        validator: Evaluates policy rules. May be None if no plan has policies.
        concurrency: Limits the simultaneous agent calls of all plans together.
    """

    agents: Agents
    validator: Validator | None
    selectors: Selectors
    clock: Clock
    secrets: SecretResolver
    concurrency: asyncio.Semaphore
    isolation: Isolation
    limits: PlanLimits = field(default_factory=PlanLimits)
    plan_ttl: timedelta = DEFAULT_PLAN_TTL
    sleep: Callable[[float], Awaitable[None]] = asyncio.sleep

    @property
    def gate(self) -> PolicyGate | None:
        """Evaluates rules with this runner's sandbox. None without a `validator`."""
        if self.validator is None:
            return None
        return PolicyGate(self.validator, self.selectors, self.isolation)

    async def prepare(
        self, workspace_slug: str, request: PlanRequest, inputs: PlanInputs
    ) -> PreparedPlan:
        """Create a plan and build its targets. An invalid selector gives a failed plan."""
        workspace_id = make_workspace_id(workspace_slug)
        plan = make_plan(
            workspace_id, inputs.deployment.id, request, now=self.clock.now(), limits=self.limits
        )
        return await self.prepare_within(plan, workspace_slug, inputs)

    async def prepare_within(
        self, plan: Plan, workspace_slug: str, inputs: PlanInputs
    ) -> PreparedPlan:
        """Build targets for an existing plan, with that plan's id, request and deadline."""
        try:
            targets = await build_targets(plan, inputs, self.agents, self.selectors)
        except InvalidRequest as error:
            failed_plan = plan.fail(PlanReason.INTERNAL, self.clock.now(), error.message)
            return PreparedPlan(workspace_slug, inputs, failed_plan)
        return PreparedPlan(workspace_slug, inputs, plan, targets)

    async def announce_targets(
        self, plans: Sequence[PreparedPlan], unselected: Sequence[PlanInputs] = ()
    ) -> None:
        """Give each agent with `needs_all_targets` the inputs of its targets, before any runs.

        A Terraform stack can depend on a stack of another deployment, for example.

        Args:
            plans: The plans that are about to run. They share a workspace and a request.
            unselected: Deployments that won't be planned, but that the plans may depend on.
        """
        contexts = [context for plan in plans for context in plan.list_contexts()]
        agents = map(self.agents.find, {context.agent.type for context in contexts})
        interested = [agent for agent in agents if agent and agent.needs_all_targets]
        if not interested:
            return

        prepare = partial(self.prepare, plans[0].workspace_slug, plans[0].plan.request)
        for unselected_plan in await asyncio.gather(*map(prepare, unselected)):
            contexts += unselected_plan.list_contexts()
        for agent in interested:
            agent.set_targets([context for context in contexts if context.agent.type == agent.type])

    async def run_prepared(
        self,
        prepared: PreparedPlan,
        policies: Sequence[Policy],
        on_progress: ProgressCallback | None = None,
    ) -> FinishedPlan:
        """Run the agents and the rules of a prepared plan, for all invocations concurrently."""
        plan = prepared.plan
        deployment = prepared.inputs.deployment
        slug_and_name = (deployment.slug, deployment.name)
        if plan.status is PlanStatus.FAILED:
            return FinishedPlan(make_report(plan, prepared.workspace_slug, slug_and_name, ()))

        targets = await apply_policies(self.selectors, policies, prepared.targets)
        plan = replace(plan, fanned_out_at=self.clock.now())
        invocation_count = sum(len(target.invocations) for target in targets)
        progress = _Progress(on_progress, invocation_count, self.clock)
        progress.report()

        saved = InMemoryResults()
        run = _PlanRun(self, plan, policies, progress=progress, saved=saved)
        tasks = {}
        async with asyncio.TaskGroup() as group:
            for target in targets:
                calls = (run.invoke(target.id, planned) for planned in target.invocations)
                tasks[target.id] = [group.create_task(call) for call in calls]

        target_states: list[TargetState] = []
        for target in targets:
            finished = [task.result() for task in tasks[target.id]]
            target_states += make_target_states(target, finished)
        plan = plan.complete(self.clock.now())
        rollups = aggregate_targets(target_states)
        report = make_report(plan, prepared.workspace_slug, slug_and_name, rollups)
        return FinishedPlan(report, saved.invocations, saved.results)

    async def sweep(self, specs: Sequence[AgentSpec]) -> None:
        """Let the agents delete the objects that a killed run left on other systems."""
        await sweep_agents(
            self.agents, self.secrets, specs, running_ids=frozenset(), plan_ttl=self.plan_ttl
        )


class _Progress:
    def __init__(self, callback: ProgressCallback | None, total: int, clock: Clock) -> None:
        self._callback = callback
        self._total = total
        self._clock = clock
        self._finished = 0
        self._last_finished_at = clock.now()

    def advance(self) -> None:
        self._finished += 1
        self._last_finished_at = self._clock.now()
        self.report()

    def report(self, waiting_reason: str = "") -> None:
        """Report the counts. Include the reason only if no invocation has finished for a while."""
        if self._callback:
            is_stalled = self._clock.now() - self._last_finished_at >= _STALL_TIMEOUT
            self._callback(self._finished, self._total, waiting_reason if is_stalled else "")


class _PlanRun:
    """Runs the invocations of one plan, and saves their results in `saved`."""

    def __init__(
        self,
        runner: PlanRunner,
        plan: Plan,
        policies: Sequence[Policy],
        *,
        progress: _Progress,
        saved: InMemoryResults,
    ) -> None:
        self._runner = runner
        self._plan = plan
        self._policies = policies
        self._progress = progress
        self._saved = saved
        # With `runner.concurrency`, rules would wait behind all queued agent calls, and the
        # unmasked results would stay in memory until then.
        self._rule_slots = asyncio.Semaphore(_MAX_CONCURRENT_EVALUATIONS)

    async def invoke(self, target_id: TargetId, planned: PlannedInvocation) -> FinishedInvocation:
        """Run the agent, and then the policy rules on its response."""
        if planned.context is None:  # nothing to run, for example because no agent matches
            self._progress.advance()
            final = FinalStatus(planned.status, planned.reason, planned.message)
            return FinishedInvocation.without_results(
                planned.id, planned.agent, final, planned.verdicts
            )

        invocation = Invocation(
            id=planned.id,
            plan_id=self._plan.id,
            target_id=target_id,
            context=planned.context,
            timeout=planned.timeout,
            plan_deadline_at=self._plan.deadline_at,
            has_policies=bool(self._policies),
        )
        invocation, response = await self._poll_agent(invocation)

        gate = self._runner.gate
        async with self._rule_slots:
            evaluation = await evaluate_response(gate, self._policies, invocation.context, response)

        finished = self._saved.save(invocation, evaluation)
        self._progress.advance()
        return finished

    async def _poll_agent(self, invocation: Invocation) -> tuple[Invocation, Done | FinalStatus]:
        """Call the agent until it finishes. Returns the updated invocation and its response."""
        runner = self._runner
        try:
            while True:
                async with runner.concurrency:
                    invocation = replace(
                        invocation,
                        started_at=invocation.started_at or runner.clock.now(),
                        attempts=invocation.attempts + 1,
                    )
                    response = await run_attempt(runner.agents, runner.clock, invocation)
                if not isinstance(response, Requeue):
                    return invocation, response

                invocation = replace(invocation, message=response.message)
                if response.pending:
                    invocation = replace(invocation, state=response.pending.state, failures=0)
                else:
                    invocation = replace(invocation, failures=invocation.failures + 1)
                self._progress.report(response.message)
                await runner.sleep(response.delay.total_seconds())
        except asyncio.CancelledError:
            # An agent that has started may have objects to delete, such as a temporary Application.
            if invocation.attempts:
                with suppress(TimeoutError):
                    async with asyncio.timeout(_ABANDON_TIMEOUT.total_seconds()):
                        await abandon_invocation(runner.agents, invocation)
            raise
