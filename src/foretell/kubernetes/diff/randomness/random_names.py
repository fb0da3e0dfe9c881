"""Give each object a unique identity that matches across renders, even if its name is random.

A chart that names a Pod `test-{{ randAlphaNum 5 }}` would seem to delete one Pod and add another in
every plan. Rendering the same revision twice reveals which segments of the name are random:

    first render     test-k2jf8
    second render    test-9whs5
    pattern          test-([A-Za-z0-9]{5})
    identity         test-<random>

A number that is Helm's `.Release.Revision` becomes `<revision>` instead.

The patterns apply to both compared revisions, the base and the head, because one of them may have
only one render. Only identities change here: the manifests keep their names.
"""

import re
from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence, Set
from functools import cached_property, partial

from foretell.frozen import replace
from foretell.kubernetes.diff.randomness.release_revisions import mark_revision
from foretell.kubernetes.diff.similarity import ObjectContent, extract_content, match_by_content
from foretell.kubernetes.objects.identity import (
    NAMESPACE,
    RANDOM,
    REVISION,
    Identity,
    NameScope,
    has_generated_name,
)
from foretell.kubernetes.objects.manifests import Manifest, ParsedRender

_SEPARATORS = re.compile(r"([^A-Za-z0-9]+)")
_LONG_NUMBER = re.compile(r"[0-9]{6,}")
_REVISION_WITH_OFFSET = re.compile(r"<revision[-+0-9]*>")
_MAX_COLLISION_LENGTH = 3
"""Random text of up to this length may be the same in two renders by chance."""

Renders = Sequence[ParsedRender]
"""The one or two renders of a revision."""


def stabilize_identities(base: Renders, head: Renders) -> tuple[Renders, Renders]:
    """Return `base` and `head` with identities that are unique and match across renders.

    The objects of each render keep their order.
    """
    # Namespaces come first, because name patterns are found per namespace.
    namespaces = _RandomNames(_select_namespaces(base), _select_namespaces(head))
    base = _move_to_stable_namespaces(base, namespaces)
    head = _move_to_stable_namespaces(head, namespaces)

    # Numbering comes last, because several objects can end up as `test-<random>`.
    names = _RandomNames(base, head)
    numbered = list(_number_duplicates([*names.replace_in(base), *names.replace_in(head)]))
    return numbered[: len(base)], numbered[len(base) :]


class _RandomNames:
    """The patterns of the random names in both revisions."""

    def __init__(self, base: Renders, head: Renders) -> None:
        regexes: dict[NameScope, set[str]] = defaultdict(set)
        for first, *rerenders in (base, head):
            for second in rerenders:
                for scope, regex in _find_random_patterns(first, second):
                    regexes[scope].add(regex)

        # Try the pattern with the most random segments first, so both revisions use the same one.
        self.patterns = {
            scope: sorted(map(re.compile, texts), key=lambda regex: (-regex.groups, regex.pattern))
            for scope, texts in regexes.items()
        }
        self._all_renders = [*base, *head]

    @cached_property
    def _in_all_renders(self) -> frozenset[Identity]:
        return _find_common_identities(self._all_renders)

    def replace_in(self, renders: Renders) -> Renders:
        """Return one revision's renders with `<random>` in the identities that match a pattern."""
        if not self.patterns:
            return renders
        in_both_renders = _find_common_identities(renders) if len(renders) > 1 else frozenset()
        make_identity = partial(self._make_identity, in_both_renders=in_both_renders)
        return [render.rename(make_identity) for render in renders]

    def _make_identity(self, identity: Identity, in_both_renders: Set[Identity]) -> Identity:
        if identity in self._in_all_renders:
            return identity
        for pattern in self.patterns.get(identity.scope, ()):
            match = pattern.fullmatch(identity.name)
            if match is None:
                continue
            # A fixed name such as `test-extra` can match too, but is in both renders. That
            # proves nothing for a short segment: `web-42` can come up twice by chance.
            is_short = all(len(segment) <= _MAX_COLLISION_LENGTH for segment in match.groups())
            is_fixed_name = identity in in_both_renders and not is_short
            if not is_fixed_name:
                return identity._replace(name=_replace_random_groups(match))
        return identity


def _find_common_identities(renders: Renders) -> frozenset[Identity]:
    return frozenset.intersection(*(render.identities for render in renders))


def _replace_random_groups(match: re.Match[str]) -> str:
    """Return the matched name with `<random>` in place of each captured group.

    Neighboring groups are merged: `job-(a1b)-(c2d)` becomes `job-<random>`. The named groups are
    the release's revision.
    """
    name = ""
    end = 0
    for group in range(1, match.re.groups + 1):
        literal = match.string[end : match.start(group)]
        follows_placeholder = name.endswith(RANDOM) and _SEPARATORS.fullmatch(literal)
        if group in match.re.groupindex.values():
            name += literal + REVISION
        elif not follows_placeholder:
            name += literal + RANDOM
        end = match.end(group)
    return name + match.string[end:]


def _select_namespaces(renders: Renders) -> Renders:
    return [render.filter_by_kind(NAMESPACE) for render in renders]


def _move_to_stable_namespaces(renders: Renders, namespaces: _RandomNames) -> Renders:
    """If a render creates the Namespace `preview-k2jf8`, move its objects to `preview-<random>`."""
    if not namespaces.patterns:
        return renders

    originals = _select_namespaces(renders)
    stabilized = namespaces.replace_in(originals)
    moved = []
    for render, original, renamed in zip(renders, originals, stabilized, strict=True):
        new_names = {
            old.identity.name: new.identity.name
            for old, new in zip(original.manifests, renamed.manifests, strict=True)
        }
        moved.append(render.rename(partial(_rename_namespace, new_names=new_names)))
    return moved


