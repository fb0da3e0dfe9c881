"""The field changes of a resource, and their lines in its diff."""

import json
from typing import Any

import pytest

from foretell.model.results.change import Impact, ResourceChange
from foretell.terraform.plan.parse import parse
from foretell.terraform.plan.result import make_plan_result
from foretell.text.diff.hunks import Patch
from tests.support.terraform.plan_samples import REAL_PLANS, SECRET, change, plan


def make_update(before: Any, after: Any, actions: str = "update", **fields: Any) -> ResourceChange:
    result = make_plan_result(plan(change("aws_thing.a", actions, before, after, **fields))).result
    return result.resources[0]


def test_json_in_a_string_is_compared_field_by_field() -> None:
    before, after = (
        {"motd": "a\nb\n", "policy": json.dumps({"Statement": [{"Sid": "s", "Action": action}]})}
        for action in ("s3:Get*", "*")
    )
    update = make_update(before, after)
    (field,) = update.fields
    assert (field.path, field.old, field.new) == ("policy.Statement[s].Action", "s3:Get*", "*")
    assert update.after.split("\n")[(field.new_line or 0) - 1].strip() == 'Action = "*"'


def test_a_line_of_a_script_is_not_an_image() -> None:
    before, after = ({"script": f"set -e\nimage = web:{tag}\n"} for tag in "12")
    assert make_update(before, after).impact is Impact.CONFIGURATION


def test_the_field_that_forces_a_replacement_is_immutable() -> None:
    sides = {"size": 1.5, "zone": "a"}, {"size": 2.5, "zone": "b"}
    fields = make_update(*sides, "delete+create", replace_paths=[["zone"]]).fields
    assert [(item.new, item.is_immutable) for item in fields] == [(2.5, False), ("b", True)]


def test_a_secret_is_masked_in_its_field() -> None:
    sensitive = {"before_sensitive": {"a": True}, "after_sensitive": {"a": True}}
    (field,) = make_update({"a": SECRET}, {"a": f"{SECRET}-2"}, "update", **sensitive).fields
    assert SECRET not in repr(field)


def test_a_change_of_sensitivity_is_a_field_change() -> None:
    update = make_update({"a": "x", "b": 1}, {"a": "x", "b": 2}, after_sensitive={"a": True})
    assert {field.path for field in update.fields} == {"a", "b"}


@pytest.mark.parametrize("path", REAL_PLANS, ids=lambda path: path.stem)
def test_each_update_in_a_real_plan_has_fields(path: Any) -> None:
    for resource in make_plan_result(parse(path.read_bytes())).result.resources:
        if resource.action in ("modify", "replace"):
            hunks = Patch.read(resource.diff, resource.fields).hunks
            assert any(hunk.fields for hunk in hunks), resource.diff


def test_an_unusual_name_is_quoted_if_only_the_formatting_changes() -> None:
    (field,) = make_update({".name": "[1]"}, {".name": "[ 1 ]"}).fields
    assert field.path == '[".name"]'
