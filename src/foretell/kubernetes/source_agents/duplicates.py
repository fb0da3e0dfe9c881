"""Handle objects that a revision defines more than once.

A diff shows one definition of each object. If the Applications `web` and `api` both deploy
`ConfigMap/shop/settings`, and a pull request edits the copy of `web`, that copy must be the one
shown. If no single definition covers the change, a diagnostic makes the result Unknown.

The diff also lacks the removal of `web`'s copy, because `api` keeps the object. But the two may run
in different clusters, or `web` may prune it. So a note reports each change that merging drops.

Another listed path of the cluster can define the object too. Nothing decides which of the two paths
is applied last, so a change is Unknown unless the definitions are equal.
"""

import posixpath
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence, Set
from typing import NamedTuple

from foretell.frozen import replace
from foretell.kubernetes.objects.identity import format_title
from foretell.kubernetes.source_agents.incomparable import LeftOut, find_left_out_objects
from foretell.kubernetes.source_agents.pairs import (
    PATH_KIND,
    Render,
    SourcePair,
    SourcePairs,
    list_objects,
)
from foretell.kubernetes.sources.objects import DeployerChain, RenderedObject, join_documents
from foretell.model.diagnostic import Diagnostic
from foretell.prose import ObjectKey, Text, compose, join_facts
from foretell.reasons import Reason

_SEPARATE_CLUSTERS = (
    t"If the definitions are for different clusters, plan each cluster's directory separately"
)
_MAX_NAMED_OBJECTS = 10


def find_overwritten_objects(
    objects: Iterable[RenderedObject], other_revision: Sequence[RenderedObject]
) -> list[RenderedObject]:
    """Return the definitions to omit from the diff, for objects that several deployers define.

    The diff keeps a text that the other revision lacks, or else one that its own deployer edits.
    Among several, it keeps the last.
    """
    other_texts = {obj.text for obj in other_revision}
    counterparts = {(obj.deployers, obj.key): obj.text for obj in other_revision}
    overwritten = []
    for definitions in filter(_have_separate_deployers, _group_definitions(objects).values()):
        exclusive = [obj for obj in definitions if obj.text not in other_texts]
        edited = [
            obj
            for obj in definitions
            if counterparts.get((obj.deployers, obj.key), obj.text) != obj.text
        ]
        compared = (exclusive or edited or definitions)[-1]
        overwritten += [obj for obj in definitions if obj.text != compared.text]
    return overwritten


def diagnose_duplicate_objects(pairs: SourcePairs) -> Iterator[Diagnostic]:
    """Yield a diagnostic for each object whose diff may hide the change of another definition."""
    revisions = pairs.sides.map(list_objects).map(_group_definitions)
    for revision in revisions:
        # The base is checked against the head, and vice versa. A single one is its own opposite.
        other_revision = (
            revisions.head_or_base if revision is revisions.base else revisions.base_or_head
        )
        for key, definitions in revision.items():
            if diagnostic := _diagnose_definitions(definitions, other_revision.get(key, [])):
                yield diagnostic

    for definitions in _group_definitions(pairs.peers.conflicts).values():
        paths = {
            key.name
            for obj in definitions
            for key in obj.deployers
            if key and key.kind == PATH_KIND
        }
        quoted = join_facts([compose(t"`{path}`") for path in sorted(paths)])
        detail = compose(t"this object has a different definition in {quoted}").advise(
            t"Keep one definition, or list the paths for different clusters"
        )
        yield Diagnostic.of(Reason.SEVERAL_DEFINITIONS, detail, definitions[0].object_key)


def find_conflicts(own: SourcePairs, peers: Iterable[SourcePair]) -> list[RenderedObject]:
    """Return the peers' definitions in the head that differ from one that the target changes.

    They're compared with the target's new definition, or with its old one if it has no new one.
    """
    base = _group_definitions(list_objects(own.base))
    head = _group_definitions(list_objects(own.head))
    conflicts = []
    for obj in list_objects(peer.head for peer in peers if peer.head):
        old = {definition.text for definition in base.get(obj.key, ())}
        new = {definition.text for definition in head.get(obj.key, ())}
        if old != new and obj.text not in (new or old) and not obj.is_hook:
            conflicts.append(obj)
    if not conflicts:
        return []

    left_out = find_left_out_objects(own)
    incomparable = {obj.key for obj in left_out.base | left_out.head}
    return [obj for obj in conflicts if obj.key not in incomparable]


