"""Find the deployers of the compared objects, and put the predicted effects into the changes."""

from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from msgspec import structs

from foretell.kubernetes.diff.changes import Differ, ObjectDiff
from foretell.kubernetes.diff.deleted_scopes import DeletedScope, find_scope
from foretell.kubernetes.diff.deployer_changes import DeployerChange, pair_deployers
from foretell.kubernetes.diff.effects import Claim, ObjectCase, Prediction, decide_effect
from foretell.kubernetes.diff.identity import (
    CRD,
    NAMESPACE,
    Identity,
    read_hook_phases,
    summarize_titles,
)
from foretell.kubernetes.diff.ignored_fields import (
    JqFilters,
    remove_ignored_fields,
    respects_ignored_fields,
)
from foretell.kubernetes.diff.manifests import RawRender, parse_renders
from foretell.kubernetes.diff.releases import (
    DeployerRules,
    DeployTool,
    ReleaseObjects,
    find_release_moves,
)
from foretell.kubernetes.diff.sides import Sides
from foretell.kubernetes.diff.upgrades import ObjectKey, find_moves, find_unmanaged_crds
from foretell.model.change import Action, Effect, Impact, ResourceChange
from foretell.model.change_summary import assess_change
from foretell.model.diagnostic import Diagnostic
from foretell.reasons import Reason
from foretell.text.nested import FieldPath, find_differences, format_path, get_dotted
from foretell.text.wording import join_names

_UNKNOWN_DEPLOYER = DeployerChange(*[ReleaseObjects(DeployerRules(DeployTool.UNKNOWN))] * 2)
_ACTIONS = {Effect.DELETED: Action.DELETE, Effect.RECREATED: Action.REPLACE}


