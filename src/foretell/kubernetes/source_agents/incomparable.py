"""Find the objects to leave out of a diff, because only one revision could render them.

Suppose that a pull request bumps the chart of `HelmRelease/shop/web` to a version that can't be
downloaded. The head then has none of the chart's objects, and a plain diff would show them all as
deleted. So they're left out, and a diagnostic makes the result Unknown.

An object that both revisions render stays in the diff. But it may only seem to move from or to a
deployer that one revision couldn't follow, so it isn't predicted to be pruned and created again.
"""

from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from functools import partial
from operator import attrgetter
from typing import NamedTuple

from foretell.frozen import Frozen
from foretell.kubernetes.objects.identity import CLUSTER_SCOPED, KUSTOMIZE_HASH
from foretell.kubernetes.source_agents.pairs import Render, SourcePair, SourcePairs, list_objects
from foretell.kubernetes.source_agents.problem_changes import (
    is_repaired,
    list_new_problems,
    list_removed_problems,
    only_repairs_yaml,
)
from foretell.kubernetes.sources.objects import RenderedObject
from foretell.kubernetes.sources.problems import ProblemScope, RenderProblem, SkippedGenerator
from foretell.model.diagnostic import Diagnostic
from foretell.prose import ObjectKey, compose
from foretell.reasons import Reason


class LeftOut(Frozen):
    """The incomparable objects of each revision."""

    base: frozenset[RenderedObject] = frozenset()
    head: frozenset[RenderedObject] = frozenset()


class Unfollowed(Frozen):
    """The deployers whose source a revision couldn't read, and those hidden below them.

    If the root's own deployer is among them, both sets have None too: the planned directory only
    stands in for the source that is really deployed.
    """

    base: set[ObjectKey | None]
    head: set[ObjectKey | None]


class _Generator(NamedTuple):
    """An entry of Kustomize's `configMapGenerator` or `secretGenerator`."""

    deployer: ObjectKey | None
    name: str

    def may_generate(self, obj: RenderedObject) -> bool:
        if obj.kind not in ("ConfigMap", "Secret") or obj.deployed_by != self.deployer:
            return False
        return self.name in obj.name  # Kustomize can turn `db` into `prod-db-7h2k5m9c4t`


def find_left_out_objects(pairs: SourcePairs) -> LeftOut:
    """Return the objects whose difference may only be due to an incomplete render."""
    if not (pairs.has_base and pairs.has_head):
        return LeftOut()

    affected = pairs.affected
    new_problems = [
        (pair.source.deployed_by, problem)
        for pair in affected
        for problem in list_new_problems(pair, pairs)
    ]
    refused_by_flux = {deployer for deployer, problem in new_problems if problem.flux_check}
    lacking_objects = {deployer for deployer, problem in new_problems if problem.lacks_objects}
    incomplete_in_head = refused_by_flux | lacking_objects
    incomplete_in_base = {
        pair.source.deployed_by for pair in affected if _is_incomplete_in_base(pair)
    }

    generators = {
        _Generator(pair.source.deployed_by, name)
        for pair in affected
        for name in _find_replaced_generators(pair)
    }
    toggled = [versions for pair in affected for versions in list_toggled_namespaces(pair)]
    converting = {pair.source.deployed_by for pair in affected if pair.converts_file}
    if not (incomplete_in_base or incomplete_in_head or generators or toggled or converting):
        return LeftOut()

    unreliable = refused_by_flux | converting
    select = partial(_select_incomparable, unreliable=unreliable, generators=generators)
    old_objects = select(pairs.base, pairs.head, incomplete_in_other=incomplete_in_head)
    new_objects = select(pairs.head, pairs.base, incomplete_in_other=incomplete_in_base)
    old_objects |= _find_apparent_root_deletions(pairs)
    failing = {deployer for deployer, problem in new_problems if problem.is_error}
    shared = _find_apparent_moves(pairs, failing & lacking_objects)
    return LeftOut(
        base=old_objects | shared.base | {old for old, _ in toggled},
        head=new_objects | shared.head | {new for _, new in toggled},
    )


def find_unfollowed(pairs: SourcePairs) -> Unfollowed:
    """Return the deployers that a change switches from or to a source such as another branch."""
    base = set[ObjectKey | None]()
    head = set[ObjectKey | None]()
    for pair in pairs.affected:  # parents come first
        source = pair.source
        if source.deployer is None:
            continue

        parent = source.deployer.deployed_by
        is_hidden_in_base = _hides_source(list_removed_problems(pair)) and not is_repaired(pair)
        if is_hidden_in_base or (pair.base is None and parent in base):
            base.add(source.deployed_by)
        is_hidden_in_head = _hides_source(list_new_problems(pair, pairs))
        if is_hidden_in_head or (pair.head is None and parent in head):
            head.add(source.deployed_by)

    if (base or head) and (base | head) & _find_root_deployers(pairs):
        return Unfollowed(base | {None}, head | {None})
    return Unfollowed(base, head)


