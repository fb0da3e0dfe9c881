"""Describe a plan without its values, to explain later why another plan has a different hash."""

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from typing import Final

import msgspec

from foretell.model.digest import digest, digest_with_key
from foretell.secrets.sensitivity import (
    merge_flags,
    normalize_flags,
    truncate_sensitive_path,
)
from foretell.terraform.plan.approval import LINEAGE, Scope, select_file_scope
from foretell.terraform.plan.compare import VALUES_DIFFER, Difference, format_path
from foretell.terraform.plan.hash import (
    find_changed_leaves,
    select_hashed_changes,
    serialize_change,
)
from foretell.terraform.plan.plan import Change, ParsedPlan
from foretell.terraform.plan.plan_text import format_actions, make_natural_sort_key
from foretell.terraform.plan.redaction import DEFAULT_RULES, MaskingRules, collect_secrets
from foretell.text.wording import shorten

_DIGEST_LENGTH: Final = 16
"""Short digests are enough: they only explain a difference that the plan hash has detected."""
_MAX_ADDRESSES: Final = 200
_MAX_ADDRESS_LENGTH: Final = 120


@dataclass(frozen=True, slots=True)
class ChangeFingerprint:
    """The HMAC digests of one change: `digest` for the whole change, `attributes` by attribute."""

    address: str
    actions: str
    digest: str
    attributes: dict[str, str]


@dataclass(frozen=True, slots=True)
class Fingerprint:
    """A plan's changes and the scope of its approval, with digests in place of values.

    The keys of `changes` are digests of the addresses, because masked addresses may be equal.
    `scope` is empty if the hash covers only the changes. `resources` is a digest of the addresses
    that exist after the apply.
    """

    changes: dict[str, ChangeFingerprint]
    scope: dict[str, str]
    resources: str


class PlanDigests(msgspec.Struct, frozen=True, array_like=True):
    """An approval, short enough for a comment to keep hundreds. All digests are keyed.

    With `scope` and `changes`, it also covers what remains of the plan after an interrupted apply.
    `content` is for everything but the stack's files. `addresses` has the masked address of each
    of the `changes`, unless there are too many. Both are for messages, and approve nothing.
    """

    approval: bytes
    scope: bytes = b""
    changes: tuple[bytes, ...] = ()
    content: bytes = b""
    addresses: tuple[str, ...] = ()

    def list_differing_addresses(self, other: "PlanDigests") -> list[str]:
        """Return the addresses whose changes differ between two plans, as far as they're known."""
        if not (self.content and other.content):  # a record had no room for the changes
            return []

        address_by_change = dict(zip(self.changes, self.addresses, strict=False))
        address_by_change.update(zip(other.changes, other.addresses, strict=False))
        differing = set(self.changes) ^ set(other.changes)
        addresses = {
            address for change, address in address_by_change.items() if change in differing
        }
        return sorted(addresses, key=make_natural_sort_key)


def digest_plan(approval: str, fingerprint: Fingerprint | None) -> PlanDigests:
    """Return the digests of the plan with this approval."""

    def short_digest(value: object, size: int) -> bytes:
        return bytes.fromhex(digest("digests1", value)[-2 * size :])

    if fingerprint is None:
        return PlanDigests(short_digest(approval, 12))

    address_by_change = {
        short_digest((key, change.digest), 8): shorten(change.address, _MAX_ADDRESS_LENGTH)
        for key, change in fingerprint.changes.items()
    }
    changes = tuple(sorted(address_by_change))
    addresses = tuple(address_by_change[change] for change in changes)
    setup = sorted(fingerprint.scope.items() - select_file_scope(fingerprint.scope).items())
    return PlanDigests(
        approval=short_digest(approval, 12),
        scope=short_digest((fingerprint.scope, fingerprint.resources), 8),
        changes=changes,
        content=short_digest((setup, [change.hex() for change in changes]), 8),
        addresses=addresses if len(addresses) <= _MAX_ADDRESSES else (),
    )


def find_covering_plan(
    approved: Iterable[PlanDigests],
    begun: PlanDigests | None,
    approval: str,
    fingerprint: Fingerprint,
    hmac_key: bytes,
) -> PlanDigests | None:
    """Return the `approved` plan that equals a plan, or `begun` if the plan is what remains of it.

    Pass `begun` only if each of the plan's changes is one that its apply didn't complete. This
    function checks the other conditions: the same scope, and the same resources afterward.
    """
    current = digest_plan(approval, fingerprint)
    # An empty state has no lineage, and gets one from the first change that is applied.
    first = replace(fingerprint, scope=fingerprint.scope | digest_scope({LINEAGE: ""}, hmac_key))
    scopes = current.scope, digest_plan(approval, first).scope
    for plan in approved:
        has_same_changes = plan.scope in scopes and plan.changes == current.changes
        if plan.approval == current.approval or has_same_changes:
            return plan
    if begun is None or begun.approval == current.approval:
        return begun
    return begun if begun.scope in scopes else None


