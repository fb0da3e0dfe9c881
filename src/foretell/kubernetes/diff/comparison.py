"""Compare the manifests of two renders, object by object."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from typing import Any

from foretell.kubernetes.diff.changes import Differ, ObjectDiff
from foretell.kubernetes.diff.deployers import Deployers
from foretell.kubernetes.diff.identity import summarize_titles
from foretell.kubernetes.diff.options import CompareOptions, ManifestInput
from foretell.kubernetes.diff.pairing import Pair, pair_objects
from foretell.kubernetes.diff.secret_values import is_redacted_by_server
from foretell.kubernetes.diff.sides import Sides, read_sides
from foretell.kubernetes.diff.variants import make_variant
from foretell.model.change import Action, Effect, ResourceChange
from foretell.model.diagnostic import Diagnostic, describe_diagnostics, is_unknown
from foretell.model.digest import Key, digest_with_key
from foretell.model.impact import raise_impact
from foretell.model.result import ChangeValues, Kind, KindResult, Unmasked
from foretell.reasons import Reason
from foretell.secrets.masking import Secrets
from foretell.secrets.secret_manifests import is_secret_manifest
from foretell.text.diff.fields import FieldChange, LocatedValue, find_field_changes
from foretell.text.wording import pluralize

SCHEME = "k1"
"""The scheme of the content hash: an HMAC over the proposed objects, sorted by identity."""
_NEW_TARGET_NOTE = "new target"


@dataclass(frozen=True, slots=True)
class Comparison:
    """The differences between the current and the proposed side.

    `current` and `proposed` are canonical YAML. Secrets, ignored differences and random
    values are replaced with markers. `changes` lists the changed objects, sorted by identity.

    `suppressed` counts objects with only ignored differences. `diagnostics` are about those for
    which it is unknown whether they change. `empty` is true if neither side has an object.

    `objects` is the proposed side with all its secrets. Use it for a keyed digest only. Never show
    or store it. The same goes for `unmasked`, which is for rules.
    """

    current: str
    proposed: str
    changes: tuple[ResourceChange, ...]
    warnings: tuple[str, ...] = ()
    suppressed: int = 0
    diagnostics: tuple[Diagnostic, ...] = ()
    deletes_everything: bool = False
    empty: bool = False
    objects: tuple[dict[str, Any], ...] = field(default=(), repr=False)
    unmasked: Unmasked | None = field(default=None, repr=False, compare=False)

    @property
    def incomparable(self) -> int:
        """The number of objects for which it is unknown whether they change."""
        return len(self.diagnostics)

    @property
    def has_changes(self) -> bool | None:
        """Return whether anything changes, or None if unknown.

        Removing an object from the manifests is a change even if the object is kept in the cluster.
        """
        if any(change.action is not Action.NO_OP for change in self.changes):
            return True
        return None if is_unknown(self.diagnostics) else False

    @property
    def diff(self) -> str:
        """The concatenated diffs of all changes."""
        return "".join(change.diff for change in self.changes)

    @property
    def additions(self) -> int:
        """The number of added lines."""
        return sum(change.additions for change in self.changes)

    @property
    def deletions(self) -> int:
        """The number of removed lines."""
        return sum(change.deletions for change in self.changes)


def compare(
    current: ManifestInput,
    proposed: ManifestInput,
    options: CompareOptions | None = None,
    secrets: Secrets | None = None,
    deployers: Deployers | None = None,
) -> Comparison:
    """Compare two renders. Each is a YAML stream, or a list of named streams.

    The secrets in both renders are added to `secrets`, and all of them are masked. `deployers`
    decide what happens to each object. Without them, the annotations of any tool can keep an
    object. Raises InvalidRequest with the document, source and line if one can't be parsed.
    """
    options = options or CompareOptions()
    secrets = secrets or Secrets(options.names)
    sides = read_sides(current, proposed, options, secrets)
    pairs = pair_objects(sides.old, sides.new, sides.uncertain.keys())
    differ = Differ(options, sides)
    deployers = deployers or Deployers()
    diffs, deployer_warnings = deployers.predict(
        [differ.diff(pair) for pair in pairs], differ, sides
    )
    unmasked = _collect_unmasked(diffs, secrets)
    masked_changes = (diff.change for diff in diffs if diff.change is not None)
    changes = tuple(
        raise_impact(change, values.fields)
        for change, values in zip(masked_changes, unmasked.changes, strict=True)
    )
    if any(diff.original for diff in diffs):  # ignored differences are deployed, so rules see them
        originals = [replace(diff, unmasked=diff.original or diff.unmasked) for diff in diffs]
        unmasked = _collect_unmasked(originals, secrets)
    variants = (make_variant(key, sides.old.get(key), value) for key, value in sides.variants)
    unmasked = replace(unmasked, variants=tuple(variants))
    redacted_secrets = _find_redacted_secrets(sides)
    uncertain = [
        Diagnostic(Reason.NOT_COMPARABLE, f"it {verb_phrase}", secrets.mask_title(identity.title))
        for identity, verb_phrase in sorted(sides.uncertain.items())
    ]
    diagnostics = tuple(
        Diagnostic(Reason.NOT_COMPARABLE, "Argo CD hides its values", secrets.mask_title(title))
        for title in redacted_secrets
    )
    warnings = (
        *sides.warnings,
        *deployer_warnings,
        *_describe_redacted_secrets(redacted_secrets),
        *describe_diagnostics(uncertain),
        *_describe_missing_namespaces(pairs),
        *_describe_exposed_secrets(diffs),
        *sides.unstable.make_warnings(),
        *(
            f"{diff.identity.title}: a smaller diff than the one shown may exist"
            for diff in diffs
            if diff.is_approximate
        ),
    )
    return Comparison(
        current=_join_documents(diff.before for diff in diffs),
        proposed=_join_documents(diff.after for diff in diffs),
        changes=changes,
        warnings=tuple(map(secrets.mask_title, warnings)),
        suppressed=sum(
            change.action is Action.NO_OP and change.is_suppressed for change in changes
        ),
        diagnostics=(*diagnostics, *uncertain),
        # The chart still renders the objects that leave its release.
        deletes_everything=not (sides.new or deployers.leaving) and are_all_deleted(changes),
        empty=not sides.old and not sides.new,
        objects=tuple(sides.new[identity] for identity in sorted(sides.new)),
        unmasked=unmasked,
    )


def _collect_unmasked(diffs: Sequence[ObjectDiff], secrets: Secrets) -> Unmasked:
    """Return the real objects behind the `current`, `proposed` and `changes` of a comparison."""
    return Unmasked(
        current=[diff.unmasked.before for diff in diffs if diff.before],
        proposed=[diff.unmasked.after for diff in diffs if diff.after],
        changes=tuple(
            _make_change_values(diff.unmasked, diff.change) for diff in diffs if diff.change
        ),
        secrets=secrets.list_values(),
    )


def _make_change_values(pair: Pair, change: ResourceChange) -> ChangeValues:
    fields: tuple[FieldChange, ...] = ()
    if pair.before and pair.after:
        immutable = [tuple(path.split(".")) for path in change.immutable_fields]
        fields = find_field_changes(LocatedValue(pair.before), LocatedValue(pair.after), immutable)
    return ChangeValues(
        pair.identity.name,
        pair.identity.namespace,
        before=[pair.before] if pair.before else [],
        after=[pair.after] if pair.after else [],
        fields=fields,
    )


def _join_documents(documents: Iterable[str]) -> str:
    return "---\n".join(text for text in documents if text)


def are_all_deleted(changes: Iterable[ResourceChange]) -> bool:
    """Return whether objects that leave the manifests are all deleted from the cluster.

    False if one is kept, for example because of `helm.sh/resource-policy: keep`.
    """
    effects = {change.effect for change in changes}
    return Effect.DELETED in effects and Effect.KEPT not in effects


def _find_redacted_secrets(sides: Sides) -> list[str]:
    """Return the titles of the Secrets whose values Argo CD has masked."""
    identities = {
        identity
        for side in (sides.old, sides.new)
        for identity, value in side.items()
        if is_secret_manifest(value) and is_redacted_by_server(value)
    }
    return [identity.title for identity in sorted(identities)]


def _describe_redacted_secrets(titles: list[str]) -> Iterator[str]:
    if titles:
        yield f"Argo CD hides the values, so they can't be compared: {', '.join(titles)}"


def _describe_missing_namespaces(pairs: list[Pair]) -> Iterator[str]:
    """Yield a warning if objects seem to move because only one side sets their namespace."""
    moved = [
        pair.renamed_from
        for pair in pairs
        if pair.renamed_from is not None
        and pair.renamed_from.namespace != pair.identity.namespace
        and not (pair.renamed_from.namespace and pair.identity.namespace)
    ]
    if moved:
        yield (
            f"only one side sets the namespace of {summarize_titles(moved)}: set the"
            " default namespace (--namespace) to compare them as the same objects"
        )


def _describe_exposed_secrets(diffs: list[ObjectDiff]) -> Iterator[str]:
    identities = [diff.identity for diff in diffs if diff.exposes_secret]
    if identities:
        yield f"a secret is readable in {summarize_titles(identities)}; it is masked in this report"


# Results for agents


def make_kind_result(
    kind: Kind, comparison: Comparison, hmac_key: Key, *, is_new_target: bool = False
) -> KindResult:
    """Return the comparison as an agent's result of one kind.

    Set `is_new_target` if the current state is unknown: added objects are then tagged `new target`.
    The content hash is an HMAC because it covers secrets, which may be short enough to guess.
    """
    changes = (replace(change, result_kind=kind) for change in comparison.changes)
    if is_new_target:
        changes = (
            replace(change, notes=(*change.notes, _NEW_TARGET_NOTE))
            if change.action is Action.ADD
            else change
            for change in changes
        )
    return KindResult(
        kind=kind,
        current=comparison.current,
        proposed=comparison.proposed,
        has_changes=comparison.has_changes,
        content_hash=digest_with_key(SCHEME, hmac_key.secret, *comparison.objects),
        plan_key_id=hmac_key.id,
        diff=comparison.diff,
        additions=comparison.additions,
        deletions=comparison.deletions,
        resources=tuple(changes),
        suppressed=comparison.suppressed,
        unmasked=comparison.unmasked,
    )


def collect_warnings(comparison: Comparison, subject: str) -> Sequence[str]:
    """Return the warnings without a diagnostic. `subject` is a phrase such as "the chart"."""
    diagnostics = set(describe_diagnostics(comparison.diagnostics))
    warnings = [warning for warning in comparison.warnings if warning not in diagnostics]
    if comparison.suppressed:
        warnings.append(
            f"{pluralize(comparison.suppressed, 'object')} with only suppressed changes"
        )
    if comparison.empty:
        warnings.append(f"{subject} renders no objects on either side")
    if comparison.deletes_everything:
        warnings.append(f"{subject} no longer renders any objects: everything is deleted")
    return warnings
