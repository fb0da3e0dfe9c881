"""A maintainer's label authorizes a fork's commit, in any order of the events."""

from itertools import permutations
from types import SimpleNamespace
from typing import cast

import pytest

from foretell.forges.github.events import parse_event
from foretell.model.pull_request import Forks, PullRequestEvent, PullRequestFilters
from foretell.server.steps.pull_request import PullRequestServices
from foretell.server.steps.pull_request.filters import passes_fork_filter
from foretell.server.steps.pull_request.state import apply_events
from foretell.server.store.pull_requests import Delivery
from tests.support.forges.github_events import FakeForge, Pull

FILTERS = PullRequestFilters(forks=Forks.ON_REQUEST, labels=("plan",))


def perform(pull: Pull, step: str) -> Delivery:
    """Change the pull request. With a leading `+`, that's in the second of the previous step."""
    seconds = 0 if step.startswith("+") else 1
    action = step.removeprefix("+")
    if action in ("push", "reset"):
        payload = pull.push(1 if action == "push" else 0, seconds)
    elif action in ("closed", "reopened"):
        pull.update(seconds, state="closed" if action == "closed" else "open")
        payload = pull.event(action)
    else:
        label, _, sender = action.partition("@")
        pull.update(seconds, labels=(*pull.labels, label))
        payload = pull.event("labeled", label={"name": label})
        payload["sender"] = {"login": sender or "dora"}

    event = parse_event("pull_request", payload)
    assert isinstance(event, PullRequestEvent)
    return Delivery(
        id=step,
        digest=step,
        pr_or_commit=event.pull_request.key,
        event=event,
        received_at=event.pull_request.updated_at,
    )


@pytest.mark.parametrize(
    ("history", "is_authorized"),
    [
        ("plan bug", True),
        ("plan +bug", True),
        ("plan@eve bug", False),
        ("plan push", False),
        ("bug +plan +push", False),
        ("bug +push +plan", True),
        ("plan push plan bug", True),
        ("plan +push +plan +bug", True),
        ("plan push reset", True),
        ("plan closed reopened bug", False),
        ("plan +closed +reopened", False),
        ("closed plan +reopened", False),
        ("closed reopened +plan", True),
        ("plan closed reopened plan bug", True),
        ("closed reopened plan closed reopened", False),
    ],
)
async def test_the_order_of_arrival_does_not_matter(history: str, is_authorized: bool) -> None:
    pull = Pull(head_repo=2)
    deliveries = [perform(pull, step) for step in history.split()]
    services = cast("PullRequestServices", SimpleNamespace(forge=FakeForge(pull), filters=FILTERS))

    for order in permutations(deliveries):
        update = await apply_events(services, None, order)
        assert update is not None
        assert passes_fork_filter(FILTERS, update.state) is is_authorized, order
