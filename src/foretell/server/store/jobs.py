"""Enqueue jobs as part of a transaction.

Jobs are collected in memory until `Session.commit` passes them to the `queue` package.
"""

from collections.abc import Sequence
from datetime import timedelta

from foretell.frozen import Frozen
from foretell.model.plan import PlanId
from foretell.server.store.queue import Job, JobOwners, Step
from foretell.server.store.session import Session


class QueueState(Frozen):
    """The number of running or ready jobs, counting a group once, and the longest current wait."""

    length: int
    longest_wait: timedelta


class QueuedJobs(Session):
    """Database operations on the job queue."""

    async def enqueue(self, jobs: Sequence[Job]) -> None:
        """Add jobs to the queue. Workers see them only when the transaction commits."""
        self.add_pending_jobs(jobs)

    async def enqueue_unsettled_invocations(self, plan_id: PlanId) -> None:
        """Enqueue all unsettled invocations of the plan."""
        rows = await self.fetch_rows("unsettled_invocation_jobs", {"plan_id": plan_id})
        await self.enqueue(
            [
                Job(Step.INVOKE, row["id"], owners=JobOwners(plan_id, row["workspace_id"]))
                for row in rows
            ]
        )

    async def enqueue_missing_jobs(self) -> int:
        """Enqueue a job for each unfinished invocation, plan or pull request event that lacks one.

        Returns the number of new jobs.
        """
        # Insert this transaction's jobs first, or `stalled_jobs` would report them as missing.
        await self.flush_jobs()
        rows = await self.fetch_rows("stalled_jobs", {})
        jobs = [Job(Step(row["step"]), row["id"]) for row in rows]
        await self.enqueue(jobs)
        return len(jobs)

    async def get_queue_state(self) -> QueueState:
        (row,) = await self.fetch_rows("queue_state", {})
        return QueueState(**row)
