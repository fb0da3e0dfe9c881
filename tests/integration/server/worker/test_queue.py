"""The queue with a real PostgreSQL: no job is lost if workers die or steps fail."""

import asyncio
import os
import signal
import subprocess
import sys
import tempfile
import time
from collections import Counter, defaultdict
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import AsyncExitStack, aclosing, asynccontextmanager
from datetime import timedelta
from functools import partial
from pathlib import Path
from typing import Any
from uuid import uuid4

import psycopg
import pytest
from pgqueuer.domain.models import Job as DequeuedJob
from pgqueuer.domain.types import HealthCheckId
from structlog.testing import capture_logs

from foretell.errors import Unavailable
from foretell.frozen import replace
from foretell.model.plan import PlanId, WorkspaceId
from foretell.server.store.embedded import EmbeddedPostgres
from foretell.server.store.migrate import migrate_async
from foretell.server.store.queue import Job, JobOwners, Step, enqueue
from foretell.server.store.queue.driver import PostgresQueue, PostgresQueueDriver
from foretell.server.worker.groups import GroupQueueManager
from foretell.server.worker.queue import Handler, Queue, QueueOptions
from tests.support.waiting import TIMEOUT

pytestmark = pytest.mark.slow


FAST_OPTIONS = QueueOptions(
    retry_after=timedelta(milliseconds=50),
    grace_period=timedelta(milliseconds=200),
)
TAKEOVER_OPTIONS = replace(FAST_OPTIONS, stale_after=timedelta(seconds=1))
"""On a busy machine, a worker with these options can also take over a job that still runs."""
WORKER = Path(__file__).with_name("worker_process.py")


@pytest.fixture
def dsn(database: str) -> str:
    return database


@asynccontextmanager
async def connect(dsn: str) -> AsyncIterator[psycopg.AsyncConnection[Any]]:
    async with await psycopg.AsyncConnection.connect(dsn) as connection:
        yield connection


async def add_jobs(dsn: str, *jobs: Job) -> None:
    async with connect(dsn) as connection:
        await enqueue(connection, jobs)


async def list_jobs(
    dsn: str, columns: str = "entrypoint, convert_from(payload, 'UTF8')"
) -> list[Any]:
    async with connect(dsn) as connection:
        cursor = await connection.execute(f"SELECT {columns} FROM pgqueuer ORDER BY id".encode())
        return await cursor.fetchall()


@asynccontextmanager
async def run_worker(
    dsn: str, handlers: Mapping[Step, Handler], options: QueueOptions = FAST_OPTIONS
) -> AsyncIterator[Queue]:
    queue = Queue(PostgresQueue(dsn), handlers, options)
    running = asyncio.create_task(queue.run())
    try:
        async with asyncio.timeout(TIMEOUT):
            await queue.listening.wait()
            yield queue
            await queue.stop()
    finally:
        running.cancel()
        await asyncio.wait({running})


async def test_a_notification_sent_before_the_library_listens_is_received(dsn: str) -> None:
    async with PostgresQueue(dsn).open() as driver:
        queries = driver.queries()
        await queries.notify_health_check(HealthCheckId(uuid4()))
        received = asyncio.Event()

        def receive(_: object) -> None:
            received.set()

        await driver.add_listener(queries.channel, receive)
        async with asyncio.timeout(TIMEOUT):
            await received.wait()
        await driver.remove_listener(queries.channel, receive)


async def wait_until_empty(dsn: str) -> None:
    async with asyncio.timeout(TIMEOUT):
        while await list_jobs(dsn):
            await asyncio.sleep(0.01)


class RecordingHandler:
    """A handler that records its calls, and lets a test wait for a number of them."""

    def __init__(self, action: Callable[[str], Awaitable[None]] | None = None) -> None:
        self.ids: list[str] = []
        self._action = action
        self._changed = asyncio.Condition()

    async def __call__(self, id_: str) -> None:
        self.ids.append(id_)
        async with self._changed:
            self._changed.notify_all()
        if self._action:
            await self._action(id_)

    async def wait_for_calls(self, count: int) -> None:
        async with asyncio.timeout(TIMEOUT), self._changed:
            await self._changed.wait_for(lambda: len(self.ids) >= count)


