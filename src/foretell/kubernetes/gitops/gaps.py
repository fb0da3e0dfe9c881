"""Compare two sides although one or both have gaps, without inventing or hiding a change."""

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any

from foretell.kubernetes.diff.identity import KUSTOMIZE_HASH
from foretell.kubernetes.gitops.follow import ObjectTree
from foretell.kubernetes.sources.objects import RenderedObject
from foretell.kubernetes.sources.specs import RenderGap
from foretell.text.wording import join_names
from foretell.text.yaml import dump

_MAX_LISTED_GAPS = 10


def find_incomparable_objects(tree: ObjectTree, other: ObjectTree) -> set[RenderedObject]:
    """Return the objects of `tree` that may differ only because a side wasn't fully rendered."""
    gaps_only_in_other = Counter(other.gaps) - Counter(tree.gaps)
    incomplete_owners = {gap.owner for gap in gaps_only_in_other if gap.lacks_objects}
    generators = _find_replaced_generators(tree, other) | _find_replaced_generators(other, tree)
    other_keys = {item.key for item in other.objects}
    other_texts = {item.text for item in other.objects}
    refused = {gap.owner for gap in (*tree.gaps, *other.gaps) if gap.check and gap.lacks_objects}

    def has_replaced_generator(item: RenderedObject) -> bool:
        # Kustomize adds prefixes, suffixes and a hash to the generator's name.
        return item.kind in ("ConfigMap", "Secret") and any(
            owner == item.owners[-1] and name in item.name for owner, name in generators
        )

    return {
        item
        for item in (*tree.objects, *tree.second_render)
        if (item.key not in other_keys and not incomplete_owners.isdisjoint(item.owners))
        or (item.text not in other_texts and has_replaced_generator(item))
        or (item.text not in other_texts and not refused.isdisjoint(item.owners))
    }


def _find_replaced_generators(tree: ObjectTree, other: ObjectTree) -> set[tuple[str, str]]:
    """Find ConfigMap and Secret generators that a plug-in such as ksops may replace in `other`.

    For example, `tree` has a `secretGenerator` entry, and `other` has a new ksops plug-in instead.
    Foretell doesn't run the plug-in, so the Secret would wrongly show as deleted.

    Return (owner, generator name) for each generator that is only in `tree`, if its owner has a new
    or edited plug-in in `other`. The owner is the deploying Flux or Argo CD object.
    """
    plugins = {(gap.owner, gap.plugin_digest) for gap in tree.gaps}
    owners = {
        gap.owner
        for gap in other.gaps
        if gap.plugin_digest and (gap.owner, gap.plugin_digest) not in plugins
    }
    removed = Counter(tree.generators) - Counter(other.generators)
    return {(owner, name) for owner, name in removed if owner in owners}


def align_references(
    current: ObjectTree, proposed: ObjectTree, incomparable: Collection[RenderedObject]
) -> ObjectTree:
    """Return a copy of `proposed` that refers to `incomparable` objects by their current names.

    Kustomize adds a prefix, suffix or hash to a reference only if it built the referenced object.
    So a Deployment may refer to `db-7h2k5m9c4t` on the side that built this Secret, and to `db` on
    the other side. This function reverts that difference. It could also be a real edit, so each
    object with a reverted reference gets a gap and is reported as unknown.
    """
    current_objects = {item.key: item for item in current.objects}
    gaps = list(proposed.gaps)

    def revert_references(item: RenderedObject) -> RenderedObject:
        before = current_objects.get(item.key, item)
        if before.text == item.text:
            return item
        siblings = [other for other in incomparable if other.owners[-1] == item.owners[-1]]
        value = _revert_names(before.value, item.value, siblings)
        if (text := dump(value)) != item.text:
            reason = "references to objects that only one side can render aren't compared"
            gaps.append(RenderGap(reason, item.title, lacks_objects=False))
        return replace(item, text=text, value=value)

    objects = [revert_references(item) for item in proposed.objects]
    second_render = [revert_references(item) for item in proposed.second_render]
    return replace(proposed, objects=objects, second_render=second_render, gaps=gaps)


def _revert_names(
    before: Any, after: Any, objects: Sequence[RenderedObject], field: str = ""
) -> Any:
    """Return a copy of `after` in which references to `objects` use the names from `before`.

    A name field is reverted only if it differs by the prefix, suffix or hash that kustomize adds.
    """
    match before, after:
        case dict(), dict():
            return {
                key: _revert_names(before.get(key), value, objects, str(key))
                for key, value in after.items()
            }
        case list(), list():
            reverted = [
                _revert_names(old, new, objects) for old, new in zip(before, after, strict=False)
            ]
            return reverted + after[len(before) :]
        case str(), str() if field.endswith(("name", "Name")):
            shorter, longer = sorted((before, after), key=len)
            if any(item.name == longer and _is_original_name(shorter, item) for item in objects):
                return before
            return after
        case _:
            return after


