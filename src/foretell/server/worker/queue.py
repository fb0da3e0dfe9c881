"""The worker's loop: dequeue jobs and run their steps.

A *job* is a row in PostgreSQL that names a *step*, such as `invoke`, and the id to run it for. The
library pgqueuer dequeues jobs, sends heartbeats, and deletes a job when its function returns.
This module ensures that no job is lost before its step has succeeded:

    the step raises           requeued with a growing delay
    the worker stops          requeued at once, if it doesn't finish in the grace period
    the connection is lost    interrupted, and requeued after reconnecting
    the worker is killed      taken over by another worker when its heartbeat is stale

`Queue` lives as long as the worker, and starts a new `_Session` for each database connection.
"""

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Set
from contextlib import suppress
from datetime import timedelta
from functools import partial
from uuid import UUID, uuid4

import structlog
from msgspec import field
from pgqueuer.domain.models import Job as DequeuedJob
from pgqueuer.domain.types import ListenerMode

from foretell.errors import Unavailable
from foretell.frozen import Frozen
from foretell.server.store.queue import Step
from foretell.server.store.queue.driver import PostgresQueue, PostgresQueueDriver
from foretell.server.worker.groups import GroupQueueManager
from foretell.system.cancellation import run_to_completion

Handler = Callable[[str], Awaitable[None]]
"""Runs a step for the id of a plan, an invocation or a pull request."""

BATCH_SIZE = 10
MAX_CLOCK_SKEW = timedelta(seconds=5)
"""A worker takes no jobs while its clock differs from the database's by more than this."""
_MIN_CONCURRENCY = 2
"""With one slot, a stuck plan would hold up all others."""
_MAX_DOUBLINGS = 20
"""Keeps the retry delay from overflowing `timedelta`."""
_log = structlog.get_logger()


class QueueOptions(Frozen):
    """Concurrency, retries and timeouts of a worker.

    Attributes:
        concurrency: How many slow jobs this worker runs at once, and how many short ones.
            A value below 2 counts as 2.
        limits: How many jobs of a short step can run at once, across all workers.
        stale_after: After this long without a heartbeat, other workers take over a worker's jobs.
        retry_after: The delay before the first retry. It doubles up to `max_retry_delay`. The
            number of retries is unlimited: each step gives up at its own deadline.
        grace_period: How long running steps have to finish after `Queue.stop`.
    """

    concurrency: int = 2 * BATCH_SIZE
    limits: Mapping[Step, int] = field(default_factory=dict)
    stale_after: timedelta = timedelta(seconds=30)
    retry_after: timedelta = timedelta(seconds=1)
    max_retry_delay: timedelta = timedelta(minutes=1)
    grace_period: timedelta = timedelta(seconds=10)
    clock_check_interval: timedelta = timedelta(seconds=15)

    def compute_retry_delay(self, earlier_failures: int) -> timedelta:
        """Return the delay before a job that has just failed is retried."""
        factor: int = 2 ** min(earlier_failures, _MAX_DOUBLINGS)
        return min(self.retry_after * factor, self.max_retry_delay)


