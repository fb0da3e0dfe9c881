"""Build the targets of a plan, with the input of each invocation."""

from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import timedelta

from foretell.engine.agent.repository import restrict_context
from foretell.engine.coverage.checkouts import ComparedCheckouts
from foretell.engine.coverage.config_paths import find_config_paths
from foretell.engine.coverage.inputs import classify_file
from foretell.engine.store.rows import PlanInputs, PlannedInvocation, PlannedTarget
from foretell.engine.targets.agent_checks import AgentCheck, AgentChecks
from foretell.engine.targets.authority import ANY_VERSION, Authority, digest_config, make_refusal
from foretell.engine.targets.base_config import BaseIdentities
from foretell.errors import ForetellError, InvalidRequest
from foretell.model.agent_pairs import AgentPair, pair_agents
from foretell.model.context import (
    AgentRef,
    ApplicationResource,
    DispatchContext,
    Revisions,
    Side,
    Version,
    make_version,
)
from foretell.model.inventory import AgentSpec, Inventory
from foretell.model.invocation import Status
from foretell.model.plan import AgentId, InvocationId, Plan, PlanRequest, TargetId
from foretell.model.side_builder import SideBuilder, list_argo_clusters
from foretell.model.target import (
    PART_OF,
    SelectorMatcher,
    Target,
    select_agents,
    select_inventory_targets,
)
from foretell.system.ids import new_id

NO_AGENT = AgentRef(AgentId(""), "", "")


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

    def digest_configs(self, target: Target) -> set[str]:
        """Return a digest of the config of each job agent that plans `target`."""
        return {
            digest_config(agent.type, self.side_builder.build_side(target, agent, ANY_VERSION))
            for agent in self.select_agents(target)
        }


class TargetBuilder:
    """Builds the targets of one plan.

    The proposed side comes from the inventory that is being planned, the *head*. The current side
    comes from the version that is recorded as deployed. If the plan compares two revisions of an
    inventory, the current side comes from the older one, the *base*. A target may then be missing
    from either revision.
    """

    def __init__(
        self, plan: Plan, inputs: PlanInputs, agent_checks: AgentChecks, matches: SelectorMatcher
    ) -> None:
        self._plan = plan
        self._inputs = inputs
        self._agent_checks = agent_checks
        clusters = list_argo_clusters(inputs.inventory.resources)
        self._head = _Revision(
            SideBuilder(inputs.deployment, matches, inputs.checkout, clusters), inputs.inventory
        )
        self._base = _find_base_revision(inputs, matches)
        self._identities = BaseIdentities(inputs, matches)
        self._authority = None
        if inputs.authority is not None:
            keys = {type: check.keys for (type, _), check in agent_checks.items()}
            self._authority = Authority(inputs.authority, inputs.deployment.slug, keys, matches)

    def build(self) -> tuple[PlannedTarget, ...]:
        """Return the selected targets, followed by those that only the base revision has."""
        head = self._head.select_targets(self._plan.request)
        base = self._base.select_targets(self._plan.request) if self._base else {}
        # Don't report an application in a cluster as removed if only the base lists it.
        # Its objects then appear in the cluster's target.
        base = {key: target for key, target in base.items() if key in head or not target.parent_key}
        clusters = self._build_clusters_with_applications(head)
        others = (
            self._build_target(head.get(key), base.get(key))
            for key, target in {**head, **base}.items()
            if key not in clusters and not head.get(key, target).parent_key
        )
        return (*others, *clusters.values())

    def _build_clusters_with_applications(
        self, selected: Mapping[tuple[str, str], Target]
    ) -> Mapping[tuple[str, str], PlannedTarget]:
        """Build one target for each cluster with selected applications. Its agents plan them all.

        If the cluster itself isn't selected, its first application takes its place. Returns the
        targets by the cluster's `Target.key`. Raises InvalidRequest for an invalid application.
        """
        applications_by_parent = defaultdict(list)
        for target in selected.values():
            if target.parent_key:
                applications_by_parent[target.parent_key].append(target)
        if not applications_by_parent:
            return {}
        unfiltered_request = PlanRequest(self._plan.request.tag)
        head_targets = self._head.select_targets(unfiltered_request)
        base_targets = self._base.select_targets(unfiltered_request) if self._base else {}
        clusters = {}
        for key, applications in applications_by_parent.items():
            for application in applications:
                _check_application(
                    application, head_targets.get(key), base_targets.get(application.key)
                )
            cluster = self._build_target(head_targets[key], base_targets.get(key))
            clusters[key] = _add_applications(
                cluster, selected.get(key, applications[0]), applications
            )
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
            TargetId(new_id()), target, self._build_invocations(head, base), change
        )

    def _add_identities(
        self,
        invocation: PlannedInvocation,
        base_agent: AgentSpec | None,
        head: Target | None,
        base: Target | None,
    ) -> PlannedInvocation:
        """In a plan of two revisions, add the names and metadata under which policies apply."""
        target, agent = head or base, invocation.agent
        if not (target and self._inputs.changes) or invocation.status is Status.ERRORED:
            return invocation
        identities = self._identities.list_identities(
            target, agent, _make_ref(base_agent) if base_agent else agent
        )
        if context := invocation.context:
            others = tuple(identities[1:] if head else ())
            return replace(invocation, context=replace(context, base_identities=others))
        may_change = self._may_change(head, base)
        return replace(invocation, skipped_as=tuple(identities)) if may_change else invocation

    def _may_change(self, head: Target | None, base: Target | None) -> bool:
        """Estimate from its config whether a target that isn't planned is affected."""
        changes = self._inputs.changes
        if not (head and base and self._base and changes):
            return True
        try:
            if self._base.digest_configs(base) != self._head.digest_configs(head):
                return True
        except InvalidRequest:  # a variable has no value
            return True
        files = ComparedCheckouts(changes.base, changes.head)
        place = head.environment, head.resource
        all_paths = [
            find_config_paths(self._inputs.deployment, agent, place, files)
            for agent in self._head.select_agents(head)
        ]
        return any(
            paths.may_contain(path) and classify_file(path, files)
            for paths in all_paths
            for path in changes.files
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
            skipped = self._make_agentless_invocation(Status.UNSUPPORTED, "", message)
            return (self._add_identities(skipped, None, head, base),)
        return tuple(
            self._add_identities(self._build_invocation(pair, head, base), pair.current, head, base)
            for pair in pairs
        )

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
        ref = _make_ref(spec)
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
        target = head or base
        assert target is not None, "the target must exist in the head or the base revision"
        base_checkout, source = self._inputs.base_checkout, self._inputs.checkout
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
                revisions=Revisions(base_checkout, source) if base_checkout and source else None,
                plans_all=self._plan.request.plans_all,
                assumption=self._inputs.assumptions.get(target.resource.identifier),
                amendments=self._inputs.amendments.get(target.key, ()),
                target_branch=self._inputs.target_branch,
            )
        except ForetellError as error:
            status, message = Status.ERRORED, error.message
            return PlannedInvocation(id, ref, timeout, None, status, "rejected", message)
        try:
            return PlannedInvocation(id, ref, timeout, self._restrict(context, spec, check))
        except InvalidRequest as error:
            return PlannedInvocation(id, ref, timeout, None, Status.UNSUPPORTED, "", error.message)

    def _restrict(
        self, context: DispatchContext, spec: AgentSpec, check: AgentCheck
    ) -> DispatchContext:
        """Return what the agent may get. Raises InvalidRequest if the config isn't allowed."""
        restricted = context
        if owner := self._inputs.owner:
            restricted = restrict_context(context, check.keys.repository_keys, owner)
        if self._authority:
            if check.reads_live_state and context.current is None:
                raise make_refusal("a cluster's live state")
            for side in filter(None, (context.current, context.proposed)):
                self._authority.check(spec, side)
        return restricted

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
        source = self._base.side_builder.checkout
        return self._base.side_builder.build_side(
            base, spec, Version(source.revision if source else "")
        )

    def _build_deployed_side(self, spec: AgentSpec, head: Target | None) -> Side | None:
        """Return the agent's input for the recorded version, else for the merge base, or None."""
        if head is None:
            return None
        deployed = self._inputs.deployed.get((head.environment.id, head.resource.id))
        builder, request = self._head.side_builder, self._plan.request
        if deployed:
            return builder.build_side(head, spec, deployed.version, variables=deployed.variables)
        reads_live_state = self._agent_checks[spec.type, spec.name].reads_live_state
        if reads_live_state or not request.webhook.merge_base:
            return None
        side = builder.build_side(head, spec, _make_merge_base_version(request))
        return replace(side, is_merge_base=True)