class TestEnqueue:
    async def test_a_rollback_leaves_neither_row_nor_job(self, dsn: str) -> None:
        async with connect(dsn) as connection:
            await connection.execute("CREATE TEMPORARY TABLE state (n int)")
            await connection.commit()
            await connection.execute("INSERT INTO state VALUES (1)")
            await enqueue(connection, [Job(Step.SETTLE, "p")])
            await connection.rollback()
            cursor = await connection.execute("SELECT count(*) FROM state")
            assert await cursor.fetchone() == (0,)
        assert await list_jobs(dsn) == []

    async def test_a_commit_saves_the_row_and_the_job(self, dsn: str) -> None:
        await add_jobs(dsn, Job(Step.SETTLE, "p"), Job(Step.INVOKE, "i"))
        assert sorted(await list_jobs(dsn)) == [("invoke", "i"), ("settle", "p")]

    async def test_the_same_step_and_id_is_queued_once(self, dsn: str) -> None:
        await add_jobs(dsn, Job(Step.SETTLE, "p"), Job(Step.SETTLE, "p"), Job(Step.SETTLE, "q"))
        await add_jobs(dsn, Job(Step.SETTLE, "p"), Job(Step.REPORT, "p"))
        assert Counter(await list_jobs(dsn)) == Counter(
            [("settle", "p"), ("settle", "q"), ("report", "p")]
        )

    @pytest.mark.parametrize("order", [(0, 60), (60, 0)])
    @pytest.mark.parametrize("together", [True, False])
    async def test_a_duplicate_job_keeps_the_earlier_time(
        self, dsn: str, order: Sequence[int], together: bool
    ) -> None:
        jobs = [Job(Step.SETTLE, "p", timedelta(minutes=minutes)) for minutes in order]
        for batch in [jobs] if together else [[job] for job in jobs]:
            await add_jobs(dsn, *batch)
        assert await list_jobs(dsn, "execute_after <= now()") == [(True,)]

    async def test_a_thousand_jobs_take_one_statement(self, dsn: str) -> None:
        async with connect(dsn) as connection:
            statements: list[object] = []

            class CountingCursor(psycopg.AsyncCursor[Any]):
                async def execute(self, query: Any, *args: Any, **kwargs: Any) -> Any:
                    statements.append(query)
                    return await super().execute(query, *args, **kwargs)

            connection.cursor_factory = CountingCursor
            await enqueue(connection, [Job(Step.INVOKE, str(n)) for n in range(1000)])
            assert len(statements) == 1
            await connection.commit()
        assert len(await list_jobs(dsn)) == 1000

    async def test_no_jobs_take_no_statement(self, dsn: str) -> None:
        async with connect(dsn) as connection:
            await enqueue(connection, [])
            assert connection.info.transaction_status == psycopg.pq.TransactionStatus.IDLE

    async def test_overlapping_batches_do_not_block_each_other(self, dsn: str) -> None:
        jobs = [Job(Step.INVOKE, str(n)) for n in range(200)]
        await asyncio.gather(*(add_jobs(dsn, *batch) for batch in [jobs, jobs[::-1]] * 4))
        assert len(await list_jobs(dsn)) == 200

    async def test_a_job_enqueued_again_starts_after_that_commit(self, dsn: str) -> None:
        await add_jobs(dsn, Job(Step.SETTLE, "p"))
        async with connect(dsn) as connection:
            await enqueue(connection, [Job(Step.SETTLE, "p")])
            handler = RecordingHandler()
            async with run_worker(dsn, {Step.SETTLE: handler, Step.INVOKE: handler}):
                await add_jobs(dsn, Job(Step.INVOKE, "other"))
                await handler.wait_for_calls(1)
                assert handler.ids == ["other"]
                await connection.commit()
                await handler.wait_for_calls(2)
        assert handler.ids == ["other", "p"]


