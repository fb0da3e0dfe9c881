"""Leader election with a Lease, so that only one replica reconciles."""

import asyncio
from collections.abc import Callable, Coroutine
from contextlib import suppress
from datetime import timedelta
from typing import Any, Final

import structlog

from foretell.errors import Conflict, ForetellError
from foretell.operator.client.client import KubernetesClient
from foretell.system.clock import Clock
from foretell.text.nested import get_field

LEASE: Final = "captf-manager"
LEASE_DURATION: Final = timedelta(seconds=15)

_log = structlog.get_logger()


class Election:
    """Makes this replica compete for the Lease.

    If the leader can't renew the Lease, it stops leading before another replica can take over.
    """

    renew_deadline_seconds = 10.0
    """Must be shorter than `LEASE_DURATION`, or two replicas could lead at once."""
    retry_seconds = 2.0

    def __init__(
        self, client: KubernetesClient, clock: Clock, namespace: str, identity: str
    ) -> None:
        self._client = client
        self._clock = clock
        self._namespace = namespace
        self._identity = identity
        # The Lease's newest resourceVersion, and when this replica first read it.
        self._seen_version: str | None = None
        self._seen_at = clock.now()

    async def run(self, lead: Callable[[], Coroutine[Any, Any, None]]) -> None:
        """Run `lead` whenever this replica is the leader. Releases the lease when canceled."""
        try:
            while True:
                with suppress(TimeoutError):
                    await self._lead_if_elected(lead)
                await asyncio.sleep(self.retry_seconds)
        finally:
            with suppress(ForetellError, TimeoutError):
                await asyncio.wait_for(self._release(), self.renew_deadline_seconds)

    async def try_acquire(self) -> bool:
        """Take or renew the lease, and return whether that succeeded."""
        try:
            return await self._write_lease()
        except ForetellError as error:
            if not isinstance(error, Conflict):
                _log.warning("election.failed", error=error.message)
            return False

    async def _lead_if_elected(self, lead: Callable[[], Coroutine[Any, Any, None]]) -> None:
        """Run `lead` if the lease is free. Raises TimeoutError when the lease is lost."""
        loop = asyncio.get_running_loop()
        async with (
            asyncio.timeout(self.renew_deadline_seconds) as deadline,
            asyncio.TaskGroup() as group,
        ):
            if not await self.try_acquire():
                return
            _log.info("election.won", identity=self._identity)
            group.create_task(lead())

            # Each renewal postpones the deadline. If the deadline passes, it cancels `lead`.
            while True:
                await asyncio.sleep(self.retry_seconds)
                started = loop.time()
                if await self.try_acquire():
                    deadline.reschedule(started + self.renew_deadline_seconds)

    async def _write_lease(self) -> bool:
        """Take or renew the Lease. Return False if another replica still holds it."""
        lease = await self._client.get("Lease", self._namespace, LEASE)
        now = self._clock.now()
        spec = {
            "holderIdentity": self._identity,
            "renewTime": now.isoformat(timespec="microseconds"),
            "leaseDurationSeconds": LEASE_DURATION.seconds,
        }
        if lease is None:
            metadata = {"name": LEASE, "namespace": self._namespace}
            await self._client.create("Lease", {"metadata": metadata, "spec": spec})
            return True

        # Don't trust `renewTime`, because the leader's clock may differ from ours. Instead, measure
        # on our own clock how long the Lease has been unchanged.
        version = lease["metadata"]["resourceVersion"]
        if version != self._seen_version:
            self._seen_version = version
            self._seen_at = now

        is_taken = get_field(lease, "spec", "holderIdentity") not in (None, self._identity)
        if is_taken and now - self._seen_at < LEASE_DURATION:
            return False
        await self._client.patch(lease, {"spec": spec})
        return True

    async def _release(self) -> None:
        lease = await self._client.get("Lease", self._namespace, LEASE)
        if lease and get_field(lease, "spec", "holderIdentity") == self._identity:
            await self._client.patch(lease, {"spec": {"holderIdentity": None}})
