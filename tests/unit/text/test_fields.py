"""The fields that differ between two values, and the hunks that show them."""

from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from foretell.text.diff.fields import FieldChange, LocatedValue, find_field_changes
from foretell.text.diff.hunks import Patch, assign_fields
from foretell.text.diff.unified import diff_texts
from foretell.text.nested import get_at, is_equal
from foretell.text.yaml import dump, locate_fields


def compare(old: Any, new: Any) -> tuple[FieldChange, ...]:
    return find_field_changes(locate_fields(old), locate_fields(new))


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        ({"a": {"b": 1}}, {"a": {"b": 2}}, [("a.b", "modify", 1, 2)]),
        ({"a": 1}, {"a": True}, [("a", "modify", 1, True)]),
        ({"a": None}, {}, [("a", "delete", None, None)]),
        ({"a": {}}, {"a": {"b": {"c": 1}}}, [("a.b.c", "add", None, 1)]),
        ({}, {"a": {}}, [("a", "add", None, {})]),
        ({"a": 1}, {"a": [2]}, [("a", "delete", 1, None), ("a[0]", "add", None, 2)]),
        ({"a.b/c": 1}, {"a.b/c": 2}, [('["a.b/c"]', "modify", 1, 2)]),
        (["a", "b"], ["x", "a", "b"], [("[0]", "add", None, "x")]),
        (["a", "b", "c"], ["a", "x", "c"], [("[1]", "modify", "b", "x")]),
        (["a", "b"], ["b", "a"], [("[0]", "move", 1, 0)]),
        (
            [{"name": "web", "port": 1}],
            [{"name": "init"}, {"name": "web", "port": 2}],
            [("[init].name", "add", None, "init"), ("[web].port", "modify", 1, 2)],
        ),
        (
            [{"name": "a", "v": 1}, {"name": "a", "v": 2}],
            [{"name": "a", "v": 1}, {"name": "a", "v": 3}],
            [("[1].v", "modify", 2, 3)],
        ),
        (
            {"file": "a\nb\nc\n"},
            {"file": "a\nx\nc\nd\n"},
            [("file", "modify", "b", "x"), ("file", "add", None, "d")],
        ),
    ],
)
def test_finds_changed_fields(old: Any, new: Any, expected: list[tuple[Any, ...]]) -> None:
    assert [(item.path, item.action, item.old, item.new) for item in compare(old, new)] == expected


@pytest.mark.parametrize("name", ["a].image", 'a"].b', "a\nb", "0", "a b"])
def test_a_key_or_a_name_cannot_imitate_a_path(name: str) -> None:
    (field,) = compare([{"name": name, name: 1}], [{"name": name, name: 2}])
    element, _ = (step.notation for step in field.steps)
    assert element != "[0]"
    assert "\n" not in field.path


def test_marks_the_changes_below_an_immutable_path() -> None:
    old, new = (LocatedValue({"a": {"b": number}, "ab": number}) for number in (1, 2))
    assert [field.is_immutable for field in find_field_changes(old, new, [("a",)])] == [True, False]


@pytest.mark.parametrize("context", [0, 1, 3])
def test_each_hunk_gets_its_fields_and_names_their_parent(context: int) -> None:
    def make_value(version: int) -> Any:
        text = "".join(f"{number}\n" for number in range(9))
        container = {"image": f"web:{version}", "name": "web", "script": f"{text}{version}\n{text}"}
        return {"containers": [container], "z": version}

    old, new = make_value(1), make_value(2)
    fields = compare(old, new)
    _, hunks = Patch.read(diff_texts(dump(old), dump(new), context=context, fields=fields).text)
    assert [hunk.fields for hunk in assign_fields(hunks, fields)] == [(item,) for item in fields]
    headings = [hunk.text.partition("\n")[0].rpartition("@@")[2] for hunk in hunks]
    assert headings == [" containers[web]", " containers[web].script", ""]


def test_a_hunk_names_only_a_parent_that_all_its_fields_share() -> None:
    old, new = ({"spec": {"limits": {"cpu": cpu}, "requests": {"cpu": cpu}}} for cpu in (1, 2))
    _, hunks = Patch.read(diff_texts(dump(old), dump(new), fields=compare(old, new)).text)
    assert [hunk.heading for hunk in hunks] == ["spec"]


KEYS = st.sampled_from(["a", "name", "b.c", "k" * 200])
SCALARS = st.sampled_from([None, True, 1, 1.0, "", "a", "b", "a\nb", "a\nc\n", "a\r\nb\n\n"])
VALUES = st.recursive(
    SCALARS, lambda inner: st.lists(inner, max_size=4) | st.dictionaries(KEYS, inner), max_leaves=12
)


@given(VALUES, VALUES)
def test_values_are_equal_only_if_no_field_changes(old: Any, new: Any) -> None:
    assert bool(compare(old, new)) is not is_equal(old, new)


@given(st.dictionaries(KEYS, VALUES))
def test_each_field_is_located_on_its_line(value: Any) -> None:
    lines = dump(value).split("\n")
    for path, line in locate_fields(value).lines.items():
        item = get_at(value, path)
        if not isinstance(item, dict | list | str):
            assert lines[line - 1].endswith(dump(item).strip())