class TestReruns:
    async def test_a_job_enqueued_while_its_step_runs_leads_to_another_run(self, dsn: str) -> None:
        may_finish = asyncio.Event()
        handler = RecordingHandler(lambda _: _wait(may_finish))
        async with run_worker(dsn, {Step.SETTLE: handler}):
            await add_jobs(dsn, Job(Step.SETTLE, "p"))
            await handler.wait_for_calls(1)
            await add_jobs(dsn, Job(Step.SETTLE, "p"), Job(Step.SETTLE, "p"))
            await handler.wait_for_calls(2)
            may_finish.set()
            await wait_until_empty(dsn)
        assert handler.ids == ["p", "p"]

    async def test_a_failed_step_is_retried(self, dsn: str) -> None:
        async def fail_three_times(_: str) -> None:
            if len(handler.ids) <= 3:
                raise ValueError("not yet")

        handler = RecordingHandler(fail_three_times)
        async with run_worker(dsn, {Step.INVOKE: handler}):
            await add_jobs(dsn, Job(Step.INVOKE, "i"))
            await wait_until_empty(dsn)
        assert handler.ids == ["i"] * 4

    async def test_only_an_unexpected_error_is_logged_with_a_traceback(self, dsn: str) -> None:
        errors = [ValueError("a bug"), Unavailable("an outage")]

        async def fail_twice(_: str) -> None:
            if errors:
                raise errors.pop()

        with capture_logs() as lines:
            async with run_worker(dsn, {Step.INVOKE: fail_twice}):
                await add_jobs(dsn, Job(Step.INVOKE, "i"))
                await wait_until_empty(dsn)
        outage, bug = (line for line in lines if line["event"] == "job.failed")
        assert (outage["error"], "exc_info" in outage, "exc_info" in bug) == (
            "an outage",
            False,
            True,
        )

    async def test_a_job_enqueued_while_its_step_fails_runs_once_without_delay(
        self, dsn: str
    ) -> None:
        async def fail_first(_: str) -> None:
            if len(handler.ids) == 1:
                await add_jobs(dsn, Job(Step.INVOKE, "i"))
                raise ValueError("not yet")

        handler = RecordingHandler(fail_first)
        # Without the limit, the second run could finish before the first one fails.
        options = QueueOptions(retry_after=timedelta(hours=1), limits={Step.INVOKE: 1})
        async with run_worker(dsn, {Step.INVOKE: handler}, options):
            await add_jobs(dsn, Job(Step.INVOKE, "i"))
            await wait_until_empty(dsn)
        assert handler.ids == ["i", "i"]

    async def test_a_step_that_cancels_itself_is_retried(self, dsn: str) -> None:
        async def cancel_first(_: str) -> None:
            if len(handler.ids) == 1:
                raise asyncio.CancelledError

        handler = RecordingHandler(cancel_first)
        async with run_worker(dsn, {Step.INVOKE: handler}):
            await add_jobs(dsn, Job(Step.INVOKE, "i"))
            await wait_until_empty(dsn)
        assert handler.ids == ["i", "i"]


