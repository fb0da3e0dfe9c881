"""Modules from the history of the planned repository, with the real tools."""

from pathlib import Path

import pytest

from tests.support.git import run_git
from tests.support.terraform.terragrunt_repository import INCLUDE, list_units
from tests.support.terraform.units import Units

MODULE = "modules/x/main.tf"
CODE = 'resource "terraform_data" "a" { input = "first" }\noutput "v" { value = "first" }\n'


def release(units: Units) -> str:
    """Release the module as the tag `v1` and the branch `stable`, and then edit it."""
    units.git("rm", "-rq", "live/dev/database", "live/dev/dns", "live/dev/network")
    list_units(units)
    commit = units.commit({MODULE: CODE})
    units.git("tag", "-am", "Release", "v1")
    units.git("update-ref", "refs/remotes/origin/stable", commit)
    units.commit({MODULE: CODE.replace("first", "second")})
    return commit


def add_unit(units: Units, source: str, config: str = INCLUDE, name: str = "x") -> None:
    units.add_unit(name, f'{config}terraform {{\n  source = "{source}"\n}}\n', module="")


def test_a_pinned_unit_ignores_later_edits_of_its_module(units: Units) -> None:
    commit = release(units)
    sources = {
        "commit": f"git::../../..//modules/x?ref={commit[:12]}",
        "branch": "git::${get_repo_root()}/.git//modules/x?ref=stable",
        "shallow": "git::file://${get_repo_root()}//modules/x?depth=1&ref=v1",
    }
    for name, source in sources.items():
        add_unit(units, source, name=name)

    targets = units.plan()

    for name in ("dev/commit", "dev/branch", "dev/shallow"):
        assert "first" in str(targets[name]["diff"]), targets[name]["message"]
        assert "1 added" in units.apply_target(name, targets)
    units.replace(MODULE, "second", "third")
    assert units.plan() == {}


def test_a_source_without_a_ref_follows_the_planned_files(units: Units) -> None:
    release(units)
    add_unit(units, "git::../../..//modules/x")
    units.commit()
    units.replace(MODULE, "second", "third")

    targets = units.plan()

    assert "third" in str(targets["dev/x"]["diff"]), targets["dev/x"]["message"]
    assert "1 added" in units.apply_target("dev/x", targets)


def test_an_upstream_can_be_pinned_and_a_moved_tag_voids_its_approval(units: Units) -> None:
    units.write("modules/x/state.tf", 'terraform {\n  backend "local" {}\n}\n')
    commit = release(units)
    # Without `remote_state`, Terragrunt downloads an upstream's source to read its outputs.
    backend = f'terraform {{\n  backend "local" {{ path = "{units.states}/x" }}\n}}\n'
    units.write("live/dev/x/state_override.tf", backend)
    add_unit(units, "git::../../..//modules/x?ref=v1", config="")
    targets = units.plan()
    units.git("checkout", "-q", commit)
    units.commit({"modules/x/setup.sh": "changed"})
    units.git("tag", "-f", "v1")
    units.git("checkout", "-q", "main")

    assert "terraform.source" in units.apply_target("dev/x", targets)

    units.git("tag", "-fam", "Release", "v1", commit)
    assert "1 added" in units.apply_target("dev/x", targets)
    dependency = 'dependency "x" { config_path = "../x" }\n'
    units.add_unit("reader", INCLUDE + dependency + "inputs = { note = dependency.x.outputs.v }\n")

    reader = units.plan()["dev/reader"]

    assert "first" in str(reader["diff"]), reader["message"]


def test_the_copy_has_no_other_history_and_no_config(units: Units) -> None:
    commit = release(units)
    units.git("remote", "add", "origin", "https://user:canary@example.invalid/shop")
    script = "git rev-list --all; git cat-file --batch-all-objects --batch-check | grep -c commit"
    inputs = f'inputs = {{ note = run_cmd("sh", "-c", "{script}; git remote") }}\n'
    units.write("live/dev/x/note.tf", 'variable "note" {}\noutput "n" { value = var.note }\n')
    add_unit(units, "git::../../..//modules/x?ref=v1", INCLUDE + inputs)

    diff = units.plan()["dev/x"]["diff"]

    assert commit in str(diff)
    assert not any(other in str(diff) for other in units.git("rev-list", "v1~").split())
    assert "origin" not in str(diff)


def test_an_unusable_ref_is_explained(
    units: Units, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    cases = {
        "missing": ("v1", "has no commit, tag or branch v1: fetch it"),
        "option": ("--upload-pack=x", "--upload-pack=x is not a commit, tag or branch"),
        "unknown": ('${get_env("REF", "v1")}', "cannot tell from the configuration"),
    }
    release(units)
    run_git(tmp_path, "clone", "--depth=1", f"file://{units.directory}", "shallow")
    units.directory = tmp_path / "shallow"
    monkeypatch.chdir(units.directory)
    for name, (ref, _) in cases.items():
        add_unit(units, f"git::../../..//modules/x?ref={ref}", name=name)

    targets = units.plan()

    for name, (_, expected) in cases.items():
        assert expected in targets[f"dev/{name}"]["message"]


def test_opentofu_can_pin_a_module_without_terragrunt(units: Units) -> None:
    release(units)
    source = "git::file://${abspath(path.root)}/../../..//modules/x?ref=v1"
    backend = f'terraform {{\n  backend "local" {{ path = "{units.states}/x" }}\n}}\n'
    units.write("live/dev/x/main.tofu", f'{backend}module "x" {{ source = "{source}" }}\n')

    targets = units.plan()

    assert "first" in str(targets["dev/x"]["diff"]), targets["dev/x"]["message"]
    assert "1 added" in units.apply_target("dev/x", targets)
    units.replace(MODULE, "second", "third")
    assert units.plan() == {}
