"""The interface of the database, which holds both the rows and the job queue.

A step saves its result and enqueues the next job in one transaction, so that a crash can't leave
one without the other (ADR 2):

    async with store.begin() as tx:
        await tx.insert_plan(plan)
        await tx.enqueue([Job(Step.FAN_OUT, plan.id)])
"""

from collections.abc import AsyncIterator
from contextlib import AbstractAsyncContextManager
from typing import Protocol

from foretell.engine.store.inventory import InventoryTx
from foretell.engine.store.invocations import InvocationTx
from foretell.engine.store.overrides import OverrideTx
from foretell.engine.store.pages import PageTx
from foretell.engine.store.plans import PlanTx
from foretell.engine.store.pull_requests import PullRequestTx
from foretell.engine.store.queue import QueueTx
from foretell.engine.store.reports import ReportTx
from foretell.engine.store.tokens import TokenTx
from foretell.model.plan import PlanId
from foretell.system.clock import Clock
from foretell.system.rate_limit import RateLimiter


class Store(Protocol):
    """Stores rows and jobs. Raises Unavailable while the database can't be reached."""

    @property
    def rate_limiter(self) -> RateLimiter: ...

    @property
    def clock(self) -> Clock:
        """The time of the database. All times in rows come from it."""

    def begin(self) -> AbstractAsyncContextManager["Tx"]:
        """Begin a transaction. It commits at the end of the block, unless the block raises."""

    def watch(self, plan_id: PlanId) -> AbstractAsyncContextManager[AsyncIterator[None]]:
        """Open an iterator that yields at once, and then whenever the plan may have changed.

        It also yields periodically, in case a notification was lost.
        """


class InstallationTx(Protocol):
    """Database operations on the schema, and on the id of the secret key that workers share."""

    async def find_schema_problem(self) -> str:
        """Return an error message if the schema is incompatible with this version, or else ""."""

    async def get_or_set_installation_key_id(self, key_id: str) -> str:
        """Return the stored id of the installation key. If there is none, store `key_id`."""

    async def replace_installation_key_id(self, key_id: str) -> None:
        """Save the id of the installation key."""


class Tx(
    PlanTx,
    QueueTx,
    InvocationTx,
    InventoryTx,
    OverrideTx,
    TokenTx,
    PullRequestTx,
    InstallationTx,
    ReportTx,
    PageTx,
    Protocol,
):
    """All database operations of one transaction."""
