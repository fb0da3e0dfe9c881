"""Ephemeral resources and variables, which no plan or state stores."""

from pathlib import Path

from foretell.terraform.cli import TerraformCli
from foretell.terraform.plan.hash import EMPTY_HASH, hash_plan
from foretell.terraform.plan.parse import parse
from foretell.terraform.plan.result import make_plan_result


def test_an_ephemeral_resource_is_no_change() -> None:
    """OpenTofu lists each one in each plan."""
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


def test_each_release_with_ephemeral_variables_gets_them_again_for_the_apply() -> None:
    """Source: hashicorp/terraform#35903, and "Ephemeral variables" in the docs of `tofu apply`."""
    needs_files = {
        ("terraform", "1.9.8"): False,
        ("terraform", "1.10.5"): True,
        ("tofu", "1.10.5"): False,
        ("tofu", "1.11.0-rc1"): True,
    }
    for (name, version), expected in needs_files.items():
        assert TerraformCli(Path(name), name, version).needs_var_files_on_apply == expected
