"""The options with which a stack is planned."""

import posixpath
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any

from foretell.discovery.names import PathNames
from foretell.terraform.plan.approval import DEFAULT_WORKSPACE

STATE_KEYS = ("workspace", "backendConfig", "backendFiles")
"""The keys of the agent's config that choose a state."""


@dataclass(frozen=True, slots=True)
class StackAmbiguity:
    """What the repository doesn't say. An override of one of the config `keys` resolves it."""

    text: str
    keys: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class StackVariant:
    """One state of a root module. `name` tells it from the others, and may be "".

    Paths are relative to the repository. A variant `is_guess` unless the team has written it down.
    """

    name: str = ""
    workspace: str | None = None
    var_files: tuple[str, ...] = ()
    backend_files: tuple[str, ...] = ()
    backend_values: Mapping[str, Any] = field(default_factory=dict, hash=False)
    values: Mapping[str, str] = field(default_factory=dict, hash=False)
    ambiguities: tuple[StackAmbiguity, ...] = ()
    is_guess: bool = True

    @property
    def files(self) -> tuple[str, ...]:
        """Its variables files and its backend files."""
        return *self.var_files, *self.backend_files

    @property
    def state(self) -> tuple[object, ...]:
        """A value that is equal for two variants of a directory if they choose the same state."""
        backend_values = repr(sorted(self.backend_values.items()))
        return self.workspace or DEFAULT_WORKSPACE, self.backend_files, backend_values

    def add_ambiguity(self, ambiguity: str, keys: tuple[str, ...]) -> "StackVariant":
        """Return the variant with one more ambiguity."""
        return replace(self, ambiguities=(*self.ambiguities, StackAmbiguity(ambiguity, keys)))

    def describe(self, directory: str) -> dict[str, Any]:
        """Return the variant's part of a resource's config. Paths are relative to `directory`."""

        def make_relative(paths: Sequence[str]) -> list[str]:
            return [posixpath.relpath(f"/{path}", f"/{directory}") for path in paths]

        return {
            "files": make_relative(self.var_files),
            "workspace": self.workspace,
            # As a map, the variable `env` on its own would look like a secret reference.
            "vars": [f"{name}={value}" for name, value in self.values.items()],
            "backendFiles": make_relative(self.backend_files),
            "backendConfig": dict(self.backend_values),
        }


@dataclass(frozen=True, slots=True)
class FoundStack:
    """A variant of the root module or unit in `directory`, and the names of its target.

    `names` has a resource only if the directory needs one to tell stacks apart, or its path has
    one.
    """

    directory: str
    names: PathNames
    variant: StackVariant
