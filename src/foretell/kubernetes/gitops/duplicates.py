"""Handle objects that a revision defines more than once.

A diff shows one definition of each object. If the Applications `web` and `api` both deploy
`ConfigMap/shop/settings`, and a pull request edits the copy of `web`, that copy must be the one
shown. If no single definition covers the change, a diagnostic makes the result Unknown.

The diff also lacks the removal of `web`'s copy, because `api` keeps the object. But the two may run
in different clusters, or `web` may prune it. So a note reports each change that merging drops.

A *deployer* is the Flux or Argo CD object that deploys a definition, here one of the Applications.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence, Set
from typing import NamedTuple

from foretell.kubernetes.gitops.incomparable import LeftOut
from foretell.kubernetes.gitops.pairs import SourcePairs, list_objects
from foretell.kubernetes.sources.objects import ROOT_TITLE, RenderedObject, join_documents
from foretell.model.diagnostic import Diagnostic
from foretell.reasons import Reason
from foretell.text.wording import join_names

_MAX_NAMED_OBJECTS = 10


def find_overwritten_objects(
    objects: Iterable[RenderedObject], other_revision: Sequence[RenderedObject]
) -> list[RenderedObject]:
    """Return the definitions to omit from the diff, for objects that several deployers define.

    The diff keeps the last definition that differs from the other revision, or else the last one.
    """
    other_texts = {obj.text for obj in other_revision}
    counterparts = {(obj.deployers, obj.key): obj.text for obj in other_revision}
    overwritten = []
    for definitions in filter(_have_separate_deployers, _group_definitions(objects).values()):
        changed = [obj for obj in definitions if obj.text not in other_texts]
        edited = [
            obj
            for obj in definitions
            if counterparts.get((obj.deployers, obj.key), obj.text) != obj.text
        ]
        compared = (changed or edited or definitions)[-1]
        overwritten += [obj for obj in definitions if obj.text != compared.text]
    return overwritten


def diagnose_duplicate_objects(pairs: SourcePairs) -> Iterator[Diagnostic]:
    """Yield a diagnostic for each object whose diff may hide the change of another definition."""
    revisions = [_group_definitions(list_objects(renders)) for renders in pairs.sides]
    # The base is checked against the head, and vice versa. A single revision is its own opposite.
    for revision, other_revision in zip(revisions, reversed(revisions), strict=True):
        for key, definitions in revision.items():
            if diagnostic := _diagnose_definitions(definitions, other_revision.get(key, [])):
                yield diagnostic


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
        detail = "several applications change it, and only one of these changes is shown"
    else:
        hides_change = texts != other_texts
        detail = "it has several definitions. Plan each cluster as its own target"

    if not hides_change:
        return None
    return Diagnostic(Reason.SEVERAL_DEFINITIONS, detail, definitions[0].title)


def diagnose_shared_objects(pairs: SourcePairs, left_out: LeftOut) -> Iterator[Diagnostic]:
    """Yield a note for each deployer that gains, loses or changes objects that others have too."""
    if not (pairs.has_base and pairs.has_head):
        return
    base = _group_definitions(list_objects(pairs.base))
    head = _group_definitions(list_objects(pairs.head))
    incomparable = {obj.key for obj in left_out.base | left_out.head}

    titles_by_edit = defaultdict[_SharedEdit, list[str]](list)
    for key in sorted((base.keys() | head.keys()) - incomparable):
        old = base.get(key, [])
        new = head.get(key, [])
        if len(old) > 1 or len(new) > 1:
            for edit in _list_merged_edits(old, new):
                titles_by_edit[edit].append((old or new)[0].title)

    for edit, titles in titles_by_edit.items():
        detail = (
            f"{edit.name} {edit.verb} {join_names(titles, limit=_MAX_NAMED_OBJECTS)}, shared with "
            f"{edit.others}. The diff merges all definitions of an object, as if in one cluster"
        )
        yield Diagnostic(Reason.SHARED_OBJECT, detail, edit.title)


class _SharedEdit(NamedTuple):
    """One deployer's edit of an object. `name` and `others` are the deployers' display names."""

    title: str
    name: str
    verb: str
    others: str


def _list_merged_edits(
    old: Sequence[RenderedObject], new: Sequence[RenderedObject]
) -> Iterator[_SharedEdit]:
    """Yield the edits of one object's definitions, unless they amount to a move or a single one."""
    old_texts = Counter((obj.deployers, obj.text) for obj in old)
    new_texts = Counter((obj.deployers, obj.text) for obj in new)
    removed = [chain for chain, _ in (old_texts - new_texts).elements()]
    added = [chain for chain, _ in (new_texts - old_texts).elements()]

    # The planned path has a copy of each object that a deployer takes from the same directory.
    root = (ROOT_TITLE,)
    chains = {obj.deployers for obj in (*old, *new)}
    if {*removed, *added} != {root} or chains == {root}:
        removed = [chain for chain in removed if chain != root]
        added = [chain for chain in added if chain != root]

    has_same_texts = sorted(obj.text for obj in old) == sorted(obj.text for obj in new)
    only_moves = has_same_texts and set(removed).isdisjoint(added)
    is_single_edit = len(removed) == bool(old) and len(added) == bool(new)
    if only_moves or is_single_edit:
        return

    for chain in sorted({*removed, *added}):
        verb = "changes"
        if chain not in added:
            verb = "no longer deploys"
        elif chain not in removed:
            verb = "now deploys"
        others = [_name_deployer(other, chains) for other in sorted(chains - {chain})]
        name = _name_deployer(chain, chains)
        yield _SharedEdit(chain[-1], name, verb, join_names(others) or "another definition")


def _name_deployer(chain: tuple[str, ...], all_chains: Set[tuple[str, ...]]) -> str:
    """Name the last deployer of a chain, with a parent if another one has the same title.

    >>> _name_deployer(("", "dev", "web"), {("", "dev", "web"), ("", "prod", "web")})
    'web of dev'
    """
    namesakes = [other for other in all_chains - {chain} if other[-1] == chain[-1]]
    parents = [title for title in chain if any(title not in other for other in namesakes)]
    return " of ".join([chain[-1] or "the planned path", *parents[:1]])


def join_unique(objects: Iterable[RenderedObject]) -> str:
    """Return one YAML stream in which identical definitions occur only once."""
    return join_documents({obj.text: obj for obj in objects}.values())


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
    deployed = [obj for obj in definitions if obj.deployed_by != ROOT_TITLE]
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
