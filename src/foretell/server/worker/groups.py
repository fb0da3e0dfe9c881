"""Run all jobs of a group on one worker, so that they share its cached renders.

Renders contain secrets, so they are cached only in a worker's memory. Jobs that need the same
render are therefore enqueued as a *group*. The worker that dequeues one of them, the *leader*, also
claims the others, its *followers*. Those wait until the leader has ended and filled the cache:

    leader    |--- render, diff ---|
    follower                       |- diff -|
    follower                       |- diff -|

A worker can thus hold more jobs than it may run at once, and there are two limits:

- `fetch_jobs` limits the jobs that the worker dequeues. Waiting followers don't count, so that it
  can render for several groups at once. Nor does a follower keep out a job with a higher priority,
  so that a large plan doesn't hold up small ones.
- `take_turn` limits the jobs that run, and starts them in the order of their priority.
"""

import asyncio
import heapq
from collections.abc import AsyncGenerator, AsyncIterator, Sequence
from contextlib import asynccontextmanager
from datetime import timedelta
from uuid import UUID

from msgspec import field
from pgqueuer.core.qm import QueueManager
from pgqueuer.domain.models import Job as DequeuedJob
from pgqueuer.domain.types import QueueEntrypoint, QueueManagerId
from pgqueuer.ports.repository import EntrypointExecutionParameter

from foretell.frozen import Frozen
from foretell.server.store.queue.driver import PostgresQueueDriver

_PAUSE_SECONDS_PER_JOB = 0.002
"""How long a worker pauses for each claimed follower, so that other workers get the next groups.

The worker loses no time, because no job runs faster than this.
"""


class _Group(Frozen):
    """The followers of one leader."""

    follower_count: int
    leader_ended: asyncio.Event = field(default_factory=asyncio.Event)


class _Follower(Frozen):
    priority: int
    group: _Group


