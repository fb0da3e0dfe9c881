"""The migrations give the queue the tables that pgqueuer needs, and keep its jobs."""

import asyncio
import time
from datetime import timedelta
from functools import partial

import psycopg
import pytest
from pgqueuer.adapters.persistence.schema_ddl import render_install
from structlog.testing import capture_logs

from foretell.server.store.migrate import migrate, migrate_async
from foretell.server.store.queue import Job, Step, enqueue, make_queue_settings
from foretell.server.store.queue.driver import PostgresQueue
from foretell.server.worker.queue import Queue, QueueOptions
from tests.support.server.database import execute
from tests.support.waiting import TIMEOUT

pytestmark = pytest.mark.slow

RESET = "DROP SCHEMA public CASCADE; CREATE SCHEMA public"
DEFINITIONS = """
SELECT concat_ws(' ', relname, relkind, relpersistence, reloptions) FROM pg_class
    WHERE relname LIKE 'pgq%'
UNION ALL SELECT concat_ws(' ', table_name, column_name, udt_name, is_nullable, column_default,
    identity_generation) FROM information_schema.columns WHERE table_name LIKE 'pgqueuer%'
UNION ALL SELECT indexdef FROM pg_indexes
    WHERE tablename LIKE 'pgqueuer%' AND indexname NOT LIKE 'foretell%'
UNION ALL SELECT conname || pg_get_constraintdef(oid) FROM pg_constraint
    WHERE conname LIKE 'pgqueuer%'
UNION ALL SELECT pg_get_triggerdef(oid) FROM pg_trigger WHERE tgname LIKE '%pgqueuer%'
UNION ALL SELECT pg_get_functiondef(oid) FROM pg_proc WHERE proname LIKE '%pgqueuer%'
UNION ALL SELECT enum_range(NULL::pgqueuer_status)::text
"""
OLD_JOBS = """
INSERT INTO pgqueuer (
    entrypoint, payload, status, dedupe_key, priority, execute_after, attempts, headers
) VALUES
    ('invoke', 'third', 'queued', 'invoke:third', -30, now(), 2, '{}'),
    ('invoke', 'fourth', 'queued', 'invoke:fourth', -30, now(), 0, '{}'),
    ('invoke', 'first', 'queued', 'invoke:first', -10, now(), 0, '{"plan": "p", "workspace": "w"}'),
    ('invoke', 'second', 'picked', NULL, -20, now(), 0, '{}'),
    ('invoke', 'running', 'picked', NULL, -5, now(), 0, '{}'),
    ('invoke', 'delayed', 'queued', 'invoke:delayed', -5, now() + interval '1h', 1, '{}'),
    ('invoke', 'leader', 'queued', 'invoke:leader', -40, now(), 0, '{"group": "g"}'),
    ('invoke', 'other', 'queued', 'invoke:other', -40, now() + interval '5m', 0, '{"group": "g"}');
UPDATE pgqueuer SET queue_manager_id = gen_random_uuid() WHERE status = 'picked';
UPDATE pgqueuer SET heartbeat = now() - interval '1h' WHERE payload = 'second';
"""
"""The worker of `second` is dead, and that of `running` is alive."""
JOBS = "SELECT jsonb_strip_nulls(to_jsonb(pgqueuer)) FROM pgqueuer ORDER BY id"
JOB_IDS = "SELECT convert_from(payload, 'UTF8') FROM pgqueuer ORDER BY id"


@pytest.fixture
def old_database(new_database: str) -> str:
    execute(new_database, RESET)
    migrate(new_database, "0001_schema")
    execute(new_database, OLD_JOBS)
    return new_database


def test_the_migrations_create_what_the_installed_pgqueuer_would(new_database: str) -> None:
    migrated = set(execute(new_database, DEFINITIONS))

    execute(new_database, RESET)
    execute(new_database, render_install(make_queue_settings(), create_schema=False))

    installed = set(execute(new_database, DEFINITIONS))
    assert migrated == installed, "add a migration with the statements of `Queries.plan_upgrade`"


async def test_jobs_from_before_the_upgrade_run_once_and_in_order(old_database: str) -> None:
    old_jobs = execute(old_database, JOBS)
    await migrate_async(old_database)
    assert execute(old_database, JOBS) == old_jobs

    async with await psycopg.AsyncConnection.connect(old_database) as connection:
        await enqueue(connection, [Job(Step.INVOKE, "fourth")])
    assert execute(old_database, JOBS) == old_jobs, "the duplicate is merged"

    started: list[str] = []

    async def record(id: str) -> None:
        started.append(id)

    queue = Queue(PostgresQueue(old_database), {Step.INVOKE: record}, QueueOptions(concurrency=2))
    async with asyncio.timeout(TIMEOUT), asyncio.TaskGroup() as tasks:
        tasks.create_task(queue.run())
        while len(started) < 6:
            await asyncio.sleep(0.01)
        await queue.stop()

    assert started == ["first", "second", "third", "fourth", "leader", "other"]
    assert execute(old_database, JOB_IDS) == [("running",), ("delayed",)]


async def test_a_worker_waits_for_the_migration_of_a_restored_backup(
    old_database: str, caplog: pytest.LogCaptureFixture
) -> None:
    started = asyncio.Event()

    async def record(_: str) -> None:
        started.set()

    queue = Queue(PostgresQueue(old_database), {Step.INVOKE: record})
    with capture_logs() as lines:
        async with asyncio.timeout(TIMEOUT), asyncio.TaskGroup() as tasks:
            began_at = time.monotonic()
            tasks.create_task(queue.run())
            while len(lines) < 5:
                await asyncio.sleep(0.01)
            waited = timedelta(seconds=time.monotonic() - began_at)

            await migrate_async(old_database)
            await started.wait()
            await queue.stop()

    assert "Restart Foretell to migrate it" in lines[0]["error"]
    assert "pgq upgrade" not in lines[0]["error"] + caplog.text
    assert waited >= Queue.INITIAL_RECONNECT_DELAY * (1 + 2 + 4 + 8)


async def test_a_migration_does_not_deadlock_with_a_running_worker(old_database: str) -> None:
    find_waiting_session = partial(
        execute,
        old_database,
        "SELECT pid FROM pg_stat_activity"
        " WHERE datname = current_database() AND wait_event IN ('relation', 'PgSleep')",
    )
    async with (
        asyncio.timeout(TIMEOUT),
        asyncio.TaskGroup() as tasks,
        await psycopg.AsyncConnection.connect(old_database) as worker,
    ):
        # The statement that ends a job takes its locks in this order.
        await worker.execute("LOCK TABLE pgqueuer_log IN ROW EXCLUSIVE MODE")
        tasks.create_task(migrate_async(old_database))
        while not find_waiting_session():
            await asyncio.sleep(0.01)
        await worker.execute("DELETE FROM pgqueuer WHERE payload = 'running'")

    assert execute(old_database, "SELECT count(*) FROM pgqueuer") == [(7,)]
