"""Collect the secrets that are resolved while one target is planned (ADR 7).

Resolving a secret reference adds its value to the collector of the running task. So the code that
masks an error or a log line doesn't depend on anybody passing that value along:

>>> with collect_target_secrets():
...     add_target_secrets(["plum7-harbor"])
...     list_target_secrets()
frozenset({'plum7-harbor'})

Tasks and threads inherit the collector, but the sandbox's processes don't. If several targets
await one cached task, only the first target collects its secrets. Such a task must therefore mask
its own errors.
"""

import json
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass, field

from foretell.model.inputs.dispatch import DispatchContext


@dataclass(slots=True, repr=False)
class _Collector:
    exempt_json: str = ""
    values: set[str] = field(default_factory=set)


_collector: ContextVar[_Collector | None] = ContextVar("target_secrets", default=None)


@contextmanager
def collect_target_secrets() -> Iterator[None]:
    """Collect the block's secrets. A nested block shares the collector of the outermost one."""
    token = _collector.set(_collector.get() or _Collector())
    try:
        yield
    finally:
        _collector.reset(token)


def exempt_request_values(context: DispatchContext) -> None:
    """Don't collect the secrets that also appear in the plan request.

    This is for an agent whose errors quote the request. Otherwise, someone could send a guessed
    secret, and learn from the `***` in an error message that the guess is right.
    """
    if collector := _collector.get():
        sides = filter(None, (context.current, context.proposed))
        request = [(side.version.to_dict(), dict(side.request_config)) for side in sides]
        collector.exempt_json = json.dumps(request, default=str)


def add_target_secrets(values: Iterable[str]) -> None:
    """Add values to the current collector, if there is one."""
    if collector := _collector.get():
        for value in values:
            # Search for the JSON string without its quotes, as the request has the same escapes.
            if json.dumps(value)[1:-1] not in collector.exempt_json:
                collector.values.add(value)


def list_target_secrets() -> frozenset[str]:
    """Return the values that have been collected so far."""
    collector = _collector.get()
    return frozenset(collector.values if collector else ())