class TestRecovery:
    async def test_the_jobs_of_a_killed_worker_are_taken_over(self, dsn: str) -> None:
        await add_jobs(dsn, Job(Step.INVOKE, "i"))
        child = await asyncio.create_subprocess_exec(  # noqa: TID251
            *(sys.executable, str(WORKER), dsn), stdout=subprocess.PIPE
        )
        assert child.stdout is not None
        assert (await child.stdout.readline()).strip() == b"i"
        child.kill()
        await child.communicate()
        handler = RecordingHandler()
        async with run_worker(dsn, {Step.INVOKE: handler}, TAKEOVER_OPTIONS):
            await wait_until_empty(dsn)
        assert set(handler.ids) == {"i"}

    async def test_a_long_job_stays_with_its_worker(self, dsn: str) -> None:
        may_finish = asyncio.Event()
        first, second = RecordingHandler(lambda _: _wait(may_finish)), RecordingHandler()
        async with run_worker(dsn, {Step.INVOKE: first}, TAKEOVER_OPTIONS):
            await add_jobs(dsn, Job(Step.INVOKE, "i"))
            await first.wait_for_calls(1)
            while await list_jobs(dsn, "heartbeat > updated + interval '1 second'") != [(True,)]:
                await asyncio.sleep(0.05)
            async with run_worker(dsn, {Step.INVOKE: second, Step.SETTLE: second}):
                await add_jobs(dsn, Job(Step.SETTLE, "later"))
                await second.wait_for_calls(1)
            may_finish.set()
            await wait_until_empty(dsn)
        assert second.ids == ["later"]

    async def test_stop_lets_a_running_step_finish(self, dsn: str) -> None:
        may_finish = asyncio.Event()
        completed: list[str] = []

        async def finish_slowly(id_: str) -> None:
            await may_finish.wait()
            completed.append(id_)

        handler = RecordingHandler(finish_slowly)
        options = replace(FAST_OPTIONS, grace_period=timedelta(seconds=TIMEOUT))
        async with run_worker(dsn, {Step.INVOKE: handler}, options) as queue:
            await add_jobs(dsn, Job(Step.INVOKE, "i"))
            await handler.wait_for_calls(1)
            asyncio.get_running_loop().call_later(0.05, may_finish.set)
            await queue.stop()
        assert completed == ["i"]
        assert await list_jobs(dsn) == []

    async def test_stop_requeues_unfinished_jobs(self, dsn: str) -> None:
        handler = RecordingHandler(lambda _: _wait(asyncio.Event()))
        async with run_worker(dsn, {Step.INVOKE: handler}) as queue:
            await add_jobs(dsn, *(Job(Step.INVOKE, str(n)) for n in range(50)))
            await handler.wait_for_calls(10)
            await queue.stop()
        remaining = await list_jobs(dsn, "convert_from(payload, 'UTF8'), status::text, attempts")
        assert sorted(remaining) == sorted((str(n), "queued", 0) for n in range(50))
        next_handler = RecordingHandler()
        async with run_worker(dsn, {Step.INVOKE: next_handler}):
            await next_handler.wait_for_calls(50)

    async def test_canceling_a_worker_requeues_its_jobs(self, dsn: str) -> None:
        handler = RecordingHandler(lambda _: _wait(asyncio.Event()))
        queue = Queue(PostgresQueue(dsn), {Step.INVOKE: handler}, FAST_OPTIONS)
        running = asyncio.create_task(queue.run())
        await add_jobs(dsn, Job(Step.INVOKE, "i"))
        await handler.wait_for_calls(1)
        running.cancel()
        with pytest.raises(asyncio.CancelledError):
            await running
        assert await list_jobs(dsn, "entrypoint, status::text, dedupe_key") == [
            ("invoke", "queued", "invoke:i")
        ]

    @pytest.mark.parametrize("connections", ["querying", "listening", "both"])
    async def test_a_lost_connection_is_reopened(self, dsn: str, connections: str) -> None:
        handler = RecordingHandler()
        async with run_worker(dsn, {Step.INVOKE: handler}):
            await add_jobs(dsn, Job(Step.INVOKE, "before"))
            await wait_until_empty(dsn)
            with capture_logs() as lines:
                await terminate_connections(dsn, connections)
                await add_jobs(dsn, Job(Step.INVOKE, "after"))
                await handler.wait_for_calls(2)
                while not any(line["event"] == "queue.lost" for line in lines):
                    await asyncio.sleep(0.01)
        assert handler.ids == ["before", "after"]

    async def test_a_failed_poll_is_logged(
        self, dsn: str, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
    ) -> None:
        fetch_jobs = GroupQueueManager.fetch_jobs

        def fail_once(*_: object) -> None:
            monkeypatch.setattr(GroupQueueManager, "fetch_jobs", fetch_jobs)
            raise psycopg.errors.DiskFull

        monkeypatch.setattr(GroupQueueManager, "fetch_jobs", fail_once)
        await add_jobs(dsn, Job(Step.INVOKE, "i"))
        async with run_worker(dsn, {Step.INVOKE: RecordingHandler()}, TAKEOVER_OPTIONS):
            await wait_until_empty(dsn)

        errors = [record.exc_info[0] for record in caplog.records if record.exc_info]
        assert errors == [psycopg.errors.DiskFull]

    async def test_work_survives_a_killed_and_restarted_server(self) -> None:
        with tempfile.TemporaryDirectory(prefix="fq-") as directory:
            server = EmbeddedPostgres(Path(directory))
            dsn = await server.start()
            await migrate_async(dsn)
            may_finish = asyncio.Event()
            handler = RecordingHandler(lambda _: _wait(may_finish))
            async with run_worker(dsn, {Step.INVOKE: handler}):
                await add_jobs(dsn, *(Job(Step.INVOKE, str(n)) for n in range(5)))
                await handler.wait_for_calls(5)
                pid = (Path(directory) / "postgres/data/postmaster.pid").read_text().split()[0]
                os.kill(int(pid), signal.SIGKILL)
                restarted = EmbeddedPostgres(Path(directory))
                await restarted.start()
                await handler.wait_for_calls(10)
                may_finish.set()
                await wait_until_empty(dsn)
            assert Counter(handler.ids) == Counter({str(n): 2 for n in range(5)})
            await restarted.stop()
            await server.stop()


async def terminate_connections(dsn: str, connections: str) -> None:
    condition = {"querying": "query NOT LIKE 'LISTEN%%'", "listening": "query LIKE 'LISTEN%%'"}
    async with connect(dsn) as connection:
        await connection.execute(
            "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE pid <> pg_backend_pid() "
            f"AND datname = current_database() AND {condition.get(connections, 'true')}".encode()
        )