class Queue:
    """Runs the jobs of the steps in `handlers` until it's stopped. Reconnects to the database.

    Attributes:
        listening: Set while the worker is connected and takes jobs.
    """

    INITIAL_RECONNECT_DELAY = timedelta(milliseconds=100)
    MAX_RECONNECT_DELAY = timedelta(seconds=5)

    def __init__(
        self,
        database: PostgresQueue,
        handlers: Mapping[Step, Handler],
        options: QueueOptions | None = None,
    ) -> None:
        self._database = database
        self._handlers = handlers
        self._options = options or QueueOptions()
        # The id stays the same after a reconnect, so that the worker can requeue its own jobs.
        self._worker_id = uuid4()
        self._stopping = asyncio.Event()
        self._stopped = asyncio.Event()
        self._reconnect_delay = self.INITIAL_RECONNECT_DELAY
        self.listening = asyncio.Event()

    async def run(self) -> None:
        """Run jobs until `stop`. A cancellation interrupts the running jobs at once."""
        try:
            while not self._stopping.is_set():
                try:
                    await self._run_session()
                except Exception as error:  # the worker must keep running
                    if (task := asyncio.current_task()) and task.cancelling():
                        # An error while closing the connections has replaced the cancellation.
                        raise asyncio.CancelledError from error
                    _log.warning("queue.lost", error=f"{type(error).__name__}: {error}")
                    await self._back_off()
        finally:
            self._stopped.set()

    async def stop(self) -> None:
        """Stop taking jobs, and wait until the running ones have finished or are requeued."""
        self._stopping.set()
        await self._stopped.wait()

    async def _run_session(self) -> None:
        """Connect, and run jobs until `stop`, a lost connection or too much clock skew."""
        async with self._database.open() as driver:
            skew = await driver.measure_clock_skew()
            if abs(skew) > MAX_CLOCK_SKEW:
                _log_clock_skew(skew)
                await self._wait_for_stop(self._options.clock_check_interval)
                return

            await driver.check_tables()

            # Requeue the jobs that were running when the previous connection was lost. This must
            # come before the new session, or it would requeue that session's jobs too.
            await driver.requeue_all(self._worker_id)
            await self._take_jobs(driver)

    async def _take_jobs(self, driver: PostgresQueueDriver) -> None:
        session = _Session(driver, self._handlers, self._options, self._worker_id)
        self.listening.set()
        self._reconnect_delay = self.INITIAL_RECONNECT_DELAY

        skew_watcher = asyncio.create_task(self._wait_for_clock_skew(driver))
        try:
            tasks = {session.manager_task, skew_watcher}
            await _wait_for_first(self._stopping, driver.connection_lost, tasks=tasks)
            if self._stopping.is_set():
                await session.drain(self._options.grace_period)
        finally:
            skew_watcher.cancel()
            self.listening.clear()
            await session.close()
        if driver.connection_lost.is_set():
            raise Unavailable("The connection to the queue's database was lost")

    async def _wait_for_clock_skew(self, driver: PostgresQueueDriver) -> None:
        """Return once the clock skew exceeds MAX_CLOCK_SKEW or can't be measured.

        The worker then reconnects.
        """
        with suppress(Exception):
            while abs(await driver.measure_clock_skew()) <= MAX_CLOCK_SKEW:
                await asyncio.sleep(self._options.clock_check_interval.total_seconds())

    async def _back_off(self) -> None:
        await self._wait_for_stop(self._reconnect_delay)
        self._reconnect_delay = min(self._reconnect_delay * 2, self.MAX_RECONNECT_DELAY)

    async def _wait_for_stop(self, timeout: timedelta) -> None:
        with suppress(TimeoutError):
            await asyncio.wait_for(self._stopping.wait(), timeout.total_seconds())


def _log_clock_skew(skew: timedelta) -> None:
    # The steps use the database's clock, but certificate checks, tokens and timestamps in
    # rendered charts depend on this machine's clock.
    _log.warning(
        "worker.wrong_clock",
        error="this machine's clock differs from the database's, so this worker doesn't plan."
        " Set the clock, for example with NTP",
        seconds_ahead=round(skew.total_seconds()),
    )


