"""The agent in docs/guides/write-an-agent.md works as printed."""

import os
from pathlib import Path
from typing import Any

import pytest

from foretell.errors import AgentRejected
from foretell.model.results.change import Action
from foretell.model.results.result import Done
from foretell.testing.agents import agent_tools, make_context, make_side
from tests.support.paths import ROOT
from tests.support.server.live_server import read_code_block

PAGE = ROOT / "docs" / "guides" / "write-an-agent.md"
KUSTOMIZE = """\
#!/bin/sh
[ "$1" = build ] || exit 2
[ -f "$2/kustomization.yaml" ] || { echo "no kustomization in $2" >&2; exit 1; }
cat "$2/objects.yaml"
"""
OBJECTS = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: web}\ndata: {tag: %s}\n"


@pytest.fixture
def agent_class(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Any:
    """Run the agent of the page, with a stand-in for the tool `kustomize`."""
    tool = tmp_path / "bin" / "kustomize"
    tool.parent.mkdir()
    tool.write_text(KUSTOMIZE)
    tool.chmod(0o755)
    monkeypatch.setenv("PATH", f"{tool.parent}{os.pathsep}{os.environ['PATH']}")
    example = read_code_block("guides/write-an-agent.md", "class OverlayAgent")
    names: dict[str, Any] = {"__name__": "example"}
    exec(compile(example, str(PAGE), "exec"), names)
    return names["OverlayAgent"]


def write_overlay(directory: Path, tag: str) -> str:
    directory.mkdir()
    (directory / "kustomization.yaml").write_text("resources: [objects.yaml]\n")
    (directory / "objects.yaml").write_text(OBJECTS % tag)
    return str(directory)


async def test_the_example_compares_two_overlays(agent_class: Any, tmp_path: Path) -> None:
    old, new = (write_overlay(tmp_path / tag, tag) for tag in ("v1", "v2"))
    async with agent_tools(trusted=True) as tools:
        context = make_context(
            "overlay", current=make_side({"path": old}), proposed=make_side({"path": new})
        )
        outcome = await agent_class(tools).plan_masked(context, None)
    assert isinstance(outcome, Done)
    (change,) = outcome.results[0].resources
    assert (change.action, change.name) == (Action.MODIFY, "web")
    assert "+  tag: v2" in change.diff


async def test_an_error_of_the_tool_is_an_error(agent_class: Any, tmp_path: Path) -> None:
    (tmp_path / "empty").mkdir()
    context = make_context(
        "overlay", current=None, proposed=make_side({"path": str(tmp_path / "empty")})
    )
    async with agent_tools(trusted=True) as tools:
        with pytest.raises(AgentRejected, match=r"cannot build .*: no kustomization"):
            await agent_class(tools).plan_masked(context, None)


async def test_a_server_reads_only_directories_in_its_settings(
    agent_class: Any, tmp_path: Path
) -> None:
    context = make_context(
        "overlay", current=None, proposed=make_side({"path": write_overlay(tmp_path / "a", "v1")})
    )
    async with agent_tools() as tools:
        with pytest.raises(AgentRejected, match="FORETELL_CHART_ROOTS"):
            await agent_class(tools).plan_masked(context, None)
