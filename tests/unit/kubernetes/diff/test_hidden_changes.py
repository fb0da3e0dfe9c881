"""Detect edits that the placeholder for a random value covers."""

import json
from typing import Any

import pytest

from foretell.kubernetes.diff import CompareOptions, compare
from tests.support.kubernetes.manifests import deployment, secret


def has_changes(base: list[Any], head: list[Any]) -> bool | None:
    options = CompareOptions(
        base_second_render=json.dumps(base[1]) if base[1:] else None,
        head_second_render=json.dumps(head[1]),
    )
    return compare(json.dumps(base[0]), json.dumps(head[0]), options).has_changes


def renders(*values: Any) -> list[Any]:
    return [deployment(field=value) for value in values]


def test_the_key_order_of_an_item_is_no_change() -> None:
    old, new = {"a": 1, "b": 2}, {"b": 2, "a": 1}
    assert has_changes(renders([old], [old, "p"]), renders([new], [new, "q"])) is False


@pytest.mark.parametrize(("host", "expected"), [("old", False), ("new", None)])
def test_an_edit_of_an_item_with_a_random_field_is_unknown(
    host: str, expected: bool | None
) -> None:
    old, new = {"host": "old", "at": "10:00:01"}, {"host": host, "at": "10:00:02"}
    base = renders([old | {"id": "k1"}], [old | {"id": "k2"}, "p"])
    head = renders([new | {"id": "k3"}], [new | {"id": "k4"}, "q"])
    assert has_changes(base, head) is expected


@pytest.mark.parametrize(("host", "expected"), [("old", False), ("new", None)])
def test_an_edit_under_a_random_key_is_unknown(host: str, expected: bool | None) -> None:
    base = renders({"k1": "old", "fixed": "new"}, {"k2": "old", "fixed": "new"})
    head = renders({"k3": host, "fixed": "new"}, {"k4": host, "fixed": "new"})
    assert has_changes(base, head) is expected


@pytest.mark.parametrize(("host", "expected"), [("old", False), ("new", None)])
def test_one_render_of_the_base_reveals_a_new_item(host: str, expected: bool | None) -> None:
    assert has_changes(renders(["old"]), renders([host], [host, "q"])) is expected


@pytest.mark.parametrize(("host", "expected"), [("old", False), ("new", None)])
def test_one_render_of_the_base_reveals_new_text_in_a_secret(
    host: str, expected: bool | None
) -> None:
    base = [secret(stringData={"a": "app:k2Jf81mQ@old:5432"})]
    head = [secret(stringData={"a": f"app:{key}@{host}:5432"}) for key in ("9wHs5bRd", "uE7cY2nA")]
    assert has_changes(base, head) is expected


@pytest.mark.parametrize(("host", "expected"), [("old", False), ("new", None)])
def test_a_generated_timestamp_in_a_list_item_is_no_change(
    host: str, expected: bool | None
) -> None:
    old = "copy to old at 2026-12-30T10:00:00Z"
    new = f"copy to {host} at 2026-12-30T10:00:01Z"
    assert has_changes(renders([old], [old, old]), renders([new], [new, new])) is expected


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("arn:aws:iam::111111111111:root", "arn:aws:iam::999999999999:root"),
        ("web:20260101", "web:20261230"),
        ("10:00", "23:00"),
    ],
)
def test_an_edit_of_a_number_or_a_time_in_a_list_item_is_unknown(old: str, new: str) -> None:
    assert has_changes(renders([old], [old, "p"]), renders([new], [new, "q"])) is None
