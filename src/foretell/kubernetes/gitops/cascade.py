"""Predict the effects of a change that spread from one deployer to others.

A *deployer* is the Flux Kustomization, HelmRelease or Argo CD Application that deploys objects. It
is itself an object, its *manifest*, which another deployer applies. So effects cascade:

    Kustomization/infra prunes Namespace/shop
    └── HelmRelease/shop/db is deleted with its Namespace, although none of its files changed
        └── the objects of its chart are uninstalled

Likewise, an edit of a HelmRelease isn't applied while the Kustomization above it is suspended.

Applications are compared one by one, which can't reveal such effects. So this module first predicts
what happens to the deployers' manifests, to Namespaces and to CRDs, and records the consequences in
each deployer's `ReleaseObjects`. The rules for a single object are in `diff/effects.py` (ADR 27).
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from foretell.kubernetes.diff.deployers import remove_ignored_fields
from foretell.kubernetes.diff.effects import (
    Claim,
    DeletedScope,
    DeployerChange,
    ObjectCase,
    Prediction,
    decide_effect,
    find_scope,
    pair_deployers,
)
from foretell.kubernetes.diff.identity import CRD, NAMESPACE
from foretell.kubernetes.diff.pairing import Pair
from foretell.kubernetes.diff.releases import ChartVersion, ReleaseObjects
from foretell.kubernetes.gitops.incomparable import find_left_out_objects
from foretell.kubernetes.gitops.pairs import (
    DeployerKey,
    ObjectSource,
    Render,
    SourcePairs,
    list_objects,
)
from foretell.kubernetes.sources.crd_stubs import make_crd_stub
from foretell.kubernetes.sources.objects import RenderedObject
from foretell.kubernetes.sources.specs import RemoteChart
from foretell.model.change import Effect
from foretell.system.sandbox import Isolation
from foretell.text.nested import is_equal

_ObjectKey = tuple[str, ...]
_MAX_ROUNDS = 5
"""A deleted Namespace can hold a deployer, which in turn deletes a Namespace, and so on."""


@dataclass(frozen=True, slots=True)
class Cascade:
    """The effects of a change on all deployers of a target.

    Attributes:
        current: The rules of each deployer in the base, with the consequences added.
        proposed: The same for the head.
        deleted_scopes: By cluster, the Namespaces and CRDs that are deleted or recreated.
        disturbed: The deployers that are deleted, reinstalled or resumed. They may change objects
            even if their files stay the same.
        installs: The Helm releases that are installed, and not upgraded.
    """

    current: Mapping[DeployerKey, ReleaseObjects]
    proposed: Mapping[DeployerKey, ReleaseObjects]
    deleted_scopes: Mapping[str, tuple[DeletedScope, ...]]
    disturbed: frozenset[DeployerKey]
    installs: frozenset[DeployerKey]


@dataclass(frozen=True, slots=True)
class _State:
    """The predictions so far. `deleted_scopes` is by cluster."""

    deployers: Mapping[DeployerKey, DeployerChange]
    deleted_scopes: Mapping[str, tuple[DeletedScope, ...]]

    def snapshot(self) -> object:
        """Return a form that compares by value. A `DeployerChange` compares by identity."""
        rules = [(deployer.current, deployer.proposed) for deployer in self.deployers.values()]
        return rules, self.deleted_scopes


async def follow_cascade(pairs: SourcePairs, isolation: Isolation) -> Cascade:
    """Compute the cascade. Deployers come from the pull request, so that runs in the sandbox."""
    if len(pairs.pairs) == 1:  # only the path in the agent's config, without any deployer
        return _compute_cascade(pairs)

    small_pairs = [
        replace(pair, before=_shrink(pair.before), after=_shrink(pair.after))
        for pair in pairs.pairs
    ]
    return await isolation.run(_compute_cascade, replace(pairs, pairs=small_pairs))


def _shrink(render: Render | None) -> Render | None:
    """Drop CRD schemas and other data that isn't needed here, because the sandbox gets a copy."""
    if render is None:
        return None
    objects = [make_crd_stub(obj) for obj in render.objects]
    return replace(render, objects=objects, second_render=objects, variants=(), values=())


