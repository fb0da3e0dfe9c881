"""Predict the effects of a change that spread from one deployer to others.

A deployer is itself an object, its *manifest*, which another deployer applies. So effects cascade:

    Kustomization/infra prunes Namespace/shop
    └── HelmRelease/shop/db is deleted with its Namespace, although none of its files changed
        └── the objects of its chart are uninstalled

Likewise, an edit of a HelmRelease isn't applied while the Kustomization above it is suspended.

Applications are compared one by one, which can't reveal such effects. So this module first predicts
what happens to the deployers' manifests, to Namespaces and to CRDs, and records the consequences in
these fields of each deployer's `ReleaseObjects`, each with a reason for the report:

    hold         the change doesn't reach the deployer at all
    delay        it arrives later, or only in part
    no_cascade   the deployer is removed, but its objects stay
"""

from collections.abc import Collection, Iterator, Mapping, Sequence

from foretell.frozen import Frozen, replace
from foretell.kubernetes.deployers.changes import DeployerChange, pair_deployers
from foretell.kubernetes.deployers.chart_versions import ChartVersion
from foretell.kubernetes.deployers.deleted_scopes import DeletedScope
from foretell.kubernetes.deployers.releases import ReleaseObjects
from foretell.kubernetes.diff.deployment.effects import Prediction
from foretell.kubernetes.source_agents import argo
from foretell.kubernetes.source_agents.changed_objects import (
    CascadeState,
    ChangedObjects,
    get_deployer_key,
    is_flux_source,
)
from foretell.kubernetes.source_agents.incomparable import find_unfollowed
from foretell.kubernetes.source_agents.pairs import DeployerKey, Render, SourcePairs, list_objects
from foretell.kubernetes.sources.argo_signs import is_settings_map
from foretell.kubernetes.sources.crd_stubs import make_crd_stub
from foretell.kubernetes.sources.objects import RenderedObject
from foretell.kubernetes.sources.specs import RemoteChart
from foretell.model.results.change import Effect
from foretell.model.sides import Sides
from foretell.prose import ObjectKey
from foretell.system.isolation.sandbox import Isolation

_MAX_ROUNDS = 5
"""A deleted Namespace can hold a deployer, which in turn deletes a Namespace, and so on.

Longer chains aren't followed.
"""


class Cascade(Frozen):
    """The effects of a change on all deployers of a target.

    Attributes:
        base: The rules of each deployer in the base, with the consequences added.
        head: The same for the head.
        deleted_scopes: By cluster, the Namespaces and CRDs that are deleted or recreated.
        disturbed: The deployers that are deleted, reinstalled or resumed. They may change objects
            even if their files stay the same.
        installs: The Helm releases that are installed, and not upgraded.
    """

    base: Mapping[DeployerKey, ReleaseObjects]
    head: Mapping[DeployerKey, ReleaseObjects]
    deleted_scopes: Mapping[str, tuple[DeletedScope, ...]]
    disturbed: frozenset[DeployerKey]
    installs: frozenset[DeployerKey]


class _ChangedInput(Frozen):
    """A change of a deployer's manifest, of its files, or of an object that it refers to.

    Attributes:
        hold: Why the change doesn't reach the deployer, or "" if it does.
    """

    hold: str = ""


async def follow_cascade(pairs: SourcePairs, isolation: Isolation) -> Cascade:
    """Compute the cascade. Deployers come from the pull request, so that runs in the sandbox."""
    if len(pairs.pairs) == 1:  # only the path in the agent's config, without any deployer
        return _compute_cascade(pairs)

    small_pairs = [
        replace(pair, base=_shrink(pair.base), head=_shrink(pair.head)) for pair in pairs.pairs
    ]
    return await isolation.run(_compute_cascade, replace(pairs, pairs=small_pairs))


def _shrink(render: Render | None) -> Render | None:
    """Drop CRD schemas and other data that isn't needed here, because the sandbox gets a copy."""
    if render is None:
        return None
    objects = [make_crd_stub(obj) for obj in render.objects]
    return replace(render, objects=objects, second_render=objects, variants=(), values=())


