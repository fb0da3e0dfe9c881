"""Values reach the real helm unchanged."""

import json
from base64 import b64encode
from collections.abc import Callable
from pathlib import Path

import pytest

from foretell.kubernetes.helm.chart import Chart
from foretell.kubernetes.helm.chart_info import read_chart
from foretell.kubernetes.helm.client import inspect_helm
from foretell.kubernetes.helm.render import HelmRunner
from foretell.kubernetes.helm.render_inputs import HelmInputs
from foretell.testing.agents import agent_tools


async def assert_value_arrives(text: str, helm: Path, directory: Path) -> None:
    (directory / "Chart.yaml").write_text("apiVersion: v2\nname: web\nversion: 1.0.0\n")
    (directory / "templates").mkdir()
    (directory / "templates/a.yaml").write_text("text: {{ b64enc (toString .Values.text) }}")
    chart = Chart("web", directory, None, read_chart(directory))
    inputs = HelmInputs(chart, "web", "app", None, (), {"text": text})

    async with agent_tools() as tools:
        output = await HelmRunner().template(tools, await inspect_helm(helm), inputs)

    assert b64encode(text.encode()).decode() in output.text


async def test_a_value_can_have_any_character(
    tmp_path: Path, real_tool: Callable[[str], Path]
) -> None:
    text = "\U0001f680 \x85 \u2028 \x7f \ufeff \uffff \xe9 \0 \\ud83d\\ude80"
    await assert_value_arrives(text, real_tool("helm4"), tmp_path)


@pytest.mark.parametrize("json_bytes", [4095, 4096, 8192])
async def test_values_can_have_any_size(
    tmp_path: Path, real_tool: Callable[[str], Path], json_bytes: int
) -> None:
    text = "a" * (json_bytes - len(json.dumps({"text": ""})))
    await assert_value_arrives(text, real_tool("helm4"), tmp_path)
