"""`foretell plan` with a server."""

import asyncio
import json

import pytest

from foretell.cli.app import run
from foretell.frozen import replace
from tests.support.server.api_harness import ApiHarness, serve_locally

DEPLOYMENT_OPTIONS = ["-w", "shop", "-d", "web"]


@pytest.mark.slow
@pytest.mark.parametrize("wait", ["--wait", "--no-wait"])
async def test_the_command_that_shows_the_plan_again_is_printed_to_stderr(
    wait: str, api: ApiHarness, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setenv("FORETELL_TOKEN", api.tokens["planner"])
    api.app.state.services = replace(api.app.state.services, public_url="https://ft.example.com")
    async with serve_locally(api.app) as address:
        monkeypatch.setenv("FORETELL_URL", address)
        code = await asyncio.to_thread(run, ["plan", *DEPLOYMENT_OPTIONS, "--tag", "v2", wait])
        assert code == 0
        plan_output, stderr = capsys.readouterr()
        show_arguments = stderr.partition("foretell ")[2].splitlines()[0].split()
        assert await asyncio.to_thread(run, show_arguments) == 0
    show_output = capsys.readouterr().out
    assert "v2" in show_output.split()  # the plan may still be computing
    for text in (plan_output, show_output):
        assert f"https://ft.example.com/w/shop/web/plans/{show_arguments[1]}\n" in text


@pytest.mark.slow
async def test_selectors_limit_the_targets(
    api: ApiHarness, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setenv("FORETELL_TOKEN", api.tokens["planner"])
    options = [*DEPLOYMENT_OPTIONS, "--tag", "v2", "-o", "json"]
    options += ["--environment-selector", 'environment.name == "prod"']
    options += ["--resource-selector", 'resource.identifier != "same"']

    async with serve_locally(api.app) as address:
        assert await asyncio.to_thread(run, ["plan", "--server", address, *options]) == 0

    lines = capsys.readouterr().out.splitlines()  # the server logs there too
    (plan,) = (json.loads(line) for line in lines if line.startswith("{"))
    assert [target["resourceName"] for target in plan["targets"]] == ["Europe"]
