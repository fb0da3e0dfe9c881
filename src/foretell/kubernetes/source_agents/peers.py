"""Check a listed path together with its *peers*, the other paths in the same cluster.

Each path stays a target of its own, with its own diff, rules and errors. But the objects of one
cluster refer to each other:

    k8s/config: [prod/west]    the change deletes its ConfigMap
    k8s/web: [prod/west]       its pods read that ConfigMap: rendered once, for the checks
    k8s/batch: [prod/west]     unrelated: skipped

So the cluster is walked once, with each path as a root. That renders only the paths that the change
affects or that a check needs. Each affected target then walks its own sources, and takes its peers
from the cluster's walk.

Two types of targets walk the cluster again, with their own sources in place of their path: those
with Flux or Argo CD objects, which can read the objects of a peer, and those that differ from their
path, for example because the pull request edits their entry.

The search for secrets gets all peers, and the checks those that `peer_index.py` selects. The
target's diff gets only the objects that its own change *carries along*:

- An object that moves between the target and a peer. Both show it as modified, so that the rules of
  both evaluate it.
- An object in a Namespace or of a CRD that the target deletes.
- A peer's different definition of an object that the target adds or removes. The object exists in
  both revisions, so it's compared with that one, and `duplicates.py` makes the result Unknown.
"""

from collections.abc import Iterable, Iterator, Sequence, Set
from dataclasses import dataclass
from functools import cached_property, partial
from pathlib import Path
from typing import NamedTuple

from foretell.errors import AgentRejected
from foretell.frozen import Frozen, NoRepr, replace
from foretell.kubernetes.deployers.deleted_scopes import find_scope
from foretell.kubernetes.flux.references import list_references
from foretell.kubernetes.inputs import InputFinder
from foretell.kubernetes.source_agents.cascade import follow_cascade
from foretell.kubernetes.source_agents.duplicates import find_conflicts
from foretell.kubernetes.source_agents.pairs import (
    PATH_KIND,
    ObjectSource,
    Peers,
    Render,
    SourcePair,
    SourcePairs,
    list_objects,
)
from foretell.kubernetes.source_agents.peer_index import (
    IndexedPair,
    collect_secrets,
    select_related,
)
from foretell.kubernetes.source_agents.side import WalkSide
from foretell.kubernetes.source_agents.walk.cluster_facts import ClusterFacts
from foretell.kubernetes.source_agents.walk.loop import Walk, walk_sources
from foretell.kubernetes.source_agents.walk.state import WalkRequest
from foretell.kubernetes.sources.argo_signs import may_use_clusters
from foretell.kubernetes.sources.objects import RenderedObject
from foretell.kubernetes.sources.specs import DeploySpec
from foretell.model.sides import Sides
from foretell.system.isolation.sandbox import Isolation
from foretell.system.memory_cache import RunCache

_ObjectKey = tuple[str, ...]
_Sources = Sides[Sequence[ObjectSource]]


class _Keys(NamedTuple):
    base: set[_ObjectKey]
    head: set[_ObjectKey]


class OpenPath(Frozen):
    """A listed path's settings, and its sources in each revision that has it."""

    path: str
    side: WalkSide
    sources: _Sources


class OpenCluster(Frozen):
    """The listed paths of a cluster. `key_content` identifies them, as there can be hundreds."""

    paths: Sequence[OpenPath]
    key_content: str


class _WalkedCluster(Frozen):
    """The result of a walk that has listed paths below its root.

    Attributes:
        listed: The pairs of those paths.
        secrets: See `Peers.secrets`.
    """

    pairs: SourcePairs
    facts: ClusterFacts
    listed: Sequence[IndexedPair]
    secrets: NoRepr[frozenset[str]]


def needs_peers(pairs: SourcePairs) -> bool:
    """Return whether the change affects a target, or could do so through an object of a peer."""
    deployers = filter(None, (pair.source.deployer for pair in pairs.pairs))
    return bool(pairs.affected) or any(
        list_references(deployer, ()) or may_use_clusters(deployer) for deployer in deployers
    )


