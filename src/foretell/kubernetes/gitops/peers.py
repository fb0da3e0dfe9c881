"""Check a listed path together with its *peers*, the other paths in the same cluster.

Each path stays a target of its own, with its own diff, rules and errors. But the objects of one
cluster refer to each other:

    k8s/config: [prod/west]    the change deletes its ConfigMap
    k8s/web: [prod/west]       its pods read that ConfigMap: rendered once, for the checks
    k8s/batch: [prod/west]     unrelated: skipped

So a target that may be affected walks its sources a second time, with each peer as a further root.
The first walk therefore stops at the first affected source. The second renders only the peers that
the change affects, that a check needs, or that define a variable or source for the target's Flux
objects.

The peers' objects go to the checks and to the search for secrets. The target's diff gets only those
that its own change *carries along*:

- An object that moves between the target and a peer. Both show it as modified, so that the rules of
  both evaluate it.
- An object in a Namespace or of a CRD that the target deletes.
"""

from collections.abc import Iterable, Iterator, Sequence, Set
from functools import partial
from typing import NamedTuple

from foretell.frozen import Frozen, replace
from foretell.kubernetes.argocd.application_sets.clusters import may_use_clusters
from foretell.kubernetes.deployers.deleted_scopes import find_scope
from foretell.kubernetes.flux.references import list_references
from foretell.kubernetes.gitops.cascade import follow_cascade
from foretell.kubernetes.gitops.pairs import (
    PEER_KIND,
    ObjectSource,
    Render,
    SourcePair,
    SourcePairs,
    list_objects,
)
from foretell.kubernetes.gitops.walk.loop import Walk, walk_sources
from foretell.kubernetes.inputs import InputFinder
from foretell.kubernetes.sources.config import DirectoryConfig
from foretell.kubernetes.sources.objects import RenderedObject
from foretell.kubernetes.sources.rendering import RenderContext
from foretell.kubernetes.sources.specs import DeploySpec
from foretell.model.inputs.context import DispatchContext
from foretell.model.sides import Sides
from foretell.system.isolation.sandbox import Isolation

_ObjectKey = tuple[str, ...]
_GITOPS_SETTINGS = ("repo_aliases", "branch", "allowed_sources", "clusters", "plugins", "follow")


class _Keys(NamedTuple):
    base: set[_ObjectKey]
    head: set[_ObjectKey]


class OpenPeer(Frozen):
    """A peer's config, and its sources in each revision that has it."""

    path: str
    config: DirectoryConfig
    sources: Sides[Sequence[ObjectSource]]


def needs_peers(pairs: SourcePairs) -> bool:
    """Return whether the change affects a target, or could do so through an object of a peer."""
    deployers = filter(None, (pair.source.deployer for pair in pairs.pairs))
    return bool(pairs.affected) or any(
        list_references(deployer, ()) or may_use_clusters(deployer) for deployer in deployers
    )


