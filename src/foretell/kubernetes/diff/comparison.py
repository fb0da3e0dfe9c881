"""Compare the manifests of the base and the head, object by object.

`compare` runs the steps of this package: read both renders, pair their objects, diff each pair, and
predict its effect on the cluster. The result has masked text for reports, and real values for
policy rules. `make_kind_result` and `collect_notes` convert it to the result of a plan.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field

from foretell.frozen import replace
from foretell.kubernetes.diff.changes import Differ, ObjectDiff, split_field_names
from foretell.kubernetes.diff.deployment.prediction import Deployers
from foretell.kubernetes.diff.namesakes import find_namesakes, mark_namesakes
from foretell.kubernetes.diff.options import CompareOptions
from foretell.kubernetes.diff.pairing import Pair, pair_objects
from foretell.kubernetes.diff.sides import PreparedObjects, read_sides
from foretell.kubernetes.diff.variants import make_variant
from foretell.kubernetes.objects.documents import ManifestInput
from foretell.kubernetes.objects.identity import Identity, KubeObject, summarize_titles
from foretell.kubernetes.objects.secret_values import list_hidden_keys
from foretell.model.diagnostic import Diagnostic, describe_diagnostics, is_unknown
from foretell.model.digest import Key, digest_with_key
from foretell.model.results.change import Action, Effect, ResourceChange
from foretell.model.results.impact import raise_impact
from foretell.model.results.result import ChangeValues, Kind, KindResult, Unmasked
from foretell.prose import Text, compose
from foretell.reasons import Reason
from foretell.secrets.masking import Secrets
from foretell.text.diff.fields import FieldChange, LocatedValue, find_field_changes
from foretell.text.wording import pluralize

SCHEME = "k1"
"""The scheme of the content hash: an HMAC over the head's objects, sorted by identity."""
_NEW_TARGET_NOTE = "new target"


@dataclass(frozen=True, slots=True)
class Comparison:
    """The differences between the manifests of the base and the head.

    Attributes:
        base, head: Canonical YAML, with markers in place of secrets, ignored differences
            and random values.
        changes: The changed objects, sorted by identity.
        suppressed: The number of objects that have only ignored differences.
        diagnostics: The objects for which it is unknown whether they change, with the reasons.
        empty: Neither render has an object.
        objects: The head's objects with their secrets, for a keyed digest. Never show or store.
        unmasked: The real values, for policy rules. Never show or store.
    """

    base: str
    head: str
    changes: tuple[ResourceChange, ...]
    notes: tuple[Diagnostic, ...] = ()
    suppressed: int = 0
    diagnostics: tuple[Diagnostic, ...] = ()
    deletes_everything: bool = False
    empty: bool = False
    objects: tuple[KubeObject, ...] = field(default=(), repr=False)
    unmasked: Unmasked | None = field(default=None, repr=False, compare=False)

    @property
    def warnings(self) -> tuple[str, ...]:
        """A sentence for each note, and for each object whose change is unknown."""
        messages = (*self.diagnostics, *self.notes)
        return tuple(str(text) for message in messages for text in describe_diagnostics([message]))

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
    base: ManifestInput,
    head: ManifestInput,
    options: CompareOptions | None = None,
    *,
    secrets: Secrets | None = None,
    deployers: Deployers | None = None,
) -> Comparison:
    """Compare two renders. Each is a YAML stream, or a list of named streams.

    Args:
        secrets: The secrets to mask. Those in both renders are added to it.
        deployers: The Flux Kustomizations, HelmReleases or Argo CD Applications that deploy the
            objects. Their settings decide, for example, whether a removed object is pruned.
            Without them, the annotations of any tool can keep an object.

    Raises:
        InvalidRequest: A document can't be parsed. The message has its source and line.
    """
    options = options or CompareOptions()
    secrets = secrets or Secrets(options.names)
    deployers = deployers or Deployers()

    sides = read_sides(base, head, options, secrets)
    pairs = pair_objects(sides.old, sides.new, sides.uncertain.keys())
    differ = Differ(options, sides.secrets, sides.unstable)
    diffs = [differ.diff(pair) for pair in pairs]
    diffs, deployer_warnings = deployers.predict(diffs, differ, sides)
    changes, unmasked = _collect_changes(diffs, sides)
    changes = mark_namesakes(changes, find_namesakes(diff.identity.key for diff in diffs))

    diagnostics = [
        Diagnostic.of(Reason.HIDDEN_SECRET, "Argo CD hides its values", identity.key)
        for identity in _find_redacted_secrets(sides)
    ]
    for identity, reason in sorted(sides.uncertain.items()):
        diagnostics.append(Diagnostic.of(Reason.NOT_COMPARABLE, f"it {reason}", identity.key))
    warnings = (
        *_describe_missing_namespaces(pairs),
        *_describe_exposed_secrets(diffs),
        *_describe_approximate_diffs(diffs),
    )
    random_values = sides.unstable.make_warnings(lacks_values=options.lacks_values)
    notes = [*sides.warnings, *deployer_warnings, *map(Diagnostic.note, warnings)]
    notes += (Diagnostic.note(text, is_preexisting=True) for text in random_values)

    # Objects that leave a Helm release aren't in `sides.new`, although the chart renders them.
    renders_nothing = not sides.new and not deployers.leaving
    return Comparison(
        base=_join_documents(diff.old_yaml for diff in diffs),
        head=_join_documents(diff.new_yaml for diff in diffs),
        changes=changes,
        notes=tuple(note.masked(secrets.mask_title) for note in notes),
        suppressed=sum(
            change.action is Action.NO_OP and change.is_suppressed for change in changes
        ),
        diagnostics=tuple(diagnostic.masked(secrets.mask_title) for diagnostic in diagnostics),
        deletes_everything=renders_nothing and are_all_deleted(changes),
        empty=not sides.old and not sides.new,
        objects=tuple(sides.new[identity] for identity in sorted(sides.new)),
        unmasked=unmasked,
    )


