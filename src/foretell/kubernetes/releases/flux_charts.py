"""Repackage a chart as Flux's source-controller does before a HelmRelease installs it.

Flux reads a chart in git from the GitRepository's *artifact*, an archive that lacks ignored files
such as those in `.sourceignore`. It also replaces values.yaml with the merged `valuesFiles`, which
are in `Release.default_values`.

Mirrors `mergeFileValues` and `mergeChartValues` in internal/helm/chart (source-controller 1.10.3).
"""

import posixpath
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any, NamedTuple

from foretell.errors import AgentRejected
from foretell.kubernetes.helm.archives import read_chart_files
from foretell.kubernetes.helm.cache import store_chart
from foretell.kubernetes.helm.chart import Chart
from foretell.kubernetes.helm.helmignore import HELMIGNORE
from foretell.kubernetes.helm.render_inputs import read_values_file
from foretell.kubernetes.helm.values import merge_values
from foretell.kubernetes.sources.artifacts import ArtifactFiles
from foretell.kubernetes.sources.directories import RepositoryReader
from foretell.kubernetes.sources.fields import Fields
from foretell.kubernetes.sources.specs import GitPath, Release
from foretell.system.reads import Reads
from foretell.text.paths import list_parents
from foretell.text.yaml import dump


class ArtifactChart(NamedTuple):
    """The chart's files that an artifact lacks, and the `valuesFiles` that it has."""

    excluded: set[str]
    values_files: list[str]


def build_chart(chart: Chart, release: Release, cache: Path) -> Chart:
    """Return the chart without the files that its artifact lacks, and with its `valuesFiles`."""
    # A downloaded chart has no `root`, and no artifact that could exclude files.
    artifact = read_artifact(Reads(chart.root.resolve()), release) if chart.root else None
    excluded = set(artifact.excluded if artifact else ())
    if not (excluded or release.default_values):
        return chart

    if chart.path.is_file():
        # Helm doesn't apply .helmignore to an archive, but would apply it to our unpacked copy.
        excluded.add(HELMIGNORE)
    files = {
        name: content
        for name, content in read_chart_files(chart.path).items()
        if excluded.isdisjoint((name, *list_parents(name)))
    }

    if release.default_values:
        if artifact:
            layers = {name: read_values_file(chart, name).values for name in artifact.values_files}
        else:
            layers = _read_packed_values(files, release)
        files["values.yaml"] = dump(_merge_default_values(layers, release)).encode()

    path, info = store_chart(files, cache)
    return replace(chart, path=path, info=info)


def read_artifact(reads: Reads, release: Release) -> ArtifactChart:
    """Look up a chart in its artifact. Raises AgentRejected if the whole chart is missing."""
    location = release.chart
    assert isinstance(location, GitPath)
    assert location.artifact
    files = ArtifactFiles(location.artifact, reads)
    reader = RepositoryReader(reads.root, artifact=files)
    reader.resolve(reader.root, location.path)
    values_files = [name for name in release.default_values if reader.exists(reader.root, name)]
    return ArtifactChart(set(files.list_excluded(location.path)), values_files)


def _read_packed_values(files: Mapping[str, bytes], release: Release) -> dict[str, dict[str, Any]]:
    layers = {}
    for name in release.default_values:
        content = files.get(posixpath.normpath(name))
        if content is not None:
            layers[name] = dict(Fields.parse(content, f"values file {name}").value)
    return layers


def _merge_default_values(layers: Mapping[str, dict[str, Any]], release: Release) -> dict[str, Any]:
    values: dict[str, Any] = {}
    for name in release.default_values:
        if name not in layers and not release.ignores_missing_files:
            raise AgentRejected(f"no values file found at path '{name}': check valuesFiles")
        values = merge_values(values, layers.get(name, {}))
    return values
