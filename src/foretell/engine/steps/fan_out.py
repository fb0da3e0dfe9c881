"""Step 2: expand a plan into targets and invocations, and enqueue their `invoke` jobs.

A *target* is one deployment (an application or Terraform module) on one resource, such as `web` on
the cluster `prod-eu`. An *invocation* is one agent, such as Helm, planning one target. Selectors
pick both from the *inventory*, the list of deployments, environments, resources and agents.

The inventory usually comes from the server's database. For the plan of a whole repository it comes
from the pull request, so it's untrusted and its size is limited.
"""

import asyncio
from collections.abc import Iterator, Sequence
from dataclasses import replace
from datetime import timedelta

from foretell.engine.agent.interface import Agents
from foretell.engine.outcomes.baseline import find_target_branch
from foretell.engine.outcomes.rule_selection import apply_policies
from foretell.engine.plans.observations import save_repository_targets
from foretell.engine.plans.outdated import lock_refreshed_plans
from foretell.engine.plans.progress import make_progress_job
from foretell.engine.plans.repository_plan import RepositorySteps
from foretell.engine.plans.retry import keep_costly_results, reuse_results
from foretell.engine.store.interface import Store, Tx
from foretell.engine.store.planned import PlanInputs, PlannedTarget
from foretell.engine.store.pull_requests import Forge
from foretell.engine.store.queue import Job, Step
from foretell.engine.targets.agent_checks import AgentChecks, check_agents
from foretell.engine.targets.base_config import add_base_config_targets
from foretell.engine.targets.builder import TargetBuilder
from foretell.engine.targets.render_groups import make_invoke_jobs
from foretell.errors import AgentRejected, InvalidRequest, MachineFailure
from foretell.inventory.selectors import Selectors
from foretell.model.context import make_version
from foretell.model.plan import Plan, PlanId, PlanReason, PlanRequest, PlanStatus
from foretell.model.target import SelectorMatcher
from foretell.system.clock import Clock

_SLACK_PER_JOB = timedelta(seconds=10)
_REFRESH_POLL_INTERVAL = timedelta(seconds=5)
MAX_COPIED_BYTES = 256 * 1024**2
"""Every invocation stores a copy of the request's values. This limits their total per plan."""
MAX_REPOSITORY_TARGETS = 10_000
"""The limit for a repository's own inventory. Applications within a cluster don't count."""
MAX_REPOSITORY_AGENT_CHECKS = 100_000
"""The limit for a repository's deployments times agents. These checks run outside the sandbox."""


async def fan_out(  # noqa: PLR0913 - a step gets each of its services
    store: Store,
    agents: Agents,
    selectors: Selectors,
    clock: Clock,
    *,
    plan_id: PlanId,
    repository: RepositorySteps | None = None,
    forge: Forge | None = None,
) -> None:
    """Save the plan's targets and enqueue the next jobs. Does nothing if it already has targets.

    Invalid input, such as a broken selector, fails the plan: a retry would give the same error.
    """
    async with store.begin() as tx:
        plan = await tx.get_plan(plan_id)
        if plan is None or not _needs_targets(plan):
            return
        replaced = await lock_refreshed_plans(tx, plan)
        if any(older.status is PlanStatus.COMPUTING for older in replaced):
            # A refresh needs the results of their Terraform runs.
            await tx.enqueue([Job(Step.FAN_OUT, plan.id, _REFRESH_POLL_INTERVAL)])
            return
        inputs = await tx.get_plan_inputs(plan)

    # Hold no lock or connection here: the sandbox may be busy, and selectors may be slow.
    try:
        inputs = replace(inputs, target_branch=await find_target_branch(forge, plan.request))
        if inputs.deployment.repository and repository:
            all_inputs, record = await repository.read_deployments(plan, inputs)
            targets = await _build_repository_targets(plan, all_inputs, agents, selectors)
        else:
            record = None
            targets = await build_targets(plan, inputs, agents, selectors)
        targets = await apply_policies(selectors, inputs.inventory.policies, targets)
        _check_request_size(plan.request, sum(len(target.invocations) for target in targets))
    except (InvalidRequest, AgentRejected, MachineFailure) as error:
        # `str` appends the individual problems, such as the invalid fields of an inventory file.
        message = str(error) if inputs.deployment.repository else error.message
        async with store.begin() as tx:
            if plan := await _lock_waiting_plan(tx, plan_id):
                await tx.save_failed_plan(plan.fail(PlanReason.INTERNAL, clock.now(), message))
        return
    jobs = await asyncio.to_thread(make_invoke_jobs, targets, agents)

    async with store.begin() as tx:
        plan = await _lock_waiting_plan(tx, plan_id)
        if plan is None:
            return

        await tx.insert_targets(plan, targets, clock.now())
        if record:
            await tx.save_repository_record(plan.id, record)
            await save_repository_targets(tx, plan, targets)

        # A retry or a refresh copies earlier results into the rows that were just inserted.
        now = clock.now()
        if plan.request.webhook.refresh:
            previous = replaced[-1] if replaced else None
            reused_ids = await keep_costly_results(
                tx, selectors, plan, targets, agents=agents, previous=previous, now=now
            )
        else:
            reused_ids = await reuse_results(tx, selectors, plan, targets, now=now)
        jobs = [job for job in jobs if job.id not in reused_ids]
        if jobs:
            await tx.enqueue([*_spread_jobs(jobs, plan), *make_progress_job(plan, clock.now())])
        else:
            await tx.enqueue([Job(Step.SETTLE, plan.id)])