class GroupQueueManager(QueueManager):
    """pgqueuer's loop, extended with groups. Each handler must run inside `take_turn`."""

    def __init__(self, driver: PostgresQueueDriver, worker_id: UUID, concurrency: int) -> None:
        queries = driver.queries()
        super().__init__(queries, channel=queries.qbe.settings.channel)
        self.queue_manager_id = QueueManagerId(worker_id)
        self._driver = driver
        self._slots = _Slots(concurrency)
        # Both are keyed by job id. `take_turn` removes a job's entry when that job ends.
        self._groups_by_leader: dict[int, _Group] = {}
        self._followers: dict[int, _Follower] = {}

    async def fetch_jobs(
        self, batch_size: int, global_concurrency_limit: int | None, heartbeat_timeout: timedelta
    ) -> AsyncGenerator[DequeuedJob, None]:
        """Yield jobs until none is ready or the worker is full. Overrides pgqueuer's method.

        Args:
            global_concurrency_limit: How many jobs of all steps this worker may hold, or None.
            heartbeat_timeout: A worker whose last heartbeat is older than this counts as dead.
        """
        steps = {
            step: EntrypointExecutionParameter(executor.parameters.concurrency_limit)
            for step, executor in self.entrypoint_registry.items()
        }
        while not self.shutdown.is_set():
            jobs = await self._dequeue(
                steps, batch_size, global_concurrency_limit, heartbeat_timeout
            )
            if not jobs:
                return

            kept, followers = await self._claim_groups(jobs, batch_size, heartbeat_timeout)
            for job in (*kept, *followers):
                yield job
            await asyncio.sleep(len(followers) * _PAUSE_SECONDS_PER_JOB)

    @asynccontextmanager
    async def take_turn(self, job: DequeuedJob) -> AsyncIterator[None]:
        """Wait for the job's leader and for a free slot. On exit, release the job's followers."""
        try:
            # Wait for the leader first: a follower that held a slot could keep it from starting.
            if follower := self._followers.get(job.id):
                await follower.group.leader_ended.wait()
            async with self._slots.hold(job):
                yield
        finally:
            self._followers.pop(job.id, None)
            if group := self._groups_by_leader.pop(job.id, None):
                group.leader_ended.set()

    async def _dequeue(
        self,
        steps: dict[QueueEntrypoint, EntrypointExecutionParameter],
        batch_size: int,
        limit: int | None,
        stale_after: timedelta,
    ) -> list[DequeuedJob]:
        """Dequeue a batch. If the worker is full, try one job that outranks some followers."""

        async def dequeue(count: int, max_held_jobs: int | None) -> list[DequeuedJob]:
            # pgqueuer polls after each change by any worker. For a full worker, that expensive
            # query returns nothing.
            if max_held_jobs and len(self.job_context) >= max_held_jobs:
                self._driver.forward_next_change()  # as a poll does, or notifications stop
                return []
            return await self.queries.dequeue(
                batch_size=count,
                entrypoints=steps,
                queue_manager_id=self.queue_manager_id,
                global_concurrency_limit=max_held_jobs,
                heartbeat_timeout=stale_after,
            )

        if not limit:
            return await dequeue(batch_size, limit)

        waiting_count = sum(group.follower_count for group in self._groups_by_leader.values())
        jobs = await dequeue(batch_size, limit + waiting_count)
        if jobs:
            return jobs

        outranked_count = await self._count_outranked_followers(list(steps))
        if not outranked_count:
            return []
        return await dequeue(1, limit + waiting_count + outranked_count)

    async def _count_outranked_followers(self, steps: Sequence[str]) -> int:
        """Count this worker's followers that have a lower priority than the queue's next job."""
        if not self._followers:
            return 0
        next_priority = await self._driver.find_next_priority(steps)
        if next_priority is None:
            return 0
        return sum(follower.priority < next_priority for follower in self._followers.values())

    async def _claim_groups(
        self, jobs: Sequence[DequeuedJob], batch_size: int, stale_after: timedelta
    ) -> tuple[list[DequeuedJob], list[DequeuedJob]]:
        """Return the dequeued jobs to keep, and the followers that were claimed for them.

        Once followers have filled the batch, the leaders of further groups go back to the queue.
        """
        kept: list[DequeuedJob] = []
        followers: list[DequeuedJob] = []
        surplus_ids: list[int] = []
        claimed_names: set[str] = set()

        for job in self._exclude_running(jobs):
            group_name = str((job.headers or {}).get("group", ""))
            is_leader = bool(group_name) and group_name not in claimed_names
            if not is_leader:
                kept.append(job)
            elif followers and len(kept) + len(followers) >= batch_size:
                surplus_ids.append(job.id)
            else:
                claimed_names.add(group_name)
                followers += await self._claim_followers(job, group_name, stale_after)
                kept.append(job)

        if surplus_ids:
            await self._driver.give_back(self.queue_manager_id, surplus_ids)
        return kept, followers

    async def _claim_followers(
        self, leader: DequeuedJob, group_name: str, stale_after: timedelta
    ) -> list[DequeuedJob]:
        claimed = await self._driver.claim_group(self.queue_manager_id, group_name, stale_after)
        jobs = self._exclude_running(claimed)

        group = _Group(follower_count=len(jobs))
        self._groups_by_leader[leader.id] = group
        for job in jobs:
            self._followers[job.id] = _Follower(job.priority, group)
        return jobs

    def _exclude_running(self, jobs: Sequence[DequeuedJob]) -> list[DequeuedJob]:
        # After a late heartbeat, a worker can dequeue its own jobs again. pgqueuer lists the jobs
        # that this worker already holds in `job_context`.
        return [job for job in jobs if job.id not in self.job_context]


class _Slots:
    """A semaphore that admits jobs in the queue's order: by priority, and then by id."""

    def __init__(self, count: int) -> None:
        self._free = count
        # A heap of (negated priority, job id, future that is resolved on admission).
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
            # A job that was canceled while it waited never took a slot.
            if not admitted.cancelled():
                self._free += 1
                self._admit()

    def _admit(self) -> None:
        while self._free and self._waiting:
            _, _, admitted = heapq.heappop(self._waiting)
            if not admitted.cancelled():
                self._free -= 1
                admitted.set_result(None)
