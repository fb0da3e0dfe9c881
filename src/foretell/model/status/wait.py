"""What the targets of a running plan are waiting for."""

from collections import defaultdict
from collections.abc import Iterable
from dataclasses import dataclass
from datetime import UTC, datetime
from enum import StrEnum

from foretell.text.wording import join_names

_MAX_LINES = 20


class WaitKind(StrEnum):
    """What a target is waiting for. `render` includes Terraform, the diff and the rules."""

    RETRY = "retry"
    GIT = "git"
    REMOTE_RUN = "remote-run"
    RENDER = "render"
    QUEUE = "queue"


_NOUNS = {
    WaitKind.RETRY: "a retry",
    WaitKind.GIT: "git",
    WaitKind.REMOTE_RUN: "a remote run",
    WaitKind.RENDER: "a render",
    WaitKind.QUEUE: "a worker in the queue",
}


@dataclass(frozen=True, slots=True)
class Wait:
    """The state of one agent that hasn't finished.

    `target` is `ENVIRONMENT/RESOURCE`, or null for work on the whole plan. `message` is the agent's
    last error or progress report, if any.
    """

    target: str | None
    kind: WaitKind
    since: datetime
    message: str = ""


def describe_waits(waits: Iterable[Wait]) -> list[str]:
    """Return a line for each group of targets with the same state, the likeliest problems first.

    >>> describe_waits([Wait("prod/eu", WaitKind.GIT, datetime(2027, 1, 1, 9, 30, tzinfo=UTC))])
    ['prod/eu: waiting for git since 09:30:00 UTC']
    """
    targets_by_state = defaultdict[str, list[str]](list)
    for wait in sorted(waits, key=lambda wait: (list(WaitKind).index(wait.kind), wait.since)):
        state = f"waiting for {_NOUNS[wait.kind]} since {wait.since.astimezone(UTC):%H:%M:%S} UTC"
        if wait.message:
            state += f" ({' '.join(wait.message.split())})"
        targets_by_state[state].append(wait.target or "The plan")

    groups = list(targets_by_state.items())
    lines = [f"{join_names(targets)}: {state}" for state, targets in groups[:_MAX_LINES]]
    if count := sum(len(targets) for _, targets in groups[_MAX_LINES:]):
        lines.append(f"The plan's JSON lists {count} more")
    return lines