class Deployers:
    """The deployers of both sides of a comparison.

    Remove `entering` from the current side and `leaving` from the proposed side, and then pass the
    deployers to `compare`. `scopes` are the Namespaces and CRDs that other comparisons delete.
    """

    def __init__(
        self,
        current: Sequence[ReleaseObjects] = (),
        proposed: Sequence[ReleaseObjects] = (),
        scopes: Collection[DeletedScope] = (),
        jq_filters: JqFilters | None = None,
    ) -> None:
        self.changes = pair_deployers(current, proposed)
        self._scopes, self._jq_filters = scopes, jq_filters or {}
        self._moves = {
            deployer: find_moves(deployer.current, deployer.proposed)
            for deployer in self.changes
            if deployer.current and deployer.proposed
            if deployer.current.deployer_rules.runs_helm
            and deployer.proposed.deployer_rules.runs_helm
            if not (deployer.is_install and deployer.proposed.deployer_rules.reinstalls_for)
        }
        moves = self._moves.values()
        self.entering = {key for item in moves for key in item.entering_release}
        self.leaving = {key for item in moves for key in item.leaving_release}
        self._helm_moves = {
            **{key: Effect.DELETED for item in moves for key in item.deleted},
            **{key: Effect.RECREATED for item in moves for key in item.replaced},
        }

    @property
    def changes_a_release(self) -> bool:
        """Whether a Helm release is renamed, gets earlier edits, or takes over an object."""
        current = [deployer.current for deployer in self.changes if deployer.current]
        proposed = [deployer.proposed for deployer in self.changes if deployer.proposed]
        has_changed = any(x.changed_identity_key or x.releases_earlier_edits for x in self.changes)
        return has_changed or any(find_release_moves(current, proposed))

    def list_diagnostics(self) -> list[Diagnostic]:
        """Return a diagnostic for each deployer that applies more than this change."""
        resumed = (deployer.latest.deployer for deployer in self.changes if deployer.is_resumed)
        return [Diagnostic(Reason.RESUMED, _describe_resumption(title), title) for title in resumed]

    def predict(
        self, diffs: Sequence[ObjectDiff], differ: Differ, sides: Sides
    ) -> tuple[list[ObjectDiff], list[str]]:
        """Return the diffs with the effect on each object, and warnings about the deployers."""
        old = _Claims({item: item.current for item in self.changes}, sides.old_identities)
        new = _Claims({item: item.proposed for item in self.changes}, sides.new_identities)
        # CRDs are large, so parse them again only if their directory can matter.
        crds = [
            _to_key(diff.identity)
            for diff in diffs
            if diff.identity.group_kind == CRD and (diff.change or _may_move(diff, old, new))
        ]
        for claims in (old, new) if crds else ():
            claims.read_crds(crds)
        objects = [self._make_object(diff, sides, old, new) for diff in diffs]
        synced = {deployer for item in objects for deployer in item.list_synced_deployers()}
        synced.update(deployer for deployer in self.changes if deployer.latest.has_other_changes)
        scopes = list(self._scopes)

        def decide(item: _OwnedObject) -> Prediction:
            scope = find_scope(scopes, item.diff.identity)
            is_synced = any(claim.deployer in synced for claim in item.case.new_claims)
            return decide_effect(replace(item.case, scope=scope, is_synced=is_synced))

        for item in objects if self.changes else ():
            if item.case.before and item.diff.identity.group_kind in (NAMESPACE, CRD):
                scope = DeletedScope.find(item.case.before, decide(item).effect)
                scopes += [scope] if scope else []
        predictions = [(item, decide(item)) for item in objects]
        diffs = [item.apply(prediction, differ, sides) for item, prediction in predictions]
        warnings = [
            *(text for deployer in self.changes for text in _describe_deployer(deployer)),
            *(
                text
                for deployer, moves in self._moves.items()
                if not deployer.suspension
                for text in moves.make_warnings(deployer.latest.deployer_rules)
            ),
            *_describe_objects(predictions, diffs),
        ]
        return diffs, list(dict.fromkeys(warnings))

    def _make_object(
        self, diff: ObjectDiff, sides: Sides, old: "_Claims", new: "_Claims"
    ) -> "_OwnedObject":
        identity, change = diff.identity, diff.change
        before, after = sides.old.get(identity), sides.new.get(identity)
        is_changed = change is not None and change.action is not Action.NO_OP
        if not is_changed and not (before and after):  # only some renders have the object
            return _OwnedObject(diff, ObjectCase(None, None, (), (), is_changed=False))
        case = ObjectCase(
            before,
            after,
            old.find(identity) if before else (),
            new.find(identity) if after else (),
            is_changed,
            helm_move=self._helm_moves.get(_to_key(identity)),
        )
        if not (change and is_changed and before and after):
            return _OwnedObject(diff, case)
        deployer_rules = case.new_claims[-1].deployer.latest.deployer_rules
        compared = remove_ignored_fields(diff.unmasked, deployer_rules, self._jq_filters)
        ignored, immutable = list[FieldPath](), change.immutable_fields
        if compared is not diff.unmasked:
            remaining = set(find_differences(compared.before, compared.after))
            case = replace(case, is_ignored=not remaining)
            if remaining and respects_ignored_fields(deployer_rules):
                paths = find_differences(diff.unmasked.before, diff.unmasked.after)
                ignored = [path for path in paths if not _overlaps(path, remaining)]
                immutable = tuple(
                    path
                    for path in immutable
                    if get_dotted(compared.before, path) != get_dotted(compared.after, path)
                )
        case = replace(case, changes_immutable_field=bool(immutable))
        return _OwnedObject(diff, case, ignored, immutable)


def _may_move(diff: ObjectDiff, old: "_Claims", new: "_Claims") -> bool:
    claims = old.find(diff.identity)
    is_replaced = any(
        claim.deployer.is_deleted or claim.deployer.is_reinstalled for claim in claims
    )
    return is_replaced or claims != new.find(diff.identity)


def _overlaps(path: FieldPath, others: Collection[FieldPath]) -> bool:
    return any(path[: len(other)] == other[: len(path)] for other in others)


def _to_key(identity: Identity) -> ObjectKey:
    return ObjectKey(identity.kind, identity.namespace, identity.name)


