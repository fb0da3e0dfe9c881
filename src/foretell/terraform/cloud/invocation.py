"""The state that the steps of an invocation share, and the limit on queued runs."""

import random
from collections import OrderedDict
from dataclasses import asdict, dataclass, field, replace
from datetime import datetime, timedelta
from typing import Final

import msgspec

from foretell.errors import AgentError
from foretell.model.context import DispatchContext, Side
from foretell.model.digest import Key
from foretell.model.plan import InvocationId, JsonObject
from foretell.model.result import Pending
from foretell.secrets import masking
from foretell.system.clock import Clock
from foretell.system.isolation.sandbox import Isolation
from foretell.system.memory_cache import MemoryCache
from foretell.terraform.cloud.archive import ArchiveCache
from foretell.terraform.cloud.client import CloudClient
from foretell.terraform.cloud.config import TerraformCloudConfig
from foretell.terraform.repositories import Repositories

CAPACITY_TTL: Final = timedelta(seconds=5)
_FULL_QUEUE_CAPACITY_TTL: Final = timedelta(seconds=1)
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


_UNKNOWN_RUN_ID: Final = ""
_MAX_CREATED_RUNS: Final = 10_000
POLLS_AT_MAX_DELAY: Final = 9
"""A number of polls for which `choose_poll_delay` returns its longest delay."""


@dataclass(frozen=True, slots=True)
class _Capacity:
    """How many of an organization's runs are pending and running. `pending` is None if unknown."""

    pending: int | None = None
    running: int = 0

    def is_full(self) -> bool:
        return self.pending is not None and self.pending >= max(MAX_PENDING, 2 * self.running)


@dataclass(slots=True)
class _Slot:
    """A place in an organization's run queue. An invocation reserves it before creating its run."""

    queue: str
    reserved_at: datetime
    has_run: bool = False


class RunQueue:
    """Limits an organization's queued runs, so that a large plan doesn't block other users."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._capacity_cache = MemoryCache(max_results=64)
        self._last_capacity: dict[str, _Capacity] = {}
        self._slots: dict[InvocationId, _Slot] = {}

    async def reserve_slot(
        self, client: CloudClient, organization: str, invocation_id: InvocationId
    ) -> int:
        """Reserve a slot and return 0. If the queue is full, return the number of runs ahead."""
        queue = f"{client.name}:{organization}"
        capacity = await self._read_capacity(client, organization, queue)
        slots = self._list_slots(queue)
        preparing = sum(not slot.has_run for slot in slots)
        is_at_limit = capacity.pending is not None and preparing >= MAX_PREPARING
        if (capacity.is_full() or is_at_limit) and len(slots) >= GUARANTEED_QUEUE_SLOTS:
            return preparing + (capacity.pending or 0)
        self._slots[invocation_id] = _Slot(queue, self._clock.now())
        return 0

    def mark_created(self, invocation_id: InvocationId) -> None:
        """Record that the invocation's run exists, so HCP Terraform now counts it as pending."""
        if slot := self._slots.get(invocation_id):
            slot.has_run = True

    def release_slot(self, invocation_id: InvocationId) -> None:
        """Record that the run is no longer queued."""
        self._slots.pop(invocation_id, None)

    async def _read_capacity(self, client: CloudClient, organization: str, queue: str) -> _Capacity:
        """Return the organization's run counts, cached for 5 s, or 1 s if its queue is full."""
        previous = self._last_capacity.get(queue, _Capacity())
        ttl = (_FULL_QUEUE_CAPACITY_TTL if previous.is_full() else CAPACITY_TTL).total_seconds()
        time_bucket = self._clock.now().timestamp() // ttl
        key = f"{queue}:{ttl}:{time_bucket}"
        self._last_capacity[queue] = await self._capacity_cache.get_or_create(
            key, lambda: _read_capacity(client, organization)
        )
        return self._last_capacity[queue]

    def _list_slots(self, queue: str) -> list[_Slot]:
        """Drop expired slots, and return the slots reserved in one organization's run queue."""
        cutoff = self._clock.now() - _SLOT_TTL
        self._slots = {key: slot for key, slot in self._slots.items() if slot.reserved_at >= cutoff}
        return [slot for slot in self._slots.values() if slot.queue == queue]


async def _read_capacity(client: CloudClient, organization: str) -> _Capacity:
    """Return the counts of pending and running runs. Unknown counts are treated as "not full"."""
    try:
        capacity = await client.read_capacity(organization)
    except AgentError:
        return _Capacity()
    return _Capacity(capacity.pending, capacity.running) if capacity else _Capacity()


