"""Which job runs first, with the real queue."""

import asyncio
import json
from datetime import timedelta

import pytest

from foretell.server.store.postgres import open_store
from foretell.server.store.queue import Job, Step
from foretell.server.store.queue.driver import PostgresQueue
from foretell.server.worker.queue import Queue, QueueOptions
from tests.support.server.database import execute
from tests.support.server.installation import PLAN, make_inventory
from tests.support.server.live_server import run_server
from tests.support.waiting import TIMEOUT


@pytest.mark.slow
@pytest.mark.parametrize("group_size", [1, 100])
async def test_later_jobs_overtake_those_with_slack(database: str, group_size: int) -> None:
    large = []
    for index in range(300):
        group = f"group-{index // group_size}" if group_size > 1 else ""
        large.append(Job(Step.INVOKE, f"large-{index}", group=group, slack=timedelta(hours=index)))
    store, order = await open_store(database), list[str]()
    small_ran, has_started, turn = asyncio.Event(), asyncio.Event(), asyncio.Lock()

    async def handle(id: str) -> None:
        async with turn:
            order.append(id)
            if id == "small":
                small_ran.set()
            if len(order) == 10:
                has_started.set()
            async with store.begin() as tx:  # a job is no faster than the queue
                for _ in range(10):
                    await tx.get_queue_state()

    async with store.begin() as tx:
        await tx.enqueue([*large, Job(Step.REPORT, "report")])
    handlers = {Step.INVOKE: handle, Step.REPORT: handle}
    queue = Queue(PostgresQueue(database), handlers, QueueOptions(concurrency=2))
    worker = asyncio.create_task(queue.run())
    async with asyncio.timeout(TIMEOUT):
        await has_started.wait()
        async with turn, store.begin() as tx:
            await tx.enqueue([Job(Step.INVOKE, "small")])
        await small_ran.wait()
    await queue.stop()
    await worker
    await store.close()
    assert order[0] == "report"
    assert order.index("small") < 90


@pytest.mark.slow
async def test_a_plan_has_no_slack_left_halfway_to_its_deadline(database: str, tmp_path) -> None:
    async with run_server(database, tmp_path) as server:
        await server.apply("shop", json.dumps(make_inventory(delay=0.5, targets=600)))
        await server.client.post(PLAN, json={"tag": "2"}, headers={"Prefer": "wait=0"})
        statement = (
            "SELECT min(priority) - foretell_priority('invoke', min(created))"
            " FROM pgqueuer WHERE entrypoint = 'invoke'"
        )
        async with asyncio.timeout(TIMEOUT):
            while (seconds := execute(database, statement)[0][0]) is None:
                await asyncio.sleep(0.05)
    assert -900 <= seconds < -890


async def test_the_job_of_a_dead_worker_counts_as_waiting(database: str) -> None:
    store = await open_store(database)
    async with store.begin() as tx:
        await tx.enqueue([Job(Step.INVOKE, "a")])
    statement = (
        "UPDATE pgqueuer SET status = 'picked', heartbeat = now() - interval '1h' RETURNING 1"
    )
    execute(database, statement)
    async with store.begin() as tx:
        state = await tx.get_queue_state()
    await store.close()
    assert state.longest_wait >= timedelta(hours=1)