class _Claims:
    """Finds the deployers of an object on one side.

    `identities` maps the identity of each compared object to the one that it was rendered with.
    """

    def __init__(
        self,
        releases: Mapping[DeployerChange, ReleaseObjects | None],
        identities: Mapping[Identity, Identity],
    ) -> None:
        self._releases = {deployer: release for deployer, release in releases.items() if release}
        self._identities = identities
        self._unmanaged_crds: dict[DeployerChange, set[ObjectKey]] = {}
        self._default = [*self._releases] if len(self._releases) == 1 else [_UNKNOWN_DEPLOYER]
        self._deployers = defaultdict[Identity, list[DeployerChange]](list)
        if len(self._releases) > 1:
            for deployer in sorted(
                self._releases, key=lambda deployer: bool(deployer.latest.deployer)
            ):
                for identity in _list_members(self._releases[deployer]):
                    self._deployers[identity].append(deployer)

    def read_crds(self, keys: Collection[ObjectKey]) -> None:
        """Find out which of these CRDs come from a chart's `crds/` directory."""
        for deployer, release in self._releases.items():
            if release.deployer_rules.runs_helm:
                self._unmanaged_crds[deployer] = find_unmanaged_crds(release, keys)

    def find(self, identity: Identity) -> list[Claim]:
        rendered = self._identities.get(identity, identity)
        # A cluster-scoped object gets a namespace if the other side sets one by mistake.
        deployers = self._deployers.get(rendered) or self._deployers.get(
            rendered._replace(namespace="")
        )
        return [
            Claim(deployer, _to_key(identity) in self._unmanaged_crds.get(deployer, ()))
            for deployer in deployers or self._default
        ]


def _list_members(release: ReleaseObjects) -> Collection[Identity]:
    if release.members is not None:
        return set(release.members)
    streams = [(text, "the render") for text in (release.crds_directory, release.text)]
    return parse_renders([RawRender(streams, "the render", release.namespace)])[0].identities


@dataclass(frozen=True, slots=True)
class _OwnedObject:
    """An object with its case. An update leaves the `ignored` paths as they are."""

    diff: ObjectDiff
    case: ObjectCase
    ignored: Sequence[FieldPath] = ()
    immutable_fields: tuple[str, ...] = ()

    def list_synced_deployers(self) -> set[DeployerChange]:
        """Return the deployers that this object puts out of sync."""
        case = self.case
        old, new = (
            {claim.deployer for claim in side} for side in (case.old_claims, case.new_claims)
        )
        manifests = filter(None, (case.before, case.after))
        if case.is_ignored or all(map(read_hook_phases, manifests)):
            return set()
        return old | new if case.is_changed else old ^ new

    def apply(self, prediction: Prediction, differ: Differ, sides: Sides) -> ObjectDiff:
        """Return the diff with the action and the facts that the prediction implies."""
        effect, change, mask = prediction.effect, self.diff.change, sides.secrets.mask_title
        if effect is Effect.NONE:
            return self.diff
        change = change or differ.describe_unchanged(self.diff)
        claims = self.case.new_claims or self.case.old_claims
        predicted = replace(
            change,
            action=_ACTIONS.get(effect, change.action),
            is_kept=effect is Effect.KEPT,
            is_applied=effect is not Effect.NOT_APPLIED,
            reason=mask(prediction.reason),
            deployer=mask(claims[-1].deployer.latest.deployer),
        )
        if self.ignored and effect is Effect.UPDATED:
            paths = join_names([mask(format_path(path)) for path in self.ignored])
            predicted = assess_change(self._mark_ignored(predicted, paths))
        elif predicted.action in (Action.DELETE, Action.REPLACE):
            predicted = assess_change(predicted)
        return replace(self.diff, change=predicted)

    def _mark_ignored(self, change: ResourceChange, paths: str) -> ResourceChange:
        fields = change.fields
        if not self.immutable_fields:
            fields = tuple(structs.replace(field, is_immutable=False) for field in fields)
        notes = (*change.notes, f"not applied: {paths}")
        return replace(change, notes=notes, fields=fields, immutable_fields=self.immutable_fields)