@dataclass(frozen=True, slots=True)
class InvocationSecrets:
    """Known secrets, and the key of plan hashes."""

    values: frozenset[str] = field(repr=False)
    key: Key = field(repr=False)

    def mask(self, text: str) -> str:
        """Return `text` with the known secrets masked."""
        return masking.Secrets(values=self.values).mask_text(text)


class CreatedRuns:
    """The runs that this process created, or tried to create.

    If a call to the agent is canceled after it creates a run but before its state is saved, this
    record lets `abandon` find and cancel the run.
    """

    def __init__(self) -> None:
        self._runs: OrderedDict[InvocationId, str] = OrderedDict()

    def record_attempt(self, invocation_id: InvocationId) -> None:
        """Record that a run is about to be created, in case the API's response is lost."""
        self.add(invocation_id, _UNKNOWN_RUN_ID)

    def add(self, invocation_id: InvocationId, run_id: str) -> None:
        self._runs[invocation_id] = run_id
        self._runs.move_to_end(invocation_id)
        if len(self._runs) > _MAX_CREATED_RUNS:
            self._runs.popitem(last=False)

    def was_attempted(self, invocation_id: InvocationId) -> bool:
        """Return whether this process has tried to create a run for the invocation."""
        return invocation_id in self._runs

    def get_run_id(self, invocation_id: InvocationId) -> str:
        """Return the id of the created run, or ""."""
        return self._runs.get(invocation_id, "")


@dataclass(frozen=True, slots=True)
class Progress:
    """The state of an invocation between two calls. It contains no secret.

    `attempt` is the number of the call that saved this state. `is_run_lost` means that the request
    to create the run got no response, so a run may exist whose id is unknown.

    The `..._at` times are ISO 8601. `queued_at` is when the invocation first asked for a queue
    slot. `undecided_at` is when the run was first seen waiting for a person's decision.
    """

    attempt: int = 0
    is_run_lost: bool = False
    workspace: str = ""
    configuration_version: str = ""
    commit: str = ""
    merged_into: str = ""
    run: str = ""
    status: str = ""
    polls: int = 0
    queued_at: str = ""
    left_queue_at: str = ""
    undecided_at: str = ""
    ended_at: str = ""

    def may_have_lost_run(self, attempt: int) -> bool:
        """Return whether a run may exist whose id is missing from this state.

        That can happen if `is_run_lost` is set, or if the previous call didn't save its state.
        `attempt` is the number of the current call to the agent, or 0 if that is unknown.
        """
        return self.is_run_lost or attempt != self.attempt + 1

    def to_dict(self) -> JsonObject:
        return {name: value for name, value in asdict(self).items() if value}


def read_progress(state: JsonObject | None) -> Progress:
    """Parse the state that the previous call to the agent saved. Unknown fields are ignored."""
    return msgspec.convert(state or {}, Progress)


def compute_time_since(timestamp: str, now: datetime) -> timedelta:
    """Return how long ago `timestamp` was, or 0 for ""."""
    return now - datetime.fromisoformat(timestamp) if timestamp else timedelta(0)


def choose_poll_delay(polls: int, *, queued: bool) -> timedelta:
    """Return the time until the next poll.

    It grows from 1 s to 3 s while the run plans, or to 10 s while it's queued. Jitter keeps the
    targets of a plan from polling at the same time.
    """
    max_seconds = 10.0 if queued else 3.0
    return timedelta(seconds=min(1.5 ** min(polls, 20), max_seconds) * random.uniform(0.8, 1.2))


@dataclass(frozen=True, slots=True)
class CloudInvocation:
    """The context of one invocation, with its config and the services that its steps use.

    `installation_id` distinguishes our runs from those of other installations in the organization.
    """

    installation_id: str
    client: CloudClient
    config: TerraformCloudConfig
    context: DispatchContext
    side: Side
    secrets: InvocationSecrets = field(repr=False)
    repositories: Repositories
    archives: ArchiveCache
    clock: Clock
    created_runs: CreatedRuns
    run_queue: RunQueue
    isolation: Isolation

    @property
    def id(self) -> InvocationId:
        return self.context.invocation_id

    def make_pending(self, progress: Progress, delay: timedelta, message: str) -> Pending:
        """Return Pending with the state for the next call."""
        return Pending(replace(progress, attempt=self.context.attempt).to_dict(), delay, message)