class TestScheduling:
    NO_POLL_OPTIONS = replace(FAST_OPTIONS, stale_after=timedelta(seconds=6 * TIMEOUT))
    """A worker polls three times within `stale_after`, so later than these tests wait."""

    async def test_a_delayed_job_starts_after_its_delay_without_a_poll(self, dsn: str) -> None:
        handler = RecordingHandler()
        async with run_worker(dsn, {Step.INVOKE: handler}, self.NO_POLL_OPTIONS):
            started_at = time.monotonic()
            await add_jobs(dsn, Job(Step.INVOKE, "i", timedelta(milliseconds=700)))
            await handler.wait_for_calls(1)
            assert time.monotonic() - started_at >= 0.7

    async def test_a_delayed_short_job_starts_on_time_on_a_full_worker(self, dsn: str) -> None:
        stuck, short = RecordingHandler(lambda _: _wait(asyncio.Event())), RecordingHandler()
        options = replace(self.NO_POLL_OPTIONS, concurrency=2)
        await add_jobs(dsn, Job(Step.INVOKE, "a"), Job(Step.INVOKE, "b"))
        async with run_worker(dsn, {Step.INVOKE: stuck, Step.REPORT: short}, options):
            await stuck.wait_for_calls(2)
            await add_jobs(dsn, Job(Step.REPORT, "r", timedelta(milliseconds=300)))
            await short.wait_for_calls(1)

    async def test_a_new_job_starts_without_a_poll(self, dsn: str) -> None:
        handler = RecordingHandler()
        async with run_worker(dsn, {Step.INVOKE: handler}, self.NO_POLL_OPTIONS):
            await add_jobs(dsn, Job(Step.INVOKE, "i"))
            await handler.wait_for_calls(1)

    async def test_the_limit_of_a_step_applies_across_workers(self, dsn: str) -> None:
        running_count, peak = 0, 0

        async def count(_: str) -> None:
            nonlocal running_count, peak
            running_count += 1
            peak = max(peak, running_count)
            await asyncio.sleep(0.02)
            while peak < 3:
                await asyncio.sleep(0.02)
            running_count -= 1

        options = QueueOptions(limits={Step.INVOKE: 3})
        handlers = {Step.INVOKE: count}
        await add_jobs(dsn, *(Job(Step.INVOKE, str(n)) for n in range(30)))
        async with run_worker(dsn, handlers, options), run_worker(dsn, handlers, options):
            await wait_until_empty(dsn)
        assert peak == 3

    async def test_a_worker_takes_no_more_than_its_concurrency(self, dsn: str) -> None:
        handler = RecordingHandler(lambda _: _wait(may_finish))
        may_finish = asyncio.Event()
        async with run_worker(dsn, {Step.INVOKE: handler}, QueueOptions(concurrency=4)):
            await add_jobs(dsn, *(Job(Step.INVOKE, str(n)) for n in range(30)))
            await handler.wait_for_calls(4)
            statuses = await list_jobs(dsn, "status::text")
            may_finish.set()
            await wait_until_empty(dsn)
        assert statuses.count(("picked",)) == 4

    def test_the_delay_before_a_retry_doubles_up_to_its_limit(self) -> None:
        options = QueueOptions(
            retry_after=timedelta(seconds=1), max_retry_delay=timedelta(seconds=5)
        )
        delays = [options.compute_retry_delay(n).total_seconds() for n in (0, 1, 2, 3, 99)]
        assert delays == [1, 2, 4, 5, 5]


class TestTables:
    async def test_the_tables_have_our_two_triggers(self, dsn: str) -> None:
        async with connect(dsn) as connection:
            cursor = await connection.execute(
                "SELECT tgname FROM pg_trigger WHERE tgname LIKE 'foretell%' ORDER BY 1"
            )
            names = [name for (name,) in await cursor.fetchall()]
        assert names == ["foretell_give_key_back", "foretell_keep_no_log"]

    async def test_the_log_table_stays_empty(self, dsn: str) -> None:
        handler = RecordingHandler()
        async with run_worker(dsn, {Step.INVOKE: handler}):
            await add_jobs(dsn, Job(Step.INVOKE, "i"))
            await wait_until_empty(dsn)
        async with connect(dsn) as connection:
            cursor = await connection.execute("SELECT count(*) FROM pgqueuer_log")
            assert await cursor.fetchone() == (0,)

    async def test_environment_variables_do_not_rename_the_tables(
        self, dsn: str, monkeypatch: pytest.MonkeyPatch
    ) -> None:
        for name in ("CHANNEL", "FUNCTION", "PGQUEUER_QUEUE_TABLE", "PGQUEUER_PREFIX"):
            monkeypatch.setenv(name, "elsewhere")
        handler = RecordingHandler()
        async with run_worker(dsn, {Step.INVOKE: handler}):
            await add_jobs(dsn, Job(Step.INVOKE, "i"))
            await handler.wait_for_calls(1)


async def _wait(event: asyncio.Event) -> None:
    await event.wait()


