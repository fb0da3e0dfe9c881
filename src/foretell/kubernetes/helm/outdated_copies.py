"""Warn about dependencies whose committed copy in `charts/` is out of date.

Suppose that `web` depends on `file://../queue`, and `web/charts/queue-1.0.0.tgz` is committed. Helm
and Argo CD silently use that copy, so an edit in `queue/` has no effect until it's packed again.
A copy is outdated if it has the wrong version, or differs from its `file://` directory.
"""

import codecs
import functools
import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

from foretell.errors import AgentRejected
from foretell.frozen import Frozen
from foretell.kubernetes.helm.dependencies import find_local_chart
from foretell.kubernetes.helm.files.archives import ChartReader, read_chart_files
from foretell.kubernetes.helm.files.helmignore import list_chart_files
from foretell.kubernetes.helm.files.metadata import (
    Dependency,
    parse_chart_file,
    parse_dependency_entries,
    read_dependencies,
)
from foretell.kubernetes.helm.version_ranges import is_in_range
from foretell.text.nested import get_maps
from foretell.text.yaml.scalar import Scalar, format_json_key

_CHANGED_BY_PACKING = re.compile(r"(?:Chart|requirements)\.(?:yaml|lock)|charts/.*")


class _ChartContent(Frozen):
    """The parts of a chart that are equal in its directory and in its packed copy."""

    name: str
    version: str
    app_version: str
    dependency_versions: list[str]
    files: dict[str, bytes]


def describe_outdated_copies(chart: Path, root: Path) -> tuple[str, ...]:
    """Return the warnings for a chart and its `file://` dependencies in the repository `root`."""
    return tuple(dict.fromkeys(_list_warnings(chart, root, visited=set())))


def _list_warnings(chart: Path, root: Path, visited: set[Path]) -> Iterator[str]:
    visited.add(chart)
    files = read_chart_files(chart)
    name = _normalize(files).name
    copies = _read_copies(chart)

    @functools.cache  # a chart can list one source under many aliases
    def has_identical_copy(source: Path) -> bool:
        return _read_content(source, ChartReader()) in copies

    for dependency in read_dependencies(files):
        source = None
        with suppress(AgentRejected):  # the dependency is remote, or only its copy is available
            source = find_local_chart(chart, root, dependency)

        versions = [copy.version for copy in copies if copy.name == dependency.name]
        is_copied = bool(versions)
        if is_copied and not any(_allows(dependency, version) for version in versions):
            yield _format_warning(name, dependency, "its version in Chart.yaml or Chart.lock")
        elif is_copied and source and not has_identical_copy(source):
            yield _format_warning(name, dependency, "its file:// source")

        if source and source not in visited:
            with suppress(AgentRejected):  # helm renders the copy, so its source may be invalid
                yield from _list_warnings(source, root, visited)


def _allows(dependency: Dependency, version: str) -> bool:
    if dependency.version:
        return is_in_range(version, dependency.version)
    return is_in_range(version, version)  # without a constraint, it only has to be valid


def _format_warning(chart_name: str, dependency: Dependency, expected: str) -> str:
    return (
        f"the copy of {dependency.name} in charts/ of chart {chart_name} doesn't match "
        f"{expected}, and the plan uses that copy, as helm does: "
        "run `helm dependency update` and commit charts/"
    )


def _read_copies(chart: Path) -> list[_ChartContent]:
    """Return the valid charts in `charts/`, except those whose names start with `_` or `.`.

    Mirrors `LoadFiles` in pkg/chart/loader/load.go (Helm 3.19.0).
    """
    directories = chart.glob("charts/[!_.]*/")
    archives = filter(Path.is_file, chart.glob("charts/[!_.]*.tgz"))
    reader = ChartReader()
    copies = (_read_content(path, reader) for path in (*directories, *archives))
    return [copy for copy in copies if copy is not None]


def _read_content(path: Path, reader: ChartReader) -> _ChartContent | None:
    """Return the content of a directory or packed chart, or None if it isn't a valid chart."""
    with suppress(AgentRejected):
        files = dict(reader.read_files(path))
        if path.is_dir():  # packing omits the files in .helmignore
            files = {name: files[name] for name in list_chart_files(path) if name in files}
        return _normalize(files)
    return None


def _normalize(files: Mapping[str, bytes]) -> _ChartContent:
    """Return the content as `helm package` writes it (pkg/chartutil/save.go, Helm 3.19.0)."""

    def get_text(fields: dict[str, Any], key: str) -> str:
        value = fields.get(key)
        # Helm formats a number here like a map key: 1.0 becomes "1".
        return (format_json_key(value) or "") if isinstance(value, Scalar) else ""

    chart = parse_chart_file(files, "Chart.yaml")
    # Packing strips `dependencies` from a v1 Chart.yaml, and adds requirements.yaml to a v2 chart.
    dependencies = parse_dependency_entries(files, "requirements.yaml")
    if not dependencies and chart.get("apiVersion") == "v2":
        dependencies = get_maps(chart, "dependencies")

    return _ChartContent(
        name=get_text(chart, "name"),
        version=get_text(chart, "version"),
        app_version=get_text(chart, "appVersion"),
        dependency_versions=[get_text(entry, "version") for entry in dependencies],
        files={
            name: data.removeprefix(codecs.BOM_UTF8)
            for name, data in files.items()
            if not _CHANGED_BY_PACKING.fullmatch(name)
        },
    )