def _spread_jobs(jobs: Sequence[Job], plan: Plan) -> list[Job]:
    """Stagger the jobs, so that a plan with 2,000 targets doesn't hold up smaller ones (ADR 52).

    `slack` is how long a job lets newer jobs go first: 0 s, 10 s, 20 s and so on. It ends halfway
    to the plan's deadline at the latest, so that a large plan isn't starved.
    """
    limit = (plan.deadline_at - plan.created_at) / 2
    return [
        replace(job, slack=plan.slack + min(rank * _SLACK_PER_JOB, limit))
        for rank, job in enumerate(jobs)
    ]


async def _lock_waiting_plan(tx: Tx, plan_id: PlanId) -> Plan | None:
    """Lock the plan. Returns None if it was canceled, or a duplicate job has saved its targets."""
    plan = await tx.get_plan(plan_id, lock=True)
    return plan if plan and _needs_targets(plan) else None


def _needs_targets(plan: Plan) -> bool:
    return plan.status is PlanStatus.COMPUTING and plan.fanned_out_at is None


def _check_request_size(request: PlanRequest, invocation_count: int) -> None:
    size = len(str((make_version(request), request.job_agent_config)))
    if size * invocation_count > MAX_COPIED_BYTES:
        raise InvalidRequest(
            f"the request has about {size:,} bytes, which is too much for {invocation_count:,} "
            "invocations: send fewer values, or select fewer targets"
        )


async def build_targets(
    plan: Plan, inputs: PlanInputs, agents: Agents, selectors: Selectors
) -> tuple[PlannedTarget, ...]:
    """Return the plan's targets with their invocations and contexts.

    An invocation that can't run already has its final status, for example if no agent matches or
    a variable has no value. Raises InvalidRequest for a selector that can't be evaluated.
    """
    agent_checks = check_agents(plan, inputs, agents)
    if inputs.is_trusted:
        return await selectors.run(_expand_deployment, plan, inputs, agent_checks)

    targets = await selectors.run_untrusted(_expand_deployment, plan, inputs, agent_checks)
    _check_target_count(len(targets))
    return targets


async def _build_repository_targets(
    plan: Plan, all_inputs: Sequence[PlanInputs], agents: Agents, selectors: Selectors
) -> Sequence[PlannedTarget]:
    """Return the targets of all deployments of a repository. Raises InvalidRequest."""
    if sum(len(inputs.inventory.agents) for inputs in all_inputs) > MAX_REPOSITORY_AGENT_CHECKS:
        raise InvalidRequest(
            "the repository has too many deployments and job agents for a server: remove job "
            "agents from its inventory"
        )

    checked = [(inputs, check_agents(plan, inputs, agents)) for inputs in all_inputs]
    return await selectors.run_untrusted(_expand_repository, plan, checked)


def _expand_deployment(
    plan: Plan, inputs: PlanInputs, agent_checks: AgentChecks, matches: SelectorMatcher
) -> tuple[PlannedTarget, ...]:
    """Build one deployment's targets in the sandbox of `Selectors`, which supplies `matches`."""
    targets = TargetBuilder(plan, inputs, agent_checks, matches).build()
    if not (inputs.base_configs and inputs.changes):
        return targets

    # A pull request could hide a change by also editing the inventory. So add the targets as the
    # base branch configures them, where they differ (ADR 30).
    def build_base_targets() -> Iterator[PlannedTarget]:
        for config in inputs.base_configs:
            base_inputs = replace(config, owner=inputs.owner)
            yield from TargetBuilder(plan, base_inputs, agent_checks, matches).build()

    return add_base_config_targets(targets, build_base_targets(), inputs.changes)


def _expand_repository(
    plan: Plan, checked: Sequence[tuple[PlanInputs, AgentChecks]], matches: SelectorMatcher
) -> list[PlannedTarget]:
    """Build the targets of all deployments in a single call to the sandbox."""
    targets = [
        replace(target, deployment=inputs.deployment.slug)
        for inputs, agent_checks in checked
        for target in _expand_deployment(plan, inputs, agent_checks, matches)
    ]
    _check_target_count(len(targets))
    return targets


def _check_target_count(count: int) -> None:
    if count > MAX_REPOSITORY_TARGETS:
        raise InvalidRequest(
            f"the repository has {count:,} targets, and the limit for a pull request is "
            f"{MAX_REPOSITORY_TARGETS:,}: exclude some in its inventory"
        )
