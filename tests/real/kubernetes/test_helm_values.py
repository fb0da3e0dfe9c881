"""Values reach the real helm unchanged."""

from base64 import b64encode
from collections.abc import Callable
from pathlib import Path

from foretell.kubernetes.helm.chart import Chart
from foretell.kubernetes.helm.chart_info import read_chart
from foretell.kubernetes.helm.client import inspect_helm
from foretell.kubernetes.helm.render import HelmRenderer
from foretell.kubernetes.helm.render_inputs import HelmInputs
from foretell.testing.agents import agent_tools


async def test_a_value_can_have_any_character(
    tmp_path: Path, real_tool: Callable[[str], Path]
) -> None:
    text = "\U0001f680 \x85 \u2028 \x7f \ufeff \uffff \xe9 \0 \\ud83d\\ude80"
    (tmp_path / "Chart.yaml").write_text("apiVersion: v2\nname: web\nversion: 1.0.0\n")
    (tmp_path / "templates").mkdir()
    (tmp_path / "templates/a.yaml").write_text("text: {{ b64enc .Values.text }}")
    chart = Chart("web", tmp_path, None, read_chart(tmp_path))
    inputs = HelmInputs(chart, "web", "app", None, (), {"text": text})

    async with agent_tools() as tools:
        output = await HelmRenderer().render(tools, await inspect_helm(real_tool("helm4")), inputs)

    assert b64encode(text.encode()).decode() in output.text
