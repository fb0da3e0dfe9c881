"""Keep the changes that a Terraform stack's base has pending from leading the headline.

`dns_record.api` is added on prod (also pending: 1 to change)
Only pending changes on prod: 1 to change, 1 to destroy
"""

from collections.abc import Sequence

from foretell.frozen import replace
from foretell.model.results.impact import is_destructive
from foretell.report.changes.change_groups import ChangeGroup
from foretell.report.changes.destinations import Destinations
from foretell.report.sections.headline.changes import count_actions
from foretell.report.sections.headline_model import NAMES_WIDTH, Clause, DisplayStatus
from foretell.text.wording import format_count


def omit_pending(groups: Sequence[ChangeGroup]) -> list[ChangeGroup]:
    """Return the groups without pending changes, and without those that have no others."""
    remaining = []
    for group in groups:
        changes = tuple(shared for shared in group.changes if not shared.change.is_pending)
        if changes or not group.changes:
            remaining.append(replace(group, changes=changes))
    return remaining


def describe_pending(groups: Sequence[ChangeGroup], destinations: Destinations) -> Clause | None:
    """Return the claim for a report without other changes, or None if nothing is pending."""
    targets = [
        rollup
        for group in groups
        for rollup in group.targets
        if any(change.is_pending for change in rollup.resources)
    ]
    if not targets:
        return None
    where = destinations.locate_object(targets, NAMES_WIDTH)
    status = DisplayStatus.DELETES if has_pending_loss(groups) else DisplayStatus.CHANGED
    return Clause(f"Only pending changes{where}: {count_pending(groups)}", status)


def count_pending(groups: Sequence[ChangeGroup]) -> str:
    """Return "1 to change, part of 2 changes", or "" if nothing is pending."""
    changes = [shared.change for one in groups for shared in one.changes for _ in one.targets]
    whole = [change for change in changes if change.is_pending]
    counts = []
    if whole:  # Terraform doesn't count outputs, for example
        counts.append(count_actions(whole) or format_count(len(whole), "change"))
    if partial := sum(change.is_partly_pending for change in changes):
        counts.append(f"part of {format_count(partial, 'change')}")
    return ", ".join(counts)


def has_pending_loss(groups: Sequence[ChangeGroup]) -> bool:
    """Return whether a pending change deletes or replaces an object."""
    changes = (shared.change for group in groups for shared in group.changes)
    return any(change.is_pending and is_destructive(change) for change in changes)
