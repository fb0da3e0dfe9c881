"""Split a plan into *parts*, to recognize a pull request's changes among those of others.

An approval covers a plan as a whole, so it no longer matches once another change is merged or
applied. But each part of the new plan may still be one that somebody has approved:

    at the review      own: create b            pending: update a.size
    after the merge    create b, create c       a.size is applied, and c is another pull request's

A part is one changed value of an update, or any other change as a whole. Parts are stored in signed
comments as keyed digests, so changing their input or length voids stored reviews.
"""

from collections.abc import Collection, Iterator, Mapping
from typing import Final

import msgspec

from foretell.frozen import Frozen, replace
from foretell.model.digest import digest, digest_with_key
from foretell.terraform.plan.approval import (
    FILE_PREFIX,
    LINEAGE,
    PIN,
    VARIABLE_PREFIXES,
    Scope,
    compute_approval,
    has_resources,
    omit_pin,
)
from foretell.terraform.plan.fingerprint import (
    PlanDigests,
    digest_plan,
    digest_scope,
    make_fingerprint,
)
from foretell.terraform.plan.hash import (
    Path,
    find_changed_leaves,
    select_hashed_changes,
    serialize_change,
)
from foretell.terraform.plan.pending import PendingChanges
from foretell.terraform.plan.plan import Change, ParsedPlan
from foretell.terraform.plan.redaction import MaskingRules
from foretell.terraform.plan.remainder import list_unknown_paths, make_unknown
from foretell.text.exact_json import dump_canonical

PIN_PATH: Final = "/pin"
"""Stands for the version pin among a stack's files. No file has an absolute path."""

_DIGEST_HEX_DIGITS: Final = 16
_SOURCE: Final = ("(source)",)
"""Stands for the path of a move or an import."""
_SETUP_KINDS: Final = {
    "directory": ("root module",),
    "variables": VARIABLE_PREFIXES,
    "backend": ("backend", "workspace"),
    "providers": ("provider ",),
    "downloaded modules": ("module ",),
    "state": ("",),  # all other entries
}
"""The beginnings of the scope's names, except for files and the pin. Records keep this order."""

UnknownValues = Mapping[bytes, tuple[bytes, ...]]
"""For the digest of a change's address, the digests of paths that are known only after apply."""


class PlanParts(msgspec.Struct, frozen=True, array_like=True):
    """The plan that a review was given for, by origin. It's stored as an array.

    Attributes:
        files: A digest of the stack's files and its pin.
        setup: A digest of each of the `_SETUP_KINDS`.
        own: The parts that the pull request causes. If the base has no plan, all parts.
        pending: The other parts.
        unknown: Own values that may become known once the pending parts are applied.
        leaves_base_alone: Whether it's proven to change no object that the base's plan changes.
    """

    files: bytes
    setup: tuple[bytes, ...] = ()
    own: tuple[bytes, ...] = ()
    pending: tuple[bytes, ...] = ()
    unknown: UnknownValues = {}
    leaves_base_alone: bool = False


class CurrentPlan(Frozen):
    """The plan that the apply job has just made, without its values.

    Attributes:
        scopes: The values of `PlanDigests.scope` that an equal plan can have.
        setups: Likewise for `PlanParts.setup`, the exact one first.
        deletions: Those of the `parts` that delete or replace an object.
        has_resources: Whether its state has resources, apart from those that it imports.
        pinless_approval: Its `PlanDigests.approval` in a record of an earlier release.
    """

    digests: PlanDigests
    scopes: Collection[bytes] = ()
    setups: tuple[tuple[bytes, ...], ...] = ()
    parts: frozenset[bytes] = frozenset()
    deletions: frozenset[bytes] = frozenset()
    has_resources: bool = False
    pinless_approval: bytes | None = None

    def has_approval_of(self, plan: PlanDigests) -> bool:
        return plan.approval in (self.digests.approval, self.pinless_approval)

    def equals(self, plan: PlanDigests) -> bool:
        """Return whether a plan has the same approval, or the same changes, scope and result."""
        has_same_effect = plan.scope in self.scopes and plan.changes == self.digests.changes
        return self.has_approval_of(plan) or has_same_effect

    def has_scope_of(self, plan: PlanDigests) -> bool:
        """Return whether a plan has the same scope and result. Its changes are NOT compared."""
        return self.has_approval_of(plan) or plan.scope in self.scopes

    def list_setup_differences(self, reviewed: PlanParts) -> list[str]:
        """Return the conditions that differ from those of the review, such as "providers"."""
        if reviewed.setup in self.setups:
            return []
        pairs = zip(_SETUP_KINDS, reviewed.setup, self.setups[0], strict=True)
        return [kind for kind, old, new in pairs if old != new]


