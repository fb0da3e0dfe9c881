"""`foretell inventory` with a server, without a workspace, and without a server."""

import asyncio
import subprocess
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from foretell.cli.app import run
from tests.support.server.api_harness import ApiHarness, serve_locally
from tests.support.server.database import execute
from tests.support.waiting import TIMEOUT

INVENTORY = "workspace: blog\nenvironments: [{name: production}]\n"


@pytest.fixture
async def file(
    idle_api: ApiHarness, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> AsyncIterator[str]:
    """The inventory's path. Also sets the server's URL and an instance admin's token."""
    (tmp_path / "foretell.yaml").write_text(INVENTORY)
    monkeypatch.setenv("FORETELL_TOKEN", idle_api.tokens["root"])
    async with serve_locally(idle_api.app) as address:
        monkeypatch.setenv("FORETELL_URL", address)
        yield str(tmp_path / "foretell.yaml")


@pytest.mark.slow
async def test_a_missing_workspace_is_created_only_with_the_option(
    file: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert await asyncio.to_thread(run, ["inventory", "apply", file]) == 1
    assert "run `foretell inventory apply --create-workspace`" in capsys.readouterr().err
    assert await asyncio.to_thread(run, ["inventory", "apply", file, "--create-workspace"]) == 0
    assert "add environments/production" in capsys.readouterr().out.splitlines()
    assert await asyncio.to_thread(run, ["inventory", "diff", file]) == 0
    assert "no changes" in capsys.readouterr().out.splitlines()


@pytest.mark.slow
async def test_warnings_of_the_server_are_printed_once(
    file: str, capsys: pytest.CaptureFixture[str]
) -> None:
    extra = """\
resources: [{identifier: eu-1}]
deployments: [{name: Web, resourceSelector: resource.identifier == "eu-2"}]
policies: [{name: guard, rules: [{planValidationOpa: {name: r, rego: DEAD}}]}]
"""
    Path(file).write_text(INVENTORY + extra)
    assert await asyncio.to_thread(run, ["inventory", "apply", file, "--create-workspace"]) == 0
    output = [line for line in capsys.readouterr().err.splitlines() if "warning: " in line]
    assert output == [
        f"warning: {file}:4: deployments[0]: has no targets: the selectors match no resource",
        "warning: r:1: rego: dead",
    ]


@pytest.mark.slow
async def test_a_restored_record_is_printed_with_a_command_that_deletes_it(
    file: str, idle_api: ApiHarness, capsys: pytest.CaptureFixture[str]
) -> None:
    async def send(command: str, environment: str) -> list[str]:
        items = "resources: [{identifier: eu-1}]\ndeployments: [{name: Web}]\n"
        Path(file).write_text(f"workspace: shop\nenvironments: [{{name: {environment}}}]\n{items}")
        assert await asyncio.to_thread(run, ["inventory", command, file]) == 0
        return capsys.readouterr().out.splitlines()

    await send("apply", "prod")
    async with idle_api.client("recorder") as client:
        await client.put("/v1/workspaces/shop/deployments/web/current", json={"tag": "v1"})
    await send("apply", "prdo")

    restored = "restore the record of web on prod/eu-1: v1"
    assert (await send("diff", "prod"))[-1] == restored
    *lines, command = await send("apply", "prod")
    assert restored in lines

    assert len(execute(idle_api.dsn, "TABLE deployed")) == 1
    await asyncio.to_thread(subprocess.run, ["sh", "-c", command], check=True, timeout=TIMEOUT)
    assert execute(idle_api.dsn, "TABLE deployed") == []


@pytest.mark.slow
async def test_creating_a_workspace_needs_an_instance_admin(
    file: str,
    idle_api: ApiHarness,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    monkeypatch.setenv("FORETELL_TOKEN", idle_api.tokens["planner"])
    assert await asyncio.to_thread(run, ["inventory", "apply", file, "--create-workspace"]) == 1
    assert "add environments" not in capsys.readouterr().out


@pytest.mark.slow
async def test_a_missing_server_names_the_option(
    file: str, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setenv("FORETELL_URL", "http://127.0.0.1:9")
    assert await asyncio.to_thread(run, ["inventory", "diff", file]) == 1
    assert "Check --server or FORETELL_URL" in capsys.readouterr().err
