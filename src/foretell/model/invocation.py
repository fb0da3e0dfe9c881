"""The lifecycle of an invocation: one agent, such as `helm`, planning one target.

An invocation can take several calls to the agent, for example to poll a run on HCP Terraform.
"""

from dataclasses import dataclass, field
from datetime import datetime, timedelta
from enum import StrEnum

from foretell.model.inputs.dispatch import DispatchContext
from foretell.model.plan import InvocationId, JsonObject, PlanId, PlanReason, PlanStatus, TargetId
from foretell.model.results.result import KindResult


class Status(StrEnum):
    """The status of an invocation (one agent planning one target), or of a whole target."""

    COMPUTING = "computing"
    COMPLETED = "completed"
    ERRORED = "errored"
    UNSUPPORTED = "unsupported"


@dataclass(frozen=True, slots=True)
class Invocation:
    """An invocation as a worker loads it, with the status and deadline of its plan.

    Attributes:
        context: The agent's input.
        state: The agent's progress, from its last `Pending` outcome.
        started_at: The time of the first attempt. `timeout` counts from here, to exclude the time
            in the queue.
        failures: The number of attempts that have failed since the agent last responded.
        has_policies: Whether the Foretell workspace has any policies to evaluate.
    """

    id: InvocationId
    plan_id: PlanId
    target_id: TargetId
    context: DispatchContext
    timeout: timedelta
    status: Status = Status.COMPUTING
    state: JsonObject | None = None
    started_at: datetime | None = None
    attempts: int = 0
    failures: int = 0
    message: str = ""
    plan_status: PlanStatus = PlanStatus.COMPUTING
    plan_reason: PlanReason | None = None
    plan_deadline_at: datetime | None = None
    results: tuple[KindResult, ...] = ()
    has_policies: bool = field(kw_only=True)

    def compute_deadline(self, now: datetime) -> datetime:
        """Return the invocation's or the plan's deadline, whichever is earlier."""
        deadline = (self.started_at or now) + self.timeout
        return min(deadline, self.plan_deadline_at) if self.plan_deadline_at else deadline


@dataclass(frozen=True, slots=True)
class Leftovers:
    """The result of cleaning up the objects that finished invocations left on another system.

    Attributes:
        removed: The number of deleted objects.
        stuck: The names of the objects that couldn't be deleted.
    """

    removed: int = 0
    stuck: tuple[str, ...] = ()
