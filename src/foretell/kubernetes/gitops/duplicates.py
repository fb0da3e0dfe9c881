"""Handle objects that a revision defines more than once.

A diff shows one definition of each object. If the Applications `web` and `api` both deploy
`ConfigMap/shop/settings`, and a pull request edits the copy of `web`, that copy must be the one
shown. If no single definition covers the change, a diagnostic makes the result Unknown.

A *deployer* is the Flux or Argo CD object that deploys a definition, here one of the Applications.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence

from foretell.kubernetes.gitops.pairs import SourcePairs, list_objects
from foretell.kubernetes.sources.objects import ROOT_TITLE, RenderedObject, join_documents
from foretell.model.diagnostic import Diagnostic
from foretell.reasons import Reason


def find_overwritten_objects(
    objects: Iterable[RenderedObject], other_revision: Iterable[RenderedObject]
) -> list[RenderedObject]:
    """Return the definitions to omit from the diff, for objects that several deployers define.

    The diff keeps the last definition that differs from the other revision, or else the last one.
    """
    other_texts = {obj.text for obj in other_revision}
    overwritten = []
    for definitions in filter(_have_separate_deployers, _group_definitions(objects).values()):
        changed = [obj for obj in definitions if obj.text not in other_texts]
        compared = (changed or definitions)[-1]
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


def join_unique(objects: Iterable[RenderedObject]) -> str:
    """Return one YAML stream in which identical definitions occur only once."""
    return join_documents({obj.text: obj for obj in objects}.values())


def _has_edited_definition(
    definitions: Iterable[RenderedObject], others: Iterable[RenderedObject]
) -> bool:
    other_texts = {obj.deployed_by: obj.text for obj in others}
    return any(other_texts.get(obj.deployed_by, obj.text) != obj.text for obj in definitions)


def _have_separate_deployers(definitions: Sequence[RenderedObject]) -> bool:
    """Return whether several deployers define the object, each of them once.

    A definition without a deployer comes from the `path` in the agent's config. It's tolerated if
    it equals a deployer's definition, because that deployer then deploys the same path.
    """
    deployed = [obj for obj in definitions if obj.deployed_by != ROOT_TITLE]
    deployed_texts = {obj.text for obj in deployed}
    if any(obj.text not in deployed_texts for obj in definitions):
        return False
    deployers = {obj.deployed_by for obj in deployed}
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
