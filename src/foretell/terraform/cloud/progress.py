"""The state that an invocation keeps between two calls to the agent.

The agent doesn't wait for a run. It returns `Pending` with a `Progress`, which the engine saves and
passes to the next call, possibly in another process. `CreatedRuns` covers a call that is
interrupted before its state is saved.
"""

import random
from collections import OrderedDict
from datetime import datetime, timedelta
from typing import Final

import msgspec

from foretell.frozen import Frozen, asdict
from foretell.model.plan import InvocationId, JsonObject

_MAX_CREATED_RUNS: Final = 10_000
POLLS_AT_MAX_DELAY: Final = 9
"""A number of polls for which `choose_poll_delay` returns its longest delay."""


class Progress(Frozen):
    """How far an invocation has come. It contains no secret.

    The field names are the keys of the saved state, so don't rename them. A string is "" until the
    step that sets it has happened. Times are in ISO 8601.

    Attributes:
        attempt: The number of the call that saved this state, from 1, or 0 if there is none.
        is_run_lost: The request to create the run got no response, so a run may exist.
        workspace: The workspace's id.
        configuration_version: The id of the upload.
        commit: The uploaded commit. It stays "" for uncommitted files.
        merged_into: The commit that `commit` was merged into before the upload, if any.
        run: The run's id. Once it's set, the agent polls the run instead of creating one.
        status: The run's status at the last poll.
        polls: The number of polls in the current stage. The delay between polls grows with it.
        queued_at: When the invocation first asked for a queue slot. `queueTimeout` starts here.
        left_queue_at: When the run was first seen planning. `runTimeout` starts here.
        undecided_at: When the run was first seen waiting for a person's decision.
        ended_at: When the agent first tried to read the finished plan.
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
        """Return the state to save, without the fields that have their default."""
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
    backoff_seconds = 1.5 ** min(polls, 20)  # the cap prevents an overflow
    jitter = random.uniform(0.8, 1.2)
    return timedelta(seconds=min(backoff_seconds, max_seconds) * jitter)


class CreatedRuns:
    """The runs that this process created, or tried to create.

    If a call to the agent is canceled after it creates a run but before its state is saved, this
    record lets `abandon` find and cancel the run.
    """

    def __init__(self) -> None:
        # Oldest first. The id is None if the run was requested, but no response has arrived.
        self._run_ids: OrderedDict[InvocationId, str | None] = OrderedDict()

    def record_attempt(self, invocation_id: InvocationId) -> None:
        """Record that a run is about to be created, in case the API's response is lost."""
        self.add(invocation_id, None)

    def add(self, invocation_id: InvocationId, run_id: str | None) -> None:
        """Record the invocation's run. If there are too many records, drop the oldest."""
        self._run_ids[invocation_id] = run_id
        self._run_ids.move_to_end(invocation_id)
        if len(self._run_ids) > _MAX_CREATED_RUNS:
            self._run_ids.popitem(last=False)

    def was_attempted(self, invocation_id: InvocationId) -> bool:
        """Return whether this process has tried to create a run for the invocation."""
        return invocation_id in self._run_ids

    def get_run_id(self, invocation_id: InvocationId) -> str | None:
        """Return the id of the created run, or None if this process hasn't received one."""
        return self._run_ids.get(invocation_id)
