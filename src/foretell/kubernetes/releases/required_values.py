"""Find the value that a chart's `required` asks for, so that a plan can pass a placeholder.

Many charts leave a value such as the image's tag to `helm --set` in a CI job.
"""

import re
from collections.abc import Mapping
from typing import Any

from foretell.kubernetes.helm.chart import Chart, read_chart_files
from foretell.text.nested import get_field

_VALUE = re.compile(r"\.Values((?>\.\w++)++)")
_SUBCHART = re.compile(r"/charts/([^/]{1,100})(?=/)")
_REQUIRING_ACTION = re.compile(r"\{\{[^{}]{0,300}\brequired\b[^{}]{0,300}")


def find_required_value(
    chart: Chart, position: tuple[str, int], values: Mapping[str, Any]
) -> tuple[str, ...] | None:
    """Return the path of the value that the failed template line requires, and `values` lack.

    Helm names the outermost template. If its line only includes a helper, the helpers are searched.
    """
    file, line = position
    files = read_chart_files(chart.path)
    lines = files.get(file.partition("/")[2], b"").decode(errors="replace").split("\n")
    text = "".join(lines[line - 1 : line])
    if "required" not in text and re.search(r"\b(?:include|template)\b", text):
        helpers = (content for name, content in files.items() if name.startswith("templates/_"))
        text = b"\n".join(helpers).decode(errors="replace")
    subcharts = _SUBCHART.findall(file)
    for action in _REQUIRING_ACTION.findall(text):
        for reference in _VALUE.findall(action):
            keys = tuple(reference.split(".")[1:])
            path = keys if keys[0] == "global" else (*subcharts, *keys)
            if get_field(values, *path) in (None, ""):
                return path
    return None
