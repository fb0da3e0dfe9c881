"""Overrides: decisions by people to accept a change that a policy rule has denied.

An overridden denial no longer blocks, but stays visible, with the people and reasons. A rule that
failed to evaluate can't be overridden, because its result is unknown.

`server/steps/override.py` (on a server) and `approvals/overrides.py` (in CI) authorize each person
and create the overrides. This module only counts them. `Override` and `OverrideRequirement` are
part of the API's schema, and are stored as JSON (see `server/store/codec.py` for renames).
"""

from collections.abc import Iterable
from dataclasses import dataclass
from datetime import datetime

from foretell.model.plan import TargetId


@dataclass(frozen=True, slots=True)
class OverrideRequirement:
    """An override requires `count` distinct people with `role`. An empty `role` allows nobody."""

    role: str = ""
    count: int = 1

    def __bool__(self) -> bool:
        """Return whether anybody can override."""
        return bool(self.role)


NOT_OVERRIDABLE = OverrideRequirement()


@dataclass(frozen=True, slots=True)
class Override:
    """One person's decision to override a denial. `by` is their name, or that of their token."""

    by: str
    reason: str
    at: datetime


@dataclass(frozen=True, slots=True)
class PlanOverride:
    """An override, and the denial in a plan that it applies to.

    Attributes:
        policy, rule: The names of the policy and of its rule.
        target_id: The cluster or stack that was denied, or None for all targets of the plan.
    """

    override: Override
    policy: str
    rule: str
    target_id: TargetId | None = None

    def applies_to(self, policy: str, rule: str, target_id: TargetId) -> bool:
        """Return whether it overrides the denial of this rule for this target."""
        return (policy, rule) == (self.policy, self.rule) and self.target_id in (None, target_id)


def normalize_token_name(token_name: str) -> str:
    """Return the identity behind an API token's name: "Kim " and "kim" are one person."""
    return token_name.strip().casefold()


def list_overriders(overrides: Iterable[Override]) -> tuple[str, ...]:
    """Return each person once, in the order of their first override.

    Tokens with the same name count as one person, so that nobody can be their own second reviewer.
    """
    names: dict[str, str] = {}
    for override in overrides:
        names.setdefault(normalize_token_name(override.by), override.by)
    return tuple(names.values())


def is_overridden(requirement: OverrideRequirement, overrides: Iterable[Override]) -> bool:
    """Return whether enough people overrode the denial."""
    required_count = max(requirement.count, 1)
    return bool(requirement.role) and len(list_overriders(overrides)) >= required_count
