"""Units with a `terragrunt.autoinclude.hcl`, with the real tools."""

import json
import os
import shutil
from pathlib import Path

import pytest

from tests.support.terraform.units import Units

_FILE = "live/dev/dns/terragrunt.autoinclude.hcl"
_CONFIG = """\
dependency "network" {
  config_path  = "../network"
  mock_outputs = { subnet = "mock" }
}
inputs = { note = dependency.network.outputs.subnet }
terraform {
  after_hook "notify" {
    commands = ["apply"]
    execute  = ["true"]
  }
}
"""


def test_its_dependency_is_followed_and_its_hook_is_guarded(
    units: Units, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    # With this experiment, version 1.0 merges these files like version 1.1.
    script = tmp_path / "bin/terragrunt"
    script.parent.mkdir()
    command = f'TG_EXPERIMENT=stack-dependencies exec {shutil.which("terragrunt")} "$@"'
    script.write_text(f"#!/bin/sh\n{command}\n")
    script.chmod(0o755)
    monkeypatch.setenv("PATH", f"{script.parent}{os.pathsep}{os.environ['PATH']}")
    units.git("rm", "-rq", "live/dev/database")
    units.write(_FILE, _CONFIG)
    upstream_file = "live/dev/network/terragrunt.autoinclude.hcl"
    units.write(upstream_file, 'inputs = { subnet = "10.0.7.0/24" }\n')
    units.commit()
    assert units.run_terragrunt("apply") == 0
    units.replace(upstream_file, "10.0.7.0", "10.0.8.0")

    targets = units.plan()

    assert "10.0.8.0/24" in json.dumps(targets["dev/dns"]["diff"])
    assert "Applied the approved plan" in units.apply_target("dev/network", targets)
    refusal = units.apply_target("dev/dns", targets)
    assert "after_hook notify" in refusal
    assert "--allow-provisioners" in refusal


def test_a_terragrunt_that_ignores_the_file_neither_plans_nor_applies(units: Units) -> None:
    units.write(_FILE, 'inputs = { note = "merged" }\n')

    target = units.plan()["dev/dns"]
    approval = "--expect-plan", f"p2:{'0' * 64}", "--key-env", "PLAN_KEY"
    output = "".join(units.run_foretell("apply", "live/dev/dns", *approval))

    assert target["status"] == "errored"
    assert f"would ignore {_FILE}" in target["message"]
    assert f"would ignore {_FILE}" in output