class _Session:
    """Runs jobs on one connection, from its creation until `close`.

    Attributes:
        manager_task: pgqueuer's loop. It ends after `drain` or `close`, or with an error.
    """

    def __init__(
        self,
        driver: PostgresQueueDriver,
        handlers: Mapping[Step, Handler],
        options: QueueOptions,
        worker_id: UUID,
    ) -> None:
        self._driver = driver
        self._options = options
        self._worker_id = worker_id
        self._handler_tasks: set[asyncio.Task[None]] = set()
        self._is_closing = False

        concurrency = max(options.concurrency, _MIN_CONCURRENCY)
        self._manager = GroupQueueManager(driver, worker_id, concurrency)
        self._register_handlers(handlers)
        self.manager_task = self._start_manager(concurrency)

    def _register_handlers(self, handlers: Mapping[Step, Handler]) -> None:
        for step, handler in handlers.items():
            # `_run_job` requeues a failed job. In case requeuing fails too, `on_failure="hold"`
            # keeps pgqueuer from deleting the job.
            register = self._manager.entrypoint(
                step,
                concurrency_limit=self._options.limits.get(step, 0),  # 0 is unlimited
                accepts_context=False,
                on_failure="hold",
            )
            register(partial(self._run_job, handler))

    def _start_manager(self, concurrency: int) -> asyncio.Task[None]:
        batch_size = min(BATCH_SIZE, concurrency // 2)
        return asyncio.create_task(
            self._manager.run(
                # The longest sleep. A notification, or a job that becomes due or stale, ends it.
                dequeue_timeout=self._options.stale_after / 3,
                batch_size=batch_size,
                # Unlimited, because the manager's slots are the limit. pgqueuer would count waiting
                # followers too, and then sleep although a short step is due.
                max_concurrent_tasks=0,
                heartbeat_timeout=self._options.stale_after,
                listener_mode=ListenerMode.required,
                log_aggregation_interval=timedelta(0),  # disables aggregation
            )
        )

    async def drain(self, grace_period: timedelta) -> None:
        """Stop taking jobs, and wait up to `grace_period` for the running ones."""
        self._manager.shutdown.set()
        await asyncio.wait({self.manager_task}, timeout=grace_period.total_seconds())

    async def close(self) -> None:
        """Interrupt and requeue the running jobs. Raises the error that ended the session.

        Finishes even if it's canceled: otherwise the jobs would wait until this worker is
        considered dead.
        """
        self._is_closing = True
        self._manager.shutdown.set()
        for task in self._handler_tasks:
            task.cancel()
        await run_to_completion(asyncio.wait({self.manager_task}))

        # Without a connection, `Queue` requeues the jobs after it has reconnected.
        if not self._driver.connection_lost.is_set():
            await self._driver.requeue_all(self._worker_id)
        self.manager_task.result()  # raises the loop's error, if any

    async def _run_job(self, handler: Handler, job: DequeuedJob) -> None:
        """Run a job, and requeue it if it fails or is interrupted.

        The handler runs in a separate task, so that `close` can cancel it without canceling
        pgqueuer's task. If that task were canceled, pgqueuer would delete the job.
        """
        async with self._manager.take_turn(job):
            if self._manager.shutdown.is_set():
                await self._driver.requeue_interrupted(self._worker_id, job.id)
                return

            task = asyncio.ensure_future(handler(_read_payload(job)))
            self._handler_tasks.add(task)
            try:
                await asyncio.wait({task})
            finally:
                self._handler_tasks.discard(task)
        await self._requeue_if_unfinished(task, job)

    async def _requeue_if_unfinished(self, task: asyncio.Future[None], job: DequeuedJob) -> None:
        if task.cancelled() and self._is_closing:
            await self._driver.requeue_interrupted(self._worker_id, job.id)
            return

        # A cancellation that didn't come from `close` counts as a failure of the step.
        error = asyncio.CancelledError() if task.cancelled() else task.exception()
        if error:
            delay = self._options.compute_retry_delay(job.attempts)
            # An outage isn't a bug, so its message is enough.
            cause = {"error": str(error)} if isinstance(error, Unavailable) else {"exc_info": error}
            _log.warning(
                "job.failed",
                step=job.entrypoint,
                id=_read_payload(job),
                attempts=job.attempts + 1,
                again_in=delay.total_seconds(),
                **cause,
            )
            await self._driver.requeue_failed(self._worker_id, job.id, delay)


def _read_payload(job: DequeuedJob) -> str:
    """Return the id of the job's plan, invocation or pull request."""
    return (job.payload or b"").decode()


async def _wait_for_first(*events: asyncio.Event, tasks: Set[asyncio.Task[None]]) -> None:
    """Wait until one of the events is set or one of the tasks is done."""
    event_tasks = [asyncio.create_task(event.wait()) for event in events]
    try:
        await asyncio.wait({*tasks, *event_tasks}, return_when=asyncio.FIRST_COMPLETED)
    finally:
        for task in event_tasks:
            task.cancel()
