"""Foretell what a plan doesn't say: that its apply fails, loses data, or opens something."""

from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace
from typing import Any, Final

from foretell.model.finding import Check, Finding, Severity, format_message_ending, sort_findings
from foretell.secrets.masking import Secrets
from foretell.secrets.sensitivity import normalize_flags
from foretell.terraform.plan.configuration import (
    find_providers,
    find_references,
    remove_instance_keys,
)
from foretell.terraform.plan.exposure import list_openings
from foretell.terraform.plan.plan import Change, ParsedPlan
from foretell.terraform.plan.plan_text import format_address
from foretell.terraform.plan.redaction import MaskingRules
from foretell.terraform.plan.renames import find_renames, group_renames
from foretell.terraform.plan.resource_types import (
    AWS_POLICY_DOCUMENT,
    BUCKET,
    COPY_MARKERS,
    DATA_TYPES,
    FINAL_SNAPSHOT,
    GOOGLE_POLICY,
    NAME_SCOPES,
    PROTECTIONS,
    PUBLIC_ACCESS_BLOCK,
    RETENTIONS,
    SKIP_FINAL_SNAPSHOT,
    SNAPSHOT_TYPES,
    UNIQUE_NAMES,
    UniqueName,
    find_matches,
)
from foretell.text.wording import join_names

_LIKELY_UNIQUE_NAME: Final = UniqueName("name", NAME_SCOPES)