def _find_root_deployers(pairs: SourcePairs) -> set[ObjectKey | None]:
    """Return the deployers in the root that render their own manifest, such as `flux-system`."""
    objects = list_objects(pairs.renders)
    return {obj.deployed_by for obj in objects if obj.deployers == (None, obj.object_key)}


def _hides_source(problems: Sequence[RenderProblem]) -> bool:
    return any(
        problem.lacks_objects and problem.scope is ProblemScope.SOURCE for problem in problems
    )


def _find_apparent_root_deletions(pairs: SourcePairs) -> set[RenderedObject]:
    """Return the objects that leave an unfollowed root, and those that they deploy."""
    if None not in find_unfollowed(pairs).base:
        return set()

    new_keys = {obj.key for obj in list_objects(pairs.head, with_second_render=True)}
    old = list_objects(pairs.base, with_second_render=True)
    missing = [obj for obj in old if obj.key not in new_keys]
    removed = {obj.object_key for obj in missing if obj.deployed_by is None}
    return {
        obj for obj in missing if obj.deployed_by is None or removed.intersection(obj.deployers)
    }


def diagnose_uncertain_moves(pairs: SourcePairs, left_out: LeftOut) -> Iterator[Diagnostic]:
    """Yield a diagnostic for each object that may move from or to an unfollowed deployer."""
    unfollowed = find_unfollowed(pairs)
    if not (unfollowed.base or unfollowed.head):
        return

    root = {None, *_find_root_deployers(pairs)}
    may_remain = unfollowed.head | {obj.object_key for obj in left_out.base}
    old_deployers = {obj.key: obj.deployed_by for obj in list_objects(pairs.base)}
    for obj in {obj.key: obj for obj in list_objects(pairs.head)}.values():
        new = obj.deployed_by
        old = old_deployers.get(obj.key, new)
        is_moved = old != new and not {old, new} <= root and obj not in left_out.head
        if is_moved and (old in may_remain or new in unfollowed.base):
            yield _describe_object(obj.object_key, Reason.ONE_SIDE, "recreated")


def _find_apparent_moves(pairs: SourcePairs, failing: set[ObjectKey | None]) -> LeftOut:
    """Return all definitions of the objects that a failing deployer lacks, but another one has.

    They would show as pruned and created again, although a deployer that fails prunes nothing.
    """
    old = list_objects(pairs.base, with_second_render=True)
    new = list_objects(pairs.head, with_second_render=True)
    keys = {obj.key for obj in old if failing.intersection(obj.deployers)}
    keys &= {obj.key for obj in new}
    keys -= {obj.key for obj in new if failing.intersection(obj.deployers)}
    return LeftOut(
        base=frozenset(obj for obj in old if obj.key in keys),
        head=frozenset(obj for obj in new if obj.key in keys),
    )


def _is_incomplete_in_base(pair: SourcePair) -> bool:
    # The objects of a repaired source stay in the diff, where they show as added.
    lacked_objects = any(problem.lacks_objects for problem in list_removed_problems(pair))
    return lacked_objects and not is_repaired(pair)


def diagnose_left_out_objects(pairs: SourcePairs, left_out: LeftOut) -> Iterator[Diagnostic]:
    """Yield a diagnostic for each object that is left out, unless an error explains its absence."""
    identify = attrgetter("key", "deployers", "text")
    unchanged = {identify(obj) for obj in left_out.base}
    unchanged &= {identify(obj) for obj in left_out.head}
    left_out = LeftOut(
        base=frozenset(obj for obj in left_out.base if identify(obj) not in unchanged),
        head=frozenset(obj for obj in left_out.head if identify(obj) not in unchanged),
    )

    # With a placeholder for Git LFS, a generated object has another hash in its name.
    converting = {pair.source.deployed_by for pair in pairs.affected if pair.converts_file}
    regenerated = _strip_hashes(left_out.base, converting)
    regenerated &= _strip_hashes(left_out.head, converting)
    for key in sorted(regenerated, key=str):
        yield _describe_object(key, Reason.ONE_SIDE, "modified")
    left_out = LeftOut(
        base=frozenset(obj for obj in left_out.base if _strip_hash(obj) not in regenerated),
        head=frozenset(obj for obj in left_out.head if _strip_hash(obj) not in regenerated),
    )

    repaired_deployers = {
        pair.source.deployed_by for pair in pairs.affected if only_repairs_yaml(pair)
    }
    repaired = {obj for obj in left_out.head if repaired_deployers.intersection(obj.deployers)}
    describe_new = partial(_describe_objects, other_revision=pairs.base, action_if_missing="added")
    yield from describe_new(repaired, Reason.UNREADABLE_BASE)
    yield from describe_new(left_out.head - repaired, Reason.ONE_SIDE)

    failing_deployers = {
        render.source.deployed_by
        for render in pairs.head
        if any(problem.is_error and not problem.flux_check for problem in render.problems)
    }
    unexplained = [obj for obj in left_out.base if failing_deployers.isdisjoint(obj.deployers)]
    yield from _describe_objects(
        unexplained, Reason.ONE_SIDE, pairs.head, action_if_missing="deleted"
    )


