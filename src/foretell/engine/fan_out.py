"""Step 2: turn a plan into targets, and each target's job agents into invocations."""

from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import timedelta

import structlog

from foretell.engine.agent.interface import Agent, Agents
from foretell.engine.agent.repository import restrict_context
from foretell.engine.progress import make_progress_job
from foretell.engine.repository_plan import DeploymentReader
from foretell.engine.request_config import check_request_config
from foretell.engine.retry import reuse_results
from foretell.engine.store.interface import Store
from foretell.engine.store.rows import Job, PlanInputs, PlannedInvocation, PlannedTarget, Step
from foretell.errors import AgentRejected, ForetellError, InvalidRequest
from foretell.inventory.selectors import Selectors
from foretell.model.context import (
    AgentRef,
    Deployed,
    DispatchContext,
    PartRef,
    Side,
    SideBuilder,
    Version,
    list_argo_clusters,
    make_version,
    merge_config,
)
from foretell.model.inventory import AgentSpec, Deployment, Inventory
from foretell.model.plan import (
    AgentId,
    InvocationId,
    Plan,
    PlanId,
    PlanReason,
    PlanRequest,
    PlanStatus,
    TargetId,
)
from foretell.model.result import Status
from foretell.model.target import (
    PART_OF,
    AgentPair,
    SelectorMatcher,
    Target,
    pair_agents,
    select_agents,
    select_inventory_targets,
)
from foretell.system.clock import Clock
from foretell.system.ids import new_id

_log = structlog.get_logger()
MAX_COPIED_BYTES = 256 * 1024**2
"""Every invocation stores a copy of the request's values. This limits their total per plan."""
MAX_REPOSITORY_TARGETS = 10_000
"""How many targets a repository's own inventory can have, without their parts."""
MAX_REPOSITORY_AGENT_CHECKS = 100_000
"""The limit for its deployments times its job agents, which the worker's own process checks."""
NO_AGENT = AgentRef(AgentId(""), "", "")


async def fan_out(
    store: Store,
    agents: Agents,
    selectors: Selectors,
    clock: Clock,
    plan_id: PlanId,
    reader: DeploymentReader | None = None,
) -> None:
    """Save the plan's targets and enqueue the next jobs. Does nothing if it already has targets.

    An invalid selector fails the plan: trying again would give the same error.
    """
    async with store.begin() as tx:
        plan = await tx.get_plan(plan_id)
        if plan is None or not _needs_targets(plan):
            return
        inputs = await tx.get_plan_inputs(plan)
    # Hold no lock or connection here: the sandbox may be busy, and selectors may be slow.
    targets: Sequence[PlannedTarget] = ()
    findings = None
    failure = ""
    try:
        if inputs.deployment.repository and reader:
            all_inputs, findings = await reader.read_deployments(plan, inputs)
            targets = await _build_repository_targets(plan, all_inputs, agents, selectors)
        else:
            targets = await build_targets(plan, inputs, agents, selectors)
        _check_request_size(plan.request, sum(len(target.invocations) for target in targets))
    except (InvalidRequest, AgentRejected) as error:
        failure = str(error) if inputs.deployment.repository else error.message
    async with store.begin() as tx:
        plan = await tx.get_plan(plan_id, lock=True)
        if plan is None or not _needs_targets(plan):
            return
        if failure:
            _log.warning("plan.failed", plan=plan.id, error=failure)
            await tx.save_failed_plan(plan.fail(PlanReason.INTERNAL, clock.now(), failure))
            return
        await tx.insert_targets(plan, targets, clock.now())
        if findings:
            await tx.save_repository_findings(plan.id, findings)
        reused_ids = await reuse_results(tx, selectors, plan, targets, clock.now())
        jobs = [
            Job(Step.INVOKE, invocation.id)
            for target in targets
            for invocation in target.invocations
            if invocation.status is Status.COMPUTING and invocation.id not in reused_ids
        ]
        if jobs:
            await tx.enqueue([*jobs, *make_progress_job(plan, clock.now())])
        else:
            await tx.enqueue([Job(Step.SETTLE, plan.id)])