def _collect_changes(
    diffs: Sequence[ObjectDiff], sides: PreparedObjects
) -> tuple[tuple[ResourceChange, ...], Unmasked]:
    """Return the masked changes for reports, and the real values for policy rules.

    Ignored differences are still deployed, so policy rules get them. They don't affect the impact.
    """
    changes = []
    change_values = []
    for diff in diffs:
        if diff.change is None:
            continue
        reported = _make_change_values(diff.unmasked, diff.change)
        # A mask can cover a field's name, so the real fields may have a higher impact.
        changes.append(raise_impact(diff.change, reported.fields))
        deployed = _make_change_values(diff.original, diff.change) if diff.original else reported
        is_implicit = diff.identity in sides.implicit_namespaces
        deployed = replace(deployed, has_implicit_namespace=is_implicit)
        change_values.append(replace(deployed, is_repeated=diff.identity in sides.repeated))

    # A Secret with hidden values may change although it has no diff.
    hidden_secrets = [
        (diff.identity, diff.deployed.new)
        for diff in diffs
        if diff.change is None and diff.deployed.new and list_hidden_keys(diff.deployed.new)
    ]
    unmasked = Unmasked(
        current=[diff.deployed.old for diff in diffs if diff.is_in_base],
        proposed=[diff.deployed.new for diff in diffs if diff.is_in_head],
        changes=tuple(change_values),
        secrets=sides.secrets.list_values(),
        variants=tuple(
            make_variant(
                identity,
                sides.old.get(identity),
                manifest,
                has_implicit_namespace=identity in sides.implicit_namespaces,
            )
            for identity, manifest in (*sides.variants, *hidden_secrets)
        ),
    )
    return tuple(changes), unmasked


