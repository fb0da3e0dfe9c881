"""The types that describe a Terraform stack.

A root module can have several states. `db/` with `dev.tfvars` and `db/` with `prod.tfvars` are two
*variants* of it. Each variant becomes a stack.
"""

import posixpath
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Literal

from foretell.discovery.names import PathNames
from foretell.frozen import Frozen, replace
from foretell.terraform.names import DEFAULT_WORKSPACE

OptionName = Literal["workspace", "varFiles", "vars", "backendFiles", "backendConfig"]

STATE_OPTIONS: tuple[OptionName, ...] = ("workspace", "backendConfig", "backendFiles")
"""The options that select a Terraform state."""
VARIABLE_OPTIONS: tuple[OptionName, ...] = ("vars", "varFiles")
"""The options that declare a stack's variables, even if they are empty."""


class StackAmbiguity(Frozen):
    """An uncertainty that the user must resolve before a stack is planned.

    Setting any of the options in `keys` under `discovery.overrides` resolves it.

    Attributes:
        needs_variables: Listing the stack resolves most ambiguities. This one remains until the
            list also declares the variables, so a generated list must leave them out.
    """

    text: str
    keys: tuple[OptionName, ...]
    needs_variables: bool = False


@dataclass(frozen=True, slots=True)
class StackVariant:
    """The options for planning one state of a root module. Paths start at the repository root.

    Attributes:
        name: Distinguishes the variants of a directory, such as `prod`. Empty for the default one.
        workspace: None if nothing selects one, so that Terraform uses `default`.
        backend_values: Passed as `-backend-config=NAME=VALUE`.
        values: Passed as `-var NAME=VALUE`.
        is_guess: False if `discovery.stacks` or `atlantis.yaml` declares it. A guess without an
            existing state is reported as Unknown, and not as a plan to create everything.
        lists_variables: Whether `discovery.stacks` sets one of `VARIABLE_OPTIONS` for it.
    """

    name: str = ""
    workspace: str | None = None
    var_files: tuple[str, ...] = ()
    backend_files: tuple[str, ...] = ()
    backend_values: Mapping[str, object] = field(default_factory=dict, hash=False)
    values: Mapping[str, str] = field(default_factory=dict, hash=False)
    ambiguities: tuple[StackAmbiguity, ...] = ()
    is_guess: bool = True
    lists_variables: bool = False

    @property
    def files(self) -> tuple[str, ...]:
        """Its variables files and its backend files."""
        return *self.var_files, *self.backend_files

    @property
    def state(self) -> tuple[object, ...]:
        """A value that is equal for two variants of a directory if they choose the same state."""
        backend_values = repr(sorted(self.backend_values.items()))
        return self.workspace or DEFAULT_WORKSPACE, self.backend_files, backend_values

    def with_ambiguity(self, text: str, *, resolved_by: tuple[OptionName, ...]) -> StackVariant:
        """Return a copy with one more ambiguity."""
        return replace(self, ambiguities=(*self.ambiguities, StackAmbiguity(text, resolved_by)))

    def describe(self, directory: str) -> dict[str, object]:
        """Return the options as an inventory resource's `config`, relative to `directory`."""

        def make_relative(paths: Sequence[str]) -> list[str]:
            return [posixpath.relpath(f"/{path}", f"/{directory}") for path in paths]

        return {
            "files": make_relative(self.var_files),
            "workspace": self.workspace,
            # As a map, `{env: prod}` would be read as a reference to a secret.
            "vars": [f"{name}={value}" for name, value in self.values.items()],
            "backendFiles": make_relative(self.backend_files),
            "backendConfig": dict(self.backend_values),
        }


class FoundStack(Frozen):
    """A variant of the root module or Terragrunt unit in `directory`, with its names in reports."""

    directory: str
    names: PathNames
    variant: StackVariant
