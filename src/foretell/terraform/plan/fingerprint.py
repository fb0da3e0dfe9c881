"""Record a plan without its values, to compare it with a later plan.

An *approval* (see `approval.py`) is one hash of a plan's changes and of its *scope*: the stack's
files, backend, providers and so on. It shows whether two plans differ, but not where. This module
has two more detailed records:

- A `Fingerprint` has a digest of each change, attribute and scope entry. `compare_fingerprints`
  uses them for messages such as "aws_instance.web: different values for ami".
- `PlanDigests` condenses a fingerprint to fit in a pull request comment. The apply job compares
  them with its own plan (see `parts.CurrentPlan`).

Both are stored, so they must not reveal values. Every digest is an HMAC or is computed from HMACs,
and addresses are masked. The digests of a change include its address, so they don't reveal that
two resources have equal values. Changing the input or length of a digest voids stored approvals.
"""

from collections.abc import Callable, Iterator, Mapping
from typing import Final

import msgspec

from foretell.frozen import Frozen, replace
from foretell.model.digest import digest, digest_with_key
from foretell.secrets.sensitivity import merge_flags, normalize_flags, truncate_sensitive_path
from foretell.terraform.plan.approval import PIN, Scope, select_file_scope
from foretell.terraform.plan.compare import VALUES_DIFFER, Difference, format_path
from foretell.terraform.plan.hash import (
    find_changed_leaves,
    select_hashed_changes,
    serialize_change,
)
from foretell.terraform.plan.labels import format_actions
from foretell.terraform.plan.plan import Change, ParsedPlan
from foretell.terraform.plan.redaction import DEFAULT_RULES, MaskingRules, collect_secrets
from foretell.text.ordering import make_natural_sort_key
from foretell.text.wording import shorten

_DIGEST_HEX_DIGITS: Final = 16
"""The length of the digests in a `Fingerprint`."""
_APPROVAL_BYTES: Final = 12
"""The length of `PlanDigests.approval`."""
_SHORT_DIGEST_BYTES: Final = 8
"""The length of the other digests in `PlanDigests`."""
_MAX_ADDRESSES: Final = 200
_MAX_ADDRESS_LENGTH: Final = 120


class ChangeFingerprint(Frozen):
    """The HMAC digests of one change: `digest` for the whole change, `attributes` by attribute."""

    address: str
    actions: str
    digest: str
    attributes: dict[str, str]


class Fingerprint(Frozen):
    """A plan's changes and the scope of its approval, with digests in place of values.

    Attributes:
        changes: The keys are digests of the addresses, because masked addresses may be equal.
        scope: A digest of each entry of the scope. It is empty if the plan has only a plan hash.
        resources: A digest of the addresses of all managed resources that exist after the apply.
    """

    changes: dict[str, ChangeFingerprint]
    scope: dict[str, str]
    resources: str


class PlanDigests(msgspec.Struct, frozen=True, array_like=True):
    """An approved or current plan, short enough for one comment to hold hundreds.

    It is stored as an array, so don't reorder the fields. Only `approval` is set if the plan had no
    fingerprint.

    Attributes:
        approval: A digest of the approval.
        scope: A digest of the scope, and of the resources that exist after the apply.
        changes: A digest of each change, sorted.
        content: A digest of the changes and the scope, except for the stack's files and variables.
            It is only for messages, and approves nothing.
        addresses: The masked address of each of the `changes`, or empty if there are too many.
            They are only for messages too.
    """

    approval: bytes
    scope: bytes = b""
    changes: tuple[bytes, ...] = ()
    content: bytes = b""
    addresses: tuple[str, ...] = ()

    def list_differing_addresses(self, other: PlanDigests) -> list[str]:
        """Return the addresses whose changes differ between two plans, as far as they're known."""
        # Without `content`, an empty `changes` means that the changes weren't recorded.
        if not (self.content and other.content):
            return []

        address_by_change = dict(zip(self.changes, self.addresses, strict=False))
        address_by_change.update(zip(other.changes, other.addresses, strict=False))
        differing = set(self.changes) ^ set(other.changes)
        addresses = {
            address for change, address in address_by_change.items() if change in differing
        }
        return sorted(addresses, key=make_natural_sort_key)


def make_fingerprint(
    plan: ParsedPlan,
    hmac_key: bytes,
    rules: MaskingRules = DEFAULT_RULES,
    scope: Scope | None = None,
) -> Fingerprint:
    """Return the fingerprint of an unmasked plan. Raises InvalidRequest for a short key."""
    mask = collect_secrets(plan, rules=rules).mask_text
    changes = {}
    for change in select_hashed_changes(plan):
        address_digest = _digest(hmac_key, change.address, change.deposed)
        changes[address_digest] = _make_change_fingerprint(change, hmac_key, mask)

    addresses_after_apply = sorted(
        change.address
        for change in plan.changes
        if change.mode == "managed" and change.after is not None
    )
    resources = _digest(hmac_key, addresses_after_apply)
    return Fingerprint(changes, digest_scope(scope or {}, hmac_key), resources)


