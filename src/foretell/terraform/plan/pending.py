"""Separate the changes that a pull request causes from those that its base has pending.

Terraform compares code with the real objects, so a plan also undoes hotfixes, and has the changes
of earlier merges that aren't applied yet. A part of the head's plan is *pending* if the base's own
plan, for the same state, has it too. One update can have both origins, so leaves are compared:

    state                   base's plan         head's plan
    ttl = 60                                    ttl = 300           the pull request's
    target = "failover"     target = "main"     target = "main"     pending
    weight = 1              weight = 2          weight = 3          the pull request's

Almost any update makes some computed value unknown. So a value that is unknown in both plans is
only pending together with a known one, or if the whole change is.
"""

from collections.abc import Iterator
from typing import Any

from msgspec import field

from foretell.frozen import Frozen, NoRepr, replace
from foretell.terraform.plan.hash import Path, find_changed_leaves, serialize_change
from foretell.terraform.plan.parse import parse
from foretell.terraform.plan.plan import Change
from foretell.text.exact_json import dump_canonical


class PendingPart(Frozen):
    """The pending part of a change with both origins. `has_source` stands for a move or import."""

    paths: NoRepr[frozenset[Path]]
    has_source: bool


class PendingChanges(Frozen):
    """The parts of the head's plan that the base's own plan has too.

    It has no values, but the keys in its addresses and paths aren't masked.

    Attributes:
        whole: The changes that are pending in full.
        partial: The changes that have both origins.
        has_effect: Whether more is pending than reading data sources and ephemeral resources, which
            some stacks do in every apply.
        shares_objects: Whether both plans change an object, even if in different ways. A value
            such as a policy's JSON can then contain a pending change.
    """

    whole: NoRepr[frozenset[str]] = frozenset()
    partial: NoRepr[dict[str, PendingPart]] = field(default_factory=dict)
    has_effect: bool = False
    shares_objects: bool = False

    def __bool__(self) -> bool:
        return self.has_effect

    def covers(self, change: Change) -> bool:
        """Return whether all of a change in the head's unmasked plan is pending."""
        return _name_change(change) in self.whole

    def covers_leaf(self, change: Change, path: Path) -> bool:
        """Return whether one of an update's `find_changed_leaves` is pending."""
        part = self.get_part(change)
        return path in part.paths if part else self.covers(change)

    def get_part(self, change: Change) -> PendingPart | None:
        """Return the pending part of a change with both origins, or None for any other."""
        return self.partial.get(_name_change(change))


def find_pending_changes(base: bytes, head: bytes) -> PendingChanges:
    """Compare two outputs of `terraform show -json` for the same state."""
    base_changes = {_identify_object(change): change for change in _list_changes(base)}
    whole = set()
    partial = {}
    has_effect = shares_objects = False
    for change in _list_changes(head):
        base_change = base_changes.get(_identify_object(change))
        if base_change is None:
            continue

        shares_objects |= change.mode in ("managed", "output")
        if _includes(base_change, change):
            whole.add(_name_change(change))
        elif part := _find_common_part(base_change, change):
            partial[_name_change(change)] = part
        else:
            continue
        has_effect |= change.mode in ("managed", "output")
    return PendingChanges(frozenset(whole), partial, has_effect, shares_objects)


def is_computed(change: Change, path: Path) -> bool:
    """Return whether the new value of a leaf is known only after the apply."""
    flags = change.after_unknown
    for key in path:
        if isinstance(flags, dict):
            flags = flags.get(key)
        elif isinstance(flags, list):
            flags = flags[key] if isinstance(key, int) and key < len(flags) else None
    return flags is True


def _list_changes(document: bytes) -> Iterator[Change]:
    plan = parse(document)
    return (change for change in (*plan.changes, *plan.outputs) if change.has_effect)


def _name_change(change: Change) -> str:
    return dump_canonical([change.mode, change.address, change.deposed])


def _identify_object(change: Change) -> tuple[object, ...]:
    """Return a key that is equal in both plans, even if only one of them moves the object."""
    # A new object can take the address that another one moves from.
    is_new = change.actions == ("create",) or change.is_imported
    return change.mode, is_new, change.address if is_new else change.state_address, change.deposed


def _includes(base: Change, head: Change) -> bool:
    """Return whether the base's change of an object does everything that the head's does."""
    if not _has_same_source(base, head):
        return False
    if head.is_no_op:  # only a move or an import
        return True
    if head.actions != ("update",) and not head.is_replace:
        return base.actions == head.actions and serialize_change(base) == serialize_change(head)

    leaves = set(find_changed_leaves(head))
    if head.actions == ("update",):
        has_same_cause = base.actions == head.actions or (base.is_replace and bool(leaves))
    else:
        has_same_cause = (base.actions, base.reason) == (head.actions, head.reason) and all(
            path in base.replace_paths for path in head.replace_paths
        )
    return has_same_cause and leaves <= list_leaves(base)


def _find_common_part(base: Change, head: Change) -> PendingPart | None:
    """Return None if no part of the head's change is pending."""
    paths = frozenset(path for path, _ in list_leaves(base) & list_leaves(head))
    if all(is_computed(head, path) for path in paths):
        paths = frozenset()

    has_source = (head.is_moved or head.is_imported) and _has_same_source(base, head)
    return PendingPart(paths, has_source) if paths or has_source else None


def _has_same_source(base: Change, head: Change) -> bool:
    """Return whether both changes move and import their object alike, or not at all."""
    return (base.address, base.importing) == (head.address, head.importing)


def list_leaves(change: Change) -> set[tuple[Path, str]]:
    """Return the changed leaves. Those of a new object are its values that aren't empty."""
    if change.actions in (("delete",), ("forget",)):
        return set()
    if change.before is None and change.actions != ("update",):
        change = replace(change, before=_clear(change.after))
    return set(find_changed_leaves(change))


def _clear(value: Any) -> Any:
    """Return a value of the same shape, with null for each scalar."""
    if isinstance(value, dict):
        return {key: _clear(child) for key, child in value.items()}
    if isinstance(value, list):
        return list(map(_clear, value))
    return None