def _make_ref(spec: AgentSpec) -> AgentRef:
    return AgentRef(spec.id, spec.name, spec.type)


def _make_merge_base_version(request: PlanRequest) -> Version:
    """Return the merge base of a pull request from the webhook as a version."""
    sha, branch = request.webhook.merge_base, request.webhook.base_branch
    metadata = {**request.metadata, "git/sha": sha, "git/branch": branch}
    return Version(sha, metadata=metadata)


def _check_application(application: Target, parent: Target | None, base: Target | None) -> None:
    """Raise InvalidRequest unless `application` has a valid `parent`.

    `base` is the same target in the base revision. If it exists, it must be an application there
    too.
    """
    subject = f"resource {application.resource.identifier!r}"
    if parent is None or parent.parent_key:
        raise InvalidRequest(
            f"{subject} is a part of {application.resource.metadata[PART_OF]!r}, but that resource "
            f"either isn't a target of this deployment in {application.environment.name}, or is "
            f"itself part of another resource ({PART_OF})"
        )
    if base and not base.parent_key:
        raise InvalidRequest(
            f"{subject} becomes a part of another resource ({PART_OF}), which would hide its "
            "changes: give it a new identifier"
        )


def _add_applications(
    cluster: PlannedTarget, target: Target, applications: Sequence[Target]
) -> PlannedTarget:
    """Return a cluster's target that also plans `applications`, and that is shown as `target`.

    `target` is the cluster itself, or one of the applications.
    """
    resources = (application.resource for application in applications if application is not target)
    refs = tuple(ApplicationResource(item.id, item.identifier, item.name) for item in resources)
    application = target.resource.name if target.parent_key else ""
    invocations = (
        replace(
            invocation,
            context=replace(invocation.context, application=application, applications=refs),
        )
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
            side_builder = SideBuilder(deployment, matches, inputs.base_checkout, clusters)
            return _Revision(side_builder, inputs.base)
    return None