def _describe_deployer(deployer: DeployerChange) -> Iterator[str]:
    """Yield warnings about the deployer's own change. They don't need its objects."""
    if not (deployer.current and deployer.proposed):
        return
    before, after, title = deployer.current, deployer.proposed, deployer.proposed.deployer
    if deployer.changed_identity_key:
        yield _describe_new_identity(before, after, deployer.changed_identity_key)
    if after.is_recreated and not before.deployer_rules.no_cascade:
        yield f"{title} is {deployer.deletion}, which also deletes the objects that it deploys"
    if deployer.releases_earlier_edits:
        yield (
            f"{title} gets a new version of its chart, which also releases all earlier edits of "
            f"the chart since {before.chart.version}. This plan doesn't show those"
        )
    if deployer.is_resumed:
        yield _describe_resumption(title)
    elif after.deployer_rules.suspension and not deployer.suspension:
        yield f"{title} may apply this change before it's suspended: suspend it first"
    is_argo = after.deployer_rules.tool in (DeployTool.ARGO_CD, DeployTool.APPLICATION_SET)
    if is_argo and before.deployer_rules.no_prune and not after.deployer_rules.no_prune:
        yield f"{title} starts to prune, and also deletes the objects that it has kept so far"


def _describe_resumption(title: str) -> str:
    return f"{title} is resumed, and also applies all changes since it was suspended"


def _describe_new_identity(before: ReleaseObjects, after: ReleaseObjects, part: str) -> str:
    subject, old, new = "the release", before.name, after.name
    if old == new:
        subject = f"the {part} of release {after.name}"
        old, new = before.identity[part], after.identity[part]
    effect = "Flux uninstalls the old release, which deletes all its objects"
    if not after.deployer_rules.reinstalls_for:
        effect = (
            "Helm installs a second release, and refuses objects that the old one owns. "
            "Uninstalling the old one deletes all its objects"
        )
    return f"{subject} changes from {old} to {new}: {effect}"


def _describe_objects(
    predictions: Sequence[tuple[_OwnedObject, Prediction]], diffs: Sequence[ObjectDiff]
) -> Iterator[str]:
    """Yield warnings about delays, and about objects that move or have several deployers.

    A move that loses data and a second deployer that is new are findings instead.
    """
    losing_deployers = {
        prediction.old_deployer
        for (_, prediction), diff in zip(predictions, diffs, strict=True)
        if prediction.effect is Effect.RECREATED
        if diff.change and diff.change.impact is Impact.DATA_LOSS
    }
    identities = defaultdict[str, list[Identity]](list)
    for item, prediction in predictions:
        case = item.case
        old, new = (_list_titles(claims) for claims in (case.old_claims, case.new_claims))
        is_moved = prediction.effect is Effect.RECREATED and prediction.old_deployer is not None
        if is_moved and prediction.old_deployer not in losing_deployers:
            text = (
                f"{prediction.old_deployer or 'the old deployer'} can delete this before "
                f"{join_names(new) or 'the new deployer'} adopts it. Protect it from deletion in "
                "an earlier commit"
            )
            identities[text].append(item.diff.identity)
        is_hook = case.after is not None and read_hook_phases(case.after)
        if len(old) > 1 and len(new) > 1 and not is_hook and (case.is_changed or old != new):
            text = (
                f"{join_names(new[:-1])} and {new[-1]} both deploy this, and overwrite each other"
            )
            identities[text].append(item.diff.identity)
        for claim in (case.new_claims or case.old_claims)[-1:]:
            if prediction.reason and prediction.reason == claim.deployer.delay:
                yield f"the {claim.deployer.latest.kind} applies its changes {prediction.reason}"
    for text, objects in identities.items():
        yield f"{summarize_titles(objects)}: {text}"


def _list_titles(claims: Sequence[Claim]) -> list[str]:
    """Return the named deployers that keep the object up to date."""
    return sorted(
        {claim.deployer.latest.deployer for claim in claims if not claim.is_in_crds} - {""}
    )
