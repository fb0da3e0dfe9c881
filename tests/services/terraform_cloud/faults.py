"""The rate limit, and invalid responses."""

import asyncio
import math
import re
from collections import Counter
from dataclasses import dataclass, field
from enum import Enum


class Break(Enum):
    """How a response fails. A status number is the alternative."""

    BEFORE = "the connection breaks before anything happened"
    AFTER = "the connection breaks after it happened: the answer is lost"
    PAGE = "a proxy answers with a page"
    LOGIN = "a proxy answers 200, with a page to log in"


@dataclass
class Fault:
    """A fault for the next `times` calls of `method` whose path matches the regular expression
    `path`.
    """

    method: str
    path: str
    failure: Break | int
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
    taken: Counter[tuple[str, int]] = field(default_factory=Counter)

    def headers(self, token: str) -> tuple[bool, dict[str, str]]:
        """Return whether the call is over the limit, and the headers of the response."""
        if not self.per_window:
            return False, {"x-ratelimit-limit": "0"}
        now = asyncio.get_running_loop().time()
        bucket = token, math.floor(now / self.window)
        self.taken[bucket] += 1
        remaining = self.per_window - self.taken[bucket]
        reset = (bucket[1] + 1) * self.window - now
        headers = {
            "x-ratelimit-limit": str(self.per_window),
            "x-ratelimit-remaining": str(max(remaining, 0)),
            "x-ratelimit-reset": f"{reset:.3f}",
        }
        if remaining < 0:
            self.refused += 1
        return remaining < 0, headers
