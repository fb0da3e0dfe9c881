"""The benchmarks say which goals they miss."""

import pytest

from bench import Line


@pytest.mark.parametrize(
    ("ratio", "is_marked"), [(2.004, False), (2.01, True), (float("nan"), True)]
)
def test_a_miss_is_marked(ratio: float, is_marked: bool) -> None:
    assert ("MISSED" in str(Line("diff", ratio, 2))) == is_marked
