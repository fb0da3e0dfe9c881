"""Give each object the same identity in all renders of a comparison.

Objects are normally matched by name, with three exceptions:

- The API server names the object (`metadata.generateName`).
- The chart generates a random name, so each render has a different one.
- Several hooks share a name. Each of them runs, in its own phase.

These objects are matched by their content, the most similar first.
"""

import re
from collections import Counter, defaultdict
from collections.abc import Hashable, Iterator, Mapping, Sequence, Set
from dataclasses import dataclass

from foretell.kubernetes.diff.identity import GENERATED_SUFFIX, Identity, read_hook_phases
from foretell.kubernetes.diff.manifests import Manifest, ParsedRender
from foretell.kubernetes.diff.pairing import (
    dump_without_name,
    extract_indented_lines,
    match_similar,
    remove_matched,
)

RANDOM = "<random>"
"""Replaces the random part of a name."""
_SEPARATORS = re.compile(r"([^A-Za-z0-9]+)")
_DATE = re.compile(r"[0-9]{6,}")
_MAX_COLLISION_LENGTH = 3
"""Random text of up to this length may be the same in two renders by chance."""

SideRenders = Sequence[ParsedRender]
"""One side of a comparison, rendered once or twice."""


def stabilize_identities(sides: Sequence[SideRenders]) -> list[list[ParsedRender]]:
    """Rename objects with random or duplicate names, so that they match across renders."""
    return _number_duplicates(_replace_random_names(_replace_random_namespaces(sides)))


def has_random_name(identity: Identity) -> bool:
    """Return whether the object's name has a part that differs on each render."""
    return RANDOM.removesuffix(">") in identity.name  # also `<random 2>`


def has_generated_name(identity: Identity) -> bool:
    """Return whether each installation creates the object under a new name."""
    return has_random_name(identity) or GENERATED_SUFFIX.removesuffix(">") in identity.name


# Random names


def _replace_random_names(sides: Sequence[SideRenders]) -> Sequence[SideRenders]:
    """Replace the random parts of object names with `<random>`.

    A part is random if it differs between two renders of the same side. The resulting patterns
    apply to both sides, because one of them may have been rendered only once.
    """
    patterns: dict[Hashable, set[str]] = defaultdict(set)
    for side in sides:
        if len(side) == 2:
            for scope, pattern in _find_random_patterns(*side):
                patterns[scope].add(pattern)
    if not patterns:
        return sides
    # Try the pattern with the most random parts first, so that both sides use the same one.
    compiled = {
        scope: sorted(map(re.compile, regexes), key=lambda regex: (-regex.groups, regex.pattern))
        for scope, regexes in patterns.items()
    }
    stable_identities = frozenset.intersection(
        *(render.identities for side in sides for render in side)
    )
    return [_replace_random_parts(side, compiled, stable_identities) for side in sides]


def _replace_random_namespaces(sides: Sequence[SideRenders]) -> Sequence[SideRenders]:
    """Replace the random parts of namespaces that the manifests create."""
    namespaces = [[render.filter_by_kind(("", "Namespace")) for render in side] for side in sides]
    replaced = _replace_random_names(namespaces)
    if replaced is namespaces:
        return sides

    def rename_namespaces(
        render: ParsedRender, old: ParsedRender, new: ParsedRender
    ) -> ParsedRender:
        """Move the objects in `render` to the renamed namespaces.

        `old` and `new` are the render's Namespace objects before and after they were renamed.
        """
        names = {
            before.identity.name: after.identity.name
            for before, after in zip(old.manifests, new.manifests, strict=True)
        }
        return render.rename(
            lambda manifest: manifest.identity._replace(
                namespace=names.get(manifest.identity.namespace, manifest.identity.namespace)
            )
        )

    return [
        list(map(rename_namespaces, renders, old_namespaces, new_namespaces))
        for renders, old_namespaces, new_namespaces in zip(sides, namespaces, replaced, strict=True)
    ]


