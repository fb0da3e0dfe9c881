"""Find incomparable objects, so that a render problem neither invents nor hides a change."""

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

from foretell.kubernetes.diff.identity import CLUSTER_SCOPED, KUSTOMIZE_HASH
from foretell.kubernetes.gitops.pairs import Render, SourcePair, SourcePairs, list_objects
from foretell.kubernetes.sources.objects import RenderedObject
from foretell.kubernetes.sources.problems import RenderProblem, SkippedGenerator
from foretell.model.diagnostic import Diagnostic
from foretell.reasons import Reason
from foretell.text.yaml import dump


@dataclass(frozen=True, slots=True)
class LeftOut:
    """The objects of each side that may differ only because a side wasn't fully rendered."""

    current: frozenset[RenderedObject] = frozenset()
    proposed: frozenset[RenderedObject] = frozenset()


def list_own_problems(render: Render | None, other: Render | None) -> list[RenderProblem]:
    """Return the render problems of one side of a source that its `other` side doesn't have."""
    if render is None:
        return []
    other_problems = other.problems if other else ()
    unmatched = Counter(problem.identity for problem in other_problems)
    # If both sides fail one of Flux's checks, the cluster probably runs an older Flux that lacks
    # this check. So no fault of that kind counts.
    lacking_checks = {problem.flux_check for problem in other_problems if problem.flux_check}
    problems = []
    for problem in render.problems:
        if unmatched[problem.identity] > 0:
            unmatched[problem.identity] -= 1
        elif problem.flux_check not in lacking_checks:
            problems.append(problem)
    return problems


def list_new_problems(pair: SourcePair, pairs: SourcePairs) -> list[RenderProblem]:
    """Return the problems that the change adds. One that only moves to this source isn't new."""
    problems = list_own_problems(pair.after, pair.before)
    if not any(problem.flux_check for problem in problems):
        return problems
    known = set[object]()
    for render in pairs.current:
        known.update(problem.identity for problem in render.problems if problem.flux_check)
    return [problem for problem in problems if problem.identity not in known]


def is_repaired(pair: SourcePair) -> bool:
    """Return whether the base can't be deployed, and the change renders completely."""
    if pair.after is None or pair.after.lacks_objects:
        return False
    has_failed = False
    for problem in list_own_problems(pair.before, pair.after):
        if problem.has_placeholder:
            continue
        if problem.is_failure:
            has_failed = True
        elif problem.lacks_objects:
            return False  # only Foretell can't render these objects, so they may be deployed
    return has_failed


def list_toggled_namespaces(pair: SourcePair) -> Iterator[tuple[RenderedObject, RenderedObject]]:
    """Yield both versions of each object of Flux that has a namespace on only one side.

    If its kind is cluster-scoped, they're the same object. Only the cluster may know that.
    """
    is_of_flux = pair.source.title.startswith(("Kustomization/", "ResourceSet/"))
    if not (pair.before and pair.after and is_of_flux):
        return
    keys = {item.key for item in pair.after.objects}
    removed = {}
    for item in pair.before.objects:
        if item.key not in keys:
            removed[item.group, item.kind, item.name] = item
    for new in pair.after.objects:
        old = removed.get((new.group, new.kind, new.name))
        is_built_in = (new.group, new.kind) in CLUSTER_SCOPED
        if old and not (old.namespace and new.namespace) and not is_built_in:
            yield old, new