def _compute_cascade(pairs: SourcePairs) -> Cascade:
    objects = _ObjectChanges(pairs)
    sources = {render.source.key: render.source for render in pairs.renders if render.source.rules}
    declared = _read_deployers(pairs, objects.find_changes_compared_elsewhere(sources.values()))
    parents_first = sorted(sources.values(), key=lambda source: len(source.deployers))
    head_titles = {title for (_, title), deployer in declared.items() if deployer.proposed}

    state = _State(declared, deleted_scopes={})
    for _ in range(_MAX_ROUNDS):
        deployers = dict(state.deployers)
        for source in parents_first:
            if source.deployer and source.has_manifest:
                deployers[source.key] = _add_consequences(
                    declared[source.key],
                    source.deployer,
                    objects,
                    _State(deployers, state.deleted_scopes),
                    is_in_head=source.title in head_titles,
                )
        deleted_scopes = objects.find_deleted_scopes(_State(deployers, state.deleted_scopes))

        previous = state
        state = _State(deployers, deleted_scopes)
        if state.snapshot() == previous.snapshot():
            break
    return _summarize(state)


class _ObjectChanges:
    """The objects of both revisions. An object that several deployers define occurs repeatedly.

    Attributes:
        changed_inputs: The changed objects that a deployer could refer to: ConfigMaps, Secrets and
            Flux sources such as a GitRepository.
    """

    def __init__(self, pairs: SourcePairs) -> None:
        left_out = find_left_out_objects(pairs)
        self._old = _index_objects(pairs.current, left_out.current)
        self._new = _index_objects(pairs.proposed, left_out.proposed)

        self._changed: dict[_ObjectKey, list[RenderedObject]] = {}
        self.changed_inputs: list[RenderedObject] = []
        for key in self._old.keys() | self._new.keys():
            old, new = self._old.get(key, []), self._new.get(key, [])
            if _fingerprint(old) != _fingerprint(new):
                self._changed[key] = old + new
                self.changed_inputs += filter(_may_be_deployer_input, old + new)

    def find_changes_compared_elsewhere(self, sources: Iterable[ObjectSource]) -> set[DeployerKey]:
        """Return the deployers that have a changed object which another application's diff shows.

        A child Application's manifest is in the child's diff, and a moved object is in the diff of
        its new deployer.
        """
        manifests = {source.deployer.key for source in sources if source.deployer}
        result = set[DeployerKey]()
        for key, definitions in self._changed.items():
            deployers = set(map(_get_deployer_key, definitions))
            if key in manifests or len(deployers) > 1:
                result |= deployers
        return result

    def find_deleted_scopes(self, state: _State) -> dict[str, tuple[DeletedScope, ...]]:
        scopes = defaultdict[str, tuple[DeletedScope, ...]](tuple)
        for key, definitions in self._old.items():
            obj = definitions[-1]
            if obj.identity.group_kind not in (NAMESPACE, CRD):
                continue
            if scope := DeletedScope.find(obj.value, self.predict(key, state).effect):
                scopes[obj.cluster] += (scope,)
        return dict(scopes)

    def predict(self, key: _ObjectKey, state: _State) -> Prediction:
        """Return what happens to an object in the cluster. Its last definition counts."""
        old, new = self._old.get(key, []), self._new.get(key, [])
        if not (old or new):
            return Prediction(Effect.NONE)
        latest = (new or old)[-1]

        # A CRD that moves from `templates/` to `crds/` leaves its Helm release, as if removed.
        templated_by = {obj.deployers for obj in old if not obj.is_in_crds}
        new = [obj for obj in new if not (obj.is_in_crds and obj.deployers in templated_by)]

        old_claims = [Claim(state.deployers[_get_deployer_key(obj)], obj.is_in_crds) for obj in old]
        new_claims = [Claim(state.deployers[_get_deployer_key(obj)], obj.is_in_crds) for obj in new]
        deleted_scope = find_scope(state.deleted_scopes.get(latest.cluster, ()), latest.identity)
        is_uninstalled = any(
            claim.deployer.is_deleted or claim.deployer.is_reinstalled for claim in old_claims
        )
        if not (key in self._changed or deleted_scope or is_uninstalled):
            return Prediction(Effect.NONE)

        old_value = old[-1].value if old else None
        new_value = new[-1].value if new else None
        is_changed = not is_equal(old_value, new_value)
        is_ignored = False
        if old_value and new_value and is_changed:
            rules = new_claims[-1].deployer.latest.deployer_rules
            pair = remove_ignored_fields(Pair(latest.identity, old_value, new_value), rules, {})
            is_ignored = is_equal(pair.before, pair.after)

        case = ObjectCase(
            old_value,
            new_value,
            old_claims,
            new_claims,
            is_changed=is_changed,
            is_ignored=is_ignored,
            scope=deleted_scope,
        )
        return decide_effect(case)


