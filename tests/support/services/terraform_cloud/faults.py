"""The rate limit, and invalid responses."""

import asyncio
import math
import re
from collections import Counter
from dataclasses import dataclass, field
from enum import Enum


class Failure(Enum):
    """How a call can fail, other than with an error status of the API."""

    REQUEST_LOST = "the connection closes before the server handles the request"
    RESPONSE_LOST = "the connection closes after the server handled the request"
    ERROR_PAGE = "a proxy returns 502 with an HTML page"
    LOGIN_PAGE = "a proxy returns 200 with a login page"


@dataclass
class Fault:
    """A fault for the next `times` calls of `method` whose path matches the regex `path`."""

    method: str
    path: str
    failure: Failure | int
    times: int = 1

    def try_trigger(self, method: str, path: str) -> bool:
        """Return whether the fault applies now, and count it."""
        if self.times < 1 or method != self.method or not re.search(self.path, path):
            return False
        self.times -= 1
        return True


@dataclass
class RateLimit:
    """The number of requests for each token in each window.

    With `per_window` 0 there's no limit, and the header says so, as Terraform Enterprise can be
    configured.
    """

    per_window: int = 0
    window: float = 1.0
    refused: int = 0
    started_at: float = 0.0
    counts: Counter[tuple[str, int]] = field(default_factory=Counter)

    def count_call(self, token: str) -> tuple[bool, dict[str, str]]:
        """Return whether the call is over the limit, and the headers of the response."""
        if not self.per_window:
            return False, {"x-ratelimit-limit": "0"}
        # The first window starts with the first call, or its length would depend on the uptime.
        loop_time = asyncio.get_running_loop().time()
        if not self.counts:
            self.started_at = loop_time
        now = loop_time - self.started_at
        bucket = token, math.floor(now / self.window)
        self.counts[bucket] += 1
        remaining = self.per_window - self.counts[bucket]
        reset = (bucket[1] + 1) * self.window - now
        headers = {
            "x-ratelimit-limit": str(self.per_window),
            "x-ratelimit-remaining": str(max(remaining, 0)),
            "x-ratelimit-reset": f"{reset:.3f}",
        }
        if remaining < 0:
            self.refused += 1
        return remaining < 0, headers