def _is_original_name(name: str, item: RenderedObject) -> bool:
    """Return whether `name` may be the object's name without kustomize's prefix, suffix or hash."""
    original, final = KUSTOMIZE_HASH.sub("", name), KUSTOMIZE_HASH.sub("", item.name)
    if original not in final:
        return False
    for affix in sorted(item.name_affixes, key=len, reverse=True):
        original, final = original.replace(affix, ""), final.replace(affix, "")
    return original == final


def list_comparison_gaps(current: ObjectTree, proposed: ObjectTree) -> Iterator[RenderGap]:
    """Yield a gap for each object that is left out, unless an error of the change explains it."""
    failing = {gap.owner for gap in proposed.gaps if gap.is_error and not gap.check}
    for tree, other, action in ((proposed, current, "added"), (current, proposed, "deleted")):
        keys = {item.key for item in other.objects}
        for item in find_incomparable_objects(tree, other):
            if tree is proposed or failing.isdisjoint(item.owners):
                yield make_comparison_gap(item, "modified" if item.key in keys else action)


def make_comparison_gap(item: RenderedObject, change: str) -> RenderGap:
    """Return the gap for an object that is left out, and that may be "added", for example."""
    return RenderGap(f"may be {change}, but one side isn't fully rendered", item.title)


def find_overwritten_objects(
    objects: Iterable[RenderedObject], other_side: Iterable[RenderedObject]
) -> list[RenderedObject]:
    """Return the definitions to skip for objects whose owners overwrite each other.

    The one to compare is the last that the other side doesn't have, or else the last one.
    """
    other_texts = {item.text for item in other_side}
    overwritten = []
    for definitions in filter(_have_separate_owners, _group_definitions(objects).values()):
        changed = [item for item in definitions if item.text not in other_texts]
        compared = (changed or definitions)[-1]
        overwritten += [item for item in definitions if item.text != compared.text]
    return overwritten


def list_gaps_for_duplicate_objects(trees: Sequence[ObjectTree]) -> Iterator[RenderGap]:
    """Yield a gap for each object with several definitions, if one that isn't compared changes."""
    sides = [_group_definitions(tree.objects) for tree in trees]
    for side, other in zip(sides, reversed(sides), strict=True):
        for key, definitions in side.items():
            texts = {item.text for item in definitions}
            if len(texts) == 1:
                continue
            other_texts, title = {item.text for item in other.get(key, ())}, definitions[0].title
            if not _have_separate_owners(definitions):
                if texts != other_texts:
                    reason = "it has several definitions. Plan each cluster as its own target"
                    yield RenderGap(reason, title)
            elif len(texts - other_texts) > 1:
                yield RenderGap("only the change of one of its owners is shown", title)


def _have_separate_owners(definitions: Sequence[RenderedObject]) -> bool:
    """Return whether several Flux or Argo CD objects define the object, each of them once.

    The configured path may repeat a definition, because one of these owners may deploy that path.
    """
    owned = [item for item in definitions if item.owners[-1]]
    are_all_owned = {item.text for item in owned} == {item.text for item in definitions}
    return are_all_owned and len({item.owners[-1] for item in owned}) == len(owned) > 1


def _group_definitions(
    objects: Iterable[RenderedObject],
) -> Mapping[tuple[str, ...], list[RenderedObject]]:
    """Return the definitions of each object, by its key."""
    definitions = defaultdict(list)
    for item in objects:
        if not item.is_hook:  # hooks can share a name
            definitions[item.key].append(item)
    return definitions


def describe_gaps(gaps: Iterable[RenderGap], prefix: str) -> Iterator[str]:
    """Yield one message per reason, such as `<prefix> Application/web and 2 more: <reason>`."""
    titles = defaultdict(set)
    for gap in gaps:
        titles[gap.reason].add(gap.owner or "some objects")
    for reason, names in list(titles.items())[:_MAX_LISTED_GAPS]:
        yield f"{prefix} {join_names(sorted(names), limit=1)}: {reason}"[:2000]
    if len(titles) > _MAX_LISTED_GAPS:
        yield f"{prefix} {len(titles) - _MAX_LISTED_GAPS} more"