def _make_change_values(pair: Pair, change: ResourceChange) -> ChangeValues:
    fields: tuple[FieldChange, ...] = ()
    if pair.old and pair.new:
        immutable = split_field_names(change.immutable_fields)
        fields = find_field_changes(LocatedValue(pair.old), LocatedValue(pair.new), immutable)
    return ChangeValues(
        pair.identity.name,
        pair.identity.namespace,
        before=[pair.old] if pair.old else [],
        after=[pair.new] if pair.new else [],
        fields=fields,
        hidden_keys=list_hidden_keys(pair.new) if pair.new else (),
    )


def _join_documents(documents: Iterable[str]) -> str:
    return "---\n".join(text for text in documents if text)


def are_all_deleted(changes: Iterable[ResourceChange]) -> bool:
    """Return whether objects that leave the manifests are all deleted from the cluster.

    False if one is kept, for example because of `helm.sh/resource-policy: keep`.
    """
    effects = {change.effect for change in changes}
    return Effect.DELETED in effects and Effect.KEPT not in effects


def _find_redacted_secrets(sides: PreparedObjects) -> list[Identity]:
    """Return the Secrets whose values Argo CD has masked."""
    identities = {
        identity
        for side in (sides.old, sides.new)
        for identity, value in side.items()
        if list_hidden_keys(value)
    }
    return sorted(identities)


def _describe_missing_namespaces(pairs: list[Pair]) -> Iterator[Text]:
    """Yield a warning if objects seem to move because only one side sets their namespace."""
    moved = []
    for pair in pairs:
        old = pair.renamed_from
        new = pair.identity
        if old is not None and bool(old.namespace) != bool(new.namespace):
            moved.append(old)
    if moved:
        yield (
            compose(
                t"only one side sets the namespace of {summarize_titles(moved)}: set the default "
                t"namespace (--namespace) to compare them as the same objects"
            )
        )


def _describe_exposed_secrets(diffs: list[ObjectDiff]) -> Iterator[Text]:
    identities = [diff.identity for diff in diffs if diff.exposes_secret]
    if identities:
        yield (
            compose(
                t"a value in {summarize_titles(identities)} looks like a secret, so this report "
                t"masks it. Keep real secrets in a Secret"
            )
        )


def _describe_approximate_diffs(diffs: list[ObjectDiff]) -> Iterator[Text]:
    for diff in diffs:
        if diff.is_approximate:
            yield compose(t"{diff.identity.key}: the diff may show unchanged lines as changed")


def make_kind_result(
    kind: Kind, comparison: Comparison, hmac_key: Key, *, is_new_target: bool = False
) -> KindResult:
    """Return the comparison as a plan result. `kind` is its type, such as `manifest`.

    Set `is_new_target` if the current state is unknown: added objects are then tagged `new target`.
    The content hash is an HMAC because it covers secrets, which may be short enough to guess.
    """
    changes = []
    for change in comparison.changes:
        notes = change.notes
        if is_new_target and change.action is Action.ADD:
            notes = (*notes, _NEW_TARGET_NOTE)
        leaves_nothing = change.leaves_nothing or comparison.deletes_everything
        changes.append(
            replace(change, result_kind=kind, notes=notes, leaves_nothing=leaves_nothing)
        )

    return KindResult(
        kind=kind,
        current=comparison.base,
        proposed=comparison.head,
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


def collect_notes(comparison: Comparison, subject: str) -> list[Diagnostic]:
    """Return the notes for a plan.

    `subject` names the source of the manifests, such as "the chart".
    """
    warnings = []
    if comparison.suppressed:
        warnings.append(
            f"{pluralize(comparison.suppressed, 'object')} with only suppressed changes"
        )
    if comparison.empty:
        warnings.append(f"{subject} renders no objects on either side")
    if comparison.deletes_everything:
        is_certain = not any(change.needs_pruning for change in comparison.changes)
        ending = ": everything is deleted" if is_certain else ""
        warnings.append(f"{subject} no longer renders any objects{ending}")
    return [*comparison.notes, *map(Diagnostic.note, warnings)]
