from typing import Any

import pytest

from foretell.kubernetes.helm.integers import find_integers, format_set_options
from foretell.kubernetes.helm.values import nest_value
from foretell.kubernetes.sources.set_values import set_values


@pytest.mark.parametrize("key", ["a.b", "a,b=c", "a[0]", "a\\", "{a}", " ", "-a", "é"])
def test_an_option_sets_only_its_own_key(key: str) -> None:
    values = {key: {key: [[7]]}}
    (option,) = format_set_options(values, find_integers(values))

    parsed: dict[str, Any] = {}
    set_values(parsed, option.removeprefix("--set="), "the option")

    assert parsed == values


@pytest.mark.parametrize(
    "values",
    [
        {"": 1},
        {"a\0": 1},
        {"\ud800": 1},
        {"a" * 1001: 1},
        nest_value(["a"] * 31, 1),
        {"a": [None] * 65_537 + [1]},
        {"a": 2**63},
    ],
    ids=["empty", "NUL", "surrogate", "long", "deep", "index", "overflow"],
)
def test_an_integer_that_set_cannot_pass_stays_in_the_file(values: dict[str, Any]) -> None:
    assert find_integers(values) == ()
