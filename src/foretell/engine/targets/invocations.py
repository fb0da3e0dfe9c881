"""Build the input of each agent that plans a target, or record why the agent can't run.

An invocation's input, the *context*, has two sides to compare, each with a version, a config and
variables:

    proposed    the requested version, with the head's inventory
    current     the base revision with its own inventory or, if the plan has no base, the version
                that is recorded as deployed, with the inventory of that time

A problem with one target must not fail the plan. So it isn't raised, but becomes an invocation
with a final status and no context. The status `UNSUPPORTED` means that the target is skipped.
"""

from datetime import timedelta

from foretell.engine.agent.repository import restrict_context
from foretell.engine.coverage.checkouts import ComparedCheckouts
from foretell.engine.coverage.config_paths import find_config_paths
from foretell.engine.coverage.file_types import classify_file
from foretell.engine.planned import PlanInputs, PlannedInvocation
from foretell.engine.targets.agent_checks import AgentCheck, AgentChecks
from foretell.engine.targets.authority import Authority, make_refusal
from foretell.engine.targets.identities import TargetIdentities
from foretell.engine.targets.revisions import RevisionTarget, TargetPair
from foretell.engine.targets.snapshots import CurrentSide, build_recorded_side
from foretell.errors import ForetellError, InvalidRequest
from foretell.frozen import replace
from foretell.model.diagnostic import Diagnostic
from foretell.model.inputs.agent_pairs import AgentPair
from foretell.model.inputs.context import AgentRef, Revisions, Side, Version, make_version
from foretell.model.inputs.dispatch import DispatchContext
from foretell.model.inputs.inventory import AgentSpec
from foretell.model.inputs.revision import is_plain_commit, make_merge_base_side, selects_revision
from foretell.model.inputs.target import SelectorMatcher
from foretell.model.invocation import Status
from foretell.model.plan import AgentId, InvocationId, Plan
from foretell.system.ids import new_id
from foretell.system.reads import Changes

_NO_AGENT = AgentRef(AgentId(""), "", "")


