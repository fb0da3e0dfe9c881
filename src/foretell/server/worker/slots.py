"""Divide a worker's slots among plans and workspaces, so that a stuck one can't hold them all.

A job holds a *slot* while it runs. Its *owners* are its plan and that plan's workspace. Each owner
may hold a fraction of the slots that others don't hold, its *share*:

    of 16 slots                                  held    free
    a plan is stuck                              12      4
    a plan of a second workspace is stuck too    3       1

An owner without a slot may take any free one, so the last slot is always left for a newcomer.
"""

import asyncio
import heapq
from collections import Counter, defaultdict
from typing import Final

from pgqueuer.domain.models import Job as DequeuedJob

_SHARES: Final = {"plan": 3 / 4, "workspace": 7 / 8}

_Owner = tuple[str, str]
"""The name and value of a job's header, such as `("plan", ID)`."""


class Slots:
    """A semaphore that admits jobs within their shares: by priority, and then by id."""

    def __init__(self, count: int) -> None:
        self._free = count
        self._held = Counter[_Owner]()
        # Heaps of (negated priority, job id, event that is set on admission), by owners.
        self._waiting = defaultdict[tuple[_Owner, ...], list[tuple[int, int, asyncio.Event]]](list)

    def request(self, job: DequeuedJob, admitted: asyncio.Event) -> None:
        """Set `admitted` when the job holds a slot. It must then call `release`."""
        heapq.heappush(self._waiting[_list_owners(job)], (-job.priority, job.id, admitted))
        self._admit()

    def release(self, job: DequeuedJob) -> None:
        self._free += 1
        self._held -= Counter(_list_owners(job))
        self._admit()

    def list_full_owner_ids(self) -> list[str]:
        """Return the ids of the plans and workspaces that hold their whole share."""
        return [id for kind, id in self._held if not self._count_room((kind, id))]

    def count_sure_starts(self) -> int:
        """Return how many more jobs would start at once, if none of them has a full owner."""
        newcomers = ((kind, "") for kind in _SHARES)
        return min(filter(None, map(self._count_room, (*self._held, *newcomers))), default=0)

    def find_top_waiting_priority(self) -> int | None:
        """Return the highest priority of the jobs that wait for a slot, or None."""
        return max((-heap[0][0] for heap in self._waiting.values()), default=None)

    def _count_room(self, owner: _Owner) -> int:
        """Return how many more slots an owner may take."""
        kind, _ = owner
        held = self._held[owner]
        share = max(int(_SHARES[kind] * (self._free + held)), 1)
        return min(max(share - held, 0), self._free)

    def _admit(self) -> None:
        while self._free:
            ready = [owners for owners in self._waiting if all(map(self._count_room, owners))]
            if not ready:
                return

            owners = min(ready, key=lambda owners: self._waiting[owners][0])
            _, _, admitted = heapq.heappop(self._waiting[owners])
            if not self._waiting[owners]:
                del self._waiting[owners]
            self._free -= 1
            self._held.update(owners)
            admitted.set()


def _list_owners(job: DequeuedJob) -> tuple[_Owner, ...]:
    headers = job.headers or {}
    return tuple((kind, str(headers[kind])) for kind in _SHARES if kind in headers)
