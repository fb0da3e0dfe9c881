"""Hashes of the scheme `p2:` match the specification, and change only with the plan's effect."""

import json

import pytest

from foretell.errors import InvalidRequest
from foretell.terraform.plan.hash import EMPTY_HASH, hash_plan, serialize_change
from foretell.terraform.plan.parse import parse
from foretell.terraform.plan.plan import ParsedPlan
from foretell.terraform.plan.redaction import redact
from tests.support.terraform.plan_samples import KEY, change, document, output, plan


def hash_update(before, after, **fields) -> str:
    return hash_plan(plan(change("a.b", "update", before, after, **fields)), KEY)


VECTORS = [
    (
        change("a.b", "update", {"size": 1, "name": "x"}, {"size": 2, "name": "x"}),
        '{"paths":[{"path":["size"],"before":1,"after":2}]}',
        "84a1d298eb75c493e8510c25b4cc510160c7ddb56bb0f2a16c235ce4febff95e",
    ),
    (
        change("a.b", "delete+create", {"n": 1, "arn": "z"}, {"n": 2}, after_unknown={"arn": True}),
        '{"paths":[{"path":["arn"],"before":null,"after":null,"unknown":true},'
        '{"path":["n"],"before":1,"after":2}]}',
        "915cb9a648981aa1130329b01e77506ce7b8f525bf9a46a9d9b1fef0bd537f9f",
    ),
    (
        change("a.c", "create", None, {"n": 1}, after_unknown={"id": True}),
        '{"after":{"n":1},"after_unknown":{"id":true}}',
        "fd22e20e71605d5e744479d6be4281378d355e4e96decf02f01e80898c204950",
    ),
    (
        change("a.d", "delete", {"n": 1}),
        "{}",
        "1c98a3308a1ecfab17ff8b28f13ab7bdf02c7c65df9fc2d1b90330cf38e0dcb8",
    ),
    (
        change("a.e", "no-op", {}, {}, importing={"id": "i-1"}),
        '{"importing":{"id":"i-1"}}',
        "1cf6e0f1415592f04ca4ba30ee9aa2f4888fc607b08687fdb8fbe969d38115b2",
    ),
    (
        change("a.new", "no-op", {}, {}, previous_address="a.old"),
        '{"previous_address":"a.old"}',
        "e1d0583b20691e07b1e6f97ca472a5fb257f38396ef89701d48383cefb8a1344",
    ),
]


@pytest.mark.parametrize(("entry", "text", "digest"), VECTORS)
def test_hashes_match_the_specification(entry, text: str, digest: str) -> None:
    parsed = plan(entry)
    assert serialize_change(parsed.changes[0]) == text
    assert hash_plan(parsed, KEY) == f"p2:{digest}"


def test_hash_of_an_output_matches_the_specification() -> None:
    parsed = plan(outputs={"endpoint": output("update", "a", "b<c")})
    assert (
        serialize_change(parsed.outputs[0])
        == '{"paths":[{"path":[],"before":"a","after":"b\\u003cc"}]}'
    )
    assert hash_plan(parsed, KEY) == (
        "p2:1e9829440dcd06d9beeaf2b6e0007cba478be5612b1c37ec3605995848b6e050"
    )


def test_an_empty_plan_has_the_empty_hash() -> None:
    no_op = change("a.b", "no-op", {"v": 1}, {"v": 1})
    assert hash_plan(plan(), KEY) == EMPTY_HASH
    assert hash_plan(plan(no_op, outputs={"o": output("no-op", 1, 1)}), KEY) == EMPTY_HASH
    assert hash_plan(plan(change("a.b", "", importing=None)), KEY) == EMPTY_HASH


BASE_HASH = hash_update({"a": 1, "b": [1, 2]}, {"a": 2, "b": [1, 2]})


def test_hash_ignores_time_order_and_state() -> None:
    entry = change("a.b", "update", {"a": 1, "b": [1, 2]}, {"a": 2, "b": [1, 2]})
    other = change("a.c", "create", None, {"v": 1})
    ignored = {
        "timestamp": "2030-01-01T00:00:00Z",
        "terraform_version": "9.9",
        "variables": {"x": {"value": 1}},
        "prior_state": {"values": {}},
        "checks": [],
        "resource_drift": [other],
    }
    assert hash_plan(plan(entry, change("z.z", "no-op"), **ignored), KEY) == BASE_HASH
    assert hash_plan(plan(entry, other), KEY) == hash_plan(plan(other, entry), KEY)
    assert hash_update({"b": [1, 2], "a": 1}, {"b": [1, 2], "a": 2}) == BASE_HASH
    assert hash_update({"a": 1, "b": [7]}, {"a": 2, "b": [7]}) == BASE_HASH


def test_hash_ignores_how_marks_are_written() -> None:
    for no_marks in ({}, False, None, [], {"a": False}, {"b": [False, {}]}):
        assert hash_update(
            {"a": 1}, {"a": 2}, before_sensitive=no_marks, after_sensitive=no_marks
        ) == hash_update({"a": 1}, {"a": 2})


