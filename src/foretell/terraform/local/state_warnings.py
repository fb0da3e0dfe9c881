"""Warn about resources whose stack is in doubt. The plan job and the apply job share these."""

from collections import Counter
from collections.abc import Sequence
from typing import Final

from foretell.model.destroy import DestroyEntry
from foretell.model.diagnostic import Diagnostic
from foretell.reasons import Reason
from foretell.terraform.plan.configuration import is_data_source, remove_instance_keys
from foretell.terraform.plan.stack_result import StackOutcome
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
        f"destroy them, only if nothing else uses them, add `destroy: [{entry}]` to the inventory"
    )
    return StackOutcome(diagnostics=(Diagnostic(Reason.UNMANAGED, detail),))