class TestWrongClock:
    @pytest.mark.parametrize("ahead", [7200, -7200])
    async def test_a_worker_with_a_wrong_clock_takes_no_jobs_until_it_is_right(
        self, dsn: str, ahead: float
    ) -> None:
        handler, offset, checks = RecordingHandler(), ahead, 0

        def local_clock() -> float:
            nonlocal checks
            checks += 1
            return time.time() + offset

        await add_jobs(dsn, Job(Step.INVOKE, "i"))
        options = replace(FAST_OPTIONS, clock_check_interval=timedelta(milliseconds=10))
        queue = Queue(PostgresQueue(dsn, local_clock), {Step.INVOKE: handler}, options)
        with capture_logs() as lines:
            running = asyncio.create_task(queue.run())
            async with asyncio.timeout(TIMEOUT):
                while checks < 10:
                    await asyncio.sleep(0.01)
                assert handler.ids == []
                offset = 0
                await handler.wait_for_calls(1)
                # It also notices when the clock becomes wrong later.
                offset = ahead
                while queue.listening.is_set():
                    await asyncio.sleep(0.01)
                await queue.stop()
                await running
        warnings = [line for line in lines if line["event"] == "worker.wrong_clock"]
        assert warnings
        assert all(abs(line["seconds_ahead"] - ahead) < 60 for line in warnings)


async def test_a_failed_job_stays_with_the_worker_that_took_it_over(dsn: str) -> None:
    successor = uuid4()

    async def lose_job_and_fail(_: str) -> None:
        async with connect(dsn) as connection:
            await connection.execute("UPDATE pgqueuer SET queue_manager_id = %s", [successor])
        raise ConnectionError

    handler = RecordingHandler(lose_job_and_fail)
    options = QueueOptions(stale_after=timedelta(hours=1), grace_period=timedelta(seconds=TIMEOUT))
    await add_jobs(dsn, Job(Step.SETTLE, "plan"))
    async with run_worker(dsn, {Step.SETTLE: handler}, options):
        await handler.wait_for_calls(1)

    assert await list_jobs(dsn, "status::text, queue_manager_id") == [("picked", successor)]


async def test_a_canceled_worker_ends_even_if_closing_its_connection_fails(dsn: str) -> None:
    class FailsToClose(PostgresQueue):
        @asynccontextmanager
        async def open(self) -> AsyncIterator[PostgresQueueDriver]:
            try:
                async with super().open() as driver:
                    yield driver
            finally:
                raise ConnectionError

    queue = Queue(FailsToClose(dsn), {Step.SETTLE: RecordingHandler()}, FAST_OPTIONS)
    running = asyncio.create_task(queue.run())
    await queue.listening.wait()
    running.cancel()
    await asyncio.wait({running}, timeout=TIMEOUT)
    await queue.stop()
    assert running.cancelled()


def make_group(name: str, size: int) -> list[Job]:
    return [Job(Step.INVOKE, f"{name}-{number}", group=name) for number in range(size)]


async def read_queue_length(dsn: str) -> int:
    async with connect(dsn) as connection:
        [(length,)] = await (await connection.execute("SELECT length FROM job_queue")).fetchall()
    return length