def find_left_out_objects(pairs: SourcePairs) -> LeftOut:
    """Return the objects that can't be compared. All objects of a repaired source can."""
    if not (pairs.has_current and pairs.has_proposed):
        return LeftOut()
    incomplete_before, incomplete_after, refused = set[str](), set[str](), set[str]()
    generators = set[tuple[str, str]]()
    toggled: list[tuple[RenderedObject, RenderedObject]] = []
    for pair in pairs.affected:
        title = pair.source.title
        new_problems = list_new_problems(pair, pairs)
        if any(problem.lacks_objects or problem.flux_check for problem in new_problems):
            incomplete_after.add(title)
        if any(problem.flux_check for problem in new_problems):
            refused.add(title)
        old_problems = [] if is_repaired(pair) else list_own_problems(pair.before, pair.after)
        if any(problem.lacks_objects for problem in old_problems):
            incomplete_before.add(title)
        generators.update((title, name) for name in _find_replaced_generators(pair))
        toggled += list_toggled_namespaces(pair)
    if not (incomplete_before or incomplete_after or generators or toggled):
        return LeftOut()
    # An object of one side is left out if the render of the *other* side is incomplete.
    before = _select_objects(pairs.current, pairs.proposed, incomplete_after, refused, generators)
    after = _select_objects(pairs.proposed, pairs.current, incomplete_before, refused, generators)
    return LeftOut(before | {old for old, _ in toggled}, after | {new for _, new in toggled})


def _select_objects(
    side: Sequence[Render],
    other_side: Sequence[Render],
    incomplete: set[str],
    refused: set[str],
    generators: Collection[tuple[str, str]],
) -> frozenset[RenderedObject]:
    """Return the objects that the other side may only seem to lack, or to have in another form.

    `incomplete` are the deployers that lack objects there, and `refused` those that Flux won't
    apply.
    """
    other_objects = list_objects(other_side)
    other_keys = {item.key for item in other_objects}
    other_texts = {item.text for item in other_objects}
    selected = set()
    for item in list_objects(side, with_second_render=True):
        deployers, direct_deployer = set(item.deployers), item.deployers[-1]
        # Kustomize adds prefixes, suffixes and a hash to a generator's name.
        is_generated = item.kind in ("ConfigMap", "Secret") and any(
            deployer == direct_deployer and name in item.name for deployer, name in generators
        )
        is_missing = item.key not in other_keys and bool(deployers & incomplete)
        is_unsure = is_generated or bool(deployers & refused)
        if is_missing or (is_unsure and item.text not in other_texts):
            selected.add(item)
    return frozenset(selected)


def _find_replaced_generators(pair: SourcePair) -> Iterator[str]:
    """Yield the ConfigMap and Secret generators that a plug-in may replace on the other side.

    For example, one side has a `secretGenerator` entry, and the other has a new plug-in instead.
    Foretell doesn't run the plug-in, so the Secret would wrongly show as deleted.
    """
    if not (pair.before and pair.after):
        return
    for render, other in ((pair.before, pair.after), (pair.after, pair.before)):
        if _list_plugin_digests(other) - _list_plugin_digests(render):
            yield from Counter(render.generators) - Counter(other.generators)


def _list_plugin_digests(render: Render) -> set[str]:
    causes = (problem.cause for problem in render.problems)
    return {cause.config_digest for cause in causes if isinstance(cause, SkippedGenerator)}


def align_references(pairs: SourcePairs, left_out: LeftOut) -> tuple[SourcePairs, list[Diagnostic]]:
    """Make the proposed objects refer to the objects that are left out by their current names.

    Kustomize adds a prefix, suffix or hash to a reference only if it built the referenced object.
    So a Deployment may refer to `db-7h2k5m9c4t` on the side that built this Secret, and to `db` on
    the other side. This function reverts that difference. It could also be a real edit, so each
    object with a reverted reference gets a diagnostic.
    """
    current_objects = {item.key: item for item in list_objects(pairs.current)}
    incomparable = left_out.current | left_out.proposed
    diagnostics, aligned = [], []

    def revert_references(item: RenderedObject) -> RenderedObject:
        before = current_objects.get(item.key, item)
        if before.text == item.text:
            return item
        siblings = [other for other in incomparable if other.deployers[-1] == item.deployers[-1]]
        value = _revert_names(before.value, item.value, siblings)
        if (text := dump(value)) != item.text:
            detail = "references to objects that only one side can render aren't compared"
            diagnostics.append(Diagnostic(Reason.ONE_SIDE, detail, item.title))
        return replace(item, text=text, value=value)

    for pair in pairs.pairs:
        after = pair.after and replace(
            pair.after,
            objects=list(map(revert_references, pair.after.objects)),
            second_render=list(map(revert_references, pair.after.second_render)),
        )
        aligned.append(replace(pair, after=after))
    return replace(pairs, pairs=aligned), diagnostics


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


