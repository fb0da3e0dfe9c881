"""A diff for several copies of a change has only the lines that all of them have."""

from foretell.text.diff.common import keep_common_lines
from foretell.text.diff.hunks import Patch
from foretell.text.diff.unified import diff_texts


def show_for_all(*texts: str) -> str:
    """Return the common hunks of replacing "old" with "new" in each text."""
    first, *others = (Patch.read(diff_texts(t, t.replace("old", "new")).text) for t in texts)
    return "".join(hunk.text for hunk in keep_common_lines(first, others).hunks)


def test_context_ends_at_the_first_line_that_differs() -> None:
    common = show_for_all("a\ntest\nb\nold\ntest\nc\n", "a\nprod\nb\nold\nprod\nc\n")
    assert common == "@@ -3,2 +3,2 @@\n b\n-old\n+new\n"


def test_a_line_that_differs_between_two_changes_splits_their_hunk() -> None:
    common = show_for_all("old 1\na\ntest\nold 2\n", "old 1\na\nprod\nonly here\nold 2\n")
    assert common == "@@ -1,2 +1,2 @@\n-old 1\n+new 1\n a\n@@ -4 +4 @@\n-old 2\n+new 2\n"


def test_changes_that_are_far_apart_in_another_copy_are_not_joined() -> None:
    common = show_for_all("old 1\na\nold 2\n", "old 1\n" + "b\n" * 9 + "old 2\n")
    assert common == "@@ -1 +1 @@\n-old 1\n+new 1\n@@ -3 +3 @@\n-old 2\n+new 2\n"


def test_indentation_may_differ() -> None:
    assert show_for_all("a\nold\n", "  a\n  old\n") == "@@ -1,2 +1,2 @@\n a\n-old\n+new\n"


def test_a_changed_value_that_differs_is_replaced() -> None:
    common = show_for_all("sum: old-1\n", "sum: old-2\n")
    assert common == "@@ -1 +1 @@\n-sum: (varies)\n+sum: (varies)\n"
