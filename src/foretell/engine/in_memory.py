"""Run a whole plan in memory, without a database or a queue.

It calls the same functions as the steps of a server, so that both give the same report.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from datetime import timedelta
from functools import partial

from foretell.engine.agent.interface import Agents
from foretell.engine.outcomes.evaluation import evaluate_response
from foretell.engine.outcomes.rule_selection import apply_policies
from foretell.engine.outcomes.rules import PolicyGate
from foretell.engine.steps.fan_out import build_targets
from foretell.engine.steps.invoke import Requeue, abandon_invocation, run_attempt
from foretell.engine.steps.submit import Submission, make_plan
from foretell.engine.steps.sweep import DEFAULT_PLAN_TTL, sweep_agents
from foretell.engine.store.rows import (
    FinalStatus,
    PlanInputs,
    PlannedApplication,
    PlannedInvocation,
    PlannedTarget,
)
from foretell.errors import InvalidRequest
from foretell.inventory.identity import make_workspace_id
from foretell.inventory.secrets import SecretResolver
from foretell.inventory.selectors import Selectors
from foretell.model.context import AgentRef, DispatchContext
from foretell.model.inventory import AgentSpec, Policy
from foretell.model.invocation import Invocation
from foretell.model.limits import PlanLimits
from foretell.model.plan import (
    InvocationId,
    Plan,
    PlanId,
    PlanReason,
    PlanRequest,
    PlanStatus,
    ResultId,
    TargetId,
)
from foretell.model.plan_report import PlanReport, make_report
from foretell.model.result import Done, KindResult
from foretell.model.rollup import aggregate_targets
from foretell.model.state import InvocationState, ResultState, TargetState
from foretell.model.verdict import Verdict
from foretell.policy.validator import Validator
from foretell.system.clock import Clock
from foretell.system.ids import new_id
from foretell.system.sandbox import Isolation, ThreadIsolation

ProgressCallback = Callable[[int, int, str], None]
"""Called with the number of settled invocations, their total, and the reason for waiting."""

_ABANDON_TIMEOUT = timedelta(seconds=15)
_STALL_TIMEOUT = timedelta(seconds=10)
_MAX_EVALUATIONS = 4


@dataclass(frozen=True, slots=True)
class FinishedPlan:
    """A plan's report, the invocations that have results, and the results with their content."""

    report: PlanReport
    invocations: Mapping[InvocationId, Invocation] = field(default_factory=dict)
    results: Mapping[ResultId, KindResult] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class PreparedPlan:
    """A plan with its targets, before any agent has run. `workspace` is a slug."""

    workspace: str
    inputs: PlanInputs
    plan: Plan
    targets: Sequence[PlannedTarget] = ()

    def list_contexts(self) -> list[DispatchContext]:
        """Return the input of each invocation that calls an agent."""
        invocations = (item for target in self.targets for item in target.invocations)
        return [invocation.context for invocation in invocations if invocation.context]