def _read_deployers(
    pairs: SourcePairs, with_other_changes: Collection[DeployerKey]
) -> dict[DeployerKey, DeployerChange]:
    """Return the deployers as their specs declare them, without the effects of other deployers."""
    base = {render.source.key: render for render in pairs.current if render.source.rules}
    head = {render.source.key: render for render in pairs.proposed if render.source.rules}
    non_empty = {_get_deployer_key(obj) for obj in list_objects(pairs.proposed) if not obj.is_hook}
    with_changed_files = {
        pair.source.title for pair in pairs.pairs if pair.changed_files or not pairs.tracks_files
    }

    deployers = {}
    for key in base | head:
        old = _read_rules(base[key]) if key in base else None
        new = None
        if render := head.get(key):
            new = replace(
                _read_rules(render),
                is_empty=key not in non_empty and not render.problems,
                has_changed_files=render.source.title in with_changed_files,
                has_other_changes=key in with_other_changes,
            )
        deployers[key] = DeployerChange(old, new)
    return deployers


def _read_rules(render: Render) -> ReleaseObjects:
    """Return a deployer's rules, with the rendered chart, or else the chart name in its spec."""
    assert render.source.rules
    release = replace(render.source.rules, charts=render.charts)
    spec = render.source.helm_release
    if spec and render.charts:
        chart = render.charts[0]
        rules = release.deployer_rules
        if render.source.deployer is None:
            # The user's own helm deploys this release, and Helm 4 uses server-side apply.
            rules = replace(rules, is_server_side=chart.is_rendered_by_helm_4)
        return replace(release, chart=chart, deployer_rules=rules)
    if spec and isinstance(spec.chart, RemoteChart):
        return replace(release, chart=ChartVersion(spec.chart.name.rpartition("/")[2]))
    return release


def _add_consequences(
    deployer: DeployerChange,
    manifest: RenderedObject,
    objects: _ObjectChanges,
    state: _State,
    *,
    is_in_head: bool,
) -> DeployerChange:
    """Return the deployer with the consequences of what happens to its manifest and its inputs.

    A `hold` is the reason why the change doesn't reach the deployer at all.

    Args:
        is_in_head: The head has the manifest, although it may deploy to another cluster.
    """
    prediction = objects.predict(manifest.key, state)
    old, new = deployer.current, deployer.proposed
    if new is None:
        removed = _qualify_removal(deployer.latest, prediction.effect, has_moved=is_in_head)
        return DeployerChange(removed, None)

    # A manifest that is still in git can be deleted too, for example with its Namespace. Together
    # with a `hold`, `is_recreated` means that it doesn't come back.
    if prediction.effect is Effect.DELETED:
        hold = f"its {new.kind} is deleted"
        return DeployerChange(old, replace(new, is_recreated=True, hold=hold))
    if prediction.effect is Effect.RECREATED:
        return DeployerChange(old, replace(new, is_recreated=True))

    # An existing deployer still applies some changes if at least one changed input reaches it.
    holds = list(_list_input_holds(deployer, manifest, objects, state, effect=prediction.effect))
    first_hold = next(filter(None, holds), None)
    if first_hold and (all(holds) or old is None):
        return DeployerChange(old, replace(new, hold=first_hold))

    inherited_delay = f"only in part, because {first_hold}" if first_hold else prediction.reason
    rules = replace(new.deployer_rules, delay=new.deployer_rules.delay or inherited_delay)
    return DeployerChange(old, replace(new, deployer_rules=rules))