def _diagnose_definitions(
    definitions: Sequence[RenderedObject], others: Sequence[RenderedObject]
) -> Diagnostic | None:
    """Check one object's definitions in one revision against those in the other revision."""
    texts = {obj.text for obj in definitions}
    if len(texts) == 1:
        return None
    other_texts = {obj.text for obj in others}

    if _have_separate_deployers(definitions):
        # `find_overwritten_objects` keeps one changed text in the diff. So it hides a second one,
        # and it misses a deployer that switches to a text which both revisions have:
        #     base   web: A   api: A   jobs: B
        #     head   web: A   api: B   jobs: B
        has_several_changes = len(texts - other_texts) > 1
        has_switch = texts == other_texts and _has_edited_definition(definitions, others)
        hides_change = has_several_changes or has_switch
        detail = compose(
            t"several applications change this object, and only one of these changes is shown"
        )
    else:
        hides_change = texts != other_texts
        detail = compose(t"this object is defined several times").advise(_SEPARATE_CLUSTERS)

    if not hides_change:
        return None
    return Diagnostic.of(Reason.SEVERAL_DEFINITIONS, detail, definitions[0].object_key)


def merge_duplicate_messages(diagnostics: Sequence[Diagnostic]) -> Iterator[Diagnostic]:
    """Leave one message for each object that is Unknown for its duplicates.

    It gets the text of the diff's note, which has the locations of the definitions.
    """
    notes = {note.about: note.text for note in diagnostics if note.is_plain_note and note.about}
    duplicates = notes.keys() & {
        other.about for other in diagnostics if other.reason is Reason.SEVERAL_DEFINITIONS
    }
    for diagnostic in diagnostics:
        key = diagnostic.about
        if key is None or key not in duplicates:
            yield diagnostic
        elif diagnostic.reason is Reason.SEVERAL_DEFINITIONS:
            yield Diagnostic.of(diagnostic.reason, notes[key].advise(_SEPARATE_CLUSTERS), key)
        elif not (diagnostic.is_plain_note or diagnostic.reason is Reason.NOT_COMPARABLE):
            yield diagnostic


def diagnose_shared_objects(pairs: SourcePairs, left_out: LeftOut) -> Iterator[Diagnostic]:
    """Yield a note for the objects that one deployer gains, loses or changes, and another has."""
    if not (pairs.has_base and pairs.has_head):
        return
    base = _group_definitions(_list_with_copies(pairs.base, pairs.head))
    head = _group_definitions(_list_with_copies(pairs.head, pairs.base))
    incomparable = {obj.key for obj in left_out.base | left_out.head}
    namesakes = _find_namesakes(pairs.base) | _find_namesakes(pairs.head)

    keys_by_edits = defaultdict[_Edits, list[ObjectKey]](list)
    for key in sorted((base.keys() | head.keys()) - incomparable):
        old = base.get(key, [])
        new = head.get(key, [])
        if edits := _find_merged_edits(old, new, namesakes):
            keys_by_edits[edits].append((old or new)[0].object_key)

    for edits, keys in keys_by_edits.items():
        detail = compose(
            t"the diff merges several definitions of {join_facts(keys, limit=_MAX_NAMED_OBJECTS)}: "
            t"{edits.describe()}"
        )
        first_chain = min(edits.old or edits.new, key=_list_titles)
        yield Diagnostic.of(Reason.SHARED_OBJECT, detail, first_chain[-1])


def _list_with_copies(
    renders: Sequence[Render], other_revision: Sequence[Render]
) -> list[RenderedObject]:
    """Return a revision's objects, also below the deployers that only the other one follows.

    The walk follows only one of two equal deployers. If a change edits the second, all its objects
    would seem to be new, and the removal of one would go unnoticed.
    """
    unfollowed = {render.source.deployers for render in other_revision}
    objects_by_deployer = {}
    for render in renders:
        unfollowed.discard(render.source.deployers)
        if deployer := render.source.deployer:
            objects_by_deployer[deployer.cluster, deployer.text] = render.objects

    objects = list_objects(renders)
    for obj in objects:  # this also reaches the copies, which may be deployers themselves
        chain = (*obj.deployers, obj.object_key)
        if chain in unfollowed:
            unfollowed.remove(chain)
            originals = objects_by_deployer.get((obj.cluster, obj.text), ())
            objects += (replace(original, deployers=chain) for original in originals)
    return objects


class _Edits(NamedTuple):
    """The deployers of an object's definitions: of those in only one revision, and in both."""

    old: frozenset[DeployerChain]
    new: frozenset[DeployerChain]
    unchanged: frozenset[DeployerChain]

    def describe(self) -> Text:
        groups = {
            "removed from": self.old - self.new,
            "added to": self.new - self.old,
            "changed in": self.old & self.new,
            "unchanged in": self.unchanged,
        }
        all_chains = self.old | self.new | self.unchanged
        clauses = []
        for verb, chains in groups.items():
            ordered = sorted(chains, key=_list_titles)
            if names := [_name_deployer(chain, all_chains) for chain in ordered]:
                clauses.append(compose(t"{verb} {join_facts(names)}"))
        return join_facts(clauses, len(clauses), "; ")


