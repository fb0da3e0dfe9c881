"""The job queue, from which a server's workers take the steps of each plan."""

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import timedelta
from enum import StrEnum
from typing import Protocol

from foretell.model.plan import PlanId


class Step(StrEnum):
    """The engine's steps that run from the queue. Each value is the name of the step's module."""

    FAN_OUT = "fan_out"
    INVOKE = "invoke"
    SETTLE = "settle"
    CONCLUDE = "conclude"
    REPORT = "report"
    PULL_REQUEST = "pull_request"
    REFRESH = "refresh"


@dataclass(frozen=True, slots=True)
class Job:
    """One entry of the queue: a step, and the id of its subject, such as a plan or invocation.

    For each step and id, the queue holds at most one waiting job, though another may be running.
    If a waiting job is enqueued again, the earlier start time applies.

    Attributes:
        after: The delay before the job may start.
        group: Jobs that are enqueued together with the same non-empty group go to one worker.
        slack: How long after its start time the job lets newer jobs go first, so that a large plan
            doesn't hold up small ones (ADR 52).
    """

    step: Step
    id: str
    after: timedelta = timedelta(0)
    group: str = ""
    slack: timedelta = timedelta(0)


@dataclass(frozen=True, slots=True)
class QueueState:
    """The number of running or ready jobs, counting a group once, and the longest current wait."""

    length: int
    longest_wait: timedelta


class QueueTx(Protocol):
    """Database operations on the job queue."""

    async def enqueue(self, jobs: Sequence[Job]) -> None:
        """Add jobs to the queue. Workers see them only when the transaction commits."""

    async def enqueue_unsettled_invocations(self, plan_id: PlanId) -> None:
        """Enqueue all unsettled invocations of the plan."""

    async def enqueue_missing_jobs(self) -> int:
        """Enqueue a job for each unfinished invocation, plan or pull request event that lacks one.

        Returns the number of new jobs.
        """

    async def get_queue_state(self) -> QueueState: ...