def _needs_targets(plan: Plan) -> bool:
    return plan.status is PlanStatus.COMPUTING and plan.fanned_out_at is None


def _check_request_size(request: PlanRequest, invocation_count: int) -> None:
    """Raise InvalidRequest if the invocations' copies of the request exceed MAX_COPIED_BYTES."""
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

    An invocation that can't run is returned as settled, for example if no agent matches or a
    variable has no value. Raises InvalidRequest for a selector that can't be evaluated.
    """
    return await selectors.run(_build_targets, plan, inputs, _check_agents(plan, inputs, agents))


async def _build_repository_targets(
    plan: Plan, all_inputs: Sequence[PlanInputs], agents: Agents, selectors: Selectors
) -> Sequence[PlannedTarget]:
    """Return the targets of all deployments of a repository. Raises InvalidRequest."""
    if sum(len(inputs.inventory.agents) for inputs in all_inputs) > MAX_REPOSITORY_AGENT_CHECKS:
        raise InvalidRequest(
            "the repository has too many deployments and job agents for a server: remove job "
            "agents from its inventory"
        )
    checked = [(inputs, _check_agents(plan, inputs, agents)) for inputs in all_inputs]
    return await selectors.run_untrusted(_build_all_targets, plan, checked)


@dataclass(frozen=True, slots=True)
class _AgentCheck:
    """What the installed agent means for a plan. The sandbox that builds targets has no agents."""

    timeout: timedelta
    disabled_reason: str
    request_error: str
    reads_live_state: bool
    repository_keys: frozenset[str]


_AgentChecks = Mapping[tuple[str, str], _AgentCheck]
"""The check of each job agent, by its type and name."""


def _check_agents(plan: Plan, inputs: PlanInputs, agents: Agents) -> _AgentChecks:
    specs = (*(inputs.base.agents if inputs.base else ()), *inputs.inventory.agents)
    return {
        (spec.type, spec.name): _check_agent(spec, inputs, plan.request, agents) for spec in specs
    }


def _check_agent(
    spec: AgentSpec, inputs: PlanInputs, request: PlanRequest, agents: Agents
) -> _AgentCheck:
    deployment, agent = inputs.deployment, agents.find(spec.type)
    timeout = deployment.plan.timeout or (agent.timeout if agent else timedelta(0))
    request_error = ""
    try:
        check_request_config(request.job_agent_config, spec, agents)
    except InvalidRequest as error:
        request_error = error.message
    # A repository's own configs can be large, and they can't read the live state.
    config = {} if inputs.owner else merge_config(spec.config, deployment.job_agent_config)
    return _AgentCheck(
        timeout,
        _explain_why_disabled(deployment, agent),
        request_error,
        reads_live_state=agent is not None and agent.reads_live_state(config),
        repository_keys=agent.repository_keys if agent else frozenset(),
    )


def _explain_why_disabled(deployment: Deployment, agent: Agent | None) -> str:
    """Return why this agent doesn't plan the deployment, or ""."""
    if deployment.plan.enabled is False:
        return "plans are turned off for this deployment (plan.enabled: false)"
    if deployment.plan.enabled is None and agent is not None and agent.opt_in:
        return (
            f"plans of {agent.type} are opt-in: set plan.enabled: true for this deployment "
            "to get them"
        )
    return ""


def _build_targets(
    plan: Plan, inputs: PlanInputs, agent_checks: _AgentChecks, matches: SelectorMatcher
) -> tuple[PlannedTarget, ...]:
    return _TargetBuilder(plan, inputs, agent_checks, matches).build()


