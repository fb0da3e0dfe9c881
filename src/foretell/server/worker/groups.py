"""Run all jobs of a group on one worker, so that they share its cached renders.

Renders contain secrets, so they are cached only in a worker's memory. Jobs that need the same
render are therefore enqueued as a *group*. The worker that dequeues one of them, the *leader*, also
claims the others, its *followers*. Those wait until the leader has ended and filled the cache:

    leader    |--- render, diff ---|
    follower                       |- diff -|
    follower                       |- diff -|

A worker can thus hold more jobs than it has slots. Followers take no slot while their leader runs,
so that it can render for several groups at once. Nor does a follower keep out a job with a higher
priority, so that a large plan doesn't hold up small ones.

Slow and short steps have separate slots, so that a webhook event never waits behind renders.
"""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Sequence
from contextlib import asynccontextmanager
from datetime import timedelta
from uuid import UUID

from pgqueuer.core.qm import QueueManager
from pgqueuer.domain.models import Job as DequeuedJob
from pgqueuer.domain.types import QueueManagerId
from pgqueuer.ports.repository import EntrypointExecutionParameter

from foretell.server.store.queue import Step
from foretell.server.store.queue.driver import PostgresQueueDriver
from foretell.server.worker.slots import Slots

_PAUSE_SECONDS_PER_JOB = 0.002
"""How long a worker pauses for each claimed follower, so that other workers get the next groups.

The worker loses no time, because no job runs faster than this.
"""
_POLL_SECONDS_IN_PAUSE = 0.05
"""A pause doesn't apply to short steps, or to a job that outranks the followers."""


class GroupQueueManager(QueueManager):
    """pgqueuer's loop, extended with groups. Each handler must run inside `take_turn`."""

    def __init__(self, driver: PostgresQueueDriver, worker_id: UUID, concurrency: int) -> None:
        super().__init__(driver.queries())
        self.queue_manager_id = QueueManagerId(worker_id)
        self._driver = driver
        self._short_slots = Slots(concurrency)
        self._slow_slots = Slots(concurrency)
        # Both are keyed by job id. `take_turn` removes a job's entry when that job ends.
        self._admissions: dict[int, asyncio.Event] = {}
        self._followers_by_leader: dict[int, list[DequeuedJob]] = {}

    async def fetch_jobs(
        self,
        batch_size: int,
        global_concurrency_limit: int | None,
        heartbeat_timeout: timedelta,
    ) -> AsyncGenerator[DequeuedJob]:
        """Yield jobs until none is ready or the worker is full. Overrides pgqueuer's method.

        Args:
            heartbeat_timeout: A worker whose last heartbeat is older than this counts as dead.
        """
        has_more = True
        pause = 0.0
        while has_more and not self.shutdown.is_set():
            has_more = False
            for slots in (self._short_slots, self._slow_slots):
                limit = 0 if pause and slots is self._slow_slots else batch_size
                jobs = await self._dequeue(slots, limit, heartbeat_timeout)
                kept, followers = await self._claim_groups(jobs, batch_size, heartbeat_timeout)
                pause += len(followers) * _PAUSE_SECONDS_PER_JOB
                has_more |= len(jobs) == batch_size or pause > 0

                self._admissions |= {job.id: asyncio.Event() for job in (*kept, *followers)}
                self._request_slots(kept)
                for job in (*kept, *followers):
                    yield job

            seconds = min(pause, _POLL_SECONDS_IN_PAUSE)
            await asyncio.sleep(seconds)
            pause -= seconds

    @asynccontextmanager
    async def take_turn(self, job: DequeuedJob) -> AsyncIterator[None]:
        """Wait for the job's leader and for a slot. On exit, release the job's followers."""
        await self._admissions[job.id].wait()
        try:
            yield
        finally:
            del self._admissions[job.id]
            self._request_slots(self._followers_by_leader.pop(job.id, ()))
            self._get_slots(job.entrypoint).release(job)

    def _get_slots(self, step: str) -> Slots:
        return self._slow_slots if Step(step).is_slow else self._short_slots

    def _request_slots(self, jobs: Sequence[DequeuedJob]) -> None:
        for job in sorted(jobs, key=lambda job: (-job.priority, job.id)):
            self._get_slots(job.entrypoint).request(job, self._admissions[job.id])

    async def _dequeue(self, slots: Slots, limit: int, stale_after: timedelta) -> list[DequeuedJob]:
        """Dequeue up to `limit` jobs that can start at once, or one that outranks all that wait."""
        steps = {
            step: EntrypointExecutionParameter(executor.parameters.concurrency_limit)
            for step, executor in self.entrypoint_registry.items()
            if self._get_slots(step) is slots
        }
        count = min(slots.count_sure_starts(), limit)
        full_owner_ids = slots.list_full_owner_ids()
        top_priority = slots.find_top_waiting_priority()
        if not steps or (not count and top_priority is None):
            return []

        if count and not full_owner_ids:
            return await self.queries.dequeue(
                batch_size=count,
                entrypoints=steps,
                queue_manager_id=self.queue_manager_id,
                global_concurrency_limit=None,
                heartbeat_timeout=stale_after,
            )
        return await self._driver.claim_except(
            self.queue_manager_id,
            list(steps),
            stale_after,
            owner_ids=full_owner_ids if count else None,
            unless_above=top_priority,
            count=count or 1,
        )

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
        followers_by_leader: dict[int, list[DequeuedJob]] = {}

        for job in self._exclude_running(jobs):
            group_name = str((job.headers or {}).get("group", ""))
            is_leader = bool(group_name) and group_name not in claimed_names
            if not is_leader:
                kept.append(job)
            elif followers and len(kept) + len(followers) >= batch_size:
                surplus_ids.append(job.id)
            else:
                claimed_names.add(group_name)
                group = await self._driver.claim_group(
                    self.queue_manager_id, group_name, stale_after
                )
                followers_by_leader[job.id] = self._exclude_running(group)
                followers += followers_by_leader[job.id]
                kept.append(job)

        if surplus_ids:
            await self._driver.give_back(self.queue_manager_id, surplus_ids)
        # Save them only now, because pgqueuer keeps polling after a failed query. The jobs of
        # such a poll never start, and are dequeued again when their heartbeat is stale.
        self._followers_by_leader |= followers_by_leader
        return kept, followers

    def _exclude_running(self, jobs: Sequence[DequeuedJob]) -> list[DequeuedJob]:
        # After a late heartbeat, a worker can dequeue its own jobs again. pgqueuer lists the jobs
        # that this worker already holds in `job_context`.
        return [job for job in jobs if job.id not in self.job_context]