class InvocationBuilder:
    """Builds the invocations for the targets of one deployment."""

    def __init__(
        self, plan: Plan, inputs: PlanInputs, agent_checks: AgentChecks, matches: SelectorMatcher
    ) -> None:
        self._plan = plan
        self._inputs = inputs
        self._agent_checks = agent_checks
        self._snapshot_keys = {
            agent_type: check.snapshot_keys
            for (agent_type, _), check in agent_checks.items()
            if check.snapshot_keys
        }
        self._identities = TargetIdentities(inputs, matches)
        # Use the base's settings, so that a change can't add an ignore rule for itself.
        self._compare = (inputs.find_base_deployment() or inputs.deployment).plan.compare

        self._authority = None
        if inputs.authority != "trusted":
            keys = {agent_type: check.keys for (agent_type, _), check in agent_checks.items()}
            self._authority = Authority(inputs.authority, inputs.deployment.slug, keys, matches)

    def build(self, pair: TargetPair) -> tuple[PlannedInvocation, ...]:
        """Return an invocation for each agent. Without agents, return one with the reason."""
        try:
            agent_pairs = pair.pair_agents()
        except InvalidRequest as error:
            return (_reject(_new_invocation(_NO_AGENT), error),)

        if not agent_pairs:
            message = "no job agent matches the deployment's jobAgentSelector"
            skipped = _skip(_new_invocation(_NO_AGENT), message)
            return (self._bind_to_policies(skipped, pair, base_agent=_NO_AGENT),)

        invocations = []
        for agents in agent_pairs:
            invocation = self._build_invocation(pair, agents)
            base_agent = _make_ref(agents.current) if agents.current else invocation.agent
            invocations.append(self._bind_to_policies(invocation, pair, base_agent))
        return tuple(invocations)

    def _build_invocation(self, pair: TargetPair, agents: AgentPair) -> PlannedInvocation:
        spec = agents.proposed or agents.current
        assert spec is not None, "a pair has at least one agent"
        check = self._agent_checks[spec.type, spec.name]
        invocation = _new_invocation(_make_ref(spec), check.timeout)

        # Keep this first: a disabled target is skipped even if its config is invalid.
        if check.disabled_reason:
            return _skip(invocation, check.disabled_reason)
        if agents.unpaired:
            message = (
                f"Can't compare: the job agents of this target change ({agents.unpaired}), and "
                "it's unclear which one replaces which. Change them in a separate commit."
            )
            # An invocation that is completed but has no result is reported as unknown.
            return replace(invocation, status=Status.COMPLETED, message=message)

        try:
            context = self._build_context(invocation, pair, agents)
        except ForetellError as error:  # for example, a variable has no value
            return _reject(invocation, error)

        try:
            return replace(invocation, context=self._restrict(context, spec, check))
        except InvalidRequest as error:
            # The config may be valid, but it isn't trusted: a new URL, for example.
            return _skip(invocation, error.message)

    def _build_context(
        self, invocation: PlannedInvocation, pair: TargetPair, agents: AgentPair
    ) -> DispatchContext:
        inputs = self._inputs
        proposed = current = revisions = None
        record_diagnostics: tuple[Diagnostic, ...] = ()
        if pair.head and agents.proposed:
            proposed = self._build_proposed_side(pair.head, agents.proposed)
        if pair.base and agents.current:
            version = Version(inputs.base_checkout.revision if inputs.base_checkout else "")
            current = pair.base.side_builder.build_side(pair.base.target, agents.current, version)
        elif inputs.base is None and pair.head and agents.current:
            current, record_diagnostics = self._build_deployed_side(pair.head, agents.current)
        if inputs.base_checkout and inputs.checkout:
            revisions = Revisions(inputs.base_checkout, inputs.checkout)

        member = inputs.cluster_peers.get(pair.target.resource.identifier)
        return DispatchContext(
            invocation_id=invocation.id,
            plan_id=self._plan.id,
            workspace_id=self._plan.workspace_id,
            agent=invocation.agent,
            proposed=proposed,
            current=current,
            github=self._plan.request.github,
            compare=self._compare,
            revisions=revisions,
            plans_all=self._plan.request.plans_all,
            destroys=pair.target.key in inputs.to_destroy,
            assumption=inputs.assumptions.get(pair.target.resource.identifier),
            record_diagnostics=record_diagnostics,
            hints=replace(
                inputs.hints_by_target.get(pair.target.key, inputs.hints),
                has_trusted_inventory=inputs.authority == "trusted",
                listed_as=member.listed_as if member else None,
                cluster_peers=member.peers if member else (),
            ),
            target_branch=inputs.target_branch,
        )

    def _build_proposed_side(self, head: RevisionTarget, spec: AgentSpec) -> Side:
        if error := self._agent_checks[spec.type, spec.name].request_error:
            raise InvalidRequest(error)
        request = self._plan.request
        return head.side_builder.build_side(
            head.target, spec, make_version(request), request_config=request.job_agent_config
        )

    def _build_deployed_side(self, head: RevisionTarget, spec: AgentSpec) -> CurrentSide:
        """Return the current side in a plan without a base."""
        target = head.target
        record = self._inputs.deployed.get((target.environment.id, target.resource.id))
        if record:
            recorded = build_recorded_side(record, head, spec, self._snapshot_keys)
            if recorded.side or recorded.diagnostics:  # else the agent is newer than the record
                return recorded

        # No version is recorded. Unless the agent can query the target, assume that the pull
        # request's merge base is deployed.
        request = self._plan.request
        check = self._agent_checks[spec.type, spec.name]
        branch = self._inputs.target_branch
        if branch is None or request.github is None or check.reads_live_state:
            return CurrentSide(None)

        proposed = self._build_proposed_side(head, spec)
        side = make_merge_base_side(proposed, branch, request.github)
        if is_plain_commit(proposed, request.github):
            return CurrentSide(side)
        if check.snapshot_keys is None:
            return CurrentSide(None)
        if selects_revision(proposed.agent_config.get("revision"), proposed):
            side = replace(side, request_config={"revision": branch.merge_base})
        return CurrentSide(side)

    def _restrict(
        self, context: DispatchContext, spec: AgentSpec, check: AgentCheck
    ) -> DispatchContext:
        """Apply the limits for an untrusted inventory. Raises InvalidRequest if it exceeds them."""
        restricted = context
        if self._inputs.owner:  # a server plans a repository's own inventory
            restricted = restrict_context(context, check.keys.repository_keys, self._inputs.owner)

        if self._authority:
            # Without a current side, the agent would read objects of the author's choice from the
            # cluster, and show them in the diff.
            if check.reads_live_state and context.current is None:
                raise make_refusal("a cluster's live state")
            # Check the original: `restricted` also has URLs from the server's own settings.
            for side in filter(None, (context.current, context.proposed)):
                self._authority.check(spec, side)
        return restricted

    def _bind_to_policies(
        self, invocation: PlannedInvocation, pair: TargetPair, base_agent: AgentRef
    ) -> PlannedInvocation:
        """Keep a pull request from escaping policies by renaming a target or getting it skipped.

        Policies select a target by its *identity*, its names and metadata, in either revision.
        """
        # After a typo in an agent selector, nothing shows whether the target changes.
        branch = self._inputs.target_branch
        if (
            invocation.agent is _NO_AGENT
            and branch
            and branch.plans_merge
            and branch.may_change_input
        ):
            identity = self._identities.make_head_identity(pair.target, invocation.agent)
            return replace(invocation, skipped_as=(identity,))

        changes = self._inputs.changes
        if not changes or invocation.status is Status.ERRORED:
            return invocation

        head_identity = self._identities.make_head_identity(pair.target, invocation.agent)
        base_identities = self._identities.list_base_identities(
            pair.target, base_agent, head_identity
        )
        if invocation.context:
            if pair.head is None:
                return invocation  # the context of a removed target already has the base's names
            context = replace(invocation.context, base_identities=base_identities)
            return replace(invocation, context=context)

        # No agent will run, so mandatory rules must decide on the missing plan.
        if _may_be_affected(pair, changes):
            return replace(invocation, skipped_as=(head_identity, *base_identities))
        return invocation


