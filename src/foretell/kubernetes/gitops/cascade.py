"""Follow a change from each deployer to the deployers that it deploys.

Applications are compared one by one. But what a deployer does also depends on objects of other
applications: on its own manifest, on what that refers to, and on Namespaces and CRDs. This module
decides those first.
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
from foretell.kubernetes.gitops.pairs import DeployerKey, Render, SourcePairs, list_objects
from foretell.kubernetes.sources.crd_stubs import make_crd_stub
from foretell.kubernetes.sources.objects import RenderedObject
from foretell.kubernetes.sources.specs import RemoteChart
from foretell.model.change import Effect
from foretell.system.sandbox import Isolation
from foretell.text.nested import is_equal

_Key = tuple[str, ...]
_MAX_ROUNDS = 5
"""A deleted Namespace can hold a deployer, which in turn deletes a Namespace, and so on."""


@dataclass(frozen=True, slots=True)
class Cascade:
    """What a change does to the deployers of a target.

    `current` and `proposed` have the deployers' rules, with the consequences added. `disturbed` are
    the deployers that may change objects although their sources stay the same. `installs` are the
    Helm releases that aren't upgrades.
    """

    current: Mapping[DeployerKey, ReleaseObjects]
    proposed: Mapping[DeployerKey, ReleaseObjects]
    deleted_scopes: Mapping[str, tuple[DeletedScope, ...]]
    disturbed: frozenset[DeployerKey]
    installs: frozenset[DeployerKey]


async def follow_cascade(pairs: SourcePairs, isolation: Isolation) -> Cascade:
    """Return the effects on the deployers."""
    if len(pairs.pairs) == 1:  # no deployer has rules that a repository's author wrote
        return _follow(pairs)
    crd_stubs = [
        replace(pair, before=_make_crd_stubs(pair.before), after=_make_crd_stubs(pair.after))
        for pair in pairs.pairs
    ]
    return await isolation.run(_follow, replace(pairs, pairs=crd_stubs))


def _make_crd_stubs(render: Render | None) -> Render | None:
    """Return as much of a render as the cascade reads."""
    if render is None:
        return None
    objects = [make_crd_stub(item) for item in render.objects]
    return replace(render, objects=objects, second_render=objects, variants=(), values=())


def _follow(pairs: SourcePairs) -> Cascade:
    follower = _Follower(pairs)
    for _ in range(_MAX_ROUNDS):
        if not follower.run_round():
            break
    before: dict[DeployerKey, ReleaseObjects] = {}
    after: dict[DeployerKey, ReleaseObjects] = {}
    disturbed = set()
    for key, deployer in follower.deployers.items():
        if deployer.current:
            before[key] = deployer.current
        if deployer.proposed:
            after[key] = deployer.proposed
        if deployer.is_deleted or deployer.is_reinstalled or deployer.is_resumed:
            disturbed.add(key)
    installs = set()
    for cluster in {cluster for cluster, _ in after}:
        for deployer in pair_deployers(_select(before, cluster), _select(after, cluster)):
            if (
                deployer.proposed
                and deployer.proposed.deployer_rules.runs_helm
                and deployer.is_install
            ):
                installs.add((cluster, deployer.proposed.deployer))
    return Cascade(before, after, follower.scopes, frozenset(disturbed), frozenset(installs))


def _select(releases: Mapping[DeployerKey, ReleaseObjects], cluster: str) -> list[ReleaseObjects]:
    return [release for key, release in releases.items() if key[0] == cluster]


class _Follower:
    """Has the state of each deployer, and the deleted Namespaces and CRDs of each cluster."""

    def __init__(self, pairs: SourcePairs) -> None:
        self._current, self._proposed = (
            _index_deployers(pairs.current),
            _index_deployers(pairs.proposed),
        )
        left_out = find_left_out_objects(pairs)
        self._old = _index_objects(pairs.current, left_out.current)
        self._new = _index_objects(pairs.proposed, left_out.proposed)
        renders = self._current | self._proposed
        self._sources = {key: render.source for key, render in renders.items()}
        self._with_changed_files = set[str]()
        for pair in pairs.pairs:
            if pair.changed_files or not pairs.tracks_files:
                self._with_changed_files.add(pair.source.title)

        self._changed = set[_Key]()
        self._references: list[RenderedObject] = []
        self._changed_elsewhere = set[DeployerKey]()
        manifests = {source.deployer.key for source in self._sources.values() if source.deployer}
        for key in self._old.keys() | self._new.keys():
            if _describe(self._old.get(key, ())) == _describe(self._new.get(key, ())):
                continue
            self._changed.add(key)
            definitions = self._list_definitions(key)
            self._references += filter(_may_be_referenced, definitions)
            # A deployer's own manifest is compared in its application, and a moved object in its
            # new deployer's.
            deployers = set(map(_get_deployer_key, definitions))
            if key in manifests or len(deployers) > 1:
                self._changed_elsewhere |= deployers

        self._filled = {
            _get_deployer_key(item) for item in list_objects(pairs.proposed) if not item.is_hook
        }
        self._titles = {title for _, title in self._proposed}
        self.deployers = {key: self._read_deployer(key) for key in self._sources}
        self.scopes: dict[str, tuple[DeletedScope, ...]] = {}

    def run_round(self) -> bool:
        """Update `deployers` from the top down, and then `scopes`. Return whether one changed."""
        previous = self._get_state()
        for key, source in sorted(self._sources.items(), key=lambda item: len(item[1].deployers)):
            if source.deployer and source.has_manifest:
                self.deployers[key] = self._follow(self._read_deployer(key), source.deployer)
        scopes = defaultdict[str, tuple[DeletedScope, ...]](tuple)
        for *_, item in self._old.values():
            if item.identity.group_kind in (NAMESPACE, CRD):
                effect = self._decide(item.key).effect
                if effect is not Effect.NONE and (scope := DeletedScope.find(item.value, effect)):
                    scopes[item.cluster] += (scope,)
        self.scopes = dict(scopes)
        return self._get_state() != previous

    def _get_state(self) -> object:
        return [
            (deployer.current, deployer.proposed) for deployer in self.deployers.values()
        ], self.scopes

    def _read_deployer(self, key: DeployerKey) -> DeployerChange:
        """Return a deployer with the facts about its own objects."""
        before, after = self._current.get(key), self._proposed.get(key)
        proposed = None
        if after:
            proposed = replace(
                _read_rules(after),
                is_empty=key not in self._filled and not after.problems,
                has_changed_files=after.source.title in self._with_changed_files,
                has_other_changes=key in self._changed_elsewhere,
            )
        return DeployerChange(_read_rules(before) if before else None, proposed)

    def _follow(self, deployer: DeployerChange, manifest: RenderedObject) -> DeployerChange:
        """Return the deployer with the consequences of what happens to its own manifest."""
        prediction = self._decide(manifest.key)
        current, proposed = deployer.current, deployer.proposed
        if proposed is None:
            return DeployerChange(self._follow_removal(deployer.latest, prediction.effect), None)
        if prediction.effect is Effect.DELETED:
            hold = f"its {proposed.kind} is deleted"
            return DeployerChange(current, replace(proposed, is_recreated=True, hold=hold))
        if prediction.effect is Effect.RECREATED:
            return DeployerChange(current, replace(proposed, is_recreated=True))
        inputs = list(self._list_changed_inputs(deployer, manifest, prediction))
        withheld = next(filter(None, inputs), "")
        if withheld and (all(inputs) or current is None):
            return DeployerChange(current, replace(proposed, hold=withheld))
        delay = f"only in part, because {withheld}" if withheld else prediction.reason
        delay = proposed.deployer_rules.delay or delay
        return DeployerChange(
            current, replace(proposed, deployer_rules=replace(proposed.deployer_rules, delay=delay))
        )

    def _follow_removal(self, release: ReleaseObjects, effect: Effect) -> ReleaseObjects:
        """Return a deployer that leaves a cluster. `effect` is that on its own manifest."""
        if effect in (Effect.DELETED, Effect.RECREATED):
            return release
        if effect is Effect.NOT_APPLIED:
            return replace(release, hold=f"the change of its {release.kind} isn't applied")
        has_moved = release.deployer in self._titles
        reason = "its destination changes" if has_moved else f"its {release.kind} stays"
        return replace(release, deployer_rules=replace(release.deployer_rules, no_cascade=reason))

    def _list_changed_inputs(
        self, deployer: DeployerChange, manifest: RenderedObject, prediction: Prediction
    ) -> Iterator[str]:
        """Yield for each changed input of a deployer why it doesn't arrive, or "" if it does."""
        release = deployer.latest
        # A source has to fetch the commit that suspends it.
        sides = filter(None, (deployer.current, deployer.proposed))
        is_frozen = deployer.current and all(
            side.deployer_rules.source_suspension for side in sides
        )
        source_suspension = release.deployer_rules.source_suspension if is_frozen else ""
        if prediction.effect is Effect.NOT_APPLIED:
            yield f"the change of its {release.kind} isn't applied"
        elif prediction.effect is not Effect.NONE:
            yield ""
        if release.has_changed_files:
            yield source_suspension
        if deployer.current is None:
            return
        for item in self._references:
            if item.cluster == manifest.cluster and item.name in manifest.text:
                if self._decide(item.key).effect is Effect.NOT_APPLIED:
                    yield f"the change of {item.title} isn't applied"
                else:
                    yield source_suspension if item.group else ""

    def _list_definitions(self, key: _Key) -> list[RenderedObject]:
        return [*self._old.get(key, ()), *self._new.get(key, ())]

    def _list_claims(self, definitions: Iterable[RenderedObject]) -> list[Claim]:
        return [
            Claim(self.deployers[_get_deployer_key(item)], item.is_in_crds) for item in definitions
        ]

    def _decide(self, key: _Key) -> Prediction:
        """Return what happens to an object, given what is known about its deployers so far."""
        old, new = self._old.get(key, []), self._new.get(key, [])
        if not (old or new):
            return Prediction(Effect.NONE)
        item = (new or old)[-1]
        # A CRD that moves from `templates/` to `crds/` leaves its release.
        managed = {other.deployers for other in old if not other.is_in_crds}
        new = [other for other in new if not (other.is_in_crds and other.deployers in managed)]
        old_claims, new_claims = self._list_claims(old), self._list_claims(new)
        scope = find_scope(self.scopes.get(item.cluster, ()), item.identity)
        is_uninstalled = any(
            claim.deployer.is_deleted or claim.deployer.is_reinstalled for claim in old_claims
        )
        if not (key in self._changed or scope or is_uninstalled):
            return Prediction(Effect.NONE)
        before = old[-1].value if old else None
        after = new[-1].value if new else None
        case = ObjectCase(before, after, old_claims, new_claims, not is_equal(before, after))
        if before and after and case.is_changed:
            deployer_rules = new_claims[-1].deployer.latest.deployer_rules
            pair = remove_ignored_fields(Pair(item.identity, before, after), deployer_rules, {})
            case = replace(case, is_ignored=is_equal(pair.before, pair.after))
        return decide_effect(replace(case, scope=scope))