def _qualify_removal(release: ReleaseObjects, effect: Effect, *, has_moved: bool) -> ReleaseObjects:
    """Mark a removed deployer as keeping its objects, unless `effect` deletes its manifest."""
    if effect in (Effect.DELETED, Effect.RECREATED):
        return release
    if effect is Effect.NOT_APPLIED:
        return replace(release, hold=f"the change of its {release.kind} isn't applied")
    reason = "its destination changes" if has_moved else f"its {release.kind} stays"
    return replace(release, deployer_rules=replace(release.deployer_rules, no_cascade=reason))


def _list_input_holds(
    deployer: DeployerChange,
    manifest: RenderedObject,
    objects: _ObjectChanges,
    state: _State,
    *,
    effect: Effect,
) -> Iterator[str | None]:
    """For each changed input, yield why it doesn't reach the deployer, or None if it does.

    The inputs are its manifest, which has `effect`, its files, and the objects that it refers to.
    """
    old, new = deployer.current, deployer.latest
    if effect is Effect.NOT_APPLIED:
        yield f"the change of its {new.kind} isn't applied"
    elif effect is not Effect.NONE:
        yield None

    # A GitRepository still fetches the commit that suspends it. So it holds back files only if it's
    # suspended in both revisions.
    source_hold = None
    if old and old.deployer_rules.source_suspension:
        source_hold = new.deployer_rules.source_suspension or None
    if new.has_changed_files:
        yield source_hold

    if old is None:
        return
    for obj in objects.changed_inputs:
        # Any mention of the name counts as a reference, as in `valuesFrom` or `sourceRef`.
        if obj.cluster != manifest.cluster or obj.name not in manifest.text:
            continue
        if objects.predict(obj.key, state).effect is Effect.NOT_APPLIED:
            yield f"the change of {obj.title} isn't applied"
        else:
            yield source_hold if _is_flux_source(obj) else None


def _summarize(state: _State) -> Cascade:
    base: dict[DeployerKey, ReleaseObjects] = {}
    head: dict[DeployerKey, ReleaseObjects] = {}
    disturbed = set()
    for key, deployer in state.deployers.items():
        if deployer.current:
            base[key] = deployer.current
        if deployer.proposed:
            head[key] = deployer.proposed
        if deployer.is_deleted or deployer.is_reinstalled or deployer.is_resumed:
            disturbed.add(key)

    # Pair the deployers again: a new one that takes over an abandoned Helm release upgrades it.
    installs = set()
    for cluster in {cluster for cluster, _ in head}:
        for deployer in pair_deployers(_in_cluster(base, cluster), _in_cluster(head, cluster)):
            release = deployer.proposed
            if release and release.deployer_rules.runs_helm and deployer.is_install:
                installs.add((cluster, release.deployer))

    return Cascade(
        base,
        head,
        state.deleted_scopes,
        disturbed=frozenset(disturbed),
        installs=frozenset(installs),
    )


def _in_cluster(releases: Mapping[DeployerKey, ReleaseObjects], name: str) -> list[ReleaseObjects]:
    return [release for (cluster, _), release in releases.items() if cluster == name]


def _index_objects(
    renders: Iterable[Render], left_out: Collection[RenderedObject]
) -> dict[_ObjectKey, list[RenderedObject]]:
    """Return the definitions of each object, except those that an incomplete render leaves out."""
    definitions = defaultdict[_ObjectKey, list[RenderedObject]](list)
    for obj in list_objects(renders):
        if obj not in left_out:
            definitions[obj.key].append(obj)
    return dict(definitions)


def _fingerprint(definitions: Sequence[RenderedObject]) -> set[tuple[str, str, bool]]:
    return {(obj.text, obj.deployers[-1], obj.is_in_crds) for obj in definitions}


def _get_deployer_key(obj: RenderedObject) -> DeployerKey:
    return obj.cluster, obj.deployers[-1]


def _may_be_deployer_input(obj: RenderedObject) -> bool:
    return (obj.group, obj.kind) in (("", "ConfigMap"), ("", "Secret")) or _is_flux_source(obj)


def _is_flux_source(obj: RenderedObject) -> bool:
    return obj.group.startswith("source.")  # such as source.toolkit.fluxcd.io