def diagnose_left_out_objects(
    pairs: SourcePairs, left_out: LeftOut, failing: Collection[str]
) -> Iterator[Diagnostic]:
    """Report each object that is left out, unless a `failing` deployer explains it."""
    sides = (
        (left_out.proposed, pairs.current, "added"),
        (left_out.current, pairs.proposed, "deleted"),
    )
    for objects, other_side, action in sides:
        if not objects:
            continue
        keys = {item.key for item in list_objects(other_side)}
        for item in objects:
            if action == "added" or not any(deployer in failing for deployer in item.deployers):
                change = "modified" if item.key in keys else action
                detail = f"may be {change}, but one side isn't fully rendered"
                yield Diagnostic(Reason.ONE_SIDE, detail, item.title)


def find_overwritten_objects(
    objects: Iterable[RenderedObject], other_side: Iterable[RenderedObject]
) -> list[RenderedObject]:
    """Return the definitions to skip for objects whose deployers overwrite each other.

    The one to compare is the last that the other side doesn't have, or else the last one.
    """
    other_texts = {item.text for item in other_side}
    overwritten = []
    for definitions in filter(_have_separate_deployers, _group_definitions(objects).values()):
        changed = [item for item in definitions if item.text not in other_texts]
        compared = (changed or definitions)[-1]
        overwritten += [item for item in definitions if item.text != compared.text]
    return overwritten


def diagnose_duplicate_objects(pairs: SourcePairs) -> Iterator[Diagnostic]:
    """Yield a diagnostic for each object that has several different definitions, if they change.

    The diff shows only one definition of an object, so it can hide a change of the others.
    """
    sides = [_group_definitions(list_objects(side)) for side in pairs.sides]
    for side, other in zip(sides, reversed(sides), strict=True):  # each side with the opposite one
        for key, definitions in side.items():
            texts = {item.text for item in definitions}
            if len(texts) == 1:
                continue
            other_texts, title = {item.text for item in other.get(key, ())}, definitions[0].title
            if not _have_separate_deployers(definitions):
                if texts != other_texts:
                    detail = "it has several definitions. Plan each cluster as its own target"
                    yield Diagnostic(Reason.SEVERAL_DEFINITIONS, detail, title)
            elif len(texts - other_texts) > 1:  # one changed definition would be shown
                detail = "several applications change it, and only one of these changes is shown"
                yield Diagnostic(Reason.SEVERAL_DEFINITIONS, detail, title)


def _have_separate_deployers(definitions: Sequence[RenderedObject]) -> bool:
    """Return whether several Flux or Argo CD objects define the object, each of them once.

    A definition without a deployer comes from the target's own `path`. It may only repeat that of
    a deployer, which then deploys that path.
    """
    owned = [item for item in definitions if item.deployers[-1]]
    owned_texts = {item.text for item in owned}
    if any(item.text not in owned_texts for item in definitions):
        return False
    deployers = {item.deployers[-1] for item in owned}
    return len(deployers) > 1 and len(deployers) == len(owned)


def _group_definitions(
    objects: Iterable[RenderedObject],
) -> Mapping[tuple[str, ...], list[RenderedObject]]:
    """Return the definitions of each object, by its key."""
    definitions = defaultdict(list)
    for item in objects:
        if not item.is_hook:  # hooks can share a name
            definitions[item.key].append(item)
    return definitions