@dataclass(frozen=True, slots=True)
class PlanRunner:
    """Runs plans. `concurrency` limits the number of agent calls at a time, over all plans.

    `validator` may be None if no plan has policies.
    """

    agents: Agents
    validator: Validator | None
    selectors: Selectors
    clock: Clock
    secrets: SecretResolver
    concurrency: asyncio.Semaphore
    limits: PlanLimits = field(default_factory=PlanLimits)
    plan_ttl: timedelta = DEFAULT_PLAN_TTL
    sleep: Callable[[float], Awaitable[None]] = asyncio.sleep
    isolation: Isolation = field(default_factory=ThreadIsolation)

    async def run(
        self,
        workspace: str,
        request: PlanRequest,
        inputs: PlanInputs,
        policies: Sequence[Policy] = (),
        on_progress: ProgressCallback | None = None,
    ) -> FinishedPlan:
        """Plan every target and return the finished plan. `workspace` is a slug.

        If canceled, gives the agents up to 15 seconds to clean up.
        """
        prepared = await self.prepare(workspace, request, inputs)
        await self.introduce_peers([prepared])
        return await self.run_prepared(prepared, policies, on_progress)

    async def prepare(
        self, workspace: str, request: PlanRequest, inputs: PlanInputs
    ) -> PreparedPlan:
        """Find a deployment's targets. If a selector is invalid, the plan has failed."""
        submission = Submission(make_workspace_id(workspace), inputs.deployment.id, request)
        plan = make_plan(submission, PlanId(new_id()), self.clock.now(), self.limits)
        return await self.prepare_within(plan, workspace, inputs)

    async def prepare_within(self, plan: Plan, workspace: str, inputs: PlanInputs) -> PreparedPlan:
        """Like `prepare`, for a plan that has its request and its deadline already."""
        try:
            targets = await build_targets(plan, inputs, self.agents, self.selectors)
        except InvalidRequest as error:
            failed_plan = plan.fail(PlanReason.INTERNAL, self.clock.now(), error.message)
            return PreparedPlan(workspace, inputs, failed_plan)
        return PreparedPlan(workspace, inputs, plan, targets)

    async def introduce_peers(
        self, plans: Sequence[PreparedPlan], unselected: Sequence[PlanInputs] = ()
    ) -> None:
        """Tell each agent that `has_peers` all its targets, also those of `unselected` inputs."""
        contexts = [context for plan in plans for context in plan.list_contexts()]
        agents = map(self.agents.find, {context.agent.type for context in contexts})
        if interested := [agent for agent in agents if agent and agent.has_peers]:
            prepare = partial(self.prepare, plans[0].workspace, plans[0].plan.request)
            for other in await asyncio.gather(*map(prepare, unselected)):
                contexts += other.list_contexts()
            for agent in interested:
                agent.set_peers([item for item in contexts if item.agent.type == agent.type])

    async def run_prepared(
        self,
        prepared: PreparedPlan,
        policies: Sequence[Policy] = (),
        on_progress: ProgressCallback | None = None,
    ) -> FinishedPlan:
        """Run the agents and the rules of a prepared plan."""
        workspace, plan, deployment = prepared.workspace, prepared.plan, prepared.inputs.deployment
        slug_and_name = (deployment.slug, deployment.name)
        if plan.status is PlanStatus.FAILED:
            return FinishedPlan(make_report(plan, workspace, slug_and_name, ()))
        targets = await apply_policies(self.selectors, policies, prepared.targets)
        plan = replace(plan, fanned_out_at=self.clock.now())
        invocation_count = sum(len(target.invocations) for target in targets)
        run = _PlanRun(self, plan, policies, on_progress, invocation_count)
        if on_progress:
            on_progress(0, invocation_count, "")
        async with asyncio.TaskGroup() as group:
            tasks_by_target = [
                [
                    group.create_task(run.invoke(target, invocation))
                    for invocation in target.invocations
                ]
                for target in targets
            ]
        target_states = [
            state
            for target, target_tasks in zip(targets, tasks_by_target, strict=True)
            for state in _make_target_states(target, [task.result() for task in target_tasks])
        ]
        plan = plan.complete(self.clock.now())
        report = make_report(plan, workspace, slug_and_name, aggregate_targets(target_states))
        return FinishedPlan(report, run.invocations, run.results)

    async def sweep(self, specs: Sequence[AgentSpec]) -> None:
        """Let the agents delete the objects that a killed run left on other systems."""
        await sweep_agents(self.agents, self.secrets, specs, frozenset(), self.plan_ttl)


@dataclass(frozen=True, slots=True)
class _FinishedInvocation:
    """The final state of an invocation, and of each of its applications."""

    state: InvocationState
    applications: Sequence[tuple[PlannedApplication, InvocationState]] = ()