def _rename_namespace(identity: Identity, new_names: Mapping[str, str]) -> Identity:
    return identity._replace(namespace=new_names.get(identity.namespace, identity.namespace))


def _find_random_patterns(
    first: ParsedRender, second: ParsedRender
) -> Iterator[tuple[NameScope, str]]:
    """Yield (scope, regex) for each object whose name differs between two renders of a revision."""
    only_first = _group_by_scope(first, exclude=second.identities)
    only_second = _group_by_scope(second, exclude=first.identities)
    for scope in only_first.keys() & only_second.keys():
        matches = match_by_content(
            dict(enumerate(map(extract_content, only_first[scope]))),
            dict(enumerate(map(extract_content, only_second[scope]))),
        )
        for first_index, second_index in matches.items():
            first_name = only_first[scope][first_index].identity.name
            second_name = only_second[scope][second_index].identity.name
            if regex := _make_name_pattern(first_name, second_name):
                yield scope, regex


def _group_by_scope(
    render: ParsedRender, exclude: Set[Identity]
) -> dict[NameScope, list[Manifest]]:
    groups: dict[NameScope, list[Manifest]] = defaultdict(list)
    for manifest in sorted(render.manifests, key=lambda manifest: manifest.identity):
        if manifest.identity not in exclude:
            groups[manifest.identity.scope].append(manifest)
    return groups


def _make_name_pattern(first: str, second: str) -> str | None:
    """Return a regex that matches both names and captures the segments that vary.

    Return None if the names have different separators, as `a-b` and `a-b-c` do.
    """
    if _SEPARATORS.findall(first) != _SEPARATORS.findall(second):
        return None
    # The split keeps the separators: `a-b` gives `a`, `-` and `b`.
    pairs = zip(_SEPARATORS.split(first), _SEPARATORS.split(second), strict=True)
    return "".join(_make_segment_pattern(*pair, position) for position, pair in enumerate(pairs))


def _make_segment_pattern(first: str, second: str, position: int) -> str:
    marked, _ = mark_revision(first, second)
    around_counter = _REVISION_WITH_OFFSET.split(marked)
    if len(around_counter) == 2:
        return f"(?P<revision{position}>[0-9]+)".join(around_counter)

    # A date such as 20261201 is equal in two renders on the same day, but still varies.
    if first == second and not _LONG_NUMBER.fullmatch(first):
        return re.escape(first)

    same_length = f"[A-Za-z0-9]{{{len(first)}}}"
    if first.isdigit() and second.isdigit():
        # This is a number of any length, or random text that happens to have no letter.
        return f"([0-9]+|{same_length})"
    return f"({same_length})" if len(first) == len(second) else "([A-Za-z0-9]+)"


def _number_duplicates(renders: Sequence[ParsedRender]) -> Iterator[ParsedRender]:
    """Yield each render with unique identities. Its objects keep their order.

    A chart can have two hooks named `migrate`, one for `pre-install` and one for `pre-upgrade`, and
    both run. Objects with the same `generateName`, or the same `<random>` name, also coexist.

    Numbering them by position would turn a reordering into a change. Instead, each object takes the
    number of the most similar object in the earlier renders.
    """
    numberings: dict[Identity, _Numbering] = {}
    for render in renders:
        counts = Counter(manifest.identity for manifest in render.manifests)
        numberings |= {identity: _Numbering() for identity, count in counts.items() if count > 1}

    for render in renders:
        yield _number_render(render, numberings) if numberings else render


class _Numbering:
    """Assigns numbers to the objects with one identity, consistently from render to render."""

    def __init__(self) -> None:
        self._latest_content_by_number: dict[int, ObjectContent] = {}

    def assign(self, content_by_position: dict[int, ObjectContent]) -> dict[int, int]:
        """Return {position in the render: number} for the objects of the next render."""
        # An object's rank is its index when sorted by content. Matching ranks instead of positions
        # keeps ties independent of the order of the documents.
        positions = sorted(
            content_by_position, key=lambda position: content_by_position[position].text
        )
        content_by_rank = dict(enumerate(content_by_position[position] for position in positions))
        rank_by_number = match_by_content(self._latest_content_by_number, content_by_rank)
        number_by_rank = {rank: number for number, rank in rank_by_number.items()}

        number_by_position = {}
        for rank, position in enumerate(positions):
            unused_number = len(self._latest_content_by_number) + 1  # numbers have no gaps
            number = number_by_rank.get(rank, unused_number)
            self._latest_content_by_number[number] = content_by_rank[rank]
            number_by_position[position] = number
        return number_by_position


def _number_render(render: ParsedRender, numberings: dict[Identity, _Numbering]) -> ParsedRender:
    duplicates: dict[Identity, dict[int, ObjectContent]] = defaultdict(dict)
    for position, manifest in enumerate(render.manifests):
        if manifest.identity in numberings:
            duplicates[manifest.identity][position] = extract_content(manifest)

    manifests = list(render.manifests)
    for identity, content_by_position in duplicates.items():
        for position, number in numberings[identity].assign(content_by_position).items():
            numbered = _add_number(identity, number)
            manifests[position] = replace(manifests[position], identity=numbered)
    return replace(render, manifests=tuple(manifests))


def _add_number(identity: Identity, number: int) -> Identity:
    if number == 1:
        return identity
    if has_generated_name(identity):  # `<random>` becomes `<random 2>`
        return identity._replace(name=identity.name.replace(">", f" {number}>"))
    return identity._replace(number=number)
