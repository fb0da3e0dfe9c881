"""Describe the change to one object: its action, its fields, its facts and its diff."""

import re
from collections.abc import Iterator
from dataclasses import dataclass, field, replace

from foretell.kubernetes.diff.deployer_inputs import omit_unchanged_inputs
from foretell.kubernetes.diff.identity import (
    KUSTOMIZE_HASH,
    Identity,
    KubeObject,
    has_generated_name,
    read_hook_phases,
)
from foretell.kubernetes.diff.ignore import apply_ignore_rules
from foretell.kubernetes.diff.immutable import find_immutable_changes
from foretell.kubernetes.diff.minor_changes import (
    LINE_ENDINGS,
    NO_EFFECT_NOTES,
    classify_minor_changes,
    normalize_quantities,
)
from foretell.kubernetes.diff.options import CompareOptions
from foretell.kubernetes.diff.pairing import Pair
from foretell.kubernetes.diff.sides import Sides
from foretell.model.change import Action, Impact, ResourceChange
from foretell.model.change_summary import assess_change
from foretell.secrets.change_notes import annotate_changes
from foretell.secrets.secret_manifests import is_secret_manifest
from foretell.text.diff.fields import FieldChange, find_field_changes
from foretell.text.diff.unified import diff_texts
from foretell.text.encoded_text import decode_for_display, describe_encoding
from foretell.text.line_endings import unify_line_endings
from foretell.text.nested import FieldPath, find_differences, get_at, get_map, is_equal
from foretell.text.yaml import Writer

_MASKED_NOTE = "a masked part changes"
_DECODED_NOTE = "binaryData decoded"
_RESULT_KIND = "manifest"

_CIPHERTEXT = re.compile(r"ENC\[AES256_GCM,|Ag[A-D][A-Za-z0-9+/]{680}")
"""The start of a value of SOPS, or of one that Sealed Secrets has encrypted with its 4096 bits."""


@dataclass(frozen=True, slots=True)
class ObjectDiff:
    """The masked YAML of an object ("" if a side doesn't have it), and its change if any.

    `exposes_secret` is true if a changed object contains a secret but isn't a Secret.
    `is_approximate` is true if a smaller diff may exist. `unmasked` has both versions with their
    secrets, but without ignored differences. `original` has those too, if there are any.
    """

    identity: Identity
    before: str
    after: str
    unmasked: Pair = field(repr=False)
    change: ResourceChange | None = None
    exposes_secret: bool = False
    is_approximate: bool = False
    original: Pair | None = field(default=None, repr=False)


@dataclass(frozen=True, slots=True)
class _MaskedPair:
    """Both versions of an object, safe to show."""

    before: KubeObject | None
    after: KubeObject | None


def _is_encrypted(path: FieldPath, text: str) -> bool:
    """Return whether a value is meant to be public, as those of a SealedSecret and of SOPS are."""
    return "encryptedData" in path or path[:1] == ("sops",) or bool(_CIPHERTEXT.match(text))


