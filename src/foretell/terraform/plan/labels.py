"""Short texts that name and explain one change of a masked plan, shared by all reports.

For example, the address `aws_instance.web` with the notes `create before destroy` and
`forced by ami`.
"""

from collections.abc import Iterator
from typing import Final

from foretell.model.results.change import IMPORTED_FROM, MOVED_FROM, READ_DURING_APPLY
from foretell.terraform.plan.plan import Change
from foretell.terraform.plan.value_diff.attributes import (
    SENSITIVITY_NOTE,
    Attribute,
    find_tag_only_changes,
    list_attributes,
)
from foretell.terraform.plan.value_diff.hcl import escape_text, format_scalar
from foretell.terraform.plan.value_diff.value_changes import FORMATTING_NOTE

_REASON_DESCRIPTIONS: Final = {
    "replace_because_cannot_update": "cannot be updated in place",
    "replace_because_tainted": "tainted",
    "replace_by_request": "requested by -replace",
    "replace_by_triggers": "by replace_triggered_by",
    "delete_because_no_resource_config": "not in the configuration",
    "delete_because_no_module": "its module is not in the configuration",
    "delete_because_no_move_target": "moved to an address that is not in the configuration",
    "delete_because_wrong_repetition": "count or for_each was added or removed",
    "delete_because_count_index": "index out of range for count",
    "delete_because_each_key": "key not in for_each",
    "delete_because_enabled_false": "enabled is false",
    "forgot_because_lifecycle_destroy_in_state": "destroy is false in the state",
    "forgot_because_lifecycle_destroy_in_config": "destroy is false in the configuration",
    "read_because_config_unknown": "refers to values not yet known",
    "read_because_dependency_pending": "depends on pending changes",
    "read_because_check_nested": "for a check",
    "unknown": "for an unknown reason",
    "instance_count_unknown": "count or for_each not yet known",
    "resource_config_unknown": "its configuration is not yet known",
    "provider_config_unknown": "its provider's configuration is not yet known",
    "deferred_prereq": "depends on deferred changes",
    "absent_prereq": "depends on a missing object",
}
"""Keyed by the `action_reason` of a change, or the `reason` of a deferred change."""


def format_address(change: Change) -> str:
    """Return the address, with the key of a deposed object."""
    deposed = f" (deposed object {escape_text(change.deposed)})" if change.deposed else ""
    return escape_text(change.address) + deposed


def format_block_header(change: Change) -> str:
    kind = "data" if change.mode == "data" else "resource"
    return f'{kind} "{escape_text(change.type)}" "{escape_text(change.name)}" {{'


def format_actions(change: Change, separator: str = ", ") -> str:
    """Return all actions of a change, such as `replace` or `update, import, move`.

    `separator` only joins the entries of Terraform's `actions` list. With "+", the result may be
    `create+forget, move`.
    """
    action = "replace" if change.is_replace else separator.join(map(escape_text, change.actions))
    actions = [] if change.is_no_op else [action]
    if change.is_imported:
        actions.append("import")
    if change.is_moved:
        actions.append("move")
    return ", ".join(actions) or "none"


def describe_import(change: Change) -> str:
    """Return the id or identity of the imported object."""
    source = change.importing if isinstance(change.importing, dict) else {}
    identifier = source.get("id") or source.get("identity")
    return format_scalar(identifier) if identifier is not None else "an id known after apply"


def describe_reason(reason: str) -> str:
    """Return the description of a reason such as `delete_because_no_resource_config`."""
    return _REASON_DESCRIPTIONS.get(reason, reason)


def list_change_notes(change: Change) -> tuple[str, ...]:
    """Return the labels to show next to a change, such as `deposed`. Redact the plan first."""
    return (*list_action_notes(change), *_list_value_notes(change))


def list_action_notes(change: Change) -> Iterator[str]:
    """Yield labels for unusual actions, such as `create before destroy`, and for their causes."""
    if not change.has_known_actions:
        yield f"unknown action: {escape_text('+'.join(change.actions) or 'none')}"
    if change.actions == ("create", "delete"):
        yield "create before destroy"
    if change.actions == ("read",):
        yield READ_DURING_APPLY
    yield from _list_reason_notes(change)


def _list_reason_notes(change: Change) -> Iterator[str]:
    """Yield labels that explain a change, such as `moved from x.a` or `forced by ami`."""
    if change.is_moved:
        yield f"{MOVED_FROM} {escape_text(change.previous_address)}"
    if change.is_imported:
        yield f"{IMPORTED_FROM} {describe_import(change)}"
    if change.deposed:
        yield "deposed"
    if change.reason:
        yield escape_text(describe_reason(change.reason))
    if change.replace_paths:
        attribute_names = dict.fromkeys(str(path[0]) for path in change.replace_paths if path)
        yield f"forced by {escape_text(', '.join(attribute_names))}"


def _list_value_notes(change: Change) -> Iterator[str]:
    """Yield labels for an update with little or no effect, such as `tags only`."""
    if change.actions != ("update",):
        return

    changed = [attribute for attribute in list_attributes(change) if attribute.differs]
    if not changed:
        yield "no difference"
    if find_tag_only_changes(change):
        yield "tags only"
    if changed and all(map(_changes_only_sensitivity, changed)):
        yield "sensitivity only"
    if changed and all(attribute.notes == (FORMATTING_NOTE,) for attribute in changed):
        yield "formatting only"


def _changes_only_sensitivity(attribute: Attribute) -> bool:
    return attribute.notes == (SENSITIVITY_NOTE,) and attribute.before == attribute.after
