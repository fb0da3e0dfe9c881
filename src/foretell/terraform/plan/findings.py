"""Warn that applying a plan will fail, or lose data.

Terraform plans a deletion of a protected database without complaint, and only fails during the
apply. The checks here predict such problems from the tables in `resource_types.py`.

The checks read real values, because a masked value could hide a problem. So a check's message may
contain a secret until `list_findings` masks it, as its last step.
"""

from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from typing import Any, Final

from foretell.frozen import replace
from foretell.model.finding import Check, Finding, Severity, sort_findings
from foretell.prose import ObjectKey, Text, compose
from foretell.secrets.masking import Secrets
from foretell.terraform.plan.configuration import find_providers, remove_instance_keys
from foretell.terraform.plan.labels import format_address
from foretell.terraform.plan.plan import Change, ParsedPlan
from foretell.terraform.plan.redaction import MaskingRules
from foretell.terraform.plan.renames import find_renames, group_renames
from foretell.terraform.plan.resource_types import (
    COPY_MARKERS,
    DATA_TYPES,
    FINAL_SNAPSHOT,
    NAME_SCOPES,
    PROTECTIONS,
    RETENTIONS,
    SKIP_FINAL_SNAPSHOT,
    SNAPSHOT_TYPES,
    UNIQUE_NAMES,
    UniqueName,
    find_matches,
)

_LIKELY_UNIQUE_NAME: Final = UniqueName("name", NAME_SCOPES)
"""Assumed for the types that aren't in `UNIQUE_NAMES`."""


def list_findings(
    plan: ParsedPlan,
    redacted: ParsedPlan,
    rules: MaskingRules,
    secrets: frozenset[str],
    *,
    unguarded: Collection[str] = (),
) -> tuple[Finding, ...]:
    """Run all checks, and return their findings, masked and sorted.

    Args:
        plan: The plan with its real values.
        redacted: The same plan, masked with `rules`.
        secrets: The values that were masked in `redacted`.
        unguarded: The addresses of the resource blocks that have lost their `prevent_destroy`.
    """
    changes = [
        replace(change, address=format_address(masked))
        for change, masked in zip(plan.changes, redacted.changes, strict=True)
        if change.mode == "managed"
    ]
    destroyed = [change for change in changes if change.is_destructive]
    renames = find_renames(changes)

    findings = [
        *_find_replacements_that_collide(destroyed),
        *_find_duplicates(changes, plan),
        *_find_protected(destroyed),
        *_describe_renames(renames),
        *_find_unguarded(changes, unguarded),
        *_find_lost_data(destroyed, {rename.previous_address for rename in renames}),
    ]
    if not findings:
        return ()

    mask = Secrets(rules.names, secrets, rules.patterns).mask_text
    return sort_findings(finding.masked(mask) for finding in findings)


def _find_replacements_that_collide(destroyed: Sequence[Change]) -> Iterator[Finding]:
    """Find replacements whose new object is created while the old one still has its name."""
    for change in destroyed:
        if change.actions != ("create", "delete"):
            continue

        attribute, scopes = UNIQUE_NAMES.get(change.type, _LIKELY_UNIQUE_NAME)
        old_name = _get_values(change.before).get(attribute)
        new_name = _get_values(change.after).get(attribute)
        changes_scope = any(path[0] in scopes for path in change.replace_paths if path)
        if not new_name or new_name != old_name or changes_scope:
            continue

        is_known_unique = change.type in UNIQUE_NAMES
        if change.is_routine and not is_known_unique:
            continue  # it only publishes a new version under the same name

        must = "must" if is_known_unique else "may have to"
        message = compose(
            t"{_describe(change)} with `create_before_destroy`, but keeps its `{attribute}`, which "
            t"{must} be unique"
        )
        severity = Severity.FAILS if is_known_unique else Severity.NOTE
        yield Finding.of(
            severity, Check.NAME_COLLISION, ObjectKey.at(change.address), message, field=attribute
        )


def _find_duplicates(changes: Sequence[Change], plan: ParsedPlan) -> Iterator[Finding]:
    """Find new objects that have the name of another one with the same provider."""
    for group in _group_by_unique_name(changes, plan):
        # Existing objects sort first, so that the finding is on the new one.
        first, *others = sorted(group, key=lambda change: "create" in change.actions)
        attribute = UNIQUE_NAMES[first.type].attribute
        for change in others:
            if "create" in change.actions:
                message = compose(
                    t"`{change.address}` gets the same `{attribute}` as `{first.address}`"
                )
                yield Finding.of(
                    Severity.FAILS,
                    Check.NAME_COLLISION,
                    ObjectKey.at(change.address),
                    message,
                    field=attribute,
                )


