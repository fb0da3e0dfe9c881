"""Mark the pending changes in a plan's result, for all reports.

    dns_record.api (also planned on the base)
    dns_record.web (also planned on the base: target and tags.Owner)

The second change has both origins. Addresses and keys can be secret, so changes are looked up in
the unmasked plan, and named from the masked one.
"""

from collections.abc import Iterator, Set
from typing import Any, Final

from foretell.frozen import replace
from foretell.model.results.change import PENDING
from foretell.model.results.result import KindResult
from foretell.terraform.plan.hash import Path
from foretell.terraform.plan.pending import PendingChanges, is_computed, list_leaves
from foretell.terraform.plan.plan import Change, ParsedPlan
from foretell.terraform.plan.redaction import MaskingRules, redact_and_list_secrets
from foretell.terraform.plan.result import list_reported_changes, pair_with_originals
from foretell.terraform.plan.value_diff.hcl import escape_text
from foretell.text.nested import format_path
from foretell.text.wording import join_names, join_with_and

_MAX_NAMES: Final = 5


def mark_pending(
    result: KindResult, plan: ParsedPlan, pending: PendingChanges, rules: MaskingRules
) -> KindResult:
    """Add a note to each change that is pending, in whole or in part.

    Args:
        result: That of `make_plan_result` for `plan` and `rules`, without added changes.
    """
    redacted, _ = redact_and_list_secrets(plan, rules)
    get_original = pair_with_originals(plan, redacted)
    resources = list(result.resources)
    for index, masked in enumerate(list_reported_changes(redacted)):
        if note := _write_note(get_original(masked), masked, pending):
            resources[index] = replace(resources[index], notes=(note, *resources[index].notes))
    return replace(result, resources=tuple(resources))


def describe_pending(result: KindResult) -> Iterator[str]:
    """Yield a note that explains the marks, if there are any."""
    names = [
        change.name if change.is_pending else f"part of {change.name}"
        for change in result.resources
        if change.is_pending or change.is_partly_pending
    ]
    if names:
        yield f"{PENDING}, so not caused by this change: {join_names(names, _MAX_NAMES)}"


def _write_note(change: Change, masked: Change, pending: PendingChanges) -> str | None:
    if pending.covers(change):
        return PENDING
    part = pending.get_part(change)
    if part is None:
        return None

    names = []
    if part.has_source:
        names.append("the import" if change.is_imported else "the move")
    names += _name_attributes(change, masked, part.paths)
    return f"{PENDING}: {join_with_and(names)}"


def _name_attributes(change: Change, masked: Change, paths: Set[Path]) -> list[str]:
    """Name the known pending values, each by its outermost parent that has no other change."""
    own = (path for path, _ in list_leaves(change) if path not in paths)
    mixed = {path[:length] for path in own for length in range(len(path) + 1)}

    names = set()
    for path in paths:
        if is_computed(change, path):
            continue
        visible = _cut_hidden_keys(path, masked)
        parents = (visible[:length] for length in range(1, len(visible) + 1))
        whole = next((parent for parent in parents if parent not in mixed), None)
        name = escape_text(format_path(whole or visible)) if visible else "the value"
        names.add(name if whole else f"part of {name}")
    return sorted(names)


def _cut_hidden_keys(path: Path, masked: Change) -> Path:
    """Return the start of a path that the masked change shows."""
    values = [masked.before, masked.after]
    flags = [masked.before_sensitive, masked.after_sensitive]
    for length, key in enumerate(path):
        values = _list_children(values, key)
        if not values or any(flag is True for flag in flags):
            return path[:length]
        flags = _list_children(flags, key)
    return path


def _list_children(parents: list[Any], key: str | int) -> list[Any]:
    if isinstance(key, str):
        return [parent[key] for parent in parents if isinstance(parent, dict) and key in parent]
    return [parent[key] for parent in parents if isinstance(parent, list) and key < len(parent)]