class Differ:
    """Compares the objects of both sides, pair by pair."""

    def __init__(self, options: CompareOptions, sides: Sides) -> None:
        self._options = options
        self._unstable = sides.unstable
        self._secrets = sides.secrets
        self._writer = Writer()

    def diff(self, pair: Pair) -> ObjectDiff:
        """Compare both versions of an object."""
        if pair.before is pair.after:
            masked = self._mask(pair)
            text = self._dump(masked.before)
            return ObjectDiff(pair.identity, text, text, pair)
        filtered = apply_ignore_rules(pair.before, pair.after, pair.identity, self._options.ignore)
        unmasked = replace(pair, before=filtered.before, after=filtered.after)
        masked = self._mask(unmasked)
        before, after = self._dump(masked.before), self._dump(masked.after)
        change, is_approximate = None, False
        is_masked_change = before == after and not is_equal(filtered.before, filtered.after)
        # An object is also shown if all of its differences are ignored or random.
        has_hidden_changes = filtered.has_ignored_changes or self._unstable.make_notes(
            pair.identity
        )
        if before != after or is_masked_change or has_hidden_changes:
            change = self._describe(pair, unmasked, masked, (before, after), is_masked_change)
            change = replace(change, is_suppressed=filtered.has_ignored_changes)
            change, is_approximate = self._add_diff(change, pair, masked)
        return ObjectDiff(
            identity=pair.identity,
            # A renamed object's old text is listed under its old name.
            before="" if pair.renamed_from is not None else before,
            after=after,
            unmasked=unmasked,
            change=change,
            exposes_secret=change is not None and self._exposes_secret(unmasked),
            is_approximate=is_approximate,
            original=pair if filtered.has_ignored_changes else None,
        )

    def describe_unchanged(self, diff: ObjectDiff) -> ResourceChange:
        """Return a change for an object whose manifest stays the same."""
        pair = diff.unmasked
        masked = self._mask(pair)
        return self._describe(pair, pair, masked, (diff.before, diff.after), is_masked_change=False)

    def _mask(self, pair: Pair) -> _MaskedPair:
        """Mask both versions of an object. In the new version, mark each secret that changed."""
        old = self._secrets.mask_manifest(pair.before)
        new = self._secrets.mask_manifest(pair.after)
        new = annotate_changes(self._secrets, pair.before, pair.after, old, new)

        if pair.identity.title in self._options.unrendered_inputs:
            old, new = omit_unchanged_inputs(old, new)
        return _MaskedPair(old, new)

    def _exposes_secret(self, pair: Pair) -> bool:
        """Return whether the change adds a secret to an object that isn't a Secret."""
        if is_secret_manifest(pair.after) or not (secrets := self._list_secrets(pair.after)):
            return False
        return not secrets <= self._list_secrets(pair.before)

    def _list_secrets(self, value: KubeObject | None) -> set[str]:
        """Return the masked texts of an object, except for those that are encrypted."""
        masked = self._secrets.mask_manifest(value)
        secrets = set[str]()
        for path in () if masked is value else find_differences(value, masked):
            text = str(get_at(value, path))
            if _is_encrypted(path, text):
                continue
            spans = self._secrets.find_spans(text) or [(0, len(text))]
            secrets.update(text[start:end] for start, end in spans)
        return secrets

    def _dump(self, value: KubeObject | None) -> str:
        return "" if value is None else self._writer.dump(value)

    def _describe(
        self,
        pair: Pair,
        unmasked: Pair,
        masked: _MaskedPair,
        documents: tuple[str, str],
        is_masked_change: bool,
    ) -> ResourceChange:
        """Return the change with its action and its facts. `documents` is the old and new YAML."""
        if is_masked_change:
            action, notes = Action.MODIFY, [_MASKED_NOTE]
        else:
            action, notes = self._choose_action(
                unmasked, masked, is_yaml_equal=documents[0] == documents[1]
            )
        notes += [*_list_lifecycle_notes(pair), *self._unstable.make_notes(pair.identity)]
        manifest, mask = pair.after or pair.before or {}, self._secrets.mask_title
        return ResourceChange(
            kind=pair.identity.kind,
            name=mask(pair.identity.name),
            action=action,
            namespace=mask(pair.identity.namespace),
            api_version=str(manifest.get("apiVersion", "")),
            before=documents[0],
            after=documents[1],
            notes=tuple(map(mask, notes)),
            result_kind=_RESULT_KIND,
            immutable_fields=_find_immutable(unmasked) if action is Action.MODIFY else (),
            hook_phases=tuple(map(mask, read_hook_phases(manifest))),
            is_regenerated=_is_regenerated(pair),
        )

    def _choose_action(
        self, pair: Pair, masked: _MaskedPair, *, is_yaml_equal: bool
    ) -> tuple[Action, list[str]]:
        """Return the action, and notes that classify the modification."""
        before, after = masked.before, masked.after
        if before is None or after is None:
            if pair.identity in self._unstable.objects:  # only some renders contain the object
                return Action.NO_OP, []
            return (Action.DELETE if after is None else Action.ADD), []
        if is_yaml_equal:
            return Action.NO_OP, []
        if pair.renamed_from is not None:
            return Action.ADD, []
        kind = pair.identity.group_kind
        notes = classify_minor_changes(kind, before, after)
        if not _has_no_effect(notes):
            return Action.MODIFY, notes
        # Two different keys can have the same mask.
        if _has_no_effect(classify_minor_changes(kind, pair.before or {}, pair.after or {})):
            return Action.NO_OP, notes
        return Action.MODIFY, [_MASKED_NOTE]

    def _add_diff(
        self, change: ResourceChange, pair: Pair, masked: _MaskedPair
    ) -> tuple[ResourceChange, bool]:
        """Add the fields, the diff and the impact. Also return whether the diff is approximate."""
        old, new, notes = masked.before, masked.after, change.notes
        if unified := unify_line_endings(old, new):
            (old, new), notes = unified, (*notes, LINE_ENDINGS)
            change = replace(change, before=self._dump(old), after=self._dump(new))
        before, after = change.before, change.after
        if decoded := _decode_binary_data(old, new):  # `change.before` and `.after` stay encoded
            (old, new), notes = decoded, (*notes, _DECODED_NOTE)
            before, after = self._dump(old), self._dump(new)
        fields: tuple[FieldChange, ...] = ()
        if old and new:
            immutable = [tuple(path.split(".")) for path in change.immutable_fields]
            fields = find_field_changes(
                self._writer.locate(old), self._writer.locate(new), immutable
            )
        mask = self._secrets.mask_title
        has_context = pair.identity.title not in self._options.without_context
        diff = diff_texts(
            "" if pair.renamed_to else before,  # a rename's diff is shown under the new name
            after,
            names=(
                f"{mask((pair.renamed_from or pair.identity).title)} (current)",
                f"{mask(pair.identity.title)} (proposed)",
            ),
            context=self._options.context if has_context else 0,
            fields=fields,
        )
        change = assess_change(replace(change, notes=notes, fields=fields, diff=diff.text))
        if change.action is not Action.NO_OP:
            change = replace(change, additions=diff.additions, deletions=diff.deletions)
        if change.action is Action.ADD and _is_load_balancer(pair):
            change = replace(change, impact=Impact.ACCESS)
        return change, diff.approximate


