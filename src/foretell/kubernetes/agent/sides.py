"""The resolved configs of a target's base and head, and their secrets.

A config has two kinds of secrets. Credentials, such as a git token, are resolved, because Foretell
connects with them. Other secrets, such as a password in Helm values, become placeholders, so that a
pull request's templates never get the real value.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import cached_property

from pydantic import BaseModel

from foretell.inventory.secrets import MaskedSecret
from foretell.model.inputs.context import ComparisonMode, Side
from foretell.model.inputs.dispatch import DispatchContext
from foretell.model.sides import Sides
from foretell.system.cache_keys import encode
from foretell.system.clock import PhaseTimer
from foretell.text.nested import find_strings


@dataclass(frozen=True, slots=True)
class ConfiguredSide[C: BaseModel]:
    """One side of a target with its config: templates rendered, references resolved, validated.

    Attributes:
        raw: The side before these steps.
        context: Plug-ins read it by this name. Elsewhere, a `DispatchContext` is `dispatch`.
        credentials: The resolved secrets that Foretell connects with.
        placeholders: The secret behind each placeholder.
    """

    config: C
    raw: Side
    context: DispatchContext
    credentials: frozenset[str] = field(repr=False)
    placeholders: Mapping[str, MaskedSecret] = field(repr=False)


@dataclass(frozen=True)
class ConfiguredSides[C: BaseModel](Sides[ConfiguredSide[C]]):
    """The base and the head of a target: the specification's current and proposed side."""

    dispatch: DispatchContext
    phases: PhaseTimer

    @property
    def have_same_config(self) -> bool:
        """Whether both sides exist and have equal configs. It's always False with `--all`."""
        if self.base is None or self.head is None or self.dispatch.plans_all:
            return False
        return encode(self.base.config) == encode(self.head.config)

    @cached_property
    def placeholders(self) -> frozenset[str]:
        """The strings that a renderer gets in place of secrets."""
        return frozenset(placeholder for side in self for placeholder in side.placeholders)

    @cached_property
    def outside_git(self) -> tuple[str, ...] | None:
        """The strings that come from a server's inventory or a request, or None if unknown."""
        if self.dispatch.mode is ComparisonMode.REVISIONS:
            return ()  # the inventory is a file of the repository
        if self.base is None:
            # The agent may compare with a live Helm release, whose values can come from anywhere.
            return None
        configs = [side.config.model_dump() for side in self]
        return tuple(sorted({text.strip() for text in find_strings(configs)}))
