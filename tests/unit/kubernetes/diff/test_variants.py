"""Rules get the objects that a change can deploy, although its diff doesn't show them."""

from typing import Any

import pytest

from foretell.kubernetes.diff import CompareOptions, compare
from foretell.kubernetes.diff.comparison import Comparison

POD = "---\napiVersion: v1\nkind: Pod\nmetadata: {name: web}\nspec: %s\n"
GOOD, BAD = POD % "{hostNetwork: false}", POD % "{hostNetwork: true}"


def list_specs(comparison: Comparison) -> list[Any]:
    assert comparison.unmasked
    return [variant.values.after[0]["spec"] for variant in comparison.unmasked.variants]


@pytest.mark.parametrize(
    ("current", "first", "second"),
    [(GOOD, GOOD, BAD), (POD % "{}", POD % "{}", BAD), ("", POD % "null", BAD), ("", "", BAD)],
    ids=["value", "key", "new object", "only in one render"],
)
def test_rules_get_each_render_of_a_random_object(current: str, first: str, second: str) -> None:
    options = CompareOptions(base_second_render=current, head_second_render=second)
    comparison = compare(current, first, options)
    assert comparison.has_changes is not False
    assert {"hostNetwork": True} in list_specs(comparison)


def test_rules_get_an_overridden_definition_only_if_it_is_new() -> None:
    assert list_specs(compare("", BAD + GOOD)) == [{"hostNetwork": True}]
    assert not list_specs(compare(BAD + GOOD, BAD + GOOD))


def test_a_value_that_was_random_before_makes_no_variant() -> None:
    values = ("kqwhfzra", "pxmtbvue", "gdyolcns", "wrjzaqik", "tnvbhxem", "sfucpyld")
    first, second, *others = (POD % f"{{hostname: {value}}}" for value in values)
    options = CompareOptions(
        base_second_render=others[0],
        head_second_render=others[1],
        base_variants=others[2],
        head_variants=others[3],
    )
    assert not list_specs(compare(first, second, options))


def test_rules_get_a_variant_that_moves_to_another_namespace() -> None:
    options = CompareOptions(
        base_namespace="old",
        default_namespace="new",
        base_variants=BAD,
        head_variants=BAD,
    )

    assert list_specs(compare(GOOD, GOOD, options)) == [{"hostNetwork": True}]


@pytest.mark.parametrize(("item", "has_changes"), [("safe", False), ("unsafe", None)])
def test_a_list_of_random_length_hides_no_edit(item: str, has_changes: bool | None) -> None:
    options = CompareOptions(
        base_second_render=POD % "{args: [safe, kqwh]}",
        head_second_render=POD % f"{{args: [{item}, pxmt]}}",
    )
    comparison = compare(POD % "{args: [safe]}", POD % f"{{args: [{item}]}}", options)
    assert comparison.has_changes is has_changes
