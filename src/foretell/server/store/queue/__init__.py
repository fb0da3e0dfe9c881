"""Enqueue jobs on the caller's own connection and transaction.

A job is therefore committed or rolled back together with the caller's other writes. The queue uses
the tables of the pgqueuer library. Start reading at `enqueue.sql`.
"""

from collections.abc import Sequence
from datetime import timedelta
from importlib.resources import files
from typing import TYPE_CHECKING, Any

import psycopg

from foretell.engine.store.queue import Job

if TYPE_CHECKING:
    from pgqueuer.domain.settings import DBSettings


def read_statement(name: str) -> bytes:
    """Return the content of `{name}.sql` in this package."""
    return files(__name__).joinpath(f"{name}.sql").read_bytes()


_ENQUEUE = read_statement("enqueue")
_GROUP_DELAY = timedelta(minutes=5)
"""Hides all jobs of a group but one. The worker that picks that one claims the others at once."""


async def enqueue(connection: psycopg.AsyncConnection[Any], jobs: Sequence[Job]) -> None:
    """Insert `jobs` in the caller's transaction, with one statement.

    If the same job is already waiting, the two are merged and keep the earlier start time. No
    worker starts these jobs, including merged ones, before the caller commits.
    """
    if not jobs:
        return
    leader_ids = {job.group: job.id for job in reversed(jobs) if job.group}
    values = {
        "steps": [str(job.step) for job in jobs],
        "ids": [job.id for job in jobs],
        "delays": [
            job.after if leader_ids.get(job.group, job.id) == job.id else _GROUP_DELAY
            for job in jobs
        ],
        "due": [job.after + job.slack for job in jobs],
        "groups": [job.group for job in jobs],
    }
    await connection.execute(_ENQUEUE, values)


def make_install_sql() -> str:
    """Return the statements that create the queue's tables and constraints, for a migration."""
    from pgqueuer.adapters.persistence.schema_ddl import render_install

    tables = render_install(make_queue_settings(), create_schema=False)
    return f"{tables}\n{read_statement('install').decode()}"


def make_queue_settings() -> "DBSettings":
    """Return pgqueuer's settings, with every name set explicitly.

    Otherwise it would read names from environment variables such as `CHANNEL` and `FUNCTION`.
    """
    # Imported here, because it takes half a second and `enqueue` doesn't need it.
    from pgqueuer.domain.settings import DBSettings, Durability
    from pgqueuer.domain.types import Channel

    return DBSettings(
        prefix="",
        db_schema=None,
        channel=Channel("ch_pgqueuer"),
        function="fn_pgqueuer_changed",
        statistics_table="pgqueuer_statistics",
        queue_status_type="pgqueuer_status",
        queue_table="pgqueuer",
        queue_table_log="pgqueuer_log",
        trigger="tg_pgqueuer_changed",
        schedules_table="pgqueuer_schedules",
        durability=Durability.balanced,
        widen_id=True,
    )