def _index_deployers(renders: Iterable[Render]) -> dict[DeployerKey, Render]:
    return {render.source.key: render for render in renders if render.source.rules}


def _read_rules(render: Render) -> ReleaseObjects:
    """Return a deployer's rules, with the charts that its render or else its spec names."""
    assert render.source.rules
    rules, release = replace(render.source.rules, charts=render.charts), render.source.helm_release
    if release and render.charts:
        chart = render.charts[0]
        if render.source.deployer is None:  # the user's own helm deploys it
            rules = replace(
                rules,
                deployer_rules=replace(
                    rules.deployer_rules, is_server_side=chart.is_rendered_by_helm_4
                ),
            )
        return replace(rules, chart=chart)
    if release and isinstance(release.chart, RemoteChart):
        return replace(rules, chart=ChartVersion(release.chart.name.rpartition("/")[2]))
    return rules


def _index_objects(
    renders: Iterable[Render], left_out: Collection[RenderedObject]
) -> dict[_Key, list[RenderedObject]]:
    """Return the definitions of each object that can be compared with the other side."""
    definitions = defaultdict[_Key, list[RenderedObject]](list)
    for item in list_objects(renders):
        if item not in left_out:
            definitions[item.key].append(item)
    return dict(definitions)


def _describe(definitions: Sequence[RenderedObject]) -> set[tuple[str, str, bool]]:
    return {(item.text, item.deployers[-1], item.is_in_crds) for item in definitions}


def _get_deployer_key(item: RenderedObject) -> DeployerKey:
    return item.cluster, item.deployers[-1]


def _may_be_referenced(item: RenderedObject) -> bool:
    is_data = (item.group, item.kind) in (("", "ConfigMap"), ("", "Secret"))
    return is_data or item.group.startswith("source.")
