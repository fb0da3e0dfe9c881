"""Replace the build metadata of a chart's version, as Flux does before it installs the chart.

`helm template` has no option for `.Chart.Version`, so it gets a copy with another Chart.yaml.
"""

from foretell.kubernetes.helm.chart_info import ChartFiles
from foretell.kubernetes.helm.files.archives import pack_chart, read_loaded_files
from foretell.kubernetes.helm.files.metadata import parse_chart_file
from foretell.text.yaml import dump


def pack_with_version(chart: ChartFiles, version: str) -> bytes:
    """Return a packed copy of a chart with another version. `read_chart` must have accepted it."""
    files = read_loaded_files(chart.path)
    definition = parse_chart_file(files, "Chart.yaml") | {"version": version}
    return pack_chart(files | {"Chart.yaml": dump(definition).encode()}, keeps_schemas=True)
