"""Foretell selects the same executable as mise."""

import os
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from foretell.terraform.cli import find_terraform
from foretell.terraform.stack import DiskTree
from foretell.terraform.versions.choice import choose_cli
from foretell.terraform.versions.needs import VersionNeeds
from foretell.terraform.versions.pin_files import MISE_FILES
from foretell.terraform.versions.pins import find_pin
from tests.support.git import write_files

OLD = "terraform 1.5.6"


@pytest.mark.parametrize(
    "files",
    [
        {".tool-versions": OLD, "db/.tool-versions": "terraform 1.5.7 1.5.6 # why"},
        {"mise.toml": 'tools.terraform = "1.5.7"', "db/.tool-versions": OLD},
        *({".tool-versions": OLD, name: 'tools.terraform = "1.5.7"'} for name in MISE_FILES),
        {"mise.toml": 'tools.terraform = "1.5"'},
        {"mise.toml": 'tools.terraform = {prefix = "1.5"}'},
        {".tool-versions": "terraform prefix:1.5"},
        {"mise.toml": 'tools.terraform = ["1.5.6", "1.5.7"]'},
        {"db/mise.toml": '[tools.opentofu]\nversion = "1.9.1"'},
        {"mise.toml": 'tools."aqua:opentofu/opentofu" = "1.8.0"'},
    ],
)
async def test_selects_the_installation_that_mise_selects(
    real_tool: Callable[[str], Path],
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    files: dict[str, str],
) -> None:
    checkout = tmp_path / "checkout"
    write_files(checkout, {"db/main.tf": "", **files})
    for name in (
        "terraform/1.5.6/terraform",
        "terraform/1.5.7/terraform",
        "opentofu/1.9.1/tofu",
        "aqua-opentofu-opentofu/1.8.0/tofu",
    ):
        path = tmp_path / "data/installs" / name
        script = f"""#!/bin/sh\necho '{{"terraform_version": "{path.parent.name}"}}'"""
        write_files(path.parent, {path.name: script})
        path.chmod(0o755)

    mise = real_tool("mise")
    env = {"HOME": str(tmp_path), "MISE_DATA_DIR": str(tmp_path / "data"), "PATH": os.defpath}
    for name, value in env.items():
        monkeypatch.setenv(name, value)
    pin = find_pin(
        DiskTree(checkout), "db", workspace=None, required_tool=None, default_tool="terraform"
    )
    needs = VersionNeeds(pin)
    cli = await choose_cli(
        needs, explicit="", default="", excluded=[checkout], inspect=find_terraform
    )

    env |= {"MISE_OFFLINE": "1", "MISE_TRUSTED_CONFIG_PATHS": str(checkout)}
    output = subprocess.check_output([mise, "which", cli.name], cwd=checkout / "db", env=env)
    assert Path(output.decode().strip()).resolve() == cli.path
