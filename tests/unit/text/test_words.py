"""Find the changes within a line."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from foretell.text.diff.words import find_changed_spans

FRAGMENTS = [*" ,:/ab1é", "10.0.0.0/8", "x" * 70, "0123456789abcdef" * 5]
LINES = st.lists(st.sampled_from(FRAGMENTS), max_size=30).map("".join)
BLOB = "".join(f"{number:x}" for number in range(1000))


def list_changes(old: str, new: str) -> list[tuple[str, str]]:
    return [
        (old[span.old.start : span.old.stop], new[span.new.start : span.new.stop])
        for span in find_changed_spans(old, new)
    ]


@given(LINES, LINES)
def test_the_text_between_the_spans_is_the_same_in_both_lines(old: str, new: str) -> None:
    old_position = new_position = 0
    for span in find_changed_spans(old, new):
        assert old_position <= span.old.start <= span.old.stop
        assert new_position <= span.new.start <= span.new.stop
        assert old[old_position : span.old.start] == new[new_position : span.new.start]
        old_position = span.old.stop
        new_position = span.new.stop
    assert old[old_position:] == new[new_position:]


@pytest.mark.parametrize(
    ("old", "new", "changes"),
    [
        ("a, b", "a, b", []),
        ("web:1.8.2", "web:1.9.2", [("8", "9")]),
        ("eu1,eu2,eu3", "eu1,eu3", [("eu2,", "")]),
        ("a,b,c,d", "x,b,c,new,d", [("a", "x"), ("", ",new")]),
        ("10.0.0.0/24", "192.168.0.1/32", [("10.0.0.0/24", "192.168.0.1/32")]),
        (f"G{BLOB}H{BLOB}", f"X{BLOB}YY{BLOB}", [("G", "X"), ("H", "YY")]),
    ],
    ids=["equal", "in a word", "deletion", "insertion", "one address", "in a very long word"],
)
def test_each_change_is_one_span(old: str, new: str, changes: list[tuple[str, str]]) -> None:
    assert list_changes(old, new) == changes


def test_changes_that_are_very_far_apart_become_one_span() -> None:
    middle = " and" * 300_000
    assert list_changes(f"a: b{middle} c", f"a: x{middle} y") == [(f"b{middle} c", f"x{middle} y")]
