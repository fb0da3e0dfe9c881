"""The job queue, in the tables of the pgqueuer library.

`enqueue` inserts jobs on the caller's own connection, so they are committed or rolled back together
with the caller's other writes. Workers take jobs through `driver.py`. Each `.sql` file explains its
statement: start reading at `enqueue.sql`. Foretell's triggers on these tables are at the end of
`migrations/versions/0001_queue.sql`.

Jobs with the same `group` run on one worker. Only the group's first job, its *leader*, starts on
time, and the others are delayed to hide them from other workers. The worker that picks the leader
claims the rest at once, with `claim_group.sql`.
"""

from collections.abc import Sequence
from datetime import timedelta
from enum import StrEnum
from importlib.resources import files
from typing import TYPE_CHECKING, Any, Self

import psycopg

from foretell.frozen import Frozen
from foretell.model.plan import Plan, PlanId, WorkspaceId

if TYPE_CHECKING:
    from pgqueuer.domain.settings import DBSettings


class Step(StrEnum):
    """The steps that run from the queue. Each value is the name of the step's module."""

    FAN_OUT = "fan_out"
    INVOKE = "invoke"
    SETTLE = "settle"
    CONCLUDE = "conclude"
    REPORT = "report"
    PULL_REQUEST = "pull_request"
    REFRESH = "refresh"

    @property
    def is_slow(self) -> bool:
        """Whether it renders, or waits for a host that a workspace has chosen."""
        return self in (Step.FAN_OUT, Step.INVOKE, Step.CONCLUDE)


class JobOwners(Frozen):
    """The plan and the workspace toward whose shares of a worker's slots a slow job counts."""

    plan: PlanId
    workspace: WorkspaceId

    @classmethod
    def of(cls, plan: Plan) -> Self:
        return cls(plan.id, plan.workspace_id)


class Job(Frozen):
    """One entry of the queue: a step, and the id of its subject, such as a plan or invocation.

    For each step and id, the queue holds at most one waiting job, though another may be running.
    If a waiting job is enqueued again, the earlier start time applies.

    Attributes:
        after: The delay before the job may start.
        group: Jobs that are enqueued together with the same non-empty group go to one worker.
        slack: How long after its start time the job lets newer jobs go first, so that a large plan
            doesn't hold up small ones.
    """

    step: Step
    id: str
    after: timedelta = timedelta(0)
    group: str = ""
    slack: timedelta = timedelta(0)
    owners: JobOwners | None = None


def read_statement(name: str) -> bytes:
    """Return the content of `{name}.sql` in this package."""
    return files(__name__).joinpath(f"{name}.sql").read_bytes()


_ENQUEUE = read_statement("enqueue")
_GROUP_DELAY = timedelta(minutes=5)
"""The delay of a group's jobs other than its leader."""


async def enqueue(connection: psycopg.AsyncConnection[Any], jobs: Sequence[Job]) -> None:
    """Insert `jobs` in the caller's transaction, with one statement.

    If the same job is already waiting, the two are merged and keep the earlier start time. No
    worker starts these jobs, including merged ones, before the caller commits.
    """
    if not jobs:
        return

    values = {
        "steps": [str(job.step) for job in jobs],
        "ids": [job.id for job in jobs],
        "delays": _choose_delays(jobs),
        # For most steps, the earlier a job is due, the higher its priority (`foretell_priority`).
        "due": [job.after + job.slack for job in jobs],
        "groups": [job.group for job in jobs],
        "plans": [job.owners and job.owners.plan for job in jobs],
        "workspaces": [job.owners and job.owners.workspace for job in jobs],
    }
    await connection.execute(_ENQUEUE, values)


def _choose_delays(jobs: Sequence[Job]) -> list[timedelta]:
    """Return how long each job waits before a worker can pick it."""
    leader_ids: dict[str, str] = {}
    delays = []
    for job in jobs:
        leader_id = leader_ids.setdefault(job.group, job.id) if job.group else job.id
        delays.append(job.after if job.id == leader_id else _GROUP_DELAY)
    return delays


def make_queue_settings() -> DBSettings:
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
