"""Build a chart as Flux's source-controller does. Source: Flux's docs, "Helm Charts"."""

import posixpath
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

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


def read_artifact(reads: Reads, release: Release) -> tuple[set[str], list[str]]:
    """Return the files of a chart in git that its artifact lacks, and the values files that it has.

    Raises AgentRejected if it lacks the chart.
    """
    location = release.chart
    assert isinstance(location, GitPath)
    assert location.artifact
    files = ArtifactFiles(location.artifact, reads)
    reader = RepositoryReader(reads.root, artifact=files)
    reader.resolve(reader.root, location.path)
    values_files = [name for name in release.default_values if reader.exists(reader.root, name)]
    return set(files.list_excluded(location.path)), values_files


def build_chart(chart: Chart, release: Release, cache: Path) -> Chart:
    """Return the chart without the files that its artifact lacks, and with its `valuesFiles`."""
    excluded, names = set[str](), list[str]()
    if chart.root:
        excluded, names = read_artifact(Reads(chart.root.resolve()), release)
    if not (excluded or release.default_values):
        return chart
    if chart.path.is_file():
        excluded.add(HELMIGNORE)  # Helm applies it only to a directory, which the copy is
    files = {
        name: content
        for name, content in read_chart_files(chart.path).items()
        if excluded.isdisjoint((name, *list_parents(name)))
    }
    if release.default_values:
        if chart.root:
            layers = {name: read_values_file(chart, name).values for name in names}
        else:
            layers = _read_packed_values(files, release)
        files["values.yaml"] = dump(_merge_default_values(layers, release)).encode()
    path, info = store_chart(files, cache)
    return replace(chart, path=path, info=info)


def _read_packed_values(files: Mapping[str, bytes], release: Release) -> dict[str, dict[str, Any]]:
    return {
        name: dict(Fields.parse(files[path], f"values file {name}").value)
        for name in release.default_values
        if (path := posixpath.normpath(name)) in files
    }


def _merge_default_values(layers: Mapping[str, dict[str, Any]], release: Release) -> dict[str, Any]:
    values: dict[str, Any] = {}
    for name in release.default_values:
        if name not in layers and not release.ignores_missing_files:
            raise AgentRejected(f"no values file found at path '{name}': check valuesFiles")
        values = merge_values(values, layers.get(name, {}))
    return values