@dataclass(frozen=True)
class ClusterWalker:
    """Walks the sources of one target together with its peers.

    Attributes:
        cluster: The cluster's paths, including the target's `own_path`.
    """

    cluster: OpenCluster
    own_path: str
    own_sides: Sides[WalkSide]
    finder: InputFinder
    request: WalkRequest
    cache: RunCache

    async def walk(self, own: _Sources, *, may_share: bool) -> Walk | None:
        """Like `walk_sources`, but with `SourcePairs.peers`. None if the cluster is too large.

        Args:
            may_share: Try the cluster's shared walk first.
        """
        try:
            if may_share:
                cluster = await self._get_shared_walk()
                if cluster is None:
                    return None
                if walk := await self._walk_beside(own, cluster):
                    return walk
            return await self._walk_in_place(own)
        except AgentRejected:  # together, the paths exceed a limit
            return None

    @cached_property
    def _sides(self) -> Sides[WalkSide]:
        """Both revisions. The peers have both, even if the target doesn't."""
        own = self.own_sides
        changes = self.finder.changes
        sides = Sides(
            own.base or _with_root(own.head_or_base, changes.base),
            own.head or _with_root(own.head_or_base, changes.head),
        )
        if own.head_or_base.gitops.follow:
            return sides
        # The `helm` agent has no settings for Flux and Argo CD objects.
        return sides.map(partial(_with_gitops_settings, self.cluster.paths[0].side))

    async def _get_shared_walk(self) -> _WalkedCluster | None:
        sides = self._sides.map(_without_own_chart)
        plan_id = sides.head_or_base.context.services.plan_id
        return await self.cache.call(
            plan_id, _walk_all_paths, self.cluster, sides, self.finder, self.request
        )

    async def _walk_beside(self, own: _Sources, cluster: _WalkedCluster) -> Walk | None:
        """Walk only the target. Return None unless the cluster's walk has all that it needs."""
        path = self.own_path
        as_listed = [entry.pair for entry in cluster.listed if entry.path == path]
        has_deployers = any(pair.source.has_manifest for pair in as_listed)
        if has_deployers or cluster.pairs.root.problems:
            return None

        walk = await self._walk(own, paths=(), facts=cluster.facts.for_one_path())
        # The cluster's walk has selected the related sources for the objects of the path.
        if _list_affected_texts(walk.pairs.pairs) != _list_affected_texts(as_listed):
            return None

        # The unaffected releases of a helmfile can relate to it through a peer, so they stay.
        peers = [
            entry for entry in cluster.listed if entry.path != path or not entry.pair.is_affected
        ]
        pairs = replace(cluster.pairs, pairs=walk.pairs.pairs)
        pairs = await self._add_peers(pairs, own, replace(cluster, listed=peers))
        # The root has the values from before a restart of the walk, which must be masked too.
        with_root = replace(pairs.peers, pairs=[*pairs.peers.pairs, cluster.pairs.root])
        return walk._replace(pairs=replace(pairs, peers=with_root))

    async def _walk_in_place(self, own: _Sources) -> Walk:
        """Walk the cluster with the target's own sources in place of its path."""
        peers = [path for path in self.cluster.paths if path.path != self.own_path]
        walk = await self._walk(own, peers)

        whole = walk.pairs
        own_pairs = [whole.root]
        if self.own_sides.head_or_base.gitops.follow:
            own_pairs = [pair for pair in whole.pairs if _find_path(pair) is None]
        pairs = await self._add_peers(replace(whole, pairs=own_pairs), own, await _index(walk))
        return walk._replace(pairs=pairs)

    async def _walk(
        self, own: _Sources, paths: Iterable[OpenPath], facts: ClusterFacts | None = None
    ) -> Walk:
        sides = self._sides.map(WalkSide.reset_limit)
        return await walk_sources(
            _list_roots(own, paths), sides, self.finder, self.request, facts=facts
        )

    async def _add_peers(
        self, pairs: SourcePairs, own: _Sources, cluster: _WalkedCluster
    ) -> SourcePairs:
        """Return the target's pairs with its `peers`, and the objects that it carries along."""
        own_keys = _collect_keys(pairs.pairs)
        peer_pairs = [entry.pair for entry in cluster.listed]
        carried = _find_moved(own_keys, peer_pairs)
        others = [entry.pair for entry in cluster.listed if entry.path != self.own_path]
        conflicts = [obj for obj in find_conflicts(pairs, others) if obj.key not in carried]
        conflicting = {obj.key for obj in conflicts}
        overwritten = (conflicting - own_keys.base) & _collect_keys(others).base
        remaining = conflicting - own_keys.head
        if overwritten or remaining:
            pairs = _with_overwritten(pairs, others, overwritten)
            pairs = _with_remaining(pairs, others, remaining)
        elif not carried:  # a target that exchanges objects is compared, even if new or removed
            pairs = _omit_missing_side(pairs, own)
        carried |= await _find_in_deleted_scopes(
            _with_objects(pairs, peer_pairs, carried), peer_pairs, self.finder.isolation
        )
        pairs = _with_objects(pairs, peer_pairs, carried)

        # If both define an object, the checks get the target's version.
        omitted = carried | conflicting | own_keys.head
        related = await self._select_related(pairs, cluster, omitted=omitted)
        return replace(pairs, peers=Peers(peer_pairs, related, cluster.secrets, conflicts))

    async def _select_related(
        self, pairs: SourcePairs, cluster: _WalkedCluster, *, omitted: Set[_ObjectKey]
    ) -> list[SourcePair]:
        if self.request.plans_all:
            related = [entry.pair for entry in cluster.listed]
        else:
            related = await select_related(pairs, cluster.listed, self.finder)
        keys = _collect_keys(related)
        remaining = (keys.base | keys.head) - omitted
        return [_select_objects(pair, remaining) for pair in related]