@pytest.mark.parametrize(
    ("first", "second"),
    [
        (({"a": 1}, {"a": 2}), ({"a": 1}, {"a": 3})),
        (({"a": 1}, {"a": 2}), ({"a": 0}, {"a": 2})),
        (({"a": 1}, {"a": 2}), ({"a": 1}, {"a": 2, "b": None})),
        (({"a": 1, "b": None}, {"a": 2}), ({"a": 1}, {"a": 2})),
        (({"a": [1]}, {"a": [2]}), ({"a": {"0": 1}}, {"a": {"0": 2}})),
        (({"a/b": 1}, {"a/b": 2}), ({"a": {"b": 1}}, {"a": {"b": 2}})),
        (({"a": "1"}, {"a": "2"}), ({"a": 1}, {"a": 2})),
        (({"a": True}, {"a": 2}), ({"a": 1}, {"a": 2})),
        (({"a": [1, 2]}, {"a": [2, 1]}), ({"a": [1, 2]}, {"a": [1, 2]})),
    ],
)
def test_different_effects_have_different_hashes(first, second) -> None:
    assert hash_update(*first) != hash_update(*second)


def test_hash_covers_unknown_values_and_marks() -> None:
    plain = hash_update({"a": {"b": 1}}, {"a": {"b": 2}})
    unknown = hash_update({"a": {"b": 1}}, {}, after_unknown={"a": True})
    partly_unknown = hash_update({"a": {"b": 1}}, {"a": {}}, after_unknown={"a": {"b": True}})
    marked = hash_update({"a": {"b": 1}}, {"a": {"b": 2}}, after_sensitive={"a": True})
    unmarked = hash_update({"a": 1}, {"a": 1}, before_sensitive={"a": True})
    assert len({plain, unknown, partly_unknown, marked, unmarked, EMPTY_HASH}) == 6
    assert hash_update({"a": "old"}, {}, after_unknown={"a": True}) == hash_update(
        {"a": "older"}, {}, after_unknown={"a": True}
    )


def hash_numbers(before: str, after: str) -> str:
    text = json.dumps(document(change("a.b", "update", {"n": "B"}, {"n": "A"})))
    return hash_plan(parse(text.replace('"B"', before).replace('"A"', after)), KEY)


def test_hash_distinguishes_1_and_1_0() -> None:
    assert hash_numbers("1", "1.0") not in (EMPTY_HASH, hash_numbers("1", "1"))
    hashes = {
        hash_numbers("0", number)
        for number in (
            "1",
            "1.0",
            "1.00",
            "1e0",
            "1E0",
            "12345678901234567890",
            "12345678901234567891",
        )
    }
    assert len(hashes) == 7


def test_hash_covers_actions_address_and_key() -> None:
    def hash_change(actions: str, address: str = "a.b", key: bytes = KEY) -> str:
        return hash_plan(plan(change(address, actions, {"v": 1}, {"v": 2})), key)

    hashes = {
        hash_change("delete+create"),
        hash_change("create+delete"),
        hash_change("update"),
        hash_change("create"),
        hash_change("delete"),
        hash_change("forget"),
        hash_change("update", "a.c"),
        hash_change("update", key=b"j" * 32),
    }
    assert len(hashes) == 8


def test_hash_covers_the_source_of_imports_and_moves() -> None:
    def hash_no_op(**fields) -> str:
        return hash_plan(plan(change("a.b", "no-op", {}, {}, **fields)), KEY)

    hashes = {
        hash_no_op(importing={"id": "1"}),
        hash_no_op(importing={"id": "2"}),
        hash_no_op(importing={"identity": {"id": "1"}}),
        hash_no_op(previous_address="a.x"),
        hash_no_op(previous_address="a.y"),
        EMPTY_HASH,
    }
    assert len(hashes) == 6
    assert hash_no_op(importing=None) == hash_no_op(previous_address="") == EMPTY_HASH


def test_every_changed_secret_changes_the_hash() -> None:
    marks = {"before_sensitive": {"p": True}, "after_sensitive": {"p": True}}
    assert hash_update({"p": "1"}, {"p": "2"}, **marks) != hash_update(
        {"p": "1"}, {"p": "3"}, **marks
    )


def test_refuses_short_keys_and_redacted_plans() -> None:
    parsed: ParsedPlan = plan(change("a.b", "create", None, {"v": 1}))
    with pytest.raises(InvalidRequest) as caught:
        hash_plan(parsed, b"short-key")
    assert "short-key" not in str(caught.value)
    with pytest.raises(InvalidRequest, match="redacted"):
        hash_plan(redact(parsed), KEY)


def test_planning_the_same_change_again_gives_the_same_hash() -> None:
    first, second = (plan(change("a.b", "update", {"p": 1}, {"p": 2}), timestamp=t) for t in "ab")
    assert hash_plan(first, KEY) == hash_plan(second, KEY)