def list_findings(
    plan: ParsedPlan,
    redacted: ParsedPlan,
    rules: MaskingRules,
    secrets: frozenset[str],
    unguarded: Collection[str] = (),
) -> tuple[Finding, ...]:
    """Return masked findings. They're about real values, so that a mask can't hide one.

    `redacted` and `secrets` are the result of masking `plan`. `unguarded` are the
    resource blocks that have lost their `prevent_destroy`.
    """
    all_changes = [
        replace(change, address=format_address(masked))
        for change, masked in zip(plan.changes, redacted.changes, strict=True)
    ]
    changes = [change for change in all_changes if change.mode == "managed"]
    reads = [change for change in all_changes if change.actions == ("read",)]
    destroyed, renames = [item for item in changes if item.is_destructive], find_renames(changes)
    findings = [
        *_find_replacements_that_collide(destroyed),
        *_find_duplicates(changes, plan),
        *_find_protected(destroyed),
        *_describe_renames(renames),
        *_find_unguarded(changes, unguarded),
        *_find_lost_data(destroyed, {item.previous_address for item in renames}),
        *_find_exposed(changes, renames),
        *_find_exposed_by_reads(reads, changes, plan),
    ]
    mask = Secrets(rules.names, secrets, rules.patterns).mask_text if findings else str
    return sort_findings(
        replace(item, check=str(item.check), message=mask(item.message), snippet=mask(item.snippet))
        for item in findings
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


def _describe(change: Change) -> str:
    return f"`{change.address}` is {'replaced' if change.is_replace else 'destroyed'}"


def _find_replacements_that_collide(destroyed: Sequence[Change]) -> Iterator[Finding]:
    for change in (item for item in destroyed if item.actions == ("create", "delete")):
        is_known = change.type in UNIQUE_NAMES
        name, scopes = UNIQUE_NAMES.get(change.type, _LIKELY_UNIQUE_NAME)
        old, new = (_get_values(side).get(name) for side in (change.before, change.after))
        changes_scope = any(path[0] in scopes for path in change.replace_paths if path)
        if new and new == old and not changes_scope and (is_known or not change.is_routine):
            message = (
                f"{_describe(change)} with `create_before_destroy`, but keeps its `{name}`, which "
                f"{'must' if is_known else 'may have to'} be unique"
            )
            severity = Severity.FAILS if is_known else Severity.NOTE
            yield Finding(severity, Check.NAME_COLLISION, change.address, name, message)


def _find_duplicates(changes: Sequence[Change], plan: ParsedPlan) -> Iterator[Finding]:
    """Find new objects that have the name of another one with the same provider."""
    providers, groups = find_providers(plan), defaultdict[str, list[Change]](list)
    for change in (change for change in changes if change.type in UNIQUE_NAMES):
        attribute, scopes = UNIQUE_NAMES[change.type]
        values, unknown = _get_values(change.after), _get_values(change.after_unknown)
        provider = providers.get(change.address)
        if values.get(attribute) and provider and not any(map(unknown.get, scopes)):
            identity = [values.get(key) for key in (attribute, *scopes)]
            groups[repr((provider, change.type, identity))].append(change)
    for group in groups.values():
        first, *others = sorted(group, key=lambda change: "create" in change.actions)
        name = UNIQUE_NAMES[first.type].attribute
        for change in (other for other in others if "create" in other.actions):
            message = f"`{change.address}` gets the same `{name}` as `{first.address}`"
            yield Finding(Severity.FAILS, Check.NAME_COLLISION, change.address, name, message)


def _find_protected(destroyed: Sequence[Change]) -> Iterator[Finding]:
    """A deletion uses the state's values, so turning a protection off in the same plan fails."""
    for change in (change for change in destroyed if not _is_abandoned(change)):
        values = _get_values(change.before)
        reasons = {name: "is on" for name, _ in find_matches(values, PROTECTIONS)}
        needs_name = change.type in SNAPSHOT_TYPES and values.get(SKIP_FINAL_SNAPSHOT) is False
        if needs_name and not values.get(FINAL_SNAPSHOT):
            reasons[FINAL_SNAPSHOT] = f"is missing, and `{SKIP_FINAL_SNAPSHOT}` is off"
        for name, reason in reasons.items():
            message = f"{_describe(change)}, but its `{name}` {reason}"
            yield Finding(Severity.FAILS, Check.DELETION_PROTECTION, change.address, name, message)


def _describe_renames(renames: list[Change]) -> Iterator[Finding]:
    for old, new, group in group_renames(renames):
        loss = ", without its data" if any(map(_loses_data, group)) else ""
        snippet = f"moved {{\n  from = {old}\n  to   = {new}\n}}"
        message = (
            f"`{old}` is destroyed and created again as `{new}`{loss}. To rename it, add this to "
            f"the root module{format_message_ending(snippet=snippet)}"
        )
        yield Finding(Severity.BREAKS, Check.MISSING_MOVED, old, "", message, snippet=snippet)


def _find_unguarded(changes: Sequence[Change], unguarded: Collection[str]) -> Iterator[Finding]:
    for change in changes if unguarded else ():
        block, check = remove_instance_keys(change.address), Check.LOST_PREVENT_DESTROY
        if block in unguarded and change.is_destructive:
            message = f"{_describe(change)}, and this change removes its `prevent_destroy`"
            yield Finding(Severity.BREAKS, check, change.address, "", message)
        elif block in unguarded and change.after is not None:
            yield Finding(Severity.NOTE, check, block, "", f"`{block}` loses its `prevent_destroy`")


def _find_lost_data(destroyed: Sequence[Change], renamed: Collection[str]) -> Iterator[Finding]:
    for change in destroyed:
        if _loses_data(change) and not change.deposed and change.address not in renamed:
            message = f"{_describe(change)}, which deletes its data"
            yield Finding(Severity.BREAKS, Check.LOST_DATA, change.address, "", message)


def _find_exposed(changes: Sequence[Change], renames: Sequence[Change]) -> Iterator[Finding]:
    renamed = {item.address: item.before for item in renames}
    buckets = [_get_values(x.after).get("bucket") for x in changes if x.type == BUCKET]
    for change in (change for change in changes if not change.is_no_op):
        sides = renamed.get(change.address, change.before), change.after
        old, new = (set(list_openings(change.type, side)) for side in sides)
        effect = f"now {join_names(sorted(new - old))}" if new - old else ""
        if change.type == PUBLIC_ACCESS_BLOCK and change.actions == ("delete",):
            is_kept = _get_values(change.before).get("bucket", "") in buckets
            effect = "is destroyed, but its bucket stays" if is_kept else ""
        if effect:
            message = f"`{change.address}` {effect}"
            yield Finding(Severity.NOTE, Check.EXPOSED, change.address, "", message)


def _find_exposed_by_reads(
    reads: Sequence[Change], changes: Sequence[Change], plan: ParsedPlan
) -> Iterator[Finding]:
    """Find the openings in policy documents that are read during the apply.

    A data source has no old values. They're in the resources that use it, whose policies are now
    unknown. If the plan doesn't say which those are, each resource with an unknown policy counts.
    """
    references = find_references(plan) if reads else {}
    waiting = [change for change in changes if _has_unknown_policy(change)]
    for read in (read for read in reads if read.type in (AWS_POLICY_DOCUMENT, GOOGLE_POLICY)):
        block = remove_instance_keys(read.address)
        users = [x for x in waiting if block in references.get(remove_instance_keys(x.address), ())]
        openings = set(list_openings(read.type, read.after))
        for user in users or waiting:
            openings -= set(list_openings(user.type, user.before))
        if openings:
            message = f"`{read.address}` now {join_names(sorted(openings))}"
            yield Finding(Severity.NOTE, Check.EXPOSED, read.address, "", message)


def _has_unknown_policy(change: Change) -> bool:
    unknown = _get_values(change.after_unknown)
    return any("polic" in name and normalize_flags(unknown[name]) for name in unknown)
