"""The stored state of targets."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field, replace

from foretell.errors import MachineFailure
from foretell.model.change import ResourceChange
from foretell.model.context import AgentRef
from foretell.model.evidence import NO_EVIDENCE, Evidence
from foretell.model.invocation import Status
from foretell.model.override import PlanOverride
from foretell.model.plan import (
    EnvironmentId,
    InvocationId,
    PlanReason,
    ResourceId,
    ResultId,
    TargetId,
)
from foretell.model.result import VALUES, Kind, KindChanges, KindResult
from foretell.model.verdict import Verdict

CRASH_REASONS = (PlanReason.INTERNAL, MachineFailure.reason, "timeout")
"""The reasons of errors that a bug or the machine has caused, and not the planned files."""


@dataclass(frozen=True, slots=True)
class ResultState(KindChanges):
    """A stored result without its current and proposed content, which is loaded on demand."""

    id: ResultId
    kind: Kind
    status: Status
    has_changes: bool | None

    @property
    def is_only_information(self) -> bool:
        """Whether its diff isn't a change, as for an Application that only gets a new revision."""
        return self.has_changes is False and not self.resources

    @classmethod
    def from_result(cls, id: ResultId, result: KindResult) -> "ResultState":
        """Convert an agent's result to a ResultState with the status `completed`."""
        return cls(
            id=id,
            kind=result.kind,
            status=Status.COMPLETED,
            has_changes=result.has_changes,
            content_hash=result.content_hash,
            plan_key_id=result.plan_key_id,
            approval=result.approval,
            diff=result.diff,
            additions=result.additions,
            deletions=result.deletions,
            resources=strip_before_after(result.resources),
            suppressed=result.suppressed,
            fields=result.fields,
            findings=result.findings,
        )


@dataclass(frozen=True, slots=True)
class InvocationState:
    """One invocation. `results` is empty until the agent has finished.

    `seconds` is the time from its first attempt until the agent finished. It's set only if the
    invocation was loaded from the database.
    """

    id: InvocationId
    agent: AgentRef
    status: Status
    reason: str = ""
    message: str = ""
    evidence: Evidence = NO_EVIDENCE
    results: tuple[ResultState, ...] = ()
    verdicts: tuple[Verdict, ...] = ()
    seconds: float | None = field(default=None, compare=False)

    @property
    def has_crashed(self) -> bool:
        """Whether a bug or the machine ended it. Nothing is then known about what it reads."""
        return self.status is Status.ERRORED and self.reason in CRASH_REASONS

    @property
    def deciding_results(self) -> tuple[ResultState, ...]:
        """Return the results, without Helm values if the objects are proven equal."""
        others = tuple(result for result in self.results if result.kind != VALUES)
        return others if {result.has_changes for result in others} == {False} else self.results


@dataclass(frozen=True, slots=True)
class TargetState:
    """One target. `change` is "new" or "removed" if the inventory adds or drops it, else "".

    For an application, `parent_id` is the target whose agent planned it. If the inventory doesn't
    list the application, `cluster` is the identifier of that target's resource. In the plan of a
    whole repository, `deployment` is the slug of the target's deployment. `is_base_config` marks
    the second plan of a target, with the config that the change replaces.
    """

    id: TargetId
    environment_id: EnvironmentId
    environment_name: str
    resource_id: ResourceId
    resource_name: str
    resource_identifier: str
    invocations: tuple[InvocationState, ...]
    change: str = ""
    parent_id: TargetId | None = None
    cluster: str = ""
    deployment: str = ""
    is_base_config: bool = False

    @property
    def ref(self) -> str:
        """The name of the target on the command line: `ENVIRONMENT/IDENTIFIER`."""
        return f"{self.environment_name}/{self.resource_identifier}"

    def has_name(self, name: str) -> bool:
        """Return whether `name` is the target's id or its `ENVIRONMENT/RESOURCE`."""
        names = (self.environment_name, self.resource_name)
        return name in (self.id, self.ref, "/".join(names), " / ".join(names))


def strip_before_after(changes: Iterable[ResourceChange]) -> tuple[ResourceChange, ...]:
    """Return the changes without `before` and `after`, which are large and loaded on demand."""
    return tuple(replace(change, before="", after="") for change in changes)


def remove_approvals(target: TargetState) -> TargetState:
    """Return the target without the hashes that could apply its results."""

    def withhold(result: ResultState) -> ResultState:
        return replace(result, approval="", content_hash="") if result.approval else result

    invocations = tuple(
        replace(invocation, results=tuple(map(withhold, invocation.results)))
        for invocation in target.invocations
    )
    return replace(target, invocations=invocations)


def add_overrides(
    targets: Sequence[TargetState], overrides: Sequence[PlanOverride]
) -> tuple[TargetState, ...]:
    """Add the overrides to the verdicts of the targets."""
    if not overrides:
        return tuple(targets)
    return tuple(_add_target_overrides(target, overrides) for target in targets)


def _add_target_overrides(target: TargetState, overrides: Sequence[PlanOverride]) -> TargetState:
    def attach_overrides(verdict: Verdict) -> Verdict:
        rule_overrides = tuple(
            plan_override.override
            for plan_override in overrides
            if plan_override.applies_to(verdict.policy, verdict.rule, target.id)
        )
        return replace(verdict, overrides=rule_overrides)

    invocations = tuple(
        replace(invocation, verdicts=tuple(map(attach_overrides, invocation.verdicts)))
        for invocation in target.invocations
    )
    return replace(target, invocations=invocations)