class TestGroups:
    OPTIONS = replace(FAST_OPTIONS, concurrency=4, stale_after=timedelta(seconds=6 * TIMEOUT))

    async def test_each_group_runs_on_one_worker_within_its_concurrency(self, dsn: str) -> None:
        workers_by_group, running, peak = defaultdict(set), Counter(), 0

        async def run(worker: int, id: str) -> None:
            nonlocal peak
            workers_by_group[id[0]].add(worker)
            running[worker] += 1
            peak = max(peak, running[worker])
            await asyncio.sleep(0)
            running[worker] -= 1

        handlers = [RecordingHandler(partial(run, worker)) for worker in range(3)]
        jobs = [job for name in "abcdef" for job in make_group(name, 12)]
        async with AsyncExitStack() as stack:
            for handler in handlers:
                await stack.enter_async_context(
                    run_worker(dsn, {Step.INVOKE: handler}, self.OPTIONS)
                )
            await add_jobs(dsn, *jobs)
            await wait_until_empty(dsn)
        assert sorted(id for handler in handlers for id in handler.ids) == sorted(
            job.id for job in jobs
        )
        assert [len(workers) for workers in workers_by_group.values()] == [1] * 6
        assert peak <= self.OPTIONS.concurrency

    async def test_a_worker_takes_one_large_group_at_a_time_in_order(self, dsn: str) -> None:
        await add_jobs(dsn, *make_group("a", 5), *make_group("b", 5), *make_group("c", 5))
        await add_jobs(dsn, Job(Step.INVOKE, "later"), Job(Step.INVOKE, "x", timedelta(hours=1)))
        assert await read_queue_length(dsn) == 4

        async def run(_: DequeuedJob) -> None: ...

        for group in "abc":
            async with PostgresQueue(dsn).open() as driver:
                manager = GroupQueueManager(driver, uuid4(), 8)
                manager.entrypoint(Step.INVOKE)(run)
                async with aclosing(manager.fetch_jobs(2, 8, timedelta(hours=1))) as jobs:
                    job = await anext(jobs)
            assert job.payload == f"{group}-0".encode()
            owners = await list_jobs(dsn, "queue_manager_id, headers ->> 'group'")
            assert owners.count((manager.queue_manager_id, group)) == 5
        assert await read_queue_length(dsn) == 4

    async def test_groups_render_at_once_and_another_worker_takes_over(self, dsn: str) -> None:
        rendering = RecordingHandler(lambda _: _wait(asyncio.Event()))
        await add_jobs(dsn, *make_group("a", 9), *make_group("b", 9), Job(Step.INVOKE, "single"))
        async with run_worker(dsn, {Step.INVOKE: rendering}, self.OPTIONS):
            await rendering.wait_for_calls(3)
        assert sorted(rendering.ids) == ["a-0", "b-0", "single"]
        successor = RecordingHandler()
        async with run_worker(dsn, {Step.INVOKE: successor}, self.OPTIONS):
            await wait_until_empty(dsn)
        assert len(set(successor.ids)) == len(successor.ids) == 19

    async def test_a_failed_claim_leaves_no_followers_behind(
        self, dsn: str, monkeypatch: pytest.MonkeyPatch
    ) -> None:
        claim_group = PostgresQueueDriver.claim_group

        async def fail_once(driver: PostgresQueueDriver, *args: Any) -> list[DequeuedJob]:
            if args[1] == "a":
                return await claim_group(driver, *args)
            monkeypatch.setattr(PostgresQueueDriver, "claim_group", claim_group)
            # The next poll finds the same jobs, but a-1 leads its group.
            await driver.execute(
                "UPDATE pgqueuer SET heartbeat = now() - interval '1 day',"
                " priority = priority + (payload = 'a-1')::int"
            )
            raise psycopg.errors.DeadlockDetected

        monkeypatch.setattr(PostgresQueueDriver, "claim_group", fail_once)
        handler = RecordingHandler()
        await add_jobs(dsn, *make_group("a", 2), *make_group("b", 2))
        async with run_worker(dsn, {Step.INVOKE: handler}, replace(self.OPTIONS, concurrency=20)):
            await wait_until_empty(dsn)
        assert sorted(handler.ids) == ["a-0", "a-1", "b-0", "b-1"]

    async def test_a_lost_connection_loses_no_job_and_logs_no_tracebacks(
        self, dsn: str, caplog: pytest.LogCaptureFixture
    ) -> None:
        async def hang_once(_: str) -> None:
            if len(handler.ids) == 1:
                await _wait(asyncio.Event())

        handler = RecordingHandler(hang_once)
        await add_jobs(dsn, *make_group("a", 100))
        async with run_worker(dsn, {Step.INVOKE: handler}, self.OPTIONS), connect(dsn) as admin:
            await handler.wait_for_calls(1)
            await admin.execute(
                "SELECT pg_terminate_backend(pid) FROM pg_stat_activity"
                " WHERE datname = current_database() AND pid <> pg_backend_pid()"
            )
            await wait_until_empty(dsn)
        assert len(set(handler.ids)) == len(handler.ids) - 1 == 100
        assert [record for record in caplog.records if record.exc_info] == []


async def test_a_full_worker_does_not_dequeue(dsn: str, monkeypatch: pytest.MonkeyPatch) -> None:
    release = asyncio.Event()
    queries: asyncio.Queue[str] = asyncio.Queue()
    fetch = PostgresQueueDriver.fetch

    async def record(driver: PostgresQueueDriver, query: str, *args: object) -> object:
        queries.put_nowait(query)
        return await fetch(driver, query, *args)

    async def block(_: str) -> None:
        await release.wait()

    handler = RecordingHandler(block)
    await add_jobs(dsn, *(Job(Step.INVOKE, name) for name in "abc"))
    async with run_worker(dsn, {Step.INVOKE: handler}, replace(FAST_OPTIONS, concurrency=2)):
        await handler.wait_for_calls(2)
        monkeypatch.setattr(PostgresQueueDriver, "fetch", record)
        for _ in range(4):  # pgqueuer keeps polling while the third job waits
            assert "SKIP LOCKED" not in await queries.get()

        release.set()
        await wait_until_empty(dsn)
    assert sorted(handler.ids) == ["a", "b", "c"]


