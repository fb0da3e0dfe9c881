"""Find the values without which a chart fails, so that a plan can pass a placeholder.

Many charts leave a value such as the image's tag to `helm --set` in a CI job.
"""

import re
from collections.abc import Mapping, Sequence
from typing import Any

from foretell.kubernetes.helm.chart import Chart, read_chart_files
from foretell.kubernetes.sources.specs import PLACEHOLDER_PREFIX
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
    file, files = position[0], read_chart_files(chart.path)
    text = _read_line(files, position)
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


def find_nil_values(
    chart: Chart, position: tuple[str, int], path: tuple[str, ...]
) -> list[tuple[str, ...]]:
    """Return a value whose map is missing, and the others that its line reads from that map."""
    line = _read_line(read_chart_files(chart.path), position)
    references = (tuple(reference.split(".")[1:]) for reference in _VALUE.findall(line))
    paths = {path, *(other for other in references if other[:-1] == path[:-1])}
    subcharts = [] if path[0] == "global" else _SUBCHART.findall(position[0])
    return [(*subcharts, *keys) for keys in sorted(paths)]


def make_stand_in(path: Sequence[str]) -> dict[str, Any]:
    """Return values with a placeholder at this path. A switch stays off."""
    value: Any = PLACEHOLDER_PREFIX + "-".join(path).lower().replace("_", "-")
    if path[-1].lower().endswith(("enabled", "enable", "create")):
        value = False
    for key in reversed(path):
        value = {key: value}
    return dict(value)


def _read_line(files: Mapping[str, bytes], position: tuple[str, int]) -> str:
    file, line = position
    lines = files.get(file.partition("/")[2], b"").decode(errors="replace").split("\n")
    return "".join(lines[line - 1 : line])