def split_by_origin(
    plan: ParsedPlan, scope: Scope, pending: PendingChanges | None, key: bytes
) -> PlanParts:
    """Return the parts of an unmasked plan. `pending` is None if the base has no plan."""
    own: set[bytes] = set()
    others: set[bytes] = set()
    unknown = {}
    for change in _select_changes(plan):
        own_paths = set()
        for path, part in _split(change, (), key):
            if pending is not None and pending.covers_leaf(change, path):
                others.add(part)
            else:
                own.add(part)
                own_paths.add(path)

        unknown_paths = list_unknown_paths(change.after_unknown)
        paths = [path for path in unknown_paths if _has_prefix(path, own_paths)]
        if pending and paths:
            unknown[_digest_subject(change, key)] = tuple(_digest(key, path) for path in paths)

    return PlanParts(
        files=digest_files(select_files(scope)),
        setup=_digest_setup(scope, key),
        own=tuple(sorted(own)),
        pending=tuple(sorted(others)),
        unknown=unknown,
        leaves_base_alone=pending is not None and not pending.shares_objects,
    )


def describe_current_plan(
    plan: ParsedPlan, scope: Scope, unknown: UnknownValues, key: bytes, *, rules: MaskingRules
) -> CurrentPlan:
    """Return the digests of an unmasked plan. Its parts treat the `unknown` values as unknown."""
    parts: set[bytes] = set()
    deletions: set[bytes] = set()
    for change in _select_changes(plan):
        paths = unknown.get(_digest_subject(change, key), ())
        new_parts = [part for _, part in _split(change, paths, key)]
        parts.update(new_parts)
        if change.mode == "managed" and change.is_destructive and not change.is_routine:
            deletions.update(new_parts)

    approval = compute_approval(plan, key, scope)
    fingerprint = make_fingerprint(plan, key, rules, scope)
    digests = digest_plan(approval, fingerprint)

    # A plan for an empty state is approved without a lineage, and the state gets one with the
    # first applied change. So also accept the current scope with its lineage cleared.
    scopes = [scope, {**scope, LINEAGE: ""}]
    fingerprints = (
        replace(fingerprint, scope=digest_scope(one, key))
        for one in (*scopes, *map(omit_pin, scopes))
    )
    return CurrentPlan(
        digests,
        scopes=tuple(digest_plan(approval, one).scope for one in fingerprints),
        setups=tuple(_digest_setup(one, key) for one in scopes),
        parts=frozenset(parts),
        deletions=frozenset(deletions),
        has_resources=has_resources(plan),
        pinless_approval=digest_plan(compute_approval(plan, key, omit_pin(scope)), None).approval,
    )


def select_files(scope: Scope) -> dict[str, str]:
    """Return the digests of a scope's files by path, and its pin at `PIN_PATH`."""
    names = (name for name in scope if name.startswith(FILE_PREFIX))
    files = {name.removeprefix(FILE_PREFIX): scope[name] for name in names}
    return files | {PIN_PATH: scope[PIN]} if PIN in scope else files


def digest_files(files: Mapping[str, str]) -> bytes:
    """Return the `PlanParts.files` for a result of `select_files`. It needs no key."""
    return bytes.fromhex(digest("files1", dict(files)).partition(":")[2])


def are_reviewed_files(files: Mapping[str, str], reviewed: PlanParts) -> bool:
    """Return whether a review was given for these files. Earlier releases left out the pin."""
    pinless = {path: content for path, content in files.items() if path != PIN_PATH}
    return reviewed.files in (digest_files(files), digest_files(pinless))


def _digest_setup(scope: Scope, key: bytes) -> tuple[bytes, ...]:
    entries: dict[str, dict[str, object]] = {kind: {} for kind in _SETUP_KINDS}
    for name, value in scope.items():
        if not name.startswith(FILE_PREFIX) and name != PIN:
            kind = next(kind for kind, starts in _SETUP_KINDS.items() if name.startswith(starts))
            entries[kind][name] = value
    return tuple(_digest(key, values) for values in entries.values())


def _select_changes(plan: ParsedPlan) -> Iterator[Change]:
    """Leave out data sources. They're read during the apply only while a change is pending."""
    return (one for one in select_hashed_changes(plan) if one.mode in ("managed", "output"))


def _split(
    change: Change, unknown_paths: Collection[bytes], key: bytes
) -> Iterator[tuple[Path, bytes]]:
    """Yield each part, with the path of its value. That of a whole change is empty."""
    still_unknown = set(list_unknown_paths(change.after_unknown))

    def is_unknown(path: Path) -> bool:
        return path in still_unknown or bool(unknown_paths and _digest(key, path) in unknown_paths)

    change = make_unknown(change, is_unknown)
    subject = change.mode, change.address, change.deposed
    if change.actions not in (("update",), ("no-op",)):
        yield (), _digest(key, subject, change.actions, serialize_change(change))
        return

    leaves = list(find_changed_leaves(change))
    if change.is_moved or change.is_imported or not leaves:
        yield (
            _SOURCE,
            _digest(key, subject, change.previous_address, dump_canonical(change.importing)),
        )
    for path, leaf in leaves:
        yield path, _digest(key, subject, leaf)


def _has_prefix(path: Path, prefixes: Collection[Path]) -> bool:
    return any(path[:length] in prefixes for length in range(len(path) + 1))


def _digest_subject(change: Change, key: bytes) -> bytes:
    return _digest(key, change.address, change.actions)


def _digest(key: bytes, *values: object) -> bytes:
    return bytes.fromhex(digest_with_key("part1", key, *values)[-_DIGEST_HEX_DIGITS:])
