"""Requests to destroy a Terraform stack.

A removed stack is destroyed only if the same change adds an entry for it to `foretell.yaml`:

    destroy:
      - live/prod/cache
      - {path: db, environment: staging}

`planning/destroy.py` matches the entries with the stacks of a change. ADR 13 has the reasons.
"""

from collections.abc import Collection
from dataclasses import dataclass
from typing import Self

from foretell.frozen import Frozen
from foretell.text.yaml.compact import format_flow


class StackLocation(Frozen):
    """The names by which an entry selects a stack. `directory` is "" for the repository's top."""

    directory: str
    environment: str
    resource: str

    @property
    def full_label(self) -> str:
        """A label such as `prod/eu`, as in the list of stacks."""
        return f"{self.environment}/{self.resource}"


@dataclass(frozen=True, slots=True)
class DestroyEntry:
    """An entry of `destroy`. `environment` is `prod`, `prod/eu`, or None for any."""

    directory: str
    environment: str | None = None

    @classmethod
    def for_stack(cls, stack: StackLocation, all_stacks: Collection[StackLocation]) -> Self:
        """Return the shortest entry that matches none of the other stacks.

        >>> dev, prod = StackLocation("db", "dev", "db"), StackLocation("db", "prod", "db")
        >>> print(DestroyEntry.for_stack(dev, [dev]), DestroyEntry.for_stack(dev, [dev, prod]))
        db {path: db, environment: dev}
        """
        others = set(all_stacks) - {stack}
        for entry in (cls(stack.directory), cls(stack.directory, stack.environment)):
            if not any(map(entry.matches, others)):
                return entry
        return cls(stack.directory, stack.full_label)

    def matches(self, stack: StackLocation) -> bool:
        labels = None, stack.environment, stack.full_label
        return self.directory == stack.directory and self.environment in labels

    def __str__(self) -> str:
        """Return the entry as YAML on one line."""
        path = self.directory or "."
        if self.environment is None:
            return format_flow(path)
        return format_flow({"path": path, "environment": self.environment})
