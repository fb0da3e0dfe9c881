"""Which changes may run a provisioner."""

from pathlib import Path

import pytest

from foretell.terraform.installation import read_installation
from foretell.terraform.plan.configuration import find_provisioned_changes
from tests.support.terraform.plan_samples import change, plan


def test_only_creations_and_deletions_run_provisioners() -> None:
    resources = [{"address": "a.b", "provisioners": [{"type": "file"}]}, {"address": "a.plain"}]
    actions = "create", "delete", "update", "no-op", "forget"
    terraform_plan = plan(
        *(change(f'a.b["{action}"]', action) for action in actions),
        change("a.plain", "create"),
        configuration={"root_module": {"resources": resources}},
    )
    assert find_provisioned_changes(terraform_plan, has_removed_provisioner=True) == [
        'a.b["create"]',
        'a.b["delete"]',
    ]


@pytest.mark.parametrize(
    ("file", "text", "expected"),
    [
        ("a.tf", "removed { from = a.b }", []),
        ("a.tf", "# We removed the provisioner.", []),
        ("a.tofu", "removed /**/ {\nprovisioner file {}\n}", ["a.b"]),
        ("a.tf.json", r'{"remove\u0064": {"provisioner": {}}}', ["a.b"]),
        ("modules/modules.json", "unreadable", ["a.b"]),
    ],
)
def test_finds_provisioners_in_removed_blocks(
    tmp_path: Path, file: str, text: str, expected: list[str]
) -> None:
    (tmp_path / "modules").mkdir()
    (tmp_path / file).write_text(text)
    is_found = read_installation(tmp_path, tmp_path, None, tmp_path).has_removed_provisioner
    deletion = plan(change("a.b", "delete"))
    assert find_provisioned_changes(deletion, has_removed_provisioner=is_found) == expected
