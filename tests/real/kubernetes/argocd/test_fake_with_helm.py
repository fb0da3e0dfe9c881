"""The stand-in for Argo CD renders charts with the real helm."""

import shutil
from collections.abc import Callable
from pathlib import Path

import httpx
import pytest

from foretell.kubernetes.argocd.server.agent import ArgoCdAgent
from foretell.model.results.result import KindResult
from foretell.testing.agents import agent_tools, make_context, make_side, plan_until_done
from tests.support.services.argocd import ADMIN, FakeArgoCD, HelmDirectory, make_application

URL = "https://git.example.test/shop.git"
HELPERS = """\
{{- define "cut" -}}
{{- printf "%s-%s" .Release.Name .Chart.Name | trunc 53 | trimSuffix "-" -}}
{{- end -}}
"""
CONFIG_MAP = """\
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "cut" . }}
  labels: {app.kubernetes.io/instance: {{ .Release.Name }}}
data: {color: {{ .Values.color | quote }}, namespace: {{ .Release.Namespace }}}
"""


def write_chart(directory: Path, color: str) -> Path:
    (directory / "templates").mkdir(parents=True)
    (directory / "Chart.yaml").write_text("apiVersion: v2\nname: shop\nversion: 1.0.0\n")
    (directory / "values.yaml").write_text(f"color: {color}\n")
    (directory / "templates" / "_helpers.tpl").write_text(HELPERS)
    (directory / "templates" / "config.yaml").write_text(CONFIG_MAP)
    return directory


async def run_plan(helm: Path, directory: Path, name: str, *colors: str) -> KindResult:
    argocd = FakeArgoCD({"token": ADMIN})
    for branch, color in zip(("main", "head"), colors, strict=True):
        shutil.rmtree(directory / branch, ignore_errors=True)
        content = HelmDirectory(helm, write_chart(directory / branch, color))
        argocd.repository(URL).commit(branch, {"chart": content})
    source = {"repoURL": URL, "path": "chart", "targetRevision": "main"}
    await argocd.deploy(make_application(name, source))
    template = make_application(name, {**source, "targetRevision": "head"})
    async with agent_tools(environ={"TOKEN": "token"}) as tools:
        agent = ArgoCdAgent(tools, transport=httpx.ASGITransport(app=argocd.app))
        config = {"serverUrl": "http://argo.test", "apiKey": {"env": "TOKEN"}, "template": template}
        side = make_side(config, tag="head")
        outcome, _ = await plan_until_done(
            agent, make_context("argo-cd", current=None, proposed=side)
        )
        await agent.close()
    return outcome.results[0]


@pytest.mark.parametrize("length", [3, 39, 48, 53])
async def test_an_unchanged_chart_has_no_changes(
    real_tool: Callable[[str], Path], tmp_path: Path, length: int
) -> None:
    result = await run_plan(real_tool("helm3"), tmp_path, "a" * length, "blue", "blue")
    assert result.has_changes is False
    assert "a" * length in result.proposed


async def test_only_a_changed_value_shows(real_tool: Callable[[str], Path], tmp_path: Path) -> None:
    result = await run_plan(real_tool("helm3"), tmp_path, "web", "blue", "red")
    (change,) = result.resources
    assert (change.additions, change.deletions) == (1, 1)
    assert "+  color: red" in change.diff
