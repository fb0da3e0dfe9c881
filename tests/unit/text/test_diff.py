"""Unified diffs are correct, small and readable."""

from collections.abc import Sequence
from itertools import pairwise
from random import Random

import pytest
from hypothesis import example, given
from hypothesis import strategies as st
from rapidfuzz.distance import LCSseq

from foretell.errors import InvalidRequest
from foretell.text.diff.blocks import compare_lines
from foretell.text.diff.matching import DiffLimits, find_equal_runs
from foretell.text.diff.unified import diff_texts, split_lines
from tests.support.apply_diff import apply_diff

# Few distinct lines, so that sides share many; and every character that str.splitlines() breaks at.
LINES = st.sampled_from(
    [
        "a", "b", "  c", "", " ", "---", "-- a", "++ b", "-", "+", "@@ -1 +1 @@", "\\ No newline",
        "a\r", "\r", "a\u2028b", "\x0b", "\x0c", "\x85", "\x1c", "\u2029", "\ud800", "\x00", "é",
    ]
)  # fmt: skip
TEXTS = st.builds(
    lambda lines, end: "\n".join(lines) + end,
    st.lists(LINES, max_size=14),
    st.sampled_from(["", "\n", "\n\n"]),
) | st.text(max_size=20)
CONTEXTS = st.sampled_from([0, 1, 3, 10**9])
# Always uses the approximate search.
APPROXIMATE = DiffLimits(max_cells=0, block_lines=2)
LIMITS = st.sampled_from([DiffLimits(), APPROXIMATE])


def count_common_lines(old: Sequence[str], new: Sequence[str]) -> int:
    """Return the length of a longest common subsequence, by the simplest algorithm."""
    row = [0] * (len(new) + 1)
    for line in old:
        above, row = row, [0]
        for j, other in enumerate(new):
            row.append(above[j] + 1 if line == other else max(above[j + 1], row[j]))
    return row[-1]


@given(TEXTS, TEXTS, CONTEXTS, LIMITS)
@example("", "a", 3, DiffLimits())
@example("a", "a\n", 3, DiffLimits())
@example("a\n", "", 0, DiffLimits())
@example("-- x\n", "++ x\n", 3, DiffLimits())
@example("a\nb\n", "b\na\n", 3, APPROXIMATE)
def test_diff_turns_current_into_proposed(
    current: str, proposed: str, context: int, limits: DiffLimits
) -> None:
    diff = diff_texts(current, proposed, context=context, limits=limits)

    assert apply_diff(current, diff.text) == proposed
    assert (diff.text == "") is (current == proposed)


@given(TEXTS, TEXTS)
def test_diff_is_the_smallest(current: str, proposed: str) -> None:
    old, new = split_lines(current), split_lines(proposed)
    common = count_common_lines(old, new)

    diff = diff_texts(current, proposed)

    assert (diff.additions, diff.deletions) == (len(new) - common, len(old) - common)
    assert not diff.approximate