async def _walk_all_paths(
    cluster: OpenCluster, sides: Sides[WalkSide], finder: InputFinder, request: WalkRequest
) -> _WalkedCluster | None:
    """Return the walk of all paths, or None if they exceed a limit."""
    roots = _list_roots(_Sources(None, [_make_empty_root(cluster.paths[0].sources)]), cluster.paths)
    try:
        walk = await walk_sources(roots, sides.map(WalkSide.reset_limit), finder, request)
    except AgentRejected:
        return None
    return await _index(walk)


def _list_roots(own: _Sources, paths: Iterable[OpenPath]) -> _Sources:
    base = list(own.base or [_make_empty_root(own)])
    head = list(own.head or [_make_empty_root(own)])
    for path in paths:
        base += _place_under(path.path, path.sources.base or ())
        head += _place_under(path.path, path.sources.head or ())
    return _Sources(base, head)


async def _index(walk: Walk) -> _WalkedCluster:
    listed = [IndexedPair(pair, path) for pair in walk.pairs.pairs if (path := _find_path(pair))]
    context = walk.side.context
    secrets = await collect_secrets(
        [entry.pair for entry in listed], context.settings.secret_names, context.tools.isolation
    )
    return _WalkedCluster(walk.pairs, walk.facts, listed, secrets)


def _make_empty_root(own: _Sources) -> ObjectSource:
    return ObjectSource(None, DeploySpec((), "default"), own.head_or_base[0].rules)


def _place_under(path: str, sources: Iterable[ObjectSource]) -> Iterator[ObjectSource]:
    """Give the sources of a path a common deployer, which tells them from those of the others."""
    parent = RenderedObject("foretell", PATH_KIND, namespace="", name=path, text="", value={})
    for source in sources:
        if source.deployer:  # a helmfile's release
            deployer = replace(source.deployer, deployers=(None, parent.object_key))
            yield replace(source, deployer=deployer)
        else:
            rules = source.rules and replace(source.rules, deployer=parent.object_key)
            yield replace(source, deployer=parent, rules=rules)


def _find_path(pair: SourcePair) -> str | None:
    """Return the listed path of a source, or None if the root deploys it in any revision."""
    paths = [render.source.listed_path for render in pair]
    return paths[-1] if all(paths) else None


def _list_affected_texts(pairs: Iterable[SourcePair]) -> set[str]:
    """Return the affected objects of the head, or of the base if the head has none."""
    affected = [pair for pair in pairs if pair.is_affected]
    head = list_objects(pair.head for pair in affected if pair.head)
    return {obj.text for obj in head or list_objects(pair.base for pair in affected if pair.base)}


def _with_root(side: WalkSide, root: Path) -> WalkSide:
    return replace(side, context=replace(side.context, root=root))


def _with_gitops_settings(peer: WalkSide, side: WalkSide) -> WalkSide:
    context = side.context
    access = replace(
        peer.context.access,
        assumes_sources=context.access.assumes_sources,
        is_listed=context.access.is_listed,
        own_chart=context.access.own_chart,
    )
    settings = replace(context.settings, plugins=peer.context.settings.plugins)
    gitops = replace(side.gitops, follow=peer.gitops.follow, clusters=peer.gitops.clusters)
    return WalkSide(replace(context, access=access, settings=settings), gitops)


def _without_own_chart(side: WalkSide) -> WalkSide:
    """Remove the settings that only a target with a remote chart has, so that it shares a walk."""
    context = replace(side.context, access=replace(side.context.access, own_chart=None))
    return replace(side, context=context).with_origins(tracks_origins=True)


