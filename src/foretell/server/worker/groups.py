"""Run all jobs of a group on one worker, so that they share its cached renders (ADR 9)."""

import asyncio
import heapq
from collections.abc import AsyncGenerator, AsyncIterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from datetime import timedelta
from typing import Protocol
from uuid import UUID

from pgqueuer.core.qm import QueueManager
from pgqueuer.domain.models import Job as DequeuedJob
from pgqueuer.domain.types import QueueManagerId
from pgqueuer.ports import RepositoryPort
from pgqueuer.ports.repository import EntrypointExecutionParameter

_PAUSE_SECONDS_PER_JOB = 0.002
"""After claiming a group, a worker lets others take the next ones. No job is faster than this."""


class GroupDriver(Protocol):
    """The queue's statements."""

    def queries(self) -> RepositoryPort: ...

    async def claim_group(
        self, worker_id: UUID, group: str, stale_after: timedelta
    ) -> list[DequeuedJob]:
        """Pick and return the jobs of a group that no living worker has."""

    async def find_next_priority(self, steps: Sequence[str]) -> int | None:
        """Return the highest priority of these steps' jobs that are ready, or None."""

    async def give_back(self, worker_id: UUID, job_ids: Sequence[int]) -> None:
        """Undo the dequeue of jobs that haven't started."""


@dataclass(slots=True)
class _Followers:
    """The jobs that wait until the first job of their group has ended."""

    count: int
    may_start: asyncio.Event = field(default_factory=asyncio.Event)


class _Slots:
    """A semaphore that lets jobs in in the queue's order: by priority, and then by id."""

    def __init__(self, count: int) -> None:
        self._free = count
        self._waiting: list[tuple[int, int, asyncio.Future[None]]] = []

    @asynccontextmanager
    async def hold(self, job: DequeuedJob) -> AsyncIterator[None]:
        admitted = asyncio.get_running_loop().create_future()
        heapq.heappush(self._waiting, (-job.priority, job.id, admitted))
        self._admit()
        try:
            await admitted
            yield
        finally:
            if not admitted.cancelled():
                self._free += 1
                self._admit()

    def _admit(self) -> None:
        while self._free and self._waiting:
            _, _, admitted = heapq.heappop(self._waiting)
            if not admitted.cancelled():
                self._free -= 1
                admitted.set_result(None)


class GroupQueueManager(QueueManager):
    """pgqueuer's loop, except that a job brings the rest of its group along.

    The others wait until that job has rendered. Meanwhile they don't count toward `concurrency`,
    so that a worker can render for several groups at once. Nor do they keep out a job with a higher
    priority.
    """

    def __init__(self, driver: GroupDriver, worker_id: UUID, concurrency: int) -> None:
        queries = driver.queries()
        super().__init__(queries, channel=queries.qbe.settings.channel)
        self.queue_manager_id = QueueManagerId(worker_id)
        self._driver = driver
        self._slots = _Slots(concurrency)
        self._follower_priorities: dict[int, int] = {}
        self._followers_by_leader: dict[int, _Followers] = {}
        self._start_events: dict[int, asyncio.Event] = {}

    async def fetch_jobs(
        self, batch_size: int, global_concurrency_limit: int | None, heartbeat_timeout: timedelta
    ) -> AsyncGenerator[DequeuedJob, None]:
        """Yield jobs until none is ready or the worker is full."""
        steps = {
            step: EntrypointExecutionParameter(executor.parameters.concurrency_limit)
            for step, executor in self.entrypoint_registry.items()
        }
        while not self.shutdown.is_set():
            waiting = sum(followers.count for followers in self._followers_by_leader.values())
            limit = global_concurrency_limit and global_concurrency_limit + waiting
            jobs = await self.queries.dequeue(
                batch_size, steps, self.queue_manager_id, limit, heartbeat_timeout
            )
            if limit and not jobs and (overtaken := await self._count_overtaken(list(steps))):
                jobs = await self.queries.dequeue(
                    1, steps, self.queue_manager_id, limit + overtaken, heartbeat_timeout
                )
            if not jobs:
                return
            kept, followers = await self._claim_groups(jobs, batch_size, heartbeat_timeout)
            for job in (*kept, *followers):
                yield job
            await asyncio.sleep(len(followers) * _PAUSE_SECONDS_PER_JOB)

    @asynccontextmanager
    async def take_turn(self, job: DequeuedJob) -> AsyncIterator[None]:
        """Wait until the job may run."""
        try:
            if may_start := self._start_events.pop(job.id, None):
                await may_start.wait()
            async with self._slots.hold(job):
                yield
        finally:
            self._follower_priorities.pop(job.id, None)
            if followers := self._followers_by_leader.pop(job.id, None):
                followers.may_start.set()

    async def _count_overtaken(self, steps: Sequence[str]) -> int:
        """Count this worker's followers that have a lower priority than the queue's next job."""
        if not self._follower_priorities:
            return 0
        priority = await self._driver.find_next_priority(steps)
        if priority is None:
            return 0
        return sum(own < priority for own in self._follower_priorities.values())

    async def _claim_groups(
        self, jobs: Sequence[DequeuedJob], batch_size: int, stale_after: timedelta
    ) -> tuple[list[DequeuedJob], list[DequeuedJob]]:
        """Return the jobs to keep, and their followers. Give back groups beyond a full batch."""
        kept: list[DequeuedJob] = []
        followers: list[DequeuedJob] = []
        claimed_groups, surplus_ids = {""}, []
        for job in self._exclude_running(jobs):
            group = str((job.headers or {}).get("group", ""))
            if group not in claimed_groups:
                if followers and len(kept) + len(followers) >= batch_size:
                    surplus_ids.append(job.id)
                    continue
                claimed_groups.add(group)
                followers += await self._claim_followers(job, group, stale_after)
            kept.append(job)
        if surplus_ids:
            await self._driver.give_back(self.queue_manager_id, surplus_ids)
        return kept, followers

    async def _claim_followers(
        self, leader: DequeuedJob, group: str, stale_after: timedelta
    ) -> list[DequeuedJob]:
        claimed = await self._driver.claim_group(self.queue_manager_id, group, stale_after)
        jobs = self._exclude_running(claimed)
        followers = self._followers_by_leader[leader.id] = _Followers(len(jobs))
        self._start_events |= {job.id: followers.may_start for job in jobs}
        self._follower_priorities |= {job.id: job.priority for job in jobs}
        return jobs

    def _exclude_running(self, jobs: Sequence[DequeuedJob]) -> list[DequeuedJob]:
        # After a late heartbeat, a worker can pick its own jobs again.
        return [job for job in jobs if job.id not in self.job_context]