def _compute_cascade(pairs: SourcePairs) -> Cascade:
    objects = ChangedObjects(pairs)
    # The head's source overwrites the base's, so only a removed deployer has its old manifest here.
    sources = {render.source.key: render.source for render in pairs.renders if render.source.rules}
    declared = _read_deployers(pairs, objects.find_changes_compared_elsewhere(sources.values()))
    parents_first = sorted(sources.values(), key=lambda source: len(source.deployers))
    in_head = {key for (_, key), deployer in declared.items() if deployer.new}

    state = CascadeState(declared, deleted_scopes={})
    for _ in range(_MAX_ROUNDS):
        # Start from the declared rules again, so that consequences don't pile up. Each child sees
        # this round's result for its parents, and the previous round's deleted scopes.
        deployers = dict(state.deployers)
        for source in parents_first:
            if source.deployer and source.has_manifest:
                deployers[source.key] = _add_consequences(
                    declared[source.key],
                    source.deployer,
                    objects,
                    CascadeState(deployers, state.deleted_scopes),
                    is_in_head=source.deployed_by in in_head,
                )
        deleted_scopes = objects.find_deleted_scopes(CascadeState(deployers, state.deleted_scopes))

        previous = state
        state = CascadeState(deployers, deleted_scopes)
        if state.has_same_predictions(previous):
            break
    return _summarize(state)


def _read_deployers(
    pairs: SourcePairs, with_other_changes: Collection[DeployerKey]
) -> dict[DeployerKey, DeployerChange]:
    """Return the deployers as their specs declare them, without the effects of other deployers."""
    base = {render.source.key: render for render in pairs.base if render.source.rules}
    head = {render.source.key: render for render in pairs.head if render.source.rules}
    non_empty = {get_deployer_key(obj) for obj in list_objects(pairs.head) if not obj.is_hook}
    with_changed_files = {
        pair.source.deployed_by
        for pair in pairs.pairs
        if pair.changed_files or not pairs.tracks_files
    }

    # A release is one-sided if the other revision doesn't follow it. That includes the planned
    # directory once a Kustomization deploys it, as after `flux bootstrap`.
    unfollowed = find_unfollowed(pairs)
    replaced = {render.source.deployed_by for render in pairs.head if render.replaced_by}
    settings = pairs.sides.map(lambda renders: list(filter(is_settings_map, list_objects(renders))))
    deployers = {}
    for key in base | head:
        old = None
        if render := base.get(key):
            old = _read_release(render, unfollowed.head | replaced, settings)
        new = None
        if render := head.get(key):
            new = replace(
                _read_release(render, unfollowed.base, settings),
                is_empty=key not in non_empty and not render.problems,
                has_changed_files=render.source.deployed_by in with_changed_files,
                has_other_changes=key in with_other_changes,
            )
        deployers[key] = DeployerChange(old, new)
    return deployers


def _read_release(
    render: Render,
    one_sided: Collection[ObjectKey | None],
    argo_settings: Sides[Sequence[RenderedObject]],
) -> ReleaseObjects:
    """Return a deployer's release with the rendered chart, or else the chart name in its spec."""
    assert render.source.rules
    is_one_sided = render.source.deployed_by in one_sided
    release = replace(render.source.rules, charts=render.charts, is_one_sided=is_one_sided)
    if (deployer := render.source.deployer) and deployer.kind == "Application":
        rules = argo.add_exclusions(release.deployer_rules, deployer, argo_settings)
        release = replace(release, deployer_rules=rules)

    spec = render.source.helm_release
    if spec and render.charts:
        return replace(release, chart=render.charts[0])
    if spec and isinstance(spec.chart, RemoteChart):
        return replace(release, chart=ChartVersion(spec.chart.name.rpartition("/")[2]))
    return release