@pytest.mark.parametrize("seed", range(5))
def test_diff_of_long_texts_with_unique_lines_is_the_smallest(seed: int) -> None:
    """Long texts with few pairs of equal lines use a different algorithm."""
    random = Random(seed)
    old = [f"{random.randrange(20_000)}" for _ in range(6_000)]
    new = sorted(old, key=lambda line: int(line) // random.randrange(1, 40))

    blocks = compare_lines(old, new)

    equal_lines = sum(len(block.current) for block in blocks if block.equal)
    assert equal_lines == LCSseq.similarity(old, new)


@given(TEXTS, TEXTS, CONTEXTS, LIMITS)
def test_counts_match_the_lines_of_the_diff(
    current: str, proposed: str, context: int, limits: DiffLimits
) -> None:
    diff = diff_texts(current, proposed, context=context, limits=limits)

    signs = [row[:1] for row in diff.text.split("\n")[2:]]
    assert (signs.count("+"), signs.count("-")) == (diff.additions, diff.deletions)


@given(TEXTS, TEXTS)
def test_swapping_the_sides_swaps_the_counts(current: str, proposed: str) -> None:
    forward, backward = diff_texts(current, proposed), diff_texts(proposed, current)

    assert (forward.additions, forward.deletions) == (backward.deletions, backward.additions)


@given(TEXTS, TEXTS)
def test_blocks_alternate_and_cover_both_sides(current: str, proposed: str) -> None:
    old, new = split_lines(current), split_lines(proposed)
    blocks = list(compare_lines(old, new))
    assert [i for block in blocks for i in block.current] == list(range(len(old)))
    assert [j for block in blocks for j in block.proposed] == list(range(len(new)))
    assert all(block.equal is not next_block.equal for block, next_block in pairwise(blocks))
    for block in blocks:
        assert block.current or block.proposed
        lines = [old[i] for i in block.current]
        assert not block.equal or lines == [new[j] for j in block.proposed]


def test_diff_has_the_format_of_git() -> None:
    current = "a\nb\nc\nd\ne\nf\ng\nh\ni\nj\nk"
    proposed = "a\nB\nc\nd\ne\nf\ng\nh\ni\nj\nk\n"

    diff = diff_texts(current, proposed, names=("a/x", "b/x"), context=2)

    assert diff.text == (
        "--- a/x\n+++ b/x\n"
        "@@ -1,4 +1,4 @@\n a\n-b\n+B\n c\n d\n"
        "@@ -9,3 +9,3 @@\n i\n j\n-k\n\\ No newline at end of file\n+k\n"
    )


@pytest.mark.parametrize(
    ("current", "proposed", "context", "header"),
    [
        ("", "a\n", 3, "@@ -0,0 +1 @@"),
        ("a\nb\n", "", 3, "@@ -1,2 +0,0 @@"),
        ("a\nb\n", "a\nx\nb\n", 0, "@@ -1,0 +2 @@"),
        ("a\nx\nb\n", "a\nb\n", 0, "@@ -2 +1,0 @@"),
    ],
)
def test_empty_range_names_the_line_before_it(
    current: str, proposed: str, context: int, header: str
) -> None:
    assert diff_texts(current, proposed, context=context).text.split("\n")[2] == header


def test_changes_share_a_hunk_up_to_twice_the_context() -> None:
    def count_hunks(gap: int) -> int:
        between = "".join(f"{line}\n" for line in range(gap))
        return diff_texts(f"a\n{between}b\n", f"A\n{between}B\n", context=3).text.count("@@ -")

    assert (count_hunks(6), count_hunks(7)) == (1, 2)


def test_inserted_document_begins_with_its_separator() -> None:
    first, second, third = ("---\nkind: A\n", "---\nkind: B\n", "---\nkind: A\nname: x\n")

    diff = diff_texts(first + third, first + second + third, context=0)

    assert diff.text.split("\n")[3:] == ["+---", "+kind: B", ""]


def test_inserted_list_item_is_in_one_piece() -> None:
    a, b, c = (f"  - name: {name}\n    value: 1\n" for name in "abc")

    diff = diff_texts(f"env:\n{a}{c}", f"env:\n{a}{b}{c}", context=0)

    assert diff.text.split("\n")[3:] == ["+  - name: b", "+    value: 1", ""]


def test_approximate_diff_is_marked() -> None:
    old = "".join(f"{line % 7}\n" for line in range(100))
    new = "".join(f"{line % 5}\n" for line in range(100))

    assert diff_texts(old, new, limits=APPROXIMATE).approximate
    assert not diff_texts(old, new).approximate


def test_approximate_search_matches_unique_lines() -> None:
    old = [f"{line}" if line % 3 else "same" for line in range(300)]
    new = ["first", *old[:100], "second", *old[110:]]
    runs, is_approximate = find_equal_runs(old, new, APPROXIMATE)
    assert (runs, is_approximate) == ([(0, 1, 100), (110, 102, 190)], True)


@pytest.mark.parametrize("limits", [DiffLimits(max_bytes=10), DiffLimits(max_lines=4)])
def test_texts_over_the_limits_differ_without_a_diff(limits: DiffLimits) -> None:
    diff = diff_texts("a\nb\nc\n", "a\nb\nd\ne\n", limits=limits)

    assert diff.text.startswith("--- current\n+++ proposed\nThe texts differ and are too large")
    assert (diff.additions, diff.deletions, diff.approximate) == (2, 1, True)


def test_reordering_over_the_limits_is_a_change() -> None:
    diff = diff_texts("a\nb\n", "b\na\n", limits=DiffLimits(max_bytes=1))

    assert diff.additions
    assert diff.deletions


def test_equal_texts_over_the_limits_are_equal() -> None:
    assert diff_texts("a\nb\n", "a\nb\n", limits=DiffLimits(max_bytes=1)).text == ""


def test_limit_counts_bytes() -> None:
    limits = DiffLimits(max_bytes=4)

    assert not diff_texts("é", "è", limits=limits).approximate
    assert diff_texts("éa", "è", limits=limits).approximate


def test_negative_context_is_refused() -> None:
    with pytest.raises(InvalidRequest, match="0 or more, not -1"):
        diff_texts("a", "b", context=-1)


def test_name_with_newline_adds_no_line() -> None:
    diff = diff_texts("a\n", "b\n", names=("x\n+evil", "y"))

    assert diff.text.split("\n")[:2] == ["--- x\\n+evil", "+++ y"]