def _find_merged_edits(
    old: Sequence[RenderedObject], new: Sequence[RenderedObject], namesakes: Set[ObjectKey | None]
) -> _Edits | None:
    """Return the edits of one object's definitions, or None if its diff accounts for them."""
    old_texts = Counter((obj.deployers, obj.text) for obj in old)
    new_texts = Counter((obj.deployers, obj.text) for obj in new)
    removed = _list_chains(old_texts - new_texts)
    added = _list_chains(new_texts - old_texts)
    has_application = any(obj.deployed_by for obj in (*old, *new))
    if old_texts == new_texts or not has_application:
        return None

    # A diff has one old and one new definition, or none in a revision that lacks the object.
    fits_diff = len(removed) == min(len(old), 1) and len(added) == min(len(new), 1)
    has_same_texts = sorted(obj.text for obj in old) == sorted(obj.text for obj in new)
    only_moves = has_same_texts and set(removed).isdisjoint(added)
    # Two roots that each have an application `web` are probably two clusters.
    roots = {chain[1] for chain in (*removed, *added) if not namesakes.isdisjoint(chain)}
    if (fits_diff or only_moves) and len(roots) <= 1:
        return None

    unchanged = frozenset(chain for chain, _ in old_texts & new_texts)
    return _Edits(frozenset(removed), frozenset(added), unchanged)


def _list_chains(definitions: Counter[tuple[DeployerChain, str]]) -> list[DeployerChain]:
    """Omit the planned path's copy of an object that a deployer takes from the same directory."""
    root = (None,)
    deployed = {text for chain, text in definitions if chain != root}
    return [
        chain for chain, text in definitions.elements() if chain != root or text not in deployed
    ]


def _find_namesakes(renders: Iterable[Render]) -> set[ObjectKey | None]:
    """Return the deployers that one revision has below several parents."""
    chains = {render.source.deployers for render in renders}
    return {key for key, count in Counter(chain[-1] for chain in chains).items() if count > 1}


def _list_titles(chain: DeployerChain) -> tuple[str, ...]:
    return tuple(map(format_title, chain))


def _name_deployer(chain: DeployerChain, all_chains: Set[DeployerChain]) -> Text:
    """Name the last deployer of a chain, with a parent if another one has the same key."""
    namesakes = [other for other in all_chains - {chain} if other[-1] == chain[-1]]
    parents = [key for key in chain if key and any(key not in other for other in namesakes)]
    return join_facts([chain[-1] or "the planned path", *parents[:1]], separator=" of ")


def join_unique(objects: Iterable[RenderedObject]) -> str:
    """Return one YAML stream in which identical definitions occur only once."""
    return join_documents({obj.text: obj for obj in objects}.values())


def locate_duplicates(objects: Iterable[RenderedObject], default: str) -> dict[str, str]:
    """Map each definition of a repeated object to its file, or to `default` if that is unknown."""
    return {
        join_documents([obj]): posixpath.normpath(obj.file) if obj.file else default
        for definitions in _group_definitions(objects).values()
        if len(definitions) > 1
        for obj in definitions
    }


def _has_edited_definition(
    definitions: Iterable[RenderedObject], others: Iterable[RenderedObject]
) -> bool:
    other_texts = {obj.deployers: obj.text for obj in others}
    return any(other_texts.get(obj.deployers, obj.text) != obj.text for obj in definitions)


def _have_separate_deployers(definitions: Sequence[RenderedObject]) -> bool:
    """Return whether several deployers define the object, each of them once.

    A definition without a deployer comes from the `path` in the agent's config. It's tolerated if
    it equals a deployer's definition, because that deployer then deploys the same path.
    """
    deployed = [obj for obj in definitions if obj.deployed_by]
    deployed_texts = {obj.text for obj in deployed}
    if any(obj.text not in deployed_texts for obj in definitions):
        return False
    deployers = {obj.deployers for obj in deployed}
    return len(deployers) > 1 and len(deployers) == len(deployed)


def _group_definitions(
    objects: Iterable[RenderedObject],
) -> Mapping[tuple[str, ...], list[RenderedObject]]:
    """Return the definitions of each object, by its key."""
    definitions = defaultdict(list)
    for obj in objects:
        if not obj.is_hook:  # hooks can share a name
            definitions[obj.key].append(obj)
    return definitions
