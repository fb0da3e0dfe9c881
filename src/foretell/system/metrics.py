"""Prometheus metrics for code that must also work without the `server` extra.

Only the server and the operator publish metrics, so other installations discard them.
"""

from importlib.util import find_spec
from typing import TYPE_CHECKING, Self

__all__ = ["Counter", "Gauge"]


class _DiscardedMetric:
    def __init__(self, *_args: object, **_options: object) -> None:
        pass

    def _discard(self, *_args: object, **_labels: object) -> Self:
        return self

    labels = inc = dec = set = _discard


if TYPE_CHECKING or find_spec("prometheus_client"):
    from prometheus_client import Counter, Gauge
else:
    Counter = Gauge = _DiscardedMetric
