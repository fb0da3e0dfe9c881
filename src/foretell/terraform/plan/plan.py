"""The classes of a parsed Terraform plan, and helpers that read its unparsed sections.

Most fields mirror Terraform's JSON output format. The `repr` of these classes omits attribute
values, so logging a plan by accident reveals no secret.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any, Final

from foretell.terraform.plan.resource_types import ROUTINE_TYPES
from foretell.text.nested import get_map, get_maps

Json = Any

REMOTE_STATE: Final = "terraform_remote_state"
NO_OP: Final = ("no-op",)
REPLACE_ACTIONS: Final = frozenset({("delete", "create"), ("create", "delete")})
FORGET_AND_CREATE_ACTIONS: Final = frozenset({("create", "forget"), ("forget", "create")})
"""A new object is created and the old one is kept. Terraform and OpenTofu order the pair
differently."""
_SINGLE_ACTIONS: Final = frozenset({("create",), ("update",), ("delete",), ("read",), ("forget",)})
_EPHEMERAL_ACTIONS: Final = frozenset({("open",), ("renew",), ("close",)})
_KNOWN_ACTIONS: Final = (
    frozenset({NO_OP}) | _SINGLE_ACTIONS | REPLACE_ACTIONS | FORGET_AND_CREATE_ACTIONS
)


@dataclass(frozen=True, slots=True, repr=False)
class Change:
    """An entry of `resource_changes` or `resource_drift`, or a change of an output.

    Attributes:
        address: For example `module.db.aws_db_instance.main[0]`, or `output.NAME` for an output.
        actions: For example `("update",)`. A replacement has two, in the order in which they run.
        mode: "managed", "data", "ephemeral" or "output".
        before: The old value, or None if the object doesn't exist yet.
        after: The new value without its unknown parts, or None if the object is deleted.
        after_unknown: Flags for the parts of `after` that are known only after apply. Flags are
            nested like the value, as in `{"id": True}`. True alone marks the whole value.
        before_sensitive: Flags for the sensitive parts of `before`.
        after_sensitive: Flags for the sensitive parts of `after`.
        deposed: The key of an old object that `create_before_destroy` has replaced but not yet
            destroyed. It shares its address with the current object, for which this is "".
        previous_address: The address that the object moves from, or "" if it doesn't move.
        importing: For example `{"id": "i-1"}`, or None if the object isn't imported.
        replace_paths: The paths of the attributes that force a replacement.
        reason: Terraform's `action_reason`, such as "replace_because_tainted", or "".
    """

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
    def state_address(self) -> str:
        """The object's address in the state that the plan starts from."""
        return self.previous_address or self.address

    @property
    def is_no_op(self) -> bool:
        return not self.actions or self.actions == NO_OP

    @property
    def is_replace(self) -> bool:
        return self.actions in REPLACE_ACTIONS

    @property
    def has_known_actions(self) -> bool:
        """Return whether Foretell recognizes the actions. A newer Terraform may add others."""
        return self.actions in _KNOWN_ACTIONS or self.is_ephemeral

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

    Attributes:
        changes: The entries of `resource_changes`, including no-ops.
        drift: The changes that were made outside of Terraform.
        checks: Only the checks that failed.
        applyable: Whether the plan needs an apply. Like `complete` and `errored`, it is None if
            the Terraform or OpenTofu version doesn't write it.
        complete: False if more plans are needed, as after `-target` or with deferred changes.
        document: The whole JSON. The parser doesn't validate the sections that have no field here,
            such as `prior_state` and `configuration`, so they may have any shape.
        is_hcp_redacted: The input was HCP Terraform's redacted JSON, which omits some sections.
        redacted: Foretell has masked the secrets. Neither kind of redacted plan can be hashed.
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


def list_prior_resources(plan: ParsedPlan) -> Iterator[dict[str, Json]]:
    """Yield the resources and data sources of the state that the plan starts from."""
    return list_resources(get_map(plan.document, "prior_state", "values", "root_module"))


def list_resources(module: Json) -> Iterator[dict[str, Json]]:
    """Yield the resources of a module in a state, with those of its child modules."""
    yield from get_maps(module, "resources")
    for child in get_maps(module, "child_modules"):
        yield from list_resources(child)


def list_child_objects(parent: Json) -> Iterator[tuple[str, dict[str, Json]]]:
    """Yield (key, value) for each field whose value is an object."""
    if isinstance(parent, dict):
        yield from ((key, value) for key, value in parent.items() if isinstance(value, dict))
