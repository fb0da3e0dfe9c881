"""Divide two texts into blocks of equal and of replaced lines."""

from collections.abc import Iterable, Iterator, Sequence

from foretell.frozen import Frozen
from foretell.text.diff.matching import DiffLimits, EqualRun, find_equal_runs


class Block(Frozen):
    """Lines that are equal in both texts, or old lines with the new lines that replace them.

    Attributes:
        current: Indexes into the old lines. Empty for an insertion.
        proposed: Indexes into the new lines. Empty for a deletion.
    """

    equal: bool
    current: range
    proposed: range


def compare_lines(old_lines: Sequence[str], new_lines: Sequence[str]) -> Iterator[Block]:
    """Yield blocks of equal and of replaced lines, from the first line to the last.

    Use it to show a diff in another format than that of `diff_texts`, such as side by side.
    """
    runs, _ = find_equal_runs(old_lines, new_lines, DiffLimits())
    return make_blocks(runs)


def make_blocks(runs: Sequence[EqualRun]) -> Iterator[Block]:
    """Yield a block for each run of equal lines, and for the changed lines between runs."""
    old_stop = new_stop = 0
    for old_start, new_start, length in runs:
        removed = range(old_stop, old_start)
        added = range(new_stop, new_start)
        if removed or added:
            yield Block(equal=False, current=removed, proposed=added)

        old_stop = old_start + length
        new_stop = new_start + length
        if length:
            yield Block(
                equal=True, current=range(old_start, old_stop), proposed=range(new_start, new_stop)
            )


def group_blocks(blocks: Iterable[Block], context: int) -> Iterator[list[Block]]:
    """Yield the blocks of each hunk: nearby changes, with `context` equal lines around them."""
    hunk: list[Block] = []
    for block in blocks:
        # Two changes share a hunk if the context below one touches the context above the other.
        if not block.equal or (hunk and len(block.current) <= 2 * context):
            hunk.append(block)
            continue

        # The top of this equal block ends one hunk, and its bottom starts the next.
        if _has_change(hunk):
            yield [*hunk, _keep_first_lines(block, context)]
        hunk = [_keep_last_lines(block, context)]

    if _has_change(hunk):
        if hunk[-1].equal:
            hunk[-1] = _keep_first_lines(hunk[-1], context)
        yield hunk


def _has_change(blocks: list[Block]) -> bool:
    return any(not block.equal for block in blocks)


def _keep_first_lines(block: Block, count: int) -> Block:
    return Block(block.equal, block.current[:count], block.proposed[:count])


def _keep_last_lines(block: Block, count: int) -> Block:
    skipped = max(0, len(block.current) - count)
    return Block(block.equal, block.current[skipped:], block.proposed[skipped:])