def digest_scope(scope: Scope, hmac_key: bytes) -> dict[str, str]:
    """Return a digest of each entry of a scope, by name. Invalid UTF-8 in file names is escaped."""
    return {
        name.encode(errors="backslashreplace").decode(): _digest(hmac_key, name, value)
        for name, value in scope.items()
    }


def _make_change_fingerprint(
    change: Change, hmac_key: bytes, mask: Callable[[str], str]
) -> ChangeFingerprint:
    leaves_by_attribute = _group_leaves_by_attribute(change)
    return ChangeFingerprint(
        address=mask(change.address),
        actions=format_actions(change),
        digest=_digest(hmac_key, change.address, change.actions, serialize_change(change)),
        attributes={
            name: _digest(hmac_key, change.address, leaves)
            for name, leaves in leaves_by_attribute.items()
        },
    )


def _group_leaves_by_attribute(change: Change) -> dict[str, list[str]]:
    """Return the JSON of each changed value, by the name of its top-level attribute.

    The names are stored as plain text. Nested keys and the keys of an output are left out, because
    they're user data and may be secret.
    """
    if change.mode == "output" or change.after is None:
        return {}
    sensitive = merge_flags(
        normalize_flags(change.before_sensitive), normalize_flags(change.after_sensitive)
    )
    # Compare a new object with {} instead of null, or it would be a single leaf.
    comparable = replace(change, before=change.before or {})

    leaves: dict[str, list[str]] = {}
    for path, leaf in find_changed_leaves(comparable):
        attribute = format_path(tuple(truncate_sensitive_path(path[:1], sensitive)))
        leaves.setdefault(attribute, []).append(leaf)
    return leaves


def _digest(hmac_key: bytes, *parts: object) -> str:
    return digest_with_key("fingerprint1", hmac_key, *parts)[-_DIGEST_HEX_DIGITS:]


# Condense a plan for a comment


def digest_plan(approval: str, fingerprint: Fingerprint | None) -> PlanDigests:
    """Condense a plan's approval and its fingerprint, if it has one."""
    approval_digest = _short_digest(approval, _APPROVAL_BYTES)
    if fingerprint is None:
        return PlanDigests(approval_digest)

    address_by_change = {
        _short_digest((address_digest, change.digest)): shorten(change.address, _MAX_ADDRESS_LENGTH)
        for address_digest, change in fingerprint.changes.items()
    }
    changes = tuple(sorted(address_by_change))
    addresses = tuple(address_by_change[change] for change in changes)

    file_scope = select_file_scope(fingerprint.scope)
    scope_without_files = sorted(fingerprint.scope.items() - file_scope.items())
    return PlanDigests(
        approval=approval_digest,
        scope=_short_digest((fingerprint.scope, fingerprint.resources)),
        changes=changes,
        content=_short_digest((scope_without_files, [change.hex() for change in changes])),
        addresses=addresses if len(addresses) <= _MAX_ADDRESSES else (),
    )


def _short_digest(keyed_digests: object, size: int = _SHORT_DIGEST_BYTES) -> bytes:
    """Return a digest of `size` bytes. It has no key, so never pass a plan's values."""
    hex_digits = 2 * size
    return bytes.fromhex(digest("digests1", keyed_digests)[-hex_digits:])


# Explain why two plans differ


def compare_fingerprints(approved: Fingerprint, current: Fingerprint) -> list[Difference]:
    """Return the differences of the scopes, then those of the changes, sorted by address.

    Both fingerprints must use the same HMAC key.
    """
    scope_differences = compare_scopes(approved.scope, current.scope) if approved.scope else []
    change_differences = sorted(
        _compare_changes(approved.changes, current.changes),
        key=lambda difference: make_natural_sort_key(difference.address),
    )
    return scope_differences + change_differences


def compare_scopes(approved: Mapping[str, str], current: Mapping[str, str]) -> list[Difference]:
    """Return the entries that differ between two results of `digest_scope`, sorted by name."""
    differences = []
    for name in _list_differing_keys(approved, current):
        if name == PIN and name not in approved:  # the approval is from an earlier release
            continue
        if name not in approved:
            differences.append(Difference(name, "added"))
        elif name not in current:
            differences.append(Difference(name, "removed"))
        else:
            differences.append(Difference(name, "changed"))
    return differences


def _compare_changes(
    approved: dict[str, ChangeFingerprint], current: dict[str, ChangeFingerprint]
) -> Iterator[Difference]:
    for address_digest, old in approved.items():
        new = current.get(address_digest)
        if new is None:
            yield Difference(old.address, f"{old.actions} is no longer planned")
        elif new.actions != old.actions:
            yield Difference(new.address, f"{new.actions} instead of {old.actions}")
        elif new.digest != old.digest:
            attributes = _list_differing_keys(old.attributes, new.attributes)
            yield Difference(new.address, VALUES_DIFFER, tuple(attributes))

    for address_digest, new in current.items():
        if address_digest not in approved:
            yield Difference(new.address, f"{new.actions} was not approved")


def _list_differing_keys(old: Mapping[str, str], new: Mapping[str, str]) -> list[str]:
    """Return the keys that only one map has, or whose values differ, sorted."""
    return sorted({key for key, _ in old.items() ^ new.items()})
