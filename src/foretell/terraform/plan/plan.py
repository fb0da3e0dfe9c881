"""The classes of a parsed Terraform plan.

Their `repr` omits attribute values, so logging a plan by accident reveals no secret.
"""

import json
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final

from foretell.terraform.plan.resource_types import ROUTINE_TYPES

Json = Any

NO_OP: Final = ("no-op",)
REPLACE_ACTIONS: Final = frozenset({("delete", "create"), ("create", "delete")})
FORGET_AND_CREATE_ACTIONS: Final = frozenset({("create", "forget"), ("forget", "create")})
"""A new object is created and the old one is kept. Terraform and OpenTofu order the pair
differently."""
_SINGLE_ACTIONS: Final = frozenset({("create",), ("update",), ("delete",), ("read",), ("forget",)})
_EPHEMERAL_ACTIONS: Final = frozenset({("open",), ("renew",), ("close",)})


@dataclass(frozen=True, slots=True, repr=False)
class Change:
    """An entry of `resource_changes` or `resource_drift`, or an output (`mode` "output")."""

    address: str
    actions: tuple[str, ...]
    mode: str = "managed"
    type: str = ""
    name: str = ""
    before: Json = None
    after: Json = None
    after_unknown: Json = None
    before_sensitive: Json = None
    after_sensitive: Json = None
    deposed: str = ""
    previous_address: str = ""
    importing: Json = None
    replace_paths: tuple[tuple[Json, ...], ...] = ()
    reason: str = ""

    def __repr__(self) -> str:
        return f"Change({self.type or self.mode}, {'+'.join(self.actions)})"

    @property
    def is_no_op(self) -> bool:
        return not self.actions or self.actions == NO_OP

    @property
    def is_replace(self) -> bool:
        return self.actions in REPLACE_ACTIONS

    @property
    def has_known_actions(self) -> bool:
        """Return whether Foretell recognizes the actions. A newer Terraform may add others."""
        known_actions = {NO_OP} | _SINGLE_ACTIONS | REPLACE_ACTIONS | FORGET_AND_CREATE_ACTIONS
        return self.actions in known_actions or self.is_ephemeral

    @property
    def is_ephemeral(self) -> bool:
        return self.mode == "ephemeral" and self.actions in _EPHEMERAL_ACTIONS

    @property
    def is_moved(self) -> bool:
        return bool(self.previous_address)

    @property
    def is_imported(self) -> bool:
        return self.importing is not None

    @property
    def is_destructive(self) -> bool:
        """Return whether the change destroys infrastructure. Deleting a data source doesn't."""
        return self.mode != "data" and "delete" in self.actions

    @property
    def is_routine(self) -> bool:
        """Return whether it's a replacement that only publishes a new version of the object."""
        return self.is_replace and self.type in ROUTINE_TYPES

    @property
    def has_effect(self) -> bool:
        """Return whether an apply would do anything, even if it only moves or imports."""
        return not self.is_no_op or self.is_moved or self.is_imported

    @property
    def is_shown(self) -> bool:
        """Return whether reports list the change.

        They omit no-ops, removed data sources, and ephemeral resources, which each run opens.
        """
        is_removed_data_source = self.mode == "data" and "delete" in self.actions
        return self.has_effect and not (is_removed_data_source or self.is_ephemeral)


@dataclass(frozen=True, slots=True, repr=False)
class Deferred:
    """A change that Terraform postpones to a later plan."""

    reason: str
    change: Change


@dataclass(frozen=True, slots=True, repr=False)
class ActionInvocation:
    """A provider action that an apply would invoke (Terraform 1.14)."""

    address: str
    type: str
    entry: Json
    """The action's whole entry in the plan JSON, because an action has no `before` and `after`."""


@dataclass(frozen=True, slots=True, repr=False)
class FailedCheck:
    """A failed `check` block, condition or validation."""

    address: str
    status: str
    messages: tuple[str, ...]


@dataclass(frozen=True, slots=True, repr=False)
class ParsedPlan:
    """A plan.

    `applyable`, `complete` and `errored` are None if the Terraform or OpenTofu version doesn't
    write them. `is_hcp_redacted` means that the plan is HCP Terraform's redacted JSON, which
    omits some sections and can't be hashed. `redacted` means that Foretell has masked its secrets.
    """

    format_version: str
    terraform_version: str
    changes: tuple[Change, ...]
    outputs: tuple[Change, ...]
    drift: tuple[Change, ...]
    deferred: tuple[Deferred, ...]
    deferred_action_invocations: tuple[ActionInvocation, ...]
    action_invocations: tuple[ActionInvocation, ...]
    checks: tuple[FailedCheck, ...]
    applyable: bool | None
    complete: bool | None
    errored: bool | None
    document: dict[str, Json]
    is_hcp_redacted: bool = False
    redacted: bool = False

    def __repr__(self) -> str:
        return f"Plan(format {self.format_version}, {len(self.changes)} changes)"


def read_entry_address(entry: Mapping[str, Json]) -> str:
    """Return a resource's address. Build it if it's missing, as in Terraform 1.0's drift."""
    if address := entry.get("address"):
        return str(address)
    parts = (entry.get("module_address"), entry.get("type"), entry.get("name"))
    index = entry.get("index")
    suffix = "" if index is None else f"[{json.dumps(index)}]"
    return ".".join(str(part) for part in parts if part) + suffix
