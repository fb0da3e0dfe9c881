"""Foretell what a plan doesn't say: that its apply fails, loses data, or opens something."""

from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace
from typing import Any, Final

from foretell.model.finding import Check, Finding, Severity, sort_findings
from foretell.secrets.masking import Secrets
from foretell.terraform.plan.exposure import list_openings
from foretell.terraform.plan.plan import Change, ParsedPlan
from foretell.terraform.plan.plan_text import format_address
from foretell.terraform.plan.programs import find_providers, remove_instance_keys
from foretell.terraform.plan.redaction import MaskingRules
from foretell.terraform.plan.renames import find_renames, group_renames
from foretell.terraform.plan.resource_types import (
    DATA_TYPES,
    NAME_SCOPES,
    PROTECTIONS,
    UNIQUE_NAMES,
)
from foretell.text.wording import join_names

_WITH_FINAL_SNAPSHOT: Final = ("aws_db_instance", "aws_rds_cluster")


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
    changes = [
        replace(change, address=format_address(masked))
        for change, masked in zip(plan.changes, redacted.changes, strict=True)
        if change.mode == "managed"
    ]
    destroyed, renames = [item for item in changes if item.is_destructive], find_renames(changes)
    findings = [
        *_find_replacements_that_collide(destroyed),
        *_find_duplicates(changes, plan),
        *_find_protected(destroyed),
        *_describe_renames(renames),
        *_find_unguarded(changes, unguarded),
        *_find_lost_data(destroyed, {item.previous_address for item in renames}),
        *_find_exposed(changes, renames),
    ]
    mask = Secrets(rules.names, secrets, rules.patterns).mask_text if findings else str
    return sort_findings(replace(x, check=str(x.check), message=mask(x.message)) for x in findings)


def _get_values(side: Any) -> dict[str, Any]:
    return side if isinstance(side, dict) else {}


def _describe(change: Change) -> str:
    return f"`{change.address}` is {'replaced' if change.is_replace else 'destroyed'}"


def _find_replacements_that_collide(destroyed: Sequence[Change]) -> Iterator[Finding]:
    for change in (item for item in destroyed if item.actions == ("create", "delete")):
        is_known, name = change.type in UNIQUE_NAMES, UNIQUE_NAMES.get(change.type, "name")
        old, new = (_get_values(side).get(name) for side in (change.before, change.after))
        changes_scope = any(path[0] in NAME_SCOPES for path in change.replace_paths if path)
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
    for change in changes:
        values, unknown = _get_values(change.after), _get_values(change.after_unknown)
        name = values.get(UNIQUE_NAMES.get(change.type, ""))
        provider = providers.get(remove_instance_keys(change.address))
        if name and provider and not any(unknown.get(key) for key in NAME_SCOPES):
            scopes = [values.get(key) for key in NAME_SCOPES]
            groups[repr((provider, change.type, name, scopes))].append(change)
    for group in groups.values():
        first, *others = sorted(group, key=lambda change: "create" in change.actions)
        name = UNIQUE_NAMES[first.type]
        for change in (other for other in others if "create" in other.actions):
            message = f"`{change.address}` gets the same `{name}` as `{first.address}`"
            yield Finding(Severity.FAILS, Check.NAME_COLLISION, change.address, name, message)


def _find_protected(destroyed: Sequence[Change]) -> Iterator[Finding]:
    """A deletion uses the state's values, so turning a protection off in the same plan fails."""
    for change in destroyed:
        values = _get_values(change.before)
        reasons = {name: "is on" for name in PROTECTIONS if values.get(name) == PROTECTIONS[name]}
        name = "final_snapshot_identifier"
        needs_name = change.type in _WITH_FINAL_SNAPSHOT and not values.get(name)
        if needs_name and values.get("skip_final_snapshot") is False:
            reasons[name] = "is missing, and `skip_final_snapshot` is off"
        for name, reason in reasons.items():
            message = f"{_describe(change)}, but its `{name}` {reason}"
            yield Finding(Severity.FAILS, Check.DELETION_PROTECTION, change.address, name, message)


def _describe_renames(renames: list[Change]) -> Iterator[Finding]:
    for old, new, group in group_renames(renames):
        loss = ", without its data" if any(item.type in DATA_TYPES for item in group) else ""
        message = (
            f"`{old}` is destroyed and created again as `{new}`{loss}. To rename it, add this to "
            f"the root module\n```\nmoved {{\n  from = {old}\n  to   = {new}\n}}\n```"
        )
        yield Finding(Severity.BREAKS, Check.MISSING_MOVED, old, "", message)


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
        if change.type in DATA_TYPES and not change.deposed and change.address not in renamed:
            message = f"{_describe(change)}, which deletes its data"
            yield Finding(Severity.BREAKS, Check.LOST_DATA, change.address, "", message)


def _find_exposed(changes: Sequence[Change], renames: Sequence[Change]) -> Iterator[Finding]:
    renamed = {item.address: item.before for item in renames}
    buckets = [_get_values(x.after).get("bucket") for x in changes if x.type == "aws_s3_bucket"]
    for change in (change for change in changes if not change.is_no_op):
        sides = renamed.get(change.address, change.before), change.after
        old, new = (set(list_openings(change.type, side)) for side in sides)
        effect = f"now {join_names(sorted(new - old))}" if new - old else ""
        if change.type == "aws_s3_bucket_public_access_block" and change.actions == ("delete",):
            is_kept = _get_values(change.before).get("bucket", "") in buckets
            effect = "is destroyed, but its bucket stays" if is_kept else ""
        if effect:
            message = f"`{change.address}` {effect}"
            yield Finding(Severity.NOTE, Check.EXPOSED, change.address, "", message)
