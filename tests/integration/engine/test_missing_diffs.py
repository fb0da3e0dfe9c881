"""An agent that returns only `current` and `proposed` gets a diff in every output."""

import json
import re
import sys
from importlib.metadata import EntryPoint, EntryPoints
from pathlib import Path
from types import ModuleType

import pytest

from foretell.cli.app import run
from foretell.cli.shared.options import Output
from foretell.engine.agent.diffs import add_missing_diffs
from foretell.engine.agent.registry import GROUP
from foretell.model.results.result import Done, Kind, KindResult
from foretell.system.settings import agents
from tests.support.everyday.plans import make_shop
from tests.support.server.live_server import read_code_block, run_server


@pytest.fixture(autouse=True)
def _install_agent_of_guide(monkeypatch: pytest.MonkeyPatch) -> None:
    module = ModuleType("flag_agent")
    exec(read_code_block("guides/write-an-agent.md", "class FlagAgent"), vars(module))
    monkeypatch.setitem(sys.modules, "flag_agent", module)

    entry_point = EntryPoint("flags", "flag_agent:FlagAgent", GROUP)
    installed = EntryPoints([*agents.find_entry_points(agents.ENTRY_POINT_GROUP), entry_point])
    monkeypatch.setattr(agents, "_read_entry_points", lambda: installed)


def write_inventory(*flags: str) -> str:
    inventory = {
        "workspace": "shop",
        "jobAgents": [{"name": "flags", "type": "flags", "config": {"flags": flags}}],
        "environments": [{"name": "prod"}],
        "resources": [{"identifier": "eu-1"}],
        "deployments": [{"name": "web"}],
    }
    return json.dumps(inventory)


@pytest.mark.slow
@pytest.mark.parametrize("output", Output)
def test_each_local_output_has_the_diff(
    tmp_path: Path, monkeypatch, capsys, output: Output
) -> None:
    make_shop(tmp_path, monkeypatch, capsys).propose(
        {"foretell.yaml": write_inventory("wishlist")},
        {"foretell.yaml": write_inventory("coupons")},
    )

    assert run(["plan", "-o", output]) == 0

    text = re.sub("<[^>]*>", "", capsys.readouterr().out)
    assert "wishlist" in text
    assert "coupons" in text


@pytest.mark.slow
async def test_the_api_and_the_page_have_the_diff(database: str, tmp_path: Path) -> None:
    async with run_server(database, tmp_path) as server:
        (await server.apply("shop", write_inventory("coupons"))).raise_for_status()
        plan = await server.plan("/v1/workspaces/shop/deployments/web", {"tag": "v2"})

        assert "+coupons" in plan["targets"][0]["diff"]["raw"]
        assert "coupons" in await server.read_page(f"/w/shop/web/plans/{plan['id']}")


@pytest.mark.parametrize("has_changes", [False, None])
async def test_only_a_changed_result_gets_a_diff(has_changes: bool | None) -> None:
    done = Done((KindResult(Kind("flags"), "", "coupons", has_changes),))
    assert await add_missing_diffs(done) == done
