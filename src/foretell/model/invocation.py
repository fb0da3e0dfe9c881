"""The lifecycle of an invocation."""

from dataclasses import dataclass
from datetime import datetime, timedelta
from enum import StrEnum

from foretell.model.context import DispatchContext
from foretell.model.plan import InvocationId, JsonObject, PlanId, PlanReason, PlanStatus, TargetId
from foretell.model.result import KindResult


class Status(StrEnum):
    """The state of an invocation, and of the agents and targets that it is part of."""

    COMPUTING = "computing"
    COMPLETED = "completed"
    ERRORED = "errored"
    UNSUPPORTED = "unsupported"


@dataclass(frozen=True, slots=True)
class Invocation:
    """One agent that plans one target.

    `started_at` is the time of the first attempt. The timeout counts from there, so that it doesn't
    include time in the queue. `has_policies` says whether the workspace has policies.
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
    message: str = ""
    plan_status: PlanStatus = PlanStatus.COMPUTING
    plan_reason: PlanReason | None = None
    plan_deadline_at: datetime | None = None
    results: tuple[KindResult, ...] = ()
    has_policies: bool = False

    def compute_deadline(self, now: datetime) -> datetime:
        """Return the invocation's or the plan's deadline, whichever is earlier."""
        deadline = (self.started_at or now) + self.timeout
        return min(deadline, self.plan_deadline_at) if self.plan_deadline_at else deadline


@dataclass(frozen=True, slots=True)
class Leftovers:
    """Objects that finished invocations left on another system.

    `removed` counts the deleted ones. `stuck` names those that can't be deleted.
    """

    removed: int = 0
    stuck: tuple[str, ...] = ()
