"""`DispatchContext`: the complete input of an agent for one target.

The agent compares two sides:

    DispatchContext(agent=helm)
    ├── current:  Side(version 1.4.0, agent_config={chart: charts/web}, variables={replicas: 3})
    └── proposed: Side(version 1.5.0, agent_config={chart: charts/web}, variables={replicas: 5})

`engine/targets/builder.py` builds the context once from the inventory, so later edits to the
inventory can't affect a running plan. It contains references to secrets, never their values.

Fields are hard to change: third-party agents read these classes through `foretell.agents`, a
server stores them as JSON (see `server/store/codec.py` for renames), and
`server/plans/retry.py` hashes all fields but the ids to detect that an input has changed.
"""

from dataclasses import dataclass, field

from foretell.errors import InvalidRequest
from foretell.model.diagnostic import Assumption, AssumptionKind, Diagnostic
from foretell.model.inputs.context import (
    AgentRef,
    ApplicationResource,
    Checkout,
    ComparisonMode,
    Revisions,
    Side,
    TargetBranch,
    TargetIdentity,
    Version,
)
from foretell.model.inputs.hints import NO_HINTS, RoundHints
from foretell.model.inputs.inventory import COMPARE_ALL, CompareSettings
from foretell.model.names import TargetNames
from foretell.model.plan import CommitRef, InvocationId, PlanId, WorkspaceId


@dataclass(frozen=True, slots=True)
class DispatchContext:
    """The input of one invocation: one agent planning one target.

    `engine/targets/` sets the fields, except where a later step is named.
    """

    invocation_id: InvocationId
    plan_id: PlanId
    workspace_id: WorkspaceId  # a tenant of the server, not a Terraform workspace
    agent: AgentRef
    proposed: Side | None
    """None if the target is being removed."""
    current: Side | None
    """None if the deployed state is unknown. At least one side is always set."""
    github: CommitRef | None = None
    """The commit and the pull request on which the plan is reported, as in the request."""
    attempt: int = 0
    """The number of this call of the agent's `plan`, from 1, or 0 if unknown. It's saved before
    each call and set by the `invoke` step, so an agent can detect an interrupted call."""
    compare: CompareSettings = COMPARE_ALL
    revisions: Revisions | None = None
    """Set if the plan compares two commits of a repository. The agent may then skip charts and
    directories that are the same in both."""
    plans_all: bool = False
    """Render the unchanged charts and directories too (`foretell plan --all`)."""
    destroys: bool = False
    """Whether the change removes this Terraform stack, and asks to destroy its resources."""
    assumption: Assumption | None = None
    """A guess that the target depends on. The engine adds it to the agent's result."""
    record_diagnostics: tuple[Diagnostic, ...] = ()
    """Reasons why `current` may differ from the deployment. The engine adds them to the result."""
    hints: RoundHints = field(default=NO_HINTS, repr=False)
    """Internal, and not a part of the agents' API."""

    # Set by `apply_policies`, and only if two revisions of a repository are compared.
    needs_all_objects: bool = False
    """Whether a mandatory policy rule reads unchanged objects too. An affected target or
    application must then return all of its objects."""
    has_mandatory_rules: bool = False
    """Whether a policy rule can block the change. The agent must then report each new value that is
    hidden from the rules as unknown."""

    application: str = ""
    """The application that this target represents, if the request selects it without its cluster.
    Otherwise ""."""
    applications: tuple[ApplicationResource, ...] = ()
    """The applications in this cluster that the inventory lists as resources. The agent returns a
    result for each in `Done.applications`."""
    base_identities: tuple[TargetIdentity, ...] = ()
    """The target as the base revision describes it, if that differs. Policies match these too, so a
    pull request can't escape a policy by renaming the target."""
    target_branch: TargetBranch | None = None
    """Set if a server plans a pull request with the server's own inventory."""
    observed_version: str | None = None
    """The version that the agent found running. It's only for the policy rules: the engine sets it
    on a copy of the context after the agent has finished."""

    @property
    def mode(self) -> ComparisonMode:
        return ComparisonMode.VERSIONS if self.revisions is None else ComparisonMode.REVISIONS

    @property
    def current_version(self) -> Version | None:
        """The deployed version. Prefers a recorded one, then an observed one, then a merge base."""
        is_recorded = self.current is not None and not self.current.is_merge_base
        if self.observed_version and not is_recorded:
            return Version(self.observed_version)
        return self.current.version if self.current else None

    @property
    def assumes_sources(self) -> bool:
        """Whether to read the planned commit instead of other branches or missing repositories."""
        return bool(self.assumption and self.assumption.kind is AssumptionKind.THIS_REVISION)

    @property
    def is_listed(self) -> bool:
        """Whether the target comes from `discovery.apps`."""
        return self._names is not None and self._names.is_listed

    @property
    def is_guessed(self) -> bool:
        """Whether auto-detection has found the target, instead of a list or an inventory."""
        return self._names is not None and not self._names.is_listed

    @property
    def _names(self) -> TargetNames | None:
        return TargetNames.from_metadata(self.side.resource.get("metadata", {}))

    @property
    def lacks_values(self) -> bool:
        """Whether the target is a chart of which only the default values are known."""
        return bool(self.assumption and self.assumption.kind is AssumptionKind.DEFAULT_VALUES)

    @property
    def base(self) -> Checkout | None:
        """The base revision, if the plan compares two."""
        return self.revisions.base if self.revisions else None

    @property
    def side(self) -> Side:
        """The proposed side, or the current side if the target is being removed."""
        side = self.proposed or self.current
        if side is None:
            raise InvalidRequest(f"invocation {self.invocation_id} has no side to compare")
        return side

    @property
    def identity(self) -> TargetIdentity:
        side = self.side
        return TargetIdentity(side.deployment, side.environment, side.resource, self.agent)