def make_fingerprint(
    plan: ParsedPlan,
    hmac_key: bytes,
    rules: MaskingRules = DEFAULT_RULES,
    scope: Scope | None = None,
) -> Fingerprint:
    """Return digests of each change, to compare plans later without storing their values.

    Raises InvalidRequest for a short key.
    """
    mask = collect_secrets(plan, rules=rules).mask_text
    changes = {}
    for change in select_hashed_changes(plan):
        address_digest = _digest(hmac_key, change.address, change.deposed)
        changes[address_digest] = _make_change_fingerprint(change, hmac_key, mask)
    kept = (item for item in plan.changes if item.mode == "managed" and item.after is not None)
    resources = _digest(hmac_key, sorted(item.address for item in kept))
    return Fingerprint(changes, digest_scope(scope or {}, hmac_key), resources)


def digest_scope(scope: Scope, hmac_key: bytes) -> dict[str, str]:
    """Return a digest of each part of a scope. A file's name can be invalid UTF-8."""
    return {
        name.encode(errors="backslashreplace").decode(): _digest(hmac_key, name, value)
        for name, value in scope.items()
    }


def compare_fingerprints(approved: Fingerprint, current: Fingerprint) -> list[Difference]:
    """Return the differences of the scopes, then those of the changes, sorted by address.

    Both fingerprints must use the same HMAC key.
    """
    differences = _find_differences(approved.changes, current.changes)
    return [
        *(compare_scopes(approved.scope, current.scope) if approved.scope else ()),
        *sorted(differences, key=lambda difference: make_natural_sort_key(difference.address)),
    ]


def compare_scopes(approved: Mapping[str, str], current: Mapping[str, str]) -> list[Difference]:
    """Return the parts that differ between two results of `digest_scope`, sorted by name."""
    return [
        Difference(
            name, "added" if name not in approved else "changed" if name in current else "removed"
        )
        for name in sorted({name for name, _ in approved.items() ^ current.items()})
    ]


def _find_differences(
    approved: dict[str, ChangeFingerprint], current: dict[str, ChangeFingerprint]
) -> Iterator[Difference]:
    for address_digest, old in approved.items():
        new = current.get(address_digest)
        if new is None:
            yield Difference(old.address, f"{old.actions} is no longer planned")
        elif new.actions != old.actions:
            yield Difference(new.address, f"{new.actions} instead of {old.actions}")
        elif new.digest != old.digest:
            changed_names = {name for name, _ in old.attributes.items() ^ new.attributes.items()}
            yield Difference(new.address, VALUES_DIFFER, tuple(sorted(changed_names)))
    for address_digest, new in current.items():
        if address_digest not in approved:
            yield Difference(new.address, f"{new.actions} was not approved")


def _make_change_fingerprint(
    change: Change, hmac_key: bytes, mask: Callable[[str], str]
) -> ChangeFingerprint:
    """Return the digests of a change and of each changed top-level attribute.

    Nested keys are left out, because they're user data and may be secret.
    """
    sensitive = merge_flags(
        normalize_flags(change.before_sensitive), normalize_flags(change.after_sensitive)
    )
    leaves: dict[str, list[str]] = {}
    if change.mode != "output" and change.after is not None:
        for path, leaf in find_changed_leaves(replace(change, before=change.before or {})):
            attribute = format_path(tuple(truncate_sensitive_path(path[:1], sensitive)))
            leaves.setdefault(attribute, []).append(leaf)
    # Each digest includes the address, so it doesn't reveal that two resources have equal values.
    return ChangeFingerprint(
        address=mask(change.address),
        actions=format_actions(change),
        digest=_digest(hmac_key, change.address, change.actions, serialize_change(change)),
        attributes={
            name: _digest(hmac_key, change.address, values) for name, values in leaves.items()
        },
    )


def _digest(hmac_key: bytes, *parts: object) -> str:
    return digest_with_key("fingerprint1", hmac_key, *parts)[-_DIGEST_LENGTH:]
