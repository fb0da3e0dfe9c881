"""`foretell plan` with a server prints how to see the plan again."""

import asyncio
from dataclasses import replace

import pytest

from foretell.cli.app import run
from tests.integration.api.harness import ApiHarness, serve_locally

WHERE = ["-w", "shop", "-d", "web"]


@pytest.mark.parametrize("wait", ["--wait", "--no-wait"])
async def test_the_command_that_shows_the_plan_again_is_printed_to_stderr(
    wait: str, site: ApiHarness, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setenv("FORETELL_TOKEN", site.tokens["planner"])
    site.app.state.services = replace(site.app.state.services, public_url="https://ft.example.com")
    async with serve_locally(site.app) as address:
        monkeypatch.setenv("FORETELL_URL", address)
        code = await asyncio.to_thread(run, ["plan", *WHERE, "--tag", "v2", wait])
        assert code == 0
        planned, output = capsys.readouterr()
        again = output.partition("foretell ")[2].splitlines()[0].split()
        assert await asyncio.to_thread(run, again) == 0
    shown = capsys.readouterr().out
    assert "Web  v2" in shown
    for text in (planned, shown):
        assert f"https://ft.example.com/w/shop/web/plans/{again[1]}\n" in text