def make_jobs(
    count: int, plan: str, workspace: str, step: Step = Step.INVOKE, group: str = ""
) -> list[Job]:
    owners = JobOwners(PlanId(plan), WorkspaceId(workspace))
    return [Job(step, f"{plan}-{n}", group=group, owners=owners) for n in range(count)]


class TestShares:
    OPTIONS = replace(FAST_OPTIONS, concurrency=16)

    @pytest.mark.parametrize("step", [Step.FAN_OUT, Step.INVOKE, Step.CONCLUDE])
    async def test_a_workspace_with_many_stuck_plans_leaves_room(
        self, dsn: str, step: Step
    ) -> None:
        handler = RecordingHandler(lambda _: _wait(asyncio.Event()))
        await add_jobs(dsn, *(job for n in range(30) for job in make_jobs(1, f"a{n}", "A", step)))
        async with run_worker(dsn, {step: handler}, self.OPTIONS):
            await handler.wait_for_calls(14)
            await add_jobs(dsn, *make_jobs(1, "b", "B", step))
            await handler.wait_for_calls(15)
            statuses = await list_jobs(dsn, "status::text")

        assert handler.ids[14:] == ["b-0"]
        assert statuses.count(("picked",)) == 15, "other workers can take the rest"

    async def test_stuck_followers_leave_room(self, dsn: str) -> None:
        async def hang_as_follower(id: str) -> None:
            if id != "a-0":
                await _wait(asyncio.Event())

        handler = RecordingHandler(hang_as_follower)
        await add_jobs(dsn, *make_jobs(40, "a", "A", group="a"))
        async with run_worker(dsn, {Step.INVOKE: handler}, self.OPTIONS):
            await handler.wait_for_calls(13)
            await add_jobs(dsn, *make_jobs(1, "b", "A"))
            await handler.wait_for_calls(14)

        assert handler.ids[13:] == ["b-0"]

    async def test_short_steps_run_while_slow_ones_hold_every_slot(self, dsn: str) -> None:
        stuck, short = RecordingHandler(lambda _: _wait(asyncio.Event())), RecordingHandler()
        steps = [step for step in Step if not step.is_slow]
        await add_jobs(dsn, *(job for name in "abc" for job in make_jobs(20, name, name.upper())))
        async with run_worker(
            dsn, {Step.INVOKE: stuck, **dict.fromkeys(steps, short)}, self.OPTIONS
        ):
            await stuck.wait_for_calls(16)
            await add_jobs(dsn, *(Job(step, step) for step in steps))
            await short.wait_for_calls(len(steps))

        assert Counter(id[0] for id in stuck.ids) == {"a": 12, "b": 3, "c": 1}

    @pytest.mark.parametrize("concurrency", [1, 2, 3])
    async def test_a_small_worker_makes_progress(self, dsn: str, concurrency: int) -> None:
        await add_jobs(dsn, *make_jobs(5, "a", "A", group="a"), *make_jobs(5, "b", "A"))
        options = replace(FAST_OPTIONS, concurrency=concurrency)
        async with run_worker(dsn, {Step.INVOKE: RecordingHandler()}, options):
            await wait_until_empty(dsn)

    async def test_a_failed_job_keeps_its_owners(self, dsn: str) -> None:
        async def fail(_: str) -> None:
            raise Unavailable("down")

        handler = RecordingHandler(fail)
        await add_jobs(dsn, *make_jobs(1, "a", "A", group="a"))
        async with run_worker(dsn, {Step.INVOKE: handler}):
            await handler.wait_for_calls(2)

        assert await list_jobs(dsn, "headers") == [({"plan": "a", "workspace": "A"},)]

    async def test_a_worker_with_a_stuck_plan_takes_over_a_dead_workers_job(self, dsn: str) -> None:
        handler = RecordingHandler(lambda _: _wait(asyncio.Event()))
        await add_jobs(dsn, *make_jobs(20, "a", "A"))
        async with run_worker(dsn, {Step.INVOKE: handler}, self.OPTIONS):
            await handler.wait_for_calls(12)
            async with connect(dsn) as connection:
                await enqueue(connection, make_jobs(1, "b", "B"))
                await connection.execute(
                    "UPDATE pgqueuer SET status = 'picked', heartbeat = now() - interval '1h'"
                    " WHERE headers ->> 'plan' = 'b'"
                )
            await handler.wait_for_calls(13)

        assert handler.ids[12:] == ["b-0"]