def _strip_hashes(
    objects: Collection[RenderedObject], deployers: set[ObjectKey | None]
) -> set[ObjectKey]:
    return {_strip_hash(obj) for obj in objects if obj.deployed_by in deployers}


def _strip_hash(obj: RenderedObject) -> ObjectKey:
    return ObjectKey(obj.kind, obj.namespace, KUSTOMIZE_HASH.sub("", obj.name))


def _describe_objects(
    objects: Collection[RenderedObject],
    reason: Reason,
    other_revision: Sequence[Render],
    *,
    action_if_missing: str,
) -> Iterator[Diagnostic]:
    if not objects:
        return
    other_keys = {obj.key for obj in list_objects(other_revision)}
    for obj in sorted(objects, key=lambda obj: obj.key):
        action = "modified" if obj.key in other_keys else action_if_missing
        yield _describe_object(obj.object_key, reason, action)


def _describe_object(key: ObjectKey, reason: Reason, action: str) -> Diagnostic:
    text = compose(
        t"the object may be {action}, but the old or the new version can't be fully rendered"
    )
    return Diagnostic.of(reason, text, key)


def list_toggled_namespaces(pair: SourcePair) -> Iterator[tuple[RenderedObject, RenderedObject]]:
    """Yield the old and new version of each object from Flux that gains or loses its namespace.

    Both are the same object if their kind is cluster-scoped, such as cert-manager's ClusterIssuer.
    But the scope of a custom kind is in its CRD, which may exist only in the cluster.
    """
    deployer = pair.source.deployer
    is_applied_by_flux = deployer and deployer.kind in ("Kustomization", "ResourceSet")
    if not (pair.base and pair.head and is_applied_by_flux):
        return

    new_keys = {new.key for new in pair.head.objects}
    removed = {
        (obj.group, obj.kind, obj.name): obj for obj in pair.base.objects if obj.key not in new_keys
    }

    for new in pair.head.objects:
        old = removed.get((new.group, new.kind, new.name))
        if old is None or (new.group, new.kind) in CLUSTER_SCOPED:
            continue
        if not old.namespace or not new.namespace:
            yield old, new


def _select_incomparable(
    revision: Sequence[Render],
    other_revision: Sequence[Render],
    *,
    incomplete_in_other: set[ObjectKey | None],
    unreliable: set[ObjectKey | None],
    generators: Collection[_Generator],
) -> frozenset[RenderedObject]:
    """Return the objects that the other revision may only seem to lack, or to define differently.

    Args:
        incomplete_in_other: The deployers that lack objects in the other revision.
        unreliable: The deployers whose new objects Flux won't apply, or that have a placeholder for
            a file of Git LFS in only one revision.
        generators: The generators that a plug-in may replace in one of the revisions.
    """
    other_objects = list_objects(other_revision)
    other_keys = {obj.key for obj in other_objects}
    other_texts = {obj.text for obj in other_objects}

    incomparable = set()
    for obj in list_objects(revision, with_second_render=True):
        is_missing_in_other = obj.key not in other_keys
        differs_in_other = obj.text not in other_texts
        if (
            (is_missing_in_other and incomplete_in_other.intersection(obj.deployers))
            or (differs_in_other and unreliable.intersection(obj.deployers))
            or (differs_in_other and any(generator.may_generate(obj) for generator in generators))
        ):
            incomparable.add(obj)
    return frozenset(incomparable)


def _find_replaced_generators(pair: SourcePair) -> Iterator[str]:
    """Yield the names of the generators that a plug-in may replace in the other revision.

    For example, a pull request removes a `secretGenerator` entry, and adds a generator plug-in.
    Foretell doesn't run the plug-in, so the Secret would wrongly show as deleted.
    """
    if not (pair.base and pair.head):
        return
    old, new = pair.base, pair.head
    old_plugins, new_plugins = _list_plugin_digests(old), _list_plugin_digests(new)
    if new_plugins - old_plugins:  # an added plug-in may replace the removed generators
        yield from Counter(old.generators) - Counter(new.generators)
    if old_plugins - new_plugins:  # the added generators may replace a removed plug-in
        yield from Counter(new.generators) - Counter(old.generators)


def _list_plugin_digests(render: Render) -> set[str]:
    causes = (problem.cause for problem in render.problems)
    return {cause.config_digest for cause in causes if isinstance(cause, SkippedGenerator)}