class _PlanRun:
    """The state of one running plan."""

    def __init__(
        self,
        runner: PlanRunner,
        plan: Plan,
        policies: Sequence[Policy],
        on_progress: ProgressCallback | None,
        invocation_count: int,
    ) -> None:
        self._runner = runner
        self._plan = plan
        self._policies = policies
        self._on_progress = on_progress
        self._invocation_count = invocation_count
        self._finished_count = 0
        self._last_finished_at = runner.clock.now()
        # Not `runner.concurrency`: rules would wait for all queued agents, and hold real values.
        self._rule_slots = asyncio.Semaphore(_MAX_EVALUATIONS)
        self.invocations: dict[InvocationId, Invocation] = {}
        self.results: dict[ResultId, KindResult] = {}

    async def invoke(
        self, target: PlannedTarget, planned: PlannedInvocation
    ) -> _FinishedInvocation:
        """Run the agent and the rules, and return the invocation's final state."""
        if planned.context is None:  # nothing to run, for example because no agent matches
            final = FinalStatus(planned.status, planned.reason, planned.message)
            state = _make_state(planned.id, planned.agent, final)
            finished = _FinishedInvocation(replace(state, verdicts=planned.verdicts))
        else:
            invocation = Invocation(
                id=planned.id,
                plan_id=self._plan.id,
                target_id=target.id,
                context=planned.context,
                timeout=planned.timeout,
                plan_deadline_at=self._plan.deadline_at,
                has_policies=bool(self._policies),
            )
            finished = await self._finish(*await self._poll_agent(invocation))
        self._finished_count += 1
        self._last_finished_at = self._runner.clock.now()
        self._show_progress()
        return finished

    async def _poll_agent(self, invocation: Invocation) -> tuple[Invocation, Done | FinalStatus]:
        """Call the agent until it finishes; if canceled, let it clean up."""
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
                state = response.pending.state if response.pending else invocation.state
                invocation = replace(invocation, state=state, message=response.message)
                self._show_progress(response.message)
                await runner.sleep(response.delay.total_seconds())
        except asyncio.CancelledError:
            if invocation.attempts:
                with suppress(TimeoutError):
                    async with asyncio.timeout(_ABANDON_TIMEOUT.total_seconds()):
                        await abandon_invocation(runner.agents, invocation)
            raise

    async def _finish(
        self, invocation: Invocation, response: Done | FinalStatus
    ) -> _FinishedInvocation:
        """Evaluate the response and its applications, and keep their results."""
        runner = self._runner
        gate = None
        if runner.validator:
            gate = PolicyGate(runner.validator, runner.selectors, runner.isolation)
        async with self._rule_slots:
            evaluation = await evaluate_response(gate, self._policies, invocation.context, response)
        if isinstance(evaluation.response, FinalStatus):
            state = _make_state(invocation.id, invocation.context.agent, evaluation.response)
            return _FinishedInvocation(replace(state, verdicts=evaluation.verdicts))
        application_states = []
        for application in evaluation.applications:
            target_id = application.make_target_id(invocation.target_id)
            own = replace(invocation, id=InvocationId(new_id()), target_id=target_id)
            state = self._record_outcome(own, application.done, application.verdicts)
            # Drop the application's results, because they have real values.
            application_states.append((replace(application, done=Done(())), state))
        state = self._record_outcome(invocation, evaluation.response, evaluation.verdicts)
        return _FinishedInvocation(state, application_states)

    def _record_outcome(
        self, invocation: Invocation, done: Done, verdicts: tuple[Verdict, ...]
    ) -> InvocationState:
        return replace(
            _make_state(invocation.id, invocation.context.agent, FinalStatus.from_outcome(done)),
            evidence=done.evidence,
            verdicts=verdicts,
            results=self._record_results(invocation, done),
        )

    def _record_results(self, invocation: Invocation, done: Done) -> tuple[ResultState, ...]:
        """Keep the results as the database would: without their real values."""
        results = tuple(replace(result, unmasked=None) for result in done.results)
        context = replace(invocation.context, observed_version=done.observed_version)
        self.invocations[invocation.id] = replace(invocation, context=context, results=results)
        states = []
        for index, result in enumerate(results):
            # As in the database, the first result has the id of its invocation.
            id = ResultId(invocation.id if index == 0 else new_id())
            self.results[id] = result
            states.append(ResultState.from_result(id, result))
        return tuple(states)

    def _show_progress(self, message: str = "") -> None:
        """Report progress. Include `message` only if no agent has finished for a while."""
        if self._on_progress:
            is_stalled = self._runner.clock.now() - self._last_finished_at >= _STALL_TIMEOUT
            self._on_progress(
                self._finished_count, self._invocation_count, message if is_stalled else ""
            )


def _make_state(id: InvocationId, agent: AgentRef, final: FinalStatus) -> InvocationState:
    return InvocationState(id, agent, final.status, final.reason, final.message)


def _make_target_states(
    planned_target: PlannedTarget, invocations: Sequence[_FinishedInvocation]
) -> Iterator[TargetState]:
    """Yield the state of the target, and of each application that its agents returned."""
    environment, resource = planned_target.target.environment, planned_target.target.resource
    parent = TargetState(
        id=planned_target.id,
        environment_id=environment.id,
        environment_name=environment.name,
        resource_id=resource.id,
        resource_name=resource.name,
        resource_identifier=resource.identifier,
        invocations=tuple(invocation.state for invocation in invocations),
        change=planned_target.change,
        is_base_config=planned_target.is_base_config,
    )
    yield parent
    applications: dict[TargetId, TargetState] = {}
    for application, state in (
        pair for invocation in invocations for pair in invocation.applications
    ):
        id = application.make_target_id(parent.id)
        applications[id] = replace(
            parent,
            id=id,
            resource_id=application.resource.id,
            resource_name=application.resource.name,
            resource_identifier=application.resource.identifier,
            invocations=(*applications[id].invocations, state) if id in applications else (state,),
            parent_id=parent.id,
            cluster=application.cluster,
        )
    yield from applications.values()
