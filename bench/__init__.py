"""Benchmarks. Each module with a `run()` compares Foretell with a baseline from the same run.

They print ratios, because absolute times depend on the machine. They never fail CI.
"""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Line:
    """One result. `ratio` is Foretell's value divided by the baseline; `goal` is its upper limit.

    `note` names the baseline and both measured values.
    """

    name: str
    ratio: float
    goal: float
    note: str = ""

    @property
    def is_missed(self) -> bool:
        """Whether the ratio, as it's printed, is above the goal or isn't a number."""
        return not round(self.ratio, 2) <= self.goal

    def __str__(self) -> str:
        head = f"{self.name} ratio {self.ratio:.2f} goal {self.goal:.2f}"
        if self.is_missed:
            head += " MISSED"
        return "\n  ".join([head, *self.note.splitlines()])
