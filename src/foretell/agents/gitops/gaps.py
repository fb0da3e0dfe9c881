"""Compare two sides of which one or both are incomplete, without inventing or hiding a change."""

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any

from foretell.agents.gitops.follow import RenderGap, Tree
from foretell.agents.gitops.objects import Object
from foretell.formats.yaml import dump

_MAX_LISTED_GAPS = 10


def find_incomparable(tree: Tree, other: Tree) -> set[Object]:
    """Return the objects of `tree` that may differ only because one side is less complete."""
    new_gaps = Counter(other.gaps) - Counter(tree.gaps)
    incomplete = {gap.owner for gap in new_gaps if gap.lacks_objects}
    generators = _find_replaced_generators(tree, other) | _find_replaced_generators(other, tree)
    keys, texts = {item.key for item in other.objects}, {item.text for item in other.objects}

    def has_replaced_generator(item: Object) -> bool:
        # Kustomize adds prefixes, suffixes and a hash to the generator's name.
        return item.kind in ("ConfigMap", "Secret") and any(
            owner == item.owners[-1] and name in item.name for owner, name in generators
        )

    return {
        item
        for item in (*tree.objects, *tree.second_render)
        if (item.key not in keys and not incomplete.isdisjoint(item.owners))
        or (item.text not in texts and has_replaced_generator(item))
    }


def _find_replaced_generators(tree: Tree, other: Tree) -> set[tuple[str, str]]:
    """Return owner and name of each generator that a changed plug-in of `other` may replace."""
    plugins = {(gap.owner, gap.plugin) for gap in tree.gaps}
    owners = {
        gap.owner for gap in other.gaps if gap.plugin and (gap.owner, gap.plugin) not in plugins
    }
    removed = Counter(tree.generators) - Counter(other.generators)
    return {(owner, name) for owner, name in removed if owner in owners}


def align_references(current: Tree, proposed: Tree, incomparable: Collection[Object]) -> Tree:
    """Return `proposed` with the current references to the incomparable objects.

    Kustomize adds a prefix or a hash to a reference only if it has built the referenced object.
    """
    names, owners = {item.name for item in incomparable}, {item.owners[-1] for item in incomparable}
    originals = {item.key: item for item in current.objects}

    def align(item: Object) -> Object:
        original = originals.get(item.key, item)
        if original.text == item.text or item.owners[-1] not in owners:
            return item
        value = _restore_names(original.parse().value, item.parse().value, names)
        return replace(item, text=dump(value))

    return replace(
        proposed,
        objects=[*map(align, proposed.objects)],
        second_render=[*map(align, proposed.second_render)],
    )


def _restore_names(before: Any, after: Any, names: Collection[str], field: str = "") -> Any:
    match before, after:
        case dict(), dict():
            return {
                key: _restore_names(before.get(key), value, names, str(key))
                for key, value in after.items()
            }
        case list(), list():
            items = dict(enumerate(before))
            return [
                _restore_names(items.get(index), item, names) for index, item in enumerate(after)
            ]
        case str(), str() if field.endswith(("name", "Name")):
            shorter, longer = sorted((before, after), key=len)
            return before if longer in names and (shorter in longer or shorter in names) else after
        case _:
            return after


def list_incomparable_gaps(current: Tree, proposed: Tree) -> Iterator[RenderGap]:
    """Yield a gap for each object that is left out of the comparison."""
    for tree, other, action in ((proposed, current, "added"), (current, proposed, "deleted")):
        keys = {item.key for item in other.objects}
        for item in find_incomparable(tree, other):
            change = "modified" if item.key in keys else action
            yield RenderGap(item.title, f"may be {change}, but one side is incomplete")


def list_duplicate_gaps(trees: Sequence[Tree]) -> Iterator[RenderGap]:
    """Yield a gap for each changed object with several definitions. Only the last is compared."""
    definitions = list(map(_group_definitions, trees))
    for key, texts in (entry for side in definitions for entry in side.items()):
        if len(texts) > 1 and any(side.get(key) != texts for side in definitions):
            yield RenderGap(
                key[-1], "it has several definitions. Plan each cluster as its own target"
            )


def _group_definitions(tree: Tree) -> Mapping[tuple[str, ...], set[str]]:
    texts = defaultdict(set)
    for item in tree.objects:
        if not item.is_hook:  # hooks can share a name
            texts[*item.key, item.title].add(item.text)
    return texts


def find_unchanged_inputs(current: Tree, proposed: Tree) -> set[str]:
    """Return the `inputs` of the gaps that are pinned, and equal on both sides."""
    before, after = (Counter(gap.inputs for gap in tree.gaps) for tree in (current, proposed))
    return {inputs for inputs, count in before.items() if inputs and after[inputs] == count}


def describe_gaps(gaps: Iterable[RenderGap], prefix: str) -> Iterator[str]:
    """Yield one message for each reason."""
    titles = defaultdict(set)
    for gap in gaps:
        titles[gap.reason].add(gap.owner or "some objects")
    for reason, names in list(titles.items())[:_MAX_LISTED_GAPS]:
        others = f" and {len(names) - 1} more" if len(names) > 1 else ""
        yield f"{prefix} {min(names)}{others}: {reason}"[:2000]
    if len(titles) > _MAX_LISTED_GAPS:
        yield f"{prefix} {len(titles) - _MAX_LISTED_GAPS} more"
