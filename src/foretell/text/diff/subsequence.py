"""Find a longest common subsequence (LCS) of two texts, exactly or approximately.

Each text is a sequence of line ids, and equal lines have the same id.
"""

import math
from bisect import bisect_left
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence

IndexPair = tuple[int, int]
"""The old and the new index of a line. A plain tuple for speed, as there can be millions."""

_CELLS_PER_PAIR = 2500
"""The cost ratio of the two exact algorithms, used to choose the faster one.

rapidfuzz fills a table with one cell for each combination of an old and a new line, at a measured
5 billion cells per second. `find_longest_increasing` visits only the pairs of equal lines, at
2 million pairs per second.
"""


def find_exact_lcs(
    old: Sequence[int], new: Sequence[int], max_cells: int
) -> list[IndexPair] | None:
    """Return the matching lines in order, or None if the search would cost over `max_cells`.

    >>> find_exact_lcs([7, 8, 9], [8, 5, 9], max_cells=100)
    [(1, 0), (2, 2)]
    """
    # A line that only one text has can't match, so leave it out of the search.
    old_counts = Counter(old)
    new_counts = Counter(new)
    old_indexes = [i for i, line in enumerate(old) if line in new_counts]
    new_indexes = [j for j, line in enumerate(new) if line in old_counts]
    old_shared = [old[i] for i in old_indexes]
    new_shared = [new[j] for j in new_indexes]
    if old_shared == new_shared:  # the most common case
        return list(zip(old_indexes, new_indexes, strict=True))

    table_cost = len(old_shared) * len(new_shared)
    pair_count = sum(count * new_counts[line] for line, count in old_counts.items())
    pairs_cost = pair_count * _CELLS_PER_PAIR
    if min(table_cost, pairs_cost) > max_cells:
        return None
    if pairs_cost < table_cost:
        return find_longest_increasing(_find_equal_pairs(old, new))

    from rapidfuzz.distance import Indel  # slow to import

    return [
        (old_indexes[opcode.src_start + offset], new_indexes[opcode.dest_start + offset])
        for opcode in Indel.opcodes(old_shared, new_shared)
        if opcode.tag == "equal"
        for offset in range(opcode.src_end - opcode.src_start)
    ]


def find_approximate_lcs(
    old: Sequence[int], new: Sequence[int], block_lines: int
) -> Iterator[IndexPair]:
    """Yield matching lines in order. This is fast for any text, but may miss some.

    As in patience diff, lines that occur exactly once in each text are matched first. The sections
    between these *anchors* are then compared separately.
    """
    old_counts = Counter(old)
    new_counts = Counter(new)
    unique_lines = {line for line, count in old_counts.items() if count == 1 == new_counts[line]}
    new_index_by_line = {line: j for j, line in enumerate(new) if line in unique_lines}
    anchors = find_longest_increasing(
        (i, new_index_by_line[line]) for i, line in enumerate(old) if line in unique_lines
    )

    end_of_texts = (len(old), len(new))
    old_start = new_start = 0
    for anchor in [*anchors, end_of_texts]:
        old_stop, new_stop = anchor
        for i, j in _match_blocks(old[old_start:old_stop], new[new_start:new_stop], block_lines):
            yield old_start + i, new_start + j
        if anchor != end_of_texts:
            yield anchor
        old_start = old_stop + 1
        new_start = new_stop + 1


def _match_blocks(old: Sequence[int], new: Sequence[int], block_lines: int) -> Iterator[IndexPair]:
    """Split both texts into equally many blocks, and compare the nth old with the nth new one."""
    if set(old).isdisjoint(new):
        return

    count = math.ceil(max(len(old), len(new)) / block_lines)
    for block in range(count):
        old_start = len(old) * block // count
        old_stop = len(old) * (block + 1) // count
        new_start = len(new) * block // count
        new_stop = len(new) * (block + 1) // count
        pairs = find_exact_lcs(old[old_start:old_stop], new[new_start:new_stop], block_lines**2)
        for i, j in pairs or ():
            yield old_start + i, new_start + j


def _find_equal_pairs(old: Sequence[int], new: Sequence[int]) -> Iterator[IndexPair]:
    """Yield the indexes of all equal lines, ordered by the old index.

    For each old line, the new indexes are descending. That keeps `find_longest_increasing` from
    matching one old line with several new lines.
    """
    indexes: dict[int, list[int]] = {}
    for j in reversed(range(len(new))):
        indexes.setdefault(new[j], []).append(j)
    return ((i, j) for i, line in enumerate(old) for j in indexes.get(line, ()))


_Link = tuple[int, int, "_Link | None"]
"""A node of a linked list of matching lines: old index, new index, previous node."""


def find_longest_increasing(pairs: Iterable[IndexPair]) -> list[IndexPair]:
    """Return a longest subsequence of `pairs` in which the second index strictly increases.

    This is the algorithm of Hunt and Szymanski, 1977.

    >>> find_longest_increasing([(0, 2), (1, 0), (2, 1)])
    [(1, 0), (2, 1)]
    """
    # Of the subsequences of length n + 1 so far, `chains[n]` is the one that ends with the lowest
    # second index, and so is the easiest to extend. `chain_ends[n]` is that index.
    chains: list[_Link] = []
    chain_ends: list[int] = []
    for i, j in pairs:
        position = bisect_left(chain_ends, j)
        chain = (i, j, chains[position - 1] if position else None)
        if position == len(chains):
            chains.append(chain)
            chain_ends.append(j)
        else:
            chains[position] = chain
            chain_ends[position] = j

    backwards = []
    link = chains[-1] if chains else None
    while link:
        i, j, link = link
        backwards.append((i, j))
    return backwards[::-1]
