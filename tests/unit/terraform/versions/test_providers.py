"""Which providers get another version in a stack's lock file."""

from pathlib import Path

import pytest

from foretell.terraform.stack_search import read_stack
from foretell.terraform.versions.providers import compare_providers
from tests.support.git import write_files

OWN = "db/.terraform.lock.hcl"
IN_SOURCE = "modules/db/.terraform.lock.hcl"
MODULE = {"db/main.tf": ""}
UNIT = {"db/terragrunt.hcl": 'terraform { source = "../modules//db" }', "modules/db/main.tf": ""}


def lock(version: str, name: str = "registry.terraform.io/a/b", checksum: str = "h1:a") -> str:
    return f"""\
# provider "registry.terraform.io/old/comment" {{ version = "0.1.0" }}
provider "{name}" {{
  version     = "{version}"
  constraints = ">= {version}"
  hashes      = ["{checksum}"]
}}
"""


BUMP = [("a/b 1.0.0", "a/b 1.1.0")]


@pytest.mark.parametrize(
    ("code", "old", "new", "expected"),
    [
        (MODULE, {OWN: lock("1.0.0")}, {OWN: lock("1.1.0").replace("\n", "\r\n")}, BUMP),
        (MODULE, {OWN: lock("1.0.0")}, {OWN: lock("1.0.0", checksum="h1:b")}, []),
        (MODULE, {OWN: lock("1.0.0")}, {OWN: lock("1.0.0", "registry.opentofu.org/a/b")}, []),
        (MODULE, {}, {OWN: lock("1.0.0-rc1")}, [("a/b (not locked)", "a/b 1.0.0-rc1")]),
        (MODULE, {OWN: lock("1.0.0")}, {}, [("a/b 1.0.0", "a/b (not locked)")]),
        (
            MODULE,
            {OWN: lock("1.0.0")},
            {OWN: lock("1.0.0") + lock("2.0.0", "example.com/a/b")},
            [("example.com/a/b (not locked)", "example.com/a/b 2.0.0")],
        ),
        (MODULE, {}, {OWN: lock("kiwi lantern") + lock("1.0.0", "@kiwi [lantern]")}, []),
        (UNIT, {OWN: lock("1.0.0")}, {OWN: lock("1.1.0")}, BUMP),
        (UNIT, {IN_SOURCE: lock("1.0.0")}, {IN_SOURCE: lock("1.1.0")}, BUMP),
        (UNIT | {OWN: lock("2.0.0")}, {IN_SOURCE: lock("1.0.0")}, {IN_SOURCE: lock("1.1.0")}, []),
    ],
)
def test_lists_the_changed_versions(
    tmp_path: Path,
    code: dict[str, str],
    old: dict[str, str],
    new: dict[str, str],
    expected: list[tuple[str, str]],
) -> None:
    write_files(tmp_path / "base", code | old)
    write_files(tmp_path / "head", code | new)

    changes = compare_providers(*(read_stack(tmp_path / side, "db") for side in ("base", "head")))

    assert [(change.old, change.new) for change in changes.values()] == expected