def _may_be_affected(pair: TargetPair, changes: Changes) -> bool:
    """Return whether a target's config changes, or a deployable file under one of its paths."""
    base, head = pair.base, pair.head
    if base is None or head is None:
        return True
    try:
        if base.digest_configs() != head.digest_configs():
            return True
    except InvalidRequest:  # a variable has no value
        return True

    files = ComparedCheckouts(changes.base, changes.head)
    destination = (head.target.environment, head.target.resource)
    paths_per_agent = [
        find_config_paths(head.side_builder.deployment, agent, destination, files)
        for agent in head.select_agents()
    ]
    return any(
        config_paths.may_contain(path) and classify_file(path, files)
        for config_paths in paths_per_agent
        for path in changes.files
    )


def _new_invocation(agent: AgentRef, timeout: timedelta = timedelta(0)) -> PlannedInvocation:
    return PlannedInvocation(InvocationId(new_id()), agent, timeout, context=None)


def _skip(invocation: PlannedInvocation, message: str) -> PlannedInvocation:
    return replace(invocation, status=Status.UNSUPPORTED, message=message)


def _reject(invocation: PlannedInvocation, error: ForetellError) -> PlannedInvocation:
    return replace(invocation, status=Status.ERRORED, reason="rejected", message=error.message)


def _make_ref(spec: AgentSpec) -> AgentRef:
    return AgentRef(spec.id, spec.name, spec.type)
