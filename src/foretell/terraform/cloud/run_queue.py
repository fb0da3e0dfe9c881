"""Limit the runs that Foretell queues, so that a large plan doesn't block other users.

An organization executes only a few runs at once, and the rest wait in one queue. A pull request
with 200 targets could fill that queue for a long time. So each invocation needs a slot before it
uploads anything:

    reserve_slot   the run is "preparing": only this process counts it
    mark_created   the run exists, so the server counts it as pending
    release_slot   the run has left the server's queue

Slots exist only in the memory of this process. If the server doesn't report its run counts, there
is no limit.
"""

from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Final

from foretell.errors import AgentError
from foretell.frozen import Frozen
from foretell.model.plan import InvocationId
from foretell.system.clock import Clock
from foretell.system.memory_cache import ContentCache
from foretell.terraform.cloud.client import Capacity, CloudClient

MAX_PENDING: Final = 10
"""The queue is full if at least this many runs are pending, and at least twice as many as are
running."""
MAX_PREPARING: Final = 20
"""How many runs this process may be preparing at once. They don't exist yet, so the server's count
of pending runs doesn't include them."""
GUARANTEED_QUEUE_SLOTS: Final = 4
"""This process may always queue this many runs, even if others keep the queue full."""
_SLOT_TTL: Final = timedelta(minutes=2)
"""When a slot expires. If another worker polls the run, this process may never release it."""

CAPACITY_TTL: Final = timedelta(seconds=5)
_FULL_QUEUE_CAPACITY_TTL: Final = timedelta(seconds=1)


@dataclass(slots=True)
class _Slot:
    """A reservation in the run queue of one organization."""

    queue_key: str
    reserved_at: datetime
    has_run: bool = False


class QueueFull(Frozen):
    """The result of a reservation that failed."""

    runs_ahead: int


class RunQueue:
    """The slots that this process holds, in all organizations."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._capacity_cache = ContentCache(max_results=64)
        self._last_capacity: dict[str, Capacity | None] = {}
        self._slots: dict[InvocationId, _Slot] = {}

    async def reserve_slot(
        self, client: CloudClient, organization: str, invocation_id: InvocationId
    ) -> QueueFull | None:
        """Reserve a slot and return None, or return QueueFull if the invocation must wait."""
        queue_key = f"{client.name}:{organization}"
        capacity = await self._read_capacity(client, organization, queue_key)

        # Don't await below: concurrent invocations would all count the same free slots.
        self._drop_expired_slots()
        slots = [slot for slot in self._slots.values() if slot.queue_key == queue_key]
        if capacity is not None and len(slots) >= GUARANTEED_QUEUE_SLOTS:
            preparing = sum(not slot.has_run for slot in slots)
            if _is_full(capacity) or preparing >= MAX_PREPARING:
                return QueueFull(runs_ahead=preparing + capacity.pending)

        self._slots[invocation_id] = _Slot(queue_key, self._clock.now())
        return None

    def mark_created(self, invocation_id: InvocationId) -> None:
        """Record that the invocation's run exists, so HCP Terraform now counts it as pending."""
        if slot := self._slots.get(invocation_id):
            slot.has_run = True

    def release_slot(self, invocation_id: InvocationId) -> None:
        """Record that the run is no longer queued."""
        self._slots.pop(invocation_id, None)

    async def _read_capacity(
        self, client: CloudClient, organization: str, queue_key: str
    ) -> Capacity | None:
        """Return the organization's run counts, cached for 5 s, or 1 s if its queue is full."""
        previous = self._last_capacity.get(queue_key)
        was_full = previous is not None and _is_full(previous)
        ttl = (_FULL_QUEUE_CAPACITY_TTL if was_full else CAPACITY_TTL).total_seconds()

        # The key changes every `ttl` seconds, which expires the cached counts.
        time_bucket = self._clock.now().timestamp() // ttl
        capacity = await self._capacity_cache.get_or_create(
            f"{queue_key}:{ttl}:{time_bucket}", lambda: _fetch_capacity(client, organization)
        )
        self._last_capacity[queue_key] = capacity
        return capacity

    def _drop_expired_slots(self) -> None:
        cutoff = self._clock.now() - _SLOT_TTL
        self._slots = {key: slot for key, slot in self._slots.items() if slot.reserved_at >= cutoff}


def _is_full(capacity: Capacity) -> bool:
    return capacity.pending >= max(MAX_PENDING, 2 * capacity.running)


async def _fetch_capacity(client: CloudClient, organization: str) -> Capacity | None:
    """Return the organization's run counts, or None if they can't be read."""
    try:
        return await client.read_capacity(organization)
    except AgentError:
        return None