def _find_random_patterns(
    first: ParsedRender, second: ParsedRender
) -> Iterator[tuple[Hashable, str]]:
    """Yield (scope, regex) for each object whose name differs between two renders of one input.

    The scope is the object's group, kind and namespace. The regex matches both of its names.
    """
    old = _group_by_scope(first, exclude=second.identities)
    new = _group_by_scope(second, exclude=first.identities)
    for scope in old.keys() & new.keys():
        old_contents = dict(enumerate(map(_extract_content, old[scope])))
        new_contents = dict(enumerate(map(_extract_content, new[scope])))
        for old_index, new_index in _match_by_content(old_contents, new_contents).items():
            names = old[scope][old_index].identity.name, new[scope][new_index].identity.name
            if pattern := _make_name_pattern(*names):
                yield scope, pattern


def _group_by_scope(render: ParsedRender, exclude: Set[Identity]) -> dict[Hashable, list[Manifest]]:
    groups: dict[Hashable, list[Manifest]] = defaultdict(list)
    for manifest in sorted(render.manifests, key=lambda manifest: manifest.identity):
        if manifest.identity not in exclude:
            groups[manifest.identity.scope].append(manifest)
    return groups


def _make_name_pattern(first: str, second: str) -> str:
    """Return a regex that matches both names and captures the parts that differ.

    Return "" if the names have different separators.
    """
    first_parts, second_parts = _SEPARATORS.split(first), _SEPARATORS.split(second)
    if _SEPARATORS.findall(first) != _SEPARATORS.findall(second):
        return ""
    return "".join(map(_make_part_pattern, first_parts, second_parts))


def _make_part_pattern(first: str, second: str) -> str:
    """Return a regular expression for one part of a name, given its text in two renders."""
    # A date is equal in two renders on the same day, but still counts as a varying part.
    if first == second and not _DATE.fullmatch(first):
        return re.escape(first)
    if first.isdigit() and second.isdigit():
        return f"([0-9]+|[A-Za-z0-9]{{{len(first)}}})"
    return f"([A-Za-z0-9]{{{len(first)}}})" if len(first) == len(second) else "([A-Za-z0-9]+)"


def _replace_random_parts(
    renders: SideRenders,
    patterns: Mapping[Hashable, Sequence[re.Pattern[str]]],
    stable_identities: Set[Identity],
) -> list[ParsedRender]:
    """Put `<random>` in the object names that match a pattern.

    `stable_identities` are in every render of both sides, so their names aren't random.
    """
    first, *rerenders = renders
    in_both_renders = first.identities & rerenders[0].identities if rerenders else frozenset()

    def make_identity(manifest: Manifest) -> Identity:
        identity = manifest.identity
        if identity in stable_identities:
            return identity
        for pattern in patterns.get(identity.scope, ()):
            match = pattern.fullmatch(identity.name)
            if match is None:
                continue
            # A short random part may be equal in both renders by chance.
            is_short = all(len(part) <= _MAX_COLLISION_LENGTH for part in match.groups())
            if is_short or identity not in in_both_renders:
                return identity._replace(name=_replace_random_groups(match))
        return identity

    return [render.rename(make_identity) for render in renders]


def _replace_random_groups(match: re.Match[str]) -> str:
    """Return the matched name with `<random>` in place of each captured group.

    Neighboring groups are merged: `job-(a1b)-(c2d)` becomes `job-<random>`.
    """
    name, end = "", 0
    for group in range(1, match.re.groups + 1):
        literal = match.string[end : match.start(group)]
        if not (name.endswith(RANDOM) and _SEPARATORS.fullmatch(literal)):
            name += literal + RANDOM
        end = match.end(group)
    return name + match.string[end:]


# Objects that share an identity


@dataclass(frozen=True, slots=True)
class _ObjectContent:
    text: str
    lines: frozenset[str]
    phases: frozenset[str]