async def walk_with_peers(
    own: Sides[Sequence[ObjectSource]],
    peers: Sequence[OpenPeer],
    *,
    contexts: Sides[RenderContext],
    finder: InputFinder,
    dispatch: DispatchContext,
) -> Walk:
    """Like `walk_sources`, but the result also has `SourcePairs.peers`."""
    # Even if the target is new or removed, its peers have both revisions.
    empty_root = ObjectSource(None, DeploySpec((), "default"), own.head_or_base[0].rules)
    base_roots = list(own.base or [empty_root])
    head_roots = list(own.head or [empty_root])
    for peer in peers:
        base_roots += _place_under(peer.path, peer.sources.base or ())
        head_roots += _place_under(peer.path, peer.sources.head or ())
    both_contexts = Sides(
        contexts.base or replace(contexts.head_or_base, root=finder.changes.base),
        contexts.head or replace(contexts.head_or_base, root=finder.changes.head),
    )

    follows_own = contexts.head_or_base.config.follow
    if not follows_own:  # the `helm` agent has no settings for Flux and Argo CD objects
        both_contexts = both_contexts.map(partial(_with_gitops_settings, peers[0].config))
    roots = Sides[Sequence[ObjectSource]](base_roots, head_roots)
    whole, context = await walk_sources(roots, both_contexts, finder, dispatch)

    own_pairs = []
    peer_pairs = []
    for pair in whole.pairs:
        if all(render.source.is_of_peer for render in pair):
            peer_pairs.append(pair)
        elif follows_own or pair is whole.root:
            own_pairs.append(pair)
    pairs = replace(whole, pairs=own_pairs)

    carried = _find_moved(own_pairs, peer_pairs)
    if not carried:  # a target that exchanges objects is compared, even if it's new or removed
        pairs = _omit_missing_side(pairs, own)
    carried |= await _find_in_deleted_scopes(
        _with_objects(pairs, peer_pairs, carried), peer_pairs, context.tools.isolation
    )

    # If both define an object, the checks get the target's version.
    own_keys = _collect_keys(own_pairs).head
    peer_keys = _collect_keys(peer_pairs)
    remaining = (peer_keys.base | peer_keys.head) - carried - own_keys
    others = [_select_objects(pair, remaining) for pair in peer_pairs]
    return Walk(replace(_with_objects(pairs, peer_pairs, carried), peers=others), context)


def _place_under(path: str, sources: Iterable[ObjectSource]) -> Iterator[ObjectSource]:
    """Give the sources of a peer a common deployer, which tells them from the target's own."""
    peer = RenderedObject("foretell", PEER_KIND, namespace="", name=path, text="", value={})
    for source in sources:
        if source.deployer:  # a helmfile's release
            deployer = replace(source.deployer, deployers=(None, peer.object_key))
            yield replace(source, deployer=deployer)
        else:
            rules = source.rules and replace(source.rules, deployer=peer.object_key)
            yield replace(source, deployer=peer, rules=rules)


def _with_gitops_settings(config: DirectoryConfig, context: RenderContext) -> RenderContext:
    settings = {name: getattr(config, name) for name in _GITOPS_SETTINGS}
    return replace(context, config=context.config.model_copy(update=settings))


def _find_moved(
    own_pairs: Sequence[SourcePair], peer_pairs: Sequence[SourcePair]
) -> set[_ObjectKey]:
    own = _collect_keys(own_pairs)
    peers = _collect_keys(peer_pairs)
    given = (own.base - own.head) & (peers.head - peers.base)
    taken = (own.head - own.base) & (peers.base - peers.head)
    return given | taken


async def _find_in_deleted_scopes(
    pairs: SourcePairs, peer_pairs: Sequence[SourcePair], isolation: Isolation
) -> set[_ObjectKey]:
    """Return the peers' objects whose Namespace or CRD the target deletes."""
    scopes = (await follow_cascade(pairs, isolation)).deleted_scopes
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

    added = []
    for pair in peer_pairs:
        renders = _select_objects(pair, keys).map(keep_only_objects)
        base = renders.base if own.has_base else None
        head = renders.head if own.has_head else None
        if any(render and render.objects for render in (base, head)):
            added.append(SourcePair(base, head))
    return replace(own, pairs=[*own.pairs, *added])


def _select_objects(pair: SourcePair, keys: Set[_ObjectKey]) -> SourcePair:
    def select(render: Render) -> Render:
        return replace(
            render,
            objects=[obj for obj in render.objects if obj.key in keys],
            second_render=[obj for obj in render.second_render if obj.key in keys],
        )

    renders = pair.map(select)
    return replace(pair, base=renders.base, head=renders.head)


def _omit_missing_side(pairs: SourcePairs, own: Sides[Sequence[ObjectSource]]) -> SourcePairs:
    """Remove the empty side that a new or removed target has had for the walk."""
    if own.base is None:
        new = [replace(pair, base=None) for pair in pairs.pairs if pair.head]
        return replace(pairs, pairs=new, has_base=False)
    if own.head is None:
        removed = [replace(pair, head=None) for pair in pairs.pairs if pair.base]
        return replace(pairs, pairs=removed, has_head=False)
    return pairs