def _has_no_effect(notes: list[str]) -> bool:
    return bool(notes) and NO_EFFECT_NOTES.issuperset(notes)


def _find_immutable(pair: Pair) -> tuple[str, ...]:
    """Return the changed fields of an update that Kubernetes refuses to change."""
    kind, before, after = pair.identity.group_kind, pair.before or {}, pair.after or {}
    # Hooks and objects with `generateName` are created anew, so immutable fields don't matter.
    if read_hook_phases(after) or has_generated_name(pair.identity):
        return ()
    if not find_immutable_changes(kind, before, after):
        return ()
    # Check again, so that `1Gi` to `1024Mi` doesn't count as a change.
    before, after = normalize_quantities(before, kind), normalize_quantities(after, kind)
    return tuple(find_immutable_changes(kind, before, after))


def _is_regenerated(pair: Pair) -> bool:
    if pair.renamed_to is None or pair.identity.kind not in ("ConfigMap", "Secret"):
        return False
    old_name, new_name = pair.identity.name, pair.renamed_to.name
    is_renamed = old_name != new_name
    return is_renamed and KUSTOMIZE_HASH.sub("", old_name) == KUSTOMIZE_HASH.sub("", new_name)


def _is_load_balancer(pair: Pair) -> bool:
    is_service = pair.identity.kind == "Service"
    return is_service and get_map(pair.after, "spec").get("type") == "LoadBalancer"


def _decode_binary_data(
    before: KubeObject | None, after: KubeObject | None
) -> tuple[KubeObject, KubeObject] | None:
    """Decode the changed `binaryData` of both masked objects. Return None if nothing is decoded."""
    if not (before and after):
        return None
    old, new = get_map(before, "binaryData"), get_map(after, "binaryData")
    old_decoded, new_decoded = {}, {}
    for key in old.keys() & new.keys():
        old_encoded, new_encoded = str(old[key]), str(new[key])
        old_text, new_text = decode_for_display(old_encoded), decode_for_display(new_encoded)
        if not old_text or not new_text or old_text == new_text:
            continue
        if describe_encoding(old_encoded) == describe_encoding(new_encoded):
            old_decoded[key], new_decoded[key] = old_text, new_text
    if not old_decoded:
        return None
    return before | {"binaryData": old | old_decoded}, after | {"binaryData": new | new_decoded}


def _list_lifecycle_notes(pair: Pair) -> Iterator[str]:
    """Yield the notes for renames, and for CRDs that don't exist yet."""
    if pair.renamed_to is not None:
        yield _describe_rename("to", pair.renamed_to, pair.identity)
    if pair.renamed_from is not None:
        yield _describe_rename("from", pair.renamed_from, pair.identity)
    if pair.prerequisites:
        names = " and ".join(pair.prerequisites)
        verb = "are" if len(pair.prerequisites) > 1 else "is"
        yield f"not validated: its {names} {verb} created by this change"


def _describe_rename(direction: str, other: Identity, identity: Identity) -> str:
    """Return a note such as `renamed to web` or `moved from namespace shop`."""
    if other.name != identity.name:
        return f"renamed {direction} {other.name}"
    namespace = f"namespace {other.namespace}" if other.namespace else "no namespace"
    return f"moved {direction} {namespace}"