def _build_all_targets(
    plan: Plan, checked: Sequence[tuple[PlanInputs, _AgentChecks]], matches: SelectorMatcher
) -> list[PlannedTarget]:
    targets = [
        replace(target, deployment=inputs.deployment.slug)
        for inputs, agent_checks in checked
        for target in _build_targets(plan, inputs, agent_checks, matches)
    ]
    if len(targets) > MAX_REPOSITORY_TARGETS:
        raise InvalidRequest(
            f"the repository has {len(targets):,} targets, and a server plans at most "
            f"{MAX_REPOSITORY_TARGETS:,}: exclude some in its inventory"
        )
    return targets


@dataclass(frozen=True, slots=True)
class _Revision:
    """A deployment and its inventory at one revision."""

    side_builder: SideBuilder
    inventory: Inventory

    def select_targets(self, request: PlanRequest) -> Mapping[tuple[str, str], Target]:
        """Return the request's targets by `Target.key`, sorted by that key."""
        side_builder = self.side_builder
        targets = select_inventory_targets(
            side_builder.deployment, self.inventory, request, side_builder.matches
        )
        return {target.key: target for target in targets}

    def select_agents(self, target: Target) -> tuple[AgentSpec, ...]:
        """Return the job agents that plan `target`."""
        return select_agents(
            self.side_builder.deployment, target, self.inventory.agents, self.side_builder.matches
        )