def _find_moved(own: _Keys, peer_pairs: Sequence[SourcePair]) -> set[_ObjectKey]:
    if own.base == own.head:
        return set()
    peers = _collect_keys(peer_pairs)
    given = (own.base - own.head) & (peers.head - peers.base)
    taken = (own.head - own.base) & (peers.base - peers.head)
    return given | taken


async def _find_in_deleted_scopes(
    pairs: SourcePairs, peer_pairs: Sequence[SourcePair], isolation: Isolation
) -> set[_ObjectKey]:
    """Return the peers' objects whose Namespace or CRD the target deletes."""
    scopes = (await follow_cascade(pairs, isolation)).deleted_scopes
    if not scopes:
        return set()
    own_keys = {obj.key for obj in list_objects(pairs.renders)}
    return {
        obj.key
        for obj in list_objects(pair.head for pair in peer_pairs if pair.head)
        if obj.key not in own_keys and find_scope(scopes.get(obj.cluster, ()), obj.identity)
    }


def _collect_keys(pairs: Sequence[SourcePair]) -> _Keys:
    base = list_objects(pair.base for pair in pairs if pair.base)
    head = list_objects(pair.head for pair in pairs if pair.head)
    return _Keys({obj.key for obj in base}, {obj.key for obj in head})


def _with_objects(
    own: SourcePairs, peer_pairs: Sequence[SourcePair], keys: Set[_ObjectKey]
) -> SourcePairs:
    """Add some of the peers' objects, without the files and problems that the peers report."""

    def keep_only_objects(render: Render) -> Render:
        source = replace(render.source, notes=())
        return Render(source, render.objects, render.second_render, values=render.values)

    if not keys:
        return own
    added = []
    for pair in peer_pairs:
        renders = _select_objects(pair, keys).map(keep_only_objects)
        base = renders.base if own.has_base else None
        head = renders.head if own.has_head else None
        if any(render and render.objects for render in (base, head)):
            added.append(SourcePair(base, head))
    return replace(own, pairs=[*own.pairs, *added])


def _with_overwritten(
    own: SourcePairs, peer_pairs: Sequence[SourcePair], keys: Set[_ObjectKey]
) -> SourcePairs:
    """Add the peers' old definitions to the base of the sources that gain these objects.

    They get the deployers of those sources. In a pair of their own, they would pass for moved
    objects, which the peer may delete.
    """
    renders = [pair.base for pair in peer_pairs if pair.base]
    owners = {obj.key: (obj, render) for render in renders for obj in render.objects}

    def add_to_base(pair: SourcePair) -> SourcePair:
        base = pair.base
        for new in pair.head.objects if pair.head else ():
            if base and new.key in keys:
                old, owner = owners[new.key]
                old = replace(old, deployers=new.deployers, file=new.file)
                base = replace(
                    base,
                    objects=[*base.objects, old],
                    second_render=[*base.second_render, old],
                    values=(*base.values, *owner.values),
                )
        return replace(pair, base=base)

    return replace(own, pairs=list(map(add_to_base, own.pairs)))


def _with_remaining(
    own: SourcePairs, peer_pairs: Sequence[SourcePair], keys: Set[_ObjectKey]
) -> SourcePairs:
    """Add the peers' definitions to the head. As in a move, the target may delete them first."""
    heads = [
        replace(pair, base=pair.base and Render(pair.base.source, values=pair.base.values))
        for pair in peer_pairs
    ]
    return _with_objects(own, heads, keys)


def _select_objects(pair: SourcePair, keys: Set[_ObjectKey]) -> SourcePair:
    def select(render: Render) -> Render:
        return replace(
            render,
            objects=[obj for obj in render.objects if obj.key in keys],
            second_render=[obj for obj in render.second_render if obj.key in keys],
        )

    renders = pair.map(select)
    return replace(pair, base=renders.base, head=renders.head)


def _omit_missing_side(pairs: SourcePairs, own: _Sources) -> SourcePairs:
    """Remove the empty side that a new or removed target has had for the walk."""
    if own.base is None:
        new = [replace(pair, base=None) for pair in pairs.pairs if pair.head]
        return replace(pairs, pairs=new, has_base=False)
    if own.head is None:
        removed = [replace(pair, head=None) for pair in pairs.pairs if pair.base]
        return replace(pairs, pairs=removed, has_head=False)
    return pairs
