"""An agent that returns scripted outcomes, and records its calls."""

from collections import Counter
from collections.abc import Awaitable, Callable
from datetime import timedelta

from foretell.engine.agent.interface import Agent
from foretell.model.inputs.dispatch import DispatchContext
from foretell.model.invocation import Leftovers
from foretell.model.plan import InvocationId, JsonObject
from foretell.model.results.result import Done, Kind, KindResult, Outcome

PlanFunction = Callable[[DispatchContext, JsonObject | None], Awaitable[Outcome]]
ScriptEntry = Outcome | Exception | PlanFunction
"""One entry of a script: return this outcome, raise this exception, or call this function."""


def make_result(
    kind: str = "plan", *, has_changes: bool | None = True, text: str = "b"
) -> KindResult:
    """Return a result with one changed line, or without a change if `has_changes` is False."""
    current = text if has_changes is False else "a"
    diff = None if has_changes is False else f"-{current}\n+{text}\n"
    return KindResult(
        Kind(kind), current, text, has_changes, content_hash=f"plan1:{text}", diff=diff
    )


UNCHANGED = Done((make_result(has_changes=False),))
CHANGED = Done((make_result(),))


class ScriptedAgent(Agent):
    """An agent that answers each call of `plan` with the next entry of a script.

    Each invocation starts at the first entry, and the last entry repeats.

    Attributes:
        plan_calls: The invocation id and the state of each call of `plan`.
        contexts: The context of each call of `plan`.
        abandon_calls: The invocation id and the state of each call of `abandon`.
        sweep_calls: The arguments of each call of `sweep`.
        abandon_error: Set it to make `abandon` raise this exception.
        sweep_error: Set it to make `sweep` raise this exception.
    """

    def __init__(
        self,
        *script: ScriptEntry,
        type: str = "scripted",
        timeout: timedelta = timedelta(minutes=10),
        leftovers: Leftovers | None = None,
    ) -> None:
        self.type = type
        self.timeout = timeout
        self.script = list(script or (CHANGED,))
        self.plan_calls: list[tuple[InvocationId, JsonObject | None]] = []
        self.contexts: list[DispatchContext] = []
        self.abandon_calls: list[tuple[InvocationId, JsonObject | None]] = []
        self.sweep_calls: list[tuple[JsonObject, timedelta, frozenset[InvocationId]]] = []
        self.abandon_error: Exception | None = None
        self.sweep_error: Exception | None = None
        self._leftovers = leftovers or Leftovers()
        self._call_counts: Counter[InvocationId] = Counter()

    async def plan(self, context: DispatchContext, state: JsonObject | None) -> Outcome:
        """Return or raise the next entry of the script for this invocation."""
        self.plan_calls.append((context.invocation_id, state))
        self.contexts.append(context)

        index = self._call_counts[context.invocation_id]
        self._call_counts[context.invocation_id] += 1
        entry = self.script[min(index, len(self.script) - 1)]

        if isinstance(entry, Exception):
            raise entry
        return await entry(context, state) if callable(entry) else entry

    async def abandon(self, context: DispatchContext, state: JsonObject | None) -> None:
        """Record the call."""
        self.abandon_calls.append((context.invocation_id, state))
        if self.abandon_error is not None:
            raise self.abandon_error

    async def sweep(
        self, config: JsonObject, older_than: timedelta, live: frozenset[InvocationId]
    ) -> Leftovers:
        """Record the call."""
        self.sweep_calls.append((config, older_than, live))
        if self.sweep_error is not None:
            raise self.sweep_error
        return self._leftovers
