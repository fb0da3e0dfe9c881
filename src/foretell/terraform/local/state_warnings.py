"""Warn about resources that lose their stack, or may belong to another one.

The plan job and the apply job share these warnings.
"""

from collections import Counter
from collections.abc import Sequence
from typing import Final

from foretell.model.diagnostic import Diagnostic
from foretell.model.inputs.destroy import DestroyEntry
from foretell.reasons import Reason
from foretell.terraform.plan.configuration import is_data_source, remove_instance_keys
from foretell.terraform.plan.plan import ParsedPlan
from foretell.terraform.plan.stack_result import BaseComparison, StackOutcome, list_deletions
from foretell.text.wording import join_names

_MAX_BLOCKS: Final = 20


def describe_unmanaged(addresses: Sequence[str] | None, entry: DestroyEntry) -> StackOutcome:
    """Return the outcome of a stack that is removed without a request to destroy it.

    Args:
        addresses: Those in its state, or None if that can't be read.
        entry: The entry that would destroy it.
    """
    if addresses is None:
        resources = "the resources in its state, which Foretell can't read"
    else:
        # An instance key can be a secret, and only a plan would reveal which.
        blocks = Counter(map(remove_instance_keys, addresses))
        names = [
            f"`{block}`" if count == 1 else f"`{block}` ({count} instances)"
            for block, count in blocks.items()
            if not is_data_source(block)
        ]
        if not names:
            return StackOutcome(notes=("this stack is removed, and Foretell found no resources",))
        resources = join_names(names, _MAX_BLOCKS)

    detail = (
        f"this stack is removed, and no longer manages {resources}. Nothing is destroyed. To "
        f"destroy them, only if nothing else uses them, add `destroy: [{entry}]` to the inventory, "
        "or extend that list"
    )
    return StackOutcome(diagnostics=(Diagnostic(Reason.UNMANAGED, detail),))


def diagnose_shared_state(others: Sequence[str]) -> Diagnostic:
    """Warn that a stack certainly has the same state as the named ones."""
    detail = (
        f"this stack has the same state as {join_names(others)}, so each can delete or overwrite "
        "the other's resources. Give each its own backend key or workspace"
    )
    return Diagnostic(Reason.SHARED_STATE, detail)


def diagnose_takeover(plan: ParsedPlan) -> Diagnostic | None:
    """For a stack that may have a new state, warn if the plan changes what that state has."""
    existing = (one for one in plan.changes if one.mode == "managed" and not one.is_imported)
    if not any("update" in change.actions or change.is_destructive for change in existing):
        return None

    detail = (
        "this stack is new or may have a new backend, but its plan changes resources that its "
        "state already has. The state may be another stack's: check its key and workspace"
    )
    return Diagnostic(Reason.SHARED_STATE, detail)


def diagnose_unproven_deletions(plan: ParsedPlan, base: BaseComparison) -> Diagnostic | None:
    """Warn about each deletion unless the base's own plan leaves that object unchanged."""
    deletions = list_deletions(plan)
    if base.changed_objects is None:
        evidence = "the base has no plan with the same directory, state and `env`"
    else:
        evidence = "a plan of the base already has a change for that"
        deletions = [
            change
            for change in deletions
            if change.state_address in base.changed_objects and not change.deposed
        ]
    if not deletions:
        return None

    # An instance key can be a secret, and this plan isn't masked.
    blocks = dict.fromkeys(f"`{remove_instance_keys(change.address)}`" for change in deletions)
    detail = (
        f"this change may not be the reason why the plan deletes or replaces "
        f"{join_names(list(blocks))}: {evidence}"
    )
    return Diagnostic(Reason.UNPROVEN_DELETION, detail)
