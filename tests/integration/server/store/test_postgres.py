"""The number of statements, errors and lost connections of the PostgreSQL store."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, suppress
from datetime import timedelta
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import psycopg
import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from foretell.engine.planned import FinalStatus
from foretell.errors import OutcomeUnknown, Unavailable
from foretell.model.invocation import Status
from foretell.model.plan import PlanRequest
from foretell.model.results.result import Pending
from foretell.server.store.embedded import EmbeddedPostgres
from foretell.server.store.migrate import migrate_async
from foretell.server.store.postgres import Store, open_store
from foretell.server.store.queue import Job, Step
from tests.support.store_contract.harness import DONE, NOW, UNCHANGED, StoreHarness
from tests.support.store_contract.watch import watch_without_polling
from tests.support.waiting import TIMEOUT

texts = st.text(st.characters(codec=None), max_size=8)
bodies = st.dictionaries(
    texts,
    st.recursive(
        st.none()
        | st.booleans()
        | st.integers()
        | st.floats(allow_nan=False, allow_infinity=False)
        | texts,
        lambda inner: st.lists(inner, max_size=2) | st.dictionaries(texts, inner, max_size=2),
        max_leaves=5,
    ),
    max_size=3,
)


@pytest.fixture
async def store(database: str) -> AsyncIterator[Store]:
    store = await open_store(database, size=3)
    yield store
    await store.close()


@pytest.fixture
async def harness(store: Store) -> StoreHarness:
    return await StoreHarness(store).save_inventory()


@pytest.mark.slow
async def test_any_request_and_state_can_be_stored(harness: StoreHarness) -> None:
    _, (id, *_) = await harness.fan_out()
    requests: list[tuple[PlanRequest, dict[str, object]]] = []

    @settings(max_examples=60, suppress_health_check=list(HealthCheck))
    @given(texts, bodies, bodies)
    def collect(tag: str, body: dict[str, object], state: dict[str, object]) -> None:
        requests.append((PlanRequest(tag, config=body, resource_selector=tag), state))

    collect()
    async with harness.store.begin() as tx:
        for request, state in requests:
            plan = harness.make_plan(request=request)
            await tx.insert_plan(plan)
            assert await tx.get_plan(plan.id) == plan
            assert await tx.save_pending(id, Pending(state, timedelta(0), request.tag))
            attempt = await tx.start_attempt(id, NOW)
            assert attempt is not None
            assert (attempt.state, attempt.message) == (state, request.tag)


async def test_the_summary_can_be_read_without_the_document(
    harness: StoreHarness, database: str
) -> None:
    plan, _ = await harness.fan_out()
    completed = (await harness.get_plan(plan.id)).complete(NOW)
    async with harness.store.begin() as tx:
        await tx.complete_plan(completed, b'{"summary":{"total":4},"targets":["x"]}')
    with psycopg.connect(database) as connection:
        rows = connection.execute("SELECT status, result FROM deployment_plan").fetchall()
    assert rows == [("completed", {"total": 4})]


def _record_statements(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """Record the first word of every statement that is sent from now on."""
    statements: list[str] = []
    send = psycopg.AsyncCursor.execute

    async def record_and_send(cursor: Any, query: bytes, *args: Any, **options: Any) -> Any:
        statements.append(query.decode().split(maxsplit=1)[0])
        return await send(cursor, query, *args, **options)

    monkeypatch.setattr(psycopg.AsyncCursor, "execute", record_and_send)
    return statements


async def test_an_attempt_takes_one_statement_and_saving_results_three(
    harness: StoreHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    plan, (id, *_) = await harness.fan_out()
    statements = _record_statements(monkeypatch)
    async with harness.store.begin() as tx:
        invocation = await tx.start_attempt(id, NOW)
    assert statements == ["UPDATE"]
    statements.clear()
    assert invocation is not None
    async with harness.store.begin() as tx:
        assert await tx.save_done(invocation.id, DONE, (), NOW)
        await tx.enqueue([Job(Step.SETTLE, plan.id)])
    assert statements == ["BEGIN", "WITH", "--", "COMMIT"]


async def test_every_other_operation_takes_one_statement(
    harness: StoreHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    plan, (first, second, *_) = await harness.fan_out()
    await harness.save_results(first, UNCHANGED)
    statements = _record_statements(monkeypatch)
    async with harness.store.begin() as tx:
        assert await tx.get_invocation_with_results(plan.id, first)
        assert await tx.save_pending(second, Pending({}, timedelta(0)))
        assert await tx.save_final_status(second, FinalStatus(Status.ERRORED), NOW)
        assert await tx.count_unsettled_invocations(plan.id) == 2
        await tx.get_first_round(plan.id)
        await tx.get_plan_inputs(plan)
    assert len(statements) == 6 + len(["BEGIN", "COMMIT"])


async def test_a_fan_out_takes_the_same_statements_for_any_number_of_targets(
    harness: StoreHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    plan = await harness.insert_plan()
    statements = _record_statements(monkeypatch)
    async with harness.store.begin() as tx:
        await tx.insert_targets(plan, harness.make_targets(plan, agents=50), NOW)
        await tx.enqueue_unsettled_invocations(plan.id)
    # The two COPY statements for targets and invocations aren't recorded.
    assert statements == ["BEGIN", "UPDATE", "SELECT", "--", "COMMIT"]


async def test_only_repeatable_writes_do_not_wait_for_the_disk(harness: StoreHarness) -> None:
    _, (id, *_) = await harness.fan_out()

    async def get_synchronous_commit(tx: Any) -> str:
        return str((await (await tx._connection.execute("SHOW synchronous_commit")).fetchone())[0])

    async with harness.store.begin() as tx:
        assert await tx.save_pending(id, Pending({}, timedelta(0)))
        assert await get_synchronous_commit(tx) == "off"
    async with harness.store.begin() as tx:
        await tx.insert_plan(harness.make_plan())
        assert await get_synchronous_commit(tx) == "on"


async def test_an_exception_in_a_transaction_reaches_the_caller(harness: StoreHarness) -> None:
    with pytest.raises(KeyError):
        async with harness.store.begin():
            raise KeyError("mine")


@pytest.mark.slow
async def test_a_server_that_never_responds_is_unavailable() -> None:
    with pytest.raises(Unavailable, match="the database does not respond"):
        await open_store(
            "postgresql://x@/x?host=/nowhere", size=1, timeout=timedelta(milliseconds=200)
        )


async def test_a_connection_that_breaks_during_a_commit_leaves_the_outcome_unknown(
    new_database: str,
) -> None:
    with psycopg.connect(new_database, autocommit=True) as connection:
        connection.execute(
            "CREATE FUNCTION disconnect() RETURNS trigger LANGUAGE plpgsql AS"
            " $$ BEGIN PERFORM pg_terminate_backend(pg_backend_pid()); RETURN NULL; END $$"
        )
        connection.execute(
            "CREATE CONSTRAINT TRIGGER disconnect AFTER INSERT ON workspace"
            " DEFERRABLE INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION disconnect()"
        )
    store = await open_store(new_database, size=1)
    try:
        with pytest.raises(OutcomeUnknown):
            await StoreHarness(store).save_inventory()
    finally:
        await store.close()


async def test_a_connection_is_replaced_after_a_large_document(database: str) -> None:
    """Its buffers would stay as large as the document."""
    store = await open_store(database, size=1)
    try:
        harness = await StoreHarness(store).save_inventory()
        plan, _ = await harness.fan_out()
        completed = (await harness.get_plan(plan.id)).complete(NOW)
        pids = []
        for size in (10, 2_000_000):
            async with store.begin() as tx:
                pids.append(await _get_backend_pid(tx))
                await tx.complete_plan(completed, b'{"x":"%s"}' % (b"x" * size))
        async with store.begin() as tx:
            pids.append(await _get_backend_pid(tx))
    finally:
        await store.close()
    assert pids[0] == pids[1] != pids[2]


@pytest.mark.slow
async def test_a_connection_is_replaced_after_many_jobs(database: str) -> None:
    store = await open_store(database, size=1)
    try:
        pids = []
        for count in (1, 3000, 1):
            async with store.begin() as tx:
                pids.append(await _get_backend_pid(tx))
                await tx.enqueue([Job(Step.INVOKE, str(number)) for number in range(count)])
    finally:
        await store.close()
    assert pids[0] == pids[1] != pids[2]


async def _get_backend_pid(tx: Any) -> int:
    return int((await (await tx._connection.execute("SELECT pg_backend_pid()")).fetchone())[0])


async def test_one_error_makes_the_pool_check_all_connections(database: str) -> None:
    store = await open_store(database, size=4)
    try:
        async with AsyncExitStack() as stack:
            for tx in [await stack.enter_async_context(store.begin()) for _ in range(4)]:
                await tx.list_workspaces()
        with psycopg.connect(database, autocommit=True) as other:
            other.execute(
                "SELECT pg_terminate_backend(pid) FROM pg_stat_activity"
                " WHERE datname = current_database() AND application_name = 'foretell'"
            )
        with pytest.raises(Unavailable):
            async with store.begin() as tx:
                await tx.list_workspaces()
        assert store._health_check is not None
        await store._health_check
        for _ in range(4):
            async with store.begin() as tx:
                await tx.list_workspaces()
    finally:
        await store.close()


@pytest.mark.slow
async def test_a_store_survives_a_server_restart() -> None:
    async with AsyncExitStack() as stack:
        directory = stack.enter_context(TemporaryDirectory(prefix="foretell-test-"))
        server = EmbeddedPostgres(Path(directory), ephemeral=True)
        dsn = await server.start()
        stack.push_async_callback(server.stop)
        await migrate_async(dsn)
        store = await open_store(dsn, size=2, timeout=timedelta(seconds=20))
        stack.push_async_callback(store.close)
        harness = await StoreHarness(store).save_inventory()
        plan, ids = await harness.fan_out()
        async with watch_without_polling(store, plan.id) as notifications:
            await server.stop()
            with pytest.raises(Unavailable):
                await harness.get_plan(plan.id)
            await server.start()
            await anext(notifications)  # the store is listening again
            while True:
                # The pool detects a dead connection only when it's used, and then replaces it.
                with suppress(Unavailable):
                    assert await harness.save_results(ids[0], UNCHANGED)
                    break
            await anext(notifications)


@pytest.mark.slow
async def test_a_store_closes_connections_that_it_is_checking(new_database: str) -> None:
    count_connections = "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database()"
    for iterations in range(20):
        store = await open_store(new_database)
        with pytest.raises(Unavailable):
            async with store.begin():
                raise Unavailable("the database is unavailable")
        for _ in range(iterations):  # close at a different point of the check each time
            await asyncio.sleep(0)
        await store.close()
        assert asyncio.all_tasks() == {asyncio.current_task()}
    async with await psycopg.AsyncConnection.connect(new_database) as connection:
        async with asyncio.timeout(TIMEOUT):
            while await _fetch_value(connection, count_connections) != 1:
                await asyncio.sleep(0.01)


async def _fetch_value(connection: psycopg.AsyncConnection[Any], query: str) -> Any:
    row = await (await connection.execute(query.encode())).fetchone()
    await connection.rollback()
    return row[0] if row else None


async def test_a_task_that_is_canceled_while_it_returns_a_connection_does_not_lose_it(
    database: str,
) -> None:
    store = await open_store(database, size=1)

    async def use_connection() -> None:
        async with store.begin():
            await asyncio.sleep(0)

    try:
        for iterations in range(6):
            canceled, waiting = (asyncio.create_task(use_connection()) for _ in range(2))
            for _ in range(iterations):
                await asyncio.sleep(0)
            canceled.cancel()
            await waiting
    finally:
        await store.close()
