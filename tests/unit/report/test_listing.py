"""The lines around a diff's hunks."""

import re
from collections.abc import Iterator

import pytest
from hypothesis import given
from hypothesis import strategies as st

from foretell.report.diffs.listing import (
    MAX_WHOLE_ROWS,
    Gap,
    Listing,
    Section,
    has_more_lines,
    make_listing,
    show_hunks,
)
from foretell.report.html.diff import render_diff
from foretell.text.diff.unified import diff_texts

TEXTS = st.lists(st.sampled_from(["a", "b", "", "-- c", "@@ d", "\\"]), max_size=15).map("\n".join)


def expand_all(listing: Listing, sections: list[Section]) -> Iterator[str]:
    for section in sections:
        if isinstance(section, Gap):
            yield from expand_all(listing, listing.expand(section))
        else:
            yield section


@pytest.mark.slow
@given(TEXTS, TEXTS, st.integers(0, 3), st.sampled_from([0, 170]))
def test_expanding_all_gaps_shows_each_line_once_with_its_number(
    old: str, new: str, context: int, padding: int
) -> None:
    old, new = ("x\n" * padding + text + "\ny" * padding for text in (f"1{old}", f"2{new}"))
    diff = diff_texts(old, new, context=context).text
    listing = make_listing(diff, old, new)

    for sections in (show_hunks(diff, diff), listing.show_whole()):
        page = re.sub("</?mark>", "", "".join(map(render_diff, expand_all(listing, sections))))
        for side, text in (("old", old), ("new", new)):
            shown = re.findall(rf'data-{side}="(\d+)"[^>]*>.([^<]*)', page)
            assert shown == [(str(n), line) for n, line in enumerate(text.splitlines(), 1)]


@pytest.mark.parametrize(
    "hunks",
    [
        "@@ -2 +2 @@\n-decoded\n+c\n",
        "@@ -2 +2 @@\n-b\n+decoded\n",
        "@@ -1 +1 @@\n-b\n+c\n",
        "@@ -2 +9 @@\n-b\n+c\n",
        "@@ -9 +9 @@\n",
        "@@ spec\n-b\n+c\n",
        "The texts are too large to compare\n",
    ],
)
def test_a_diff_of_other_texts_is_left_out(hunks: str) -> None:
    listing = make_listing(f"--- old\n+++ new\n{hunks}", "a\nb\n", "a\nc\n")
    assert listing == Listing([" a", " c"], has_diff=False, side="proposed")


def test_a_huge_text_is_shown_in_parts() -> None:
    listing = make_listing("", "", "a\n" * (MAX_WHOLE_ROWS + 500))
    _, gap = listing.show_whole()
    assert isinstance(gap, Gap)
    assert listing.expand(gap)[1:] == [Gap(MAX_WHOLE_ROWS + 50)]


def test_a_hunk_beyond_the_end_is_left_out() -> None:
    assert not make_listing("--- old\n+++ new\n@@ -8,0 +9 @@\n+b\n", "a\n", "a\nb\n").has_diff


@pytest.mark.parametrize(
    ("old", "new", "gaps"),
    [
        ("", "abcde", []),
        ("abcde", "", []),
        ("abcde", "abcXe", []),
        ("abcdefg", "abcdeXg", [Gap(0, 2, is_unchanged=True)]),
        ("abcdefg", "aXcdefg", [Gap(6)]),
    ],
)
def test_there_is_no_gap_where_a_diff_reaches_an_end(old: str, new: str, gaps: list[Gap]) -> None:
    diff = diff_texts(re.sub("(.)", r"\1\n", old), re.sub("(.)", r"\1\n", new)).text
    assert [section for section in show_hunks(diff, diff) if isinstance(section, Gap)] == gaps
    assert has_more_lines(diff) == bool(gaps)


def test_a_gap_with_a_collapsed_hunk_is_not_called_unchanged() -> None:
    first, second, third = (f"@@ -{n},2 +{n},2 @@\n a\n-b\n+c\n" for n in (1, 11, 21))
    header = "--- old\n+++ new\n"
    above, _, below = show_hunks(header + first + second + third, header + second)
    assert (above, below) == (Gap(0, 11, is_unchanged=False), Gap(14))