def _extract_content(manifest: Manifest) -> _ObjectContent:
    """Return an object's text without its name, and its hook phases, for matching objects."""
    name = manifest.value["metadata"].get("name")
    text = dump_without_name(manifest.value)
    text = text.replace(name, RANDOM) if name else text
    annotations = read_hook_phases(manifest.value)
    phases = (phase.strip() for annotation in annotations for phase in annotation.split(","))
    return _ObjectContent(text, extract_indented_lines(text), frozenset(phases))


def _match_by_content(
    old: dict[int, _ObjectContent], new: dict[int, _ObjectContent]
) -> dict[int, int]:
    """Return {old key: new key}, pairing identical objects first, then the most similar ones.

    Even dissimilar objects are paired, until one side has none left.
    """
    keys_by_text: dict[str, list[int]] = defaultdict(list)
    for key in reversed(new):
        keys_by_text[new[key].text].append(key)
    matches = {
        key: keys_by_text[content.text].pop()
        for key, content in old.items()
        if keys_by_text[content.text]
    }
    # Pair hooks that run in the same phases first, even if a hook of another phase is more similar.
    for phases in dict.fromkeys(content.phases for content in old.values()):
        old_hooks = {key: content for key, content in old.items() if content.phases == phases}
        new_hooks = {key: content for key, content in new.items() if content.phases == phases}
        matches |= _match_remaining(old_hooks, new_hooks, matches)
    return matches | _match_remaining(old, new, matches)


def _match_remaining(
    old: dict[int, _ObjectContent], new: dict[int, _ObjectContent], matches: dict[int, int]
) -> dict[int, int]:
    """Pair the objects that aren't in `matches` yet: by similarity, and the rest in order."""
    old_lines = {key: content.lines for key, content in old.items()}
    new_lines = {key: content.lines for key, content in new.items()}
    old_lines, new_lines = remove_matched(old_lines, new_lines, matches)
    similar = match_similar(old_lines, new_lines, min_similarity=0)
    old_unmatched, new_unmatched = remove_matched(old_lines, new_lines, similar)
    return similar | dict(zip(old_unmatched, new_unmatched, strict=False))


def _number_duplicates(sides: Sequence[SideRenders]) -> list[list[ParsedRender]]:
    """Number the objects that share an identity, so that similar objects have the same number."""
    numbers: dict[int, int] = {}
    for manifests_by_render in _find_duplicates([render for side in sides for render in side]):
        content_by_number: dict[int, _ObjectContent] = {}
        for manifests in manifests_by_render:
            ranked = sorted(manifests, key=lambda manifest: _extract_content(manifest).text)
            contents = dict(enumerate(map(_extract_content, ranked)))
            matches = _match_by_content(content_by_number, contents)
            matched_numbers = {rank: number for number, rank in matches.items()}
            for rank, content in contents.items():
                number = matched_numbers.get(rank, len(content_by_number) + 1)
                numbers[id(ranked[rank])] = number
                content_by_number[number] = content

    def add_number(manifest: Manifest) -> Identity:
        identity, number = manifest.identity, numbers.get(id(manifest), 1)
        if number == 1:
            return identity
        if has_generated_name(identity):  # `<random>` becomes `<random 2>`
            return identity._replace(name=identity.name.replace(">", f" {number}>"))
        return identity._replace(number=number)

    return [[render.rename(add_number) if numbers else render for render in side] for side in sides]


def _find_duplicates(renders: Sequence[ParsedRender]) -> list[list[list[Manifest]]]:
    """For each identity that occurs twice in a render, return its objects in every render."""
    duplicate_identities = {
        identity
        for render in renders
        for identity, count in Counter(item.identity for item in render.manifests).items()
        if count > 1
    }
    duplicates: dict[Identity, list[list[Manifest]]] = {
        identity: [[] for _ in renders] for identity in duplicate_identities
    }
    for index, render in enumerate(renders):
        for manifest in render.manifests:
            if manifest.identity in duplicate_identities:
                duplicates[manifest.identity][index].append(manifest)
    return list(duplicates.values())
