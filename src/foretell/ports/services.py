"""Time, ids, rate limits, selectors and policy rules."""

from collections.abc import Sequence
from datetime import datetime, timedelta
from typing import Protocol, TypeVar

from foretell.domain.errors import Problem
from foretell.domain.inventory import Deployment, Inventory
from foretell.domain.plan import JsonObject, PlanRequest
from foretell.domain.target import Selection, SelectorMatcher
from foretell.domain.verdict import Rule, Verdict

T = TypeVar("T")


class Clock(Protocol):
    """Returns the time in UTC, which never runs backward."""

    def now(self) -> datetime: ...


class IdGenerator(Protocol):
    """Returns new UUIDs as text."""

    def new(self) -> str: ...


class RateLimiter(Protocol):
    """Limits the rate of calls to a server, for all workers together."""

    async def acquire(self, key: str, *, per_second: float, burst: int = 1) -> None:
        """Wait until the rate limit allows one more call. Callers are served in order.

        Allows `per_second` calls per second on average. After an idle period, up to `burst` calls
        pass at once. Raises Unavailable if the limit can't be checked.
        """

    async def pause(self, key: str, delay: timedelta) -> None:
        """Block all calls with this key for `delay`, because the server requested a delay."""


class Selectors(Protocol):
    """Evaluates selectors."""

    async def check(self, text: str) -> None:
        """Raise InvalidRequest for an invalid selector, with the position and the reason."""

    async def select(
        self,
        function: Selection[T],
        deployment: Deployment,
        inventory: Inventory,
        request: PlanRequest,
    ) -> T:
        """Return `function(deployment, inventory, request, matcher)`.

        Use this to evaluate a request's selectors, which are untrusted: a server evaluates them in
        a child process. Raises InvalidRequest if a selector fails or exceeds a limit.
        """

    def make_matcher(self, *, on_missing_key: bool = False) -> SelectorMatcher:
        """Return a function that evaluates a selector. Invalid selectors raise InvalidRequest.

        If the result depends on a key that doesn't exist, such as a metadata key that the resource
        doesn't have, the function returns `on_missing_key`.
        """


class Validator(Protocol):
    """A policy engine."""

    async def check(self, rules: Sequence[Rule]) -> Sequence[Problem]:
        """Return warnings about conditions that can never be true.

        Raises InvalidRequest with file, line and cause for a rule that can't be evaluated.
        """

    async def evaluate(self, rules: Sequence[Rule], document: JsonObject) -> Sequence[Verdict]:
        """Return one verdict per rule, in order. `errored` means that evaluation failed."""
