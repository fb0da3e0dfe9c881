"""Number the objects that share a name, so that each has an identity of its own.

A chart can have two hooks named `migrate`, one for `pre-install` and one for `pre-upgrade`, and
both run. Objects with the same `generateName`, or the same `<random>` name, also coexist.

Numbering them by position would turn a reordering into a change. Instead, each object takes the
number of the most similar object in the earlier renders.
"""

from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import replace

from foretell.kubernetes.diff.identity import Identity, has_generated_name
from foretell.kubernetes.diff.manifests import ParsedRender
from foretell.kubernetes.diff.similarity import ObjectContent, extract_content, match_by_content


def number_duplicates(renders: Sequence[ParsedRender]) -> Iterator[ParsedRender]:
    """Yield each render with unique identities. Its objects keep their order."""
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
