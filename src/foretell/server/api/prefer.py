"""Parse the `Prefer` header of a request for a plan."""

import re
from collections.abc import Iterable

DEFAULT_WAIT_SECONDS = 5
MAX_WAIT_SECONDS = 30
"""Load balancers usually close idle connections after 60 s."""

_PREFER_WAIT = re.compile(r'wait\s*=\s*"?(\d{1,9})"?\s*(?:;.*)?', re.IGNORECASE)
_PREFER_ASYNC = re.compile(r"respond-async\s*(?:;.*)?", re.IGNORECASE)


def read_wait_seconds(headers: Iterable[str]) -> int:
    """Return how long the client wants to wait, from its `Prefer` headers (RFC 7240).

    `wait=N` is capped at 30 s, and `respond-async` alone is 0. Anything unknown is ignored.

    >>> read_wait_seconds(["respond-async, wait=10"])
    10
    >>> read_wait_seconds(["respond-async"])
    0
    """
    preferences = [part.strip() for header in headers for part in header.split(",")]
    for preference in preferences:
        if match := _PREFER_WAIT.fullmatch(preference):
            return min(int(match[1]), MAX_WAIT_SECONDS)
    return 0 if any(map(_PREFER_ASYNC.fullmatch, preferences)) else DEFAULT_WAIT_SECONDS
