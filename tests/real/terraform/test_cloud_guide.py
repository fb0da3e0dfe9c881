"""The HCP Terraform guide shows real output. OpenTofu plans the files that the fake receives."""

import asyncio
import json
import shutil
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from foretell.system.clock import SystemClock
from foretell.system.net.http_server import serve_app
from tests.support.paths import ROOT
from tests.support.services.terraform_cloud.server import FakeTerraformCloud
from tests.support.services.terraform_cloud.state import Access, ConfigurationVersion, Script
from tests.support.walkthrough import Terminal, follow_steps

TOKEN = "token-of-the-reader"


def plan_archive(tofu: Path, archive: bytes, directory: Path) -> Any:
    """Return the JSON plan of an uploaded configuration, for an empty state."""
    directory.mkdir()
    subprocess.run(["tar", "-xzf", "-"], input=archive, cwd=directory, check=True)
    subprocess.run([tofu, "plan", "-out=plan"], cwd=directory, check=True)
    return json.loads(subprocess.check_output([tofu, "show", "-json", "plan"], cwd=directory))


def point_example_at(address: str, terminal: Terminal) -> None:
    """Replace the terminal's link to the examples with a copy that uses this server."""
    examples = terminal.directory / "examples"
    examples.unlink()
    shutil.copytree(ROOT / "examples", examples)
    with (examples / "terraform-cloud/foretell.yaml").open("a") as inventory:
        inventory.write(f"      address: {address}\n")  # the file ends with the agent's config


async def test_the_page_has_the_real_output(
    real_tool: Callable[[str], Path], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    tofu = real_tool("tofu")
    cloud = FakeTerraformCloud(SystemClock(), {TOKEN: Access.ADMIN})
    for workspace in ("network-eu", "network-us"):
        cloud.add("acme", workspace, Script(statuses=("planned_and_finished",)))

    save_upload = cloud.state.upload

    def plan_upload(version: ConfigurationVersion, archive: bytes) -> None:
        version.workspace.script.plan = plan_archive(tofu, archive, tmp_path / version.id)
        save_upload(version, archive)

    monkeypatch.setattr(cloud.state, "upload", plan_upload)

    terminal = Terminal(tmp_path, tools=())
    terminal.run(f"export TFC_TOKEN={TOKEN}")
    async with serve_app(cloud, "127.0.0.1", 0) as address:
        cloud.state.archivist = address
        point_example_at(address, terminal)
        await asyncio.to_thread(follow_steps, ROOT / "docs/guides/terraform-cloud.md", terminal)