def _add_consequences(
    deployer: DeployerChange,
    manifest: RenderedObject,
    objects: ChangedObjects,
    state: CascadeState,
    *,
    is_in_head: bool,
) -> DeployerChange:
    """Return the deployer with the consequences of what happens to its manifest and its inputs.

    Args:
        is_in_head: The head has the manifest, although it may deploy to another cluster.
    """
    prediction = objects.predict(manifest.key, state)
    old = deployer.old
    new = deployer.new
    if new is None:
        removed = _qualify_removal(deployer.head_or_base, prediction, is_in_head=is_in_head)
        return DeployerChange(removed, None)

    # A manifest that is still in git can be deleted too, for example with its Namespace.
    # `is_recreated` records the deletion, and a `hold` that the manifest isn't created again.
    new = replace(new, needs_pruning=prediction.needs_pruning)
    if prediction.effect is Effect.DELETED:
        hold = f"its {new.kind} is deleted"
        return DeployerChange(old, replace(new, is_recreated=True, hold=hold))
    if prediction.effect is Effect.RECREATED:
        return DeployerChange(old, replace(new, is_recreated=True))

    # An existing deployer still applies some changes if at least one changed input reaches it. For
    # example, a HelmRelease gets its edited `valuesFrom` ConfigMap, although the edit of its own
    # manifest is held by a suspended Kustomization.
    inputs = list(
        _list_changed_inputs(
            deployer, manifest, objects, state=state, manifest_effect=prediction.effect
        )
    )
    holds = [changed.hold for changed in inputs if changed.hold]
    are_all_held = len(holds) == len(inputs)
    if holds and (are_all_held or old is None):
        return DeployerChange(old, replace(new, hold=holds[0]))

    inherited_delay = f"only in part, because {holds[0]}" if holds else prediction.reason
    parent = state.deployers.get(get_deployer_key(manifest))
    own_delay = "" if parent and parent.rules.syncs_applications else new.deployer_rules.delay
    rules = replace(new.deployer_rules, delay=own_delay or inherited_delay)
    return DeployerChange(old, replace(new, deployer_rules=rules))


def _qualify_removal(
    release: ReleaseObjects, manifest: Prediction, *, is_in_head: bool
) -> ReleaseObjects:
    """Mark a removed deployer as keeping its objects, unless its manifest is really deleted.

    For example, a HelmRelease that is removed from git stays if its Kustomization doesn't prune.
    """
    if manifest.effect in (Effect.DELETED, Effect.RECREATED):
        return replace(release, needs_pruning=manifest.needs_pruning)
    if manifest.effect is Effect.NOT_APPLIED:
        return replace(release, hold=f"the change of its {release.kind} isn't applied")
    reason = "its destination changes" if is_in_head else f"its {release.kind} stays"
    waits = manifest.waits_for_prune and not release.deployer_rules.no_cascade
    if waits:
        reason = f"until a manual sync prunes its {release.kind}"
    rules = replace(release.deployer_rules, no_cascade=reason, waits_for_prune=waits)
    return replace(release, deployer_rules=rules)


def _list_changed_inputs(
    deployer: DeployerChange,
    manifest: RenderedObject,
    objects: ChangedObjects,
    *,
    state: CascadeState,
    manifest_effect: Effect,
) -> Iterator[_ChangedInput]:
    old = deployer.old
    new = deployer.head_or_base
    if manifest_effect is Effect.NOT_APPLIED:
        yield _ChangedInput(hold=f"the change of its {new.kind} isn't applied")
    elif manifest_effect is not Effect.NONE:
        yield _ChangedInput()

    # A GitRepository still fetches the commit that suspends it. So it holds back files only if it's
    # suspended in both revisions.
    source_hold = ""
    if old and old.deployer_rules.source_suspension:
        source_hold = new.deployer_rules.source_suspension
    if new.has_changed_files:
        yield _ChangedInput(hold=source_hold)

    if old is None:
        return
    for obj in objects.referable_changes:
        # Any mention of the name counts as a reference, as in `valuesFrom` or `sourceRef`.
        if obj.cluster != manifest.cluster or obj.name not in manifest.text:
            continue
        is_elsewhere = manifest.namespace and obj.namespace != manifest.namespace
        if is_elsewhere and obj.namespace not in manifest.text:
            continue  # many applications can have a ConfigMap of the same name
        if objects.predict(obj.key, state).effect is Effect.NOT_APPLIED:
            yield _ChangedInput(hold=f"the change of {obj.title} isn't applied")
        elif is_flux_source(obj):
            yield _ChangedInput(hold=source_hold)
        else:
            yield _ChangedInput()


def _summarize(state: CascadeState) -> Cascade:
    base = {key: deployer.old for key, deployer in state.deployers.items() if deployer.old}
    head = {key: deployer.new for key, deployer in state.deployers.items() if deployer.new}
    disturbed = {
        key
        for key, deployer in state.deployers.items()
        if deployer.is_deleted or deployer.is_reinstalled or deployer.is_resumed
    }

    # Pair the deployers again: a new one that takes over an abandoned Helm release upgrades it.
    installs = set()
    for cluster in {cluster for cluster, _ in head}:
        for deployer in pair_deployers(_in_cluster(base, cluster), _in_cluster(head, cluster)):
            release = deployer.new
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