def _group_by_unique_name(changes: Sequence[Change], plan: ParsedPlan) -> list[list[Change]]:
    """Group objects by provider, type, name and scopes. Omit those for which one is unknown."""
    providers = find_providers(plan)
    groups = defaultdict[str, list[Change]](list)
    for change in changes:
        if change.type not in UNIQUE_NAMES:
            continue

        attribute, scopes = UNIQUE_NAMES[change.type]
        values = _get_values(change.after)
        unknown = _get_values(change.after_unknown)
        provider = providers.get(change.address)
        if values.get(attribute) and provider and not any(map(unknown.get, scopes)):
            identity = [values.get(key) for key in (attribute, *scopes)]
            groups[repr((provider, change.type, identity))].append(change)
    return list(groups.values())


def _find_protected(destroyed: Sequence[Change]) -> Iterator[Finding]:
    """Find deletions that the provider or the API will refuse.

    A deletion uses the state's values, so turning a protection off in the same plan doesn't help.
    """
    for change in destroyed:
        if _is_abandoned(change):
            continue

        values = _get_values(change.before)
        reasons = {
            attribute: compose(t"is on") for attribute, _ in find_matches(values, PROTECTIONS)
        }
        takes_snapshot = change.type in SNAPSHOT_TYPES and values.get(SKIP_FINAL_SNAPSHOT) is False
        if takes_snapshot and not values.get(FINAL_SNAPSHOT):
            reasons[FINAL_SNAPSHOT] = compose(t"is missing, and `{SKIP_FINAL_SNAPSHOT}` is off")

        for attribute, reason in reasons.items():
            message = compose(t"{_describe(change)}, but its `{attribute}` {reason}")
            yield Finding.of(
                Severity.FAILS,
                Check.DELETION_PROTECTION,
                ObjectKey.at(change.address),
                message,
                field=attribute,
            )


def _describe_renames(renames: list[Change]) -> Iterator[Finding]:
    """Suggest a `moved` block for each renamed resource or module."""
    for block in group_renames(renames):
        old = block.old_address
        new = block.new_address
        loss = ", without its data" if any(map(_loses_data, block.renames)) else ""
        snippet = f"moved {{\n  from = {old}\n  to   = {new}\n}}"
        message = compose(
            t"`{old}` is destroyed and created again as `{new}`{loss}. To rename it, add this to "
            t"the root module"
        )
        yield Finding.of(
            Severity.BREAKS, Check.MISSING_MOVED, ObjectKey.at(old), message, snippet=snippet
        )


def _find_unguarded(changes: Sequence[Change], unguarded: Collection[str]) -> Iterator[Finding]:
    """Report resources that lose `prevent_destroy`, more severely if the plan destroys them."""
    if not unguarded:
        return

    check = Check.LOST_PREVENT_DESTROY
    for change in changes:
        block = remove_instance_keys(change.address)
        if block not in unguarded:
            continue

        if change.is_destructive:
            message = compose(t"{_describe(change)}, and this change removes its `prevent_destroy`")
            yield Finding.of(Severity.BREAKS, check, ObjectKey.at(change.address), message)
        elif change.after is not None:
            message = compose(t"`{block}` loses its `prevent_destroy`")
            yield Finding.of(Severity.NOTE, check, ObjectKey.at(block), message)


def _find_lost_data(destroyed: Sequence[Change], renamed: Collection[str]) -> Iterator[Finding]:
    """Find deletions of data, except at the `renamed` addresses, which have their own finding."""
    for change in destroyed:
        if _loses_data(change) and not change.deposed and change.address not in renamed:
            message = compose(t"{_describe(change)}, which deletes its data")
            yield Finding.of(
                Severity.BREAKS, Check.LOST_DATA, ObjectKey.at(change.address), message
            )


def _get_values(side: Any) -> dict[str, Any]:
    return side if isinstance(side, dict) else {}


def _is_abandoned(change: Change) -> bool:
    """Return whether the provider would leave the object in place, instead of deleting it."""
    return bool(find_matches(change.before, RETENTIONS))


def _loses_data(change: Change) -> bool:
    values = _get_values(change.before)
    is_copy = any(values.get(name) for name in COPY_MARKERS.get(change.type, ()))
    return change.type in DATA_TYPES and not is_copy and not _is_abandoned(change)


def _describe(change: Change) -> Text:
    verb = "replaced" if change.is_replace else "destroyed"
    return compose(t"`{change.address}` is {verb}")
