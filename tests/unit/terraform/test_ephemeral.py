"""OpenTofu lists each ephemeral resource in each plan, although nothing changes in it."""

from foretell.terraform.plan.hash import EMPTY_HASH, hash_plan
from foretell.terraform.plan.parse import parse
from foretell.terraform.plan.result import make_plan_result


def test_an_ephemeral_resource_is_no_change() -> None:
    opened, created = (
        {"mode": mode, "type": "a_b", "name": mode, "change": {"actions": [action], "after": {}}}
        for mode, action in (("ephemeral", "open"), ("managed", "create"))
    )
    plan = parse({"format_version": "1.2", "resource_changes": [opened, created]})
    result = make_plan_result(plan).result
    assert [change.name for change in result.resources] == ["a_b.managed"]
    assert "ephemeral" not in str(result.diff)
    alone = parse({"format_version": "1.2", "resource_changes": [opened]})
    assert hash_plan(alone, b"k" * 32) == EMPTY_HASH