class _TargetBuilder:
    """Builds the targets of one plan.

    The proposed side comes from the inventory that is being planned, the *head*. The current side
    comes from the version that is recorded as deployed. If the plan compares two revisions of an
    inventory, the current side comes from the older one, the *base*. A target may then be missing
    from either revision.
    """

    def __init__(
        self, plan: Plan, inputs: PlanInputs, agent_checks: _AgentChecks, matches: SelectorMatcher
    ) -> None:
        self._plan = plan
        self._inputs = inputs
        self._agent_checks = agent_checks
        clusters = list_argo_clusters(inputs.inventory.resources)
        self._head = _Revision(
            SideBuilder(inputs.deployment, matches, inputs.source, clusters), inputs.inventory
        )
        self._base = _find_base_revision(inputs, matches)

    def build(self) -> tuple[PlannedTarget, ...]:
        """Return the selected targets, followed by those that only the base revision has."""
        head = self._head.select_targets(self._plan.request)
        base = self._base.select_targets(self._plan.request) if self._base else {}
        # Don't report a part (an application in a cluster) as removed if only the base lists it.
        # Its objects then appear in the cluster's target.
        base = {key: target for key, target in base.items() if key in head or not target.parent_key}
        clusters = self._build_clusters_with_parts(head)
        others = (
            self._build_target(head.get(key), base.get(key))
            for key, target in {**head, **base}.items()
            if key not in clusters and not head.get(key, target).parent_key
        )
        return (*others, *clusters.values())

    def _build_clusters_with_parts(
        self, selected: Mapping[tuple[str, str], Target]
    ) -> Mapping[tuple[str, str], PlannedTarget]:
        """Build one target for each cluster with selected parts. Its agents plan all of them.

        If the cluster itself isn't selected, its first part takes its place. Returns the targets by
        the cluster's `Target.key`. Raises InvalidRequest for an invalid part.
        """
        parts_by_parent = defaultdict(list)
        for target in selected.values():
            if target.parent_key:
                parts_by_parent[target.parent_key].append(target)
        if not parts_by_parent:
            return {}
        unfiltered_request = PlanRequest(self._plan.request.tag)
        head_targets = self._head.select_targets(unfiltered_request)
        base_targets = self._base.select_targets(unfiltered_request) if self._base else {}
        clusters = {}
        for key, parts in parts_by_parent.items():
            for part in parts:
                _check_part(part, head_targets.get(key), base_targets.get(part.key))
            cluster = self._build_target(head_targets[key], base_targets.get(key))
            clusters[key] = _add_parts(cluster, selected.get(key, parts[0]), parts)
        return clusters

    def _build_target(self, head: Target | None, base: Target | None) -> PlannedTarget:
        """Combine a target's proposed (`head`) and current (`base`) definition for the plan."""
        target = head or base
        assert target is not None, "the target must exist in the head or the base revision"
        if head is None:
            change = "removed"
        elif base is None and self._inputs.base is not None:
            change = "new"
        else:
            change = ""
        return PlannedTarget(
            id=TargetId(new_id()),
            target=target,
            invocations=self._build_invocations(head, base),
            change=change,
        )

    def _build_invocations(
        self, head: Target | None, base: Target | None
    ) -> tuple[PlannedInvocation, ...]:
        """Return an invocation for each agent. Without agents, return one that explains why."""
        try:
            pairs = self._pair_agents(head, base)
        except InvalidRequest as error:
            return (self._make_agentless_invocation(Status.ERRORED, "rejected", error.message),)
        if not pairs:
            message = "no job agent matches the deployment's jobAgentSelector"
            return (self._make_agentless_invocation(Status.UNSUPPORTED, "", message),)
        return tuple(self._build_invocation(pair, head, base) for pair in pairs)

    def _pair_agents(self, head: Target | None, base: Target | None) -> tuple[AgentPair, ...]:
        """Pair the target's agents in the proposed inventory with those in the current one."""
        base_agents = self._base.select_agents(base) if self._base and base else ()
        if head is None:
            return tuple(AgentPair(None, agent) for agent in base_agents)
        agents = self._head.select_agents(head)
        if base is None:
            return tuple(AgentPair(agent, agent) for agent in agents)
        return pair_agents(agents, base_agents) if agents else ()

    def _make_agentless_invocation(
        self, status: Status, reason: str, message: str
    ) -> PlannedInvocation:
        """Return an already finished invocation for a target that no agent can plan."""
        id = InvocationId(new_id())
        return PlannedInvocation(id, NO_AGENT, timedelta(0), None, status, reason, message)

    def _build_invocation(
        self, pair: AgentPair, head: Target | None, base: Target | None
    ) -> PlannedInvocation:
        id = InvocationId(new_id())
        spec = pair.proposed or pair.current
        assert spec is not None, "a pair has at least one agent"
        ref = AgentRef(spec.id, spec.name, spec.type)
        check = self._agent_checks[spec.type, spec.name]
        timeout = check.timeout
        if message := check.disabled_reason:
            return PlannedInvocation(id, ref, timeout, None, Status.UNSUPPORTED, "", message)
        if pair.unpaired:
            message = (
                f"Can't compare: the job agents of this target change ({pair.unpaired}), and it's "
                "unclear which one replaces which. Change them in a separate commit."
            )
            # An invocation that is completed but has no result is reported as unknown.
            return PlannedInvocation(id, ref, timeout, None, Status.COMPLETED, "", message)
        base_source, source = self._inputs.base_source, self._inputs.source
        try:
            context = DispatchContext(
                invocation_id=id,
                plan_id=self._plan.id,
                workspace_id=self._plan.workspace_id,
                agent=ref,
                proposed=self._build_proposed_side(pair.proposed, head),
                current=self._build_current_side(pair.current, head, base),
                head=self._plan.request.github,
                # Use the base's settings, so that a change can't add an ignore rule for itself.
                compare=(self._base or self._head).side_builder.deployment.plan.compare,
                revisions=(base_source, source) if base_source and source else None,
                plans_all=self._plan.request.plans_all,
            )
        except ForetellError as error:
            status, message = Status.ERRORED, error.message
            return PlannedInvocation(id, ref, timeout, None, status, "rejected", message)
        try:
            if owner := self._inputs.owner:
                context = restrict_context(context, check.repository_keys, owner)
        except InvalidRequest as error:
            return PlannedInvocation(id, ref, timeout, None, Status.UNSUPPORTED, "", error.message)
        return PlannedInvocation(id, ref, timeout, context)

    def _build_proposed_side(self, spec: AgentSpec | None, head: Target | None) -> Side | None:
        """Return the agent's input for the proposed version; None if target or agent is removed."""
        if head is None or spec is None:
            return None
        if error := self._agent_checks[spec.type, spec.name].request_error:
            raise InvalidRequest(error)
        request = self._plan.request
        return self._head.side_builder.build_side(
            head, spec, make_version(request), request_config=request.job_agent_config
        )

    def _build_current_side(
        self, spec: AgentSpec | None, head: Target | None, base: Target | None
    ) -> Side | None:
        """Return the input to compare with: the base revision, or else the deployed version."""
        if spec is None:
            return None
        if self._inputs.base is None:
            return self._build_deployed_side(spec, head)
        if self._base is None or base is None:
            return None
        source = self._base.side_builder.source
        return self._base.side_builder.build_side(
            base, spec, Version(source.revision if source else "")
        )

    def _build_deployed_side(self, spec: AgentSpec, head: Target | None) -> Side | None:
        """Return the agent's input for the recorded version, else for the merge base, or None."""
        if head is None:
            return None
        deployed = self._inputs.deployed.get((head.environment.id, head.resource.id))
        if deployed is None and not self._agent_checks[spec.type, spec.name].reads_live_state:
            deployed = _assume_merge_base(self._plan.request)
        if deployed is None:
            return None
        return self._head.side_builder.build_side(
            head, spec, deployed.version, variables=deployed.variables
        )


def _assume_merge_base(request: PlanRequest) -> Deployed | None:
    """Return the merge base of a pull request from the webhook as a version, or None."""
    sha, branch = request.webhook.merge_base, request.webhook.base_branch
    metadata = {**request.metadata, "git/sha": sha, "git/branch": branch}
    return Deployed(Version(sha, metadata=metadata)) if sha else None


def _check_part(part: Target, parent: Target | None, base: Target | None) -> None:
    """Raise InvalidRequest unless `part`, one application of a cluster, has a valid `parent`.

    `base` is the same target in the base revision. If it exists, it must be a part there too.
    """
    subject = f"resource {part.resource.identifier!r}"
    if parent is None or parent.parent_key:
        raise InvalidRequest(
            f"{subject} is a part of {part.resource.metadata[PART_OF]!r}, but that resource either "
            f"isn't a target of this deployment in {part.environment.name}, or is itself a part "
            f"({PART_OF})"
        )
    if base and not base.parent_key:
        raise InvalidRequest(
            f"{subject} becomes a part of another resource ({PART_OF}), which would hide its "
            "changes: give it a new identifier"
        )


def _add_parts(cluster: PlannedTarget, target: Target, parts: Sequence[Target]) -> PlannedTarget:
    """Return a cluster's target that also plans `parts`, and that is shown as `target`.

    `target` is the cluster itself, or one of the parts.
    """
    resources = (part.resource for part in parts if part is not target)
    refs = tuple(PartRef(item.id, item.identifier, item.name) for item in resources)
    part = target.resource.name if target.parent_key else ""
    invocations = (
        replace(invocation, context=replace(invocation.context, part=part, parts=refs))
        if invocation.context
        else invocation
        for invocation in cluster.invocations
    )
    return replace(cluster, target=target, invocations=tuple(invocations))


def _find_base_revision(inputs: PlanInputs, matches: SelectorMatcher) -> _Revision | None:
    """Return the base revision. None if the plan has no base, or the deployment isn't in it."""
    if inputs.base is None:
        return None
    for deployment in inputs.base.deployments:
        if deployment.slug == inputs.deployment.slug:
            clusters = list_argo_clusters(inputs.base.resources)
            side_builder = SideBuilder(deployment, matches, inputs.base_source, clusters)
            return _Revision(side_builder, inputs.base)
    return None
