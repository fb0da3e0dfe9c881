"""Parse the files that describe a chart and its dependencies: Chart.yaml, locks and defaults.

The functions take a chart's files by their path in it, such as `charts/redis/Chart.yaml`. Charts
with `apiVersion: v1` list their dependencies in requirements.yaml and requirements.lock. If a
chart lists them in both places, Chart.yaml wins here. That differs from `LoadFiles` in
pkg/chart/loader/load.go (Helm 3.19.0), which applies requirements.yaml over Chart.yaml.
"""

import re
from collections.abc import Mapping
from contextlib import suppress
from typing import Any

from foretell.errors import AgentRejected, InvalidRequest
from foretell.frozen import Frozen
from foretell.kubernetes.helm.values import MAX_VALUES_BYTES, check_value_count
from foretell.kubernetes.helm.version_ranges import is_in_range
from foretell.kubernetes.lfs import reject_pointer
from foretell.text.nested import get_map, get_maps
from foretell.text.urls import UrlOrPath, parse_url_or_path
from foretell.text.yaml import check_key_case, load_documents, load_plain_values

METADATA_FILES = (
    "Chart.yaml",
    "Chart.lock",
    "values.yaml",
    "requirements.yaml",
    "requirements.lock",
)
_DEPENDENCY_FIELDS = ("dependencies", "name", "repository", "version")
_DIRECT_DEPENDENCY = re.compile(r"charts/[^/]+/")
_CHART_DIRECTORY = re.compile(r"(?>charts/[^/]++/)*+")

Definitions = Mapping[str, Mapping[str, Any]]
"""Each parsed Chart.yaml by its directory: "" for the chart, `charts/redis/` for a dependency."""


class Dependency(Frozen):
    """An entry of `dependencies` in Chart.yaml.

    `version` comes from Chart.lock. If that file is missing or out of date, `version` comes from
    Chart.yaml, and may be a range.
    """

    name: str
    repository: str
    version: str = ""

    @property
    def location(self) -> UrlOrPath | None:
        """Return the parsed `repository`, or None if it's empty, invalid or an alias."""
        if "://" not in self.repository:
            return None
        try:
            return parse_url_or_path(self.repository)
        except InvalidRequest:
            return None


def parse_chart_file(files: Mapping[str, bytes], name: str) -> dict[str, Any]:
    """Parse a file's first YAML document ({} if missing). Raises AgentRejected unless a map."""
    data = files.get(name, b"")
    reject_pointer(data, f"the chart's {name}")
    if len(data) > MAX_VALUES_BYTES:
        raise AgentRejected(
            f"the chart's {name} is over {MAX_VALUES_BYTES // 1024**2} MiB: "
            "move large data into another file of the chart"
        )

    # `load_plain_values` rejects YAML that parsers disagree on. values.yaml is exempt, because helm
    # reads that file itself, so the render doesn't depend on how Foretell parses it.
    load = load_documents if name.endswith("values.yaml") else load_plain_values
    try:
        documents = load(data, source=f"the chart's {name}")
    except InvalidRequest as error:
        raise AgentRejected(str(error)) from error

    value = documents[0].value if documents else {}
    if not isinstance(value, dict):
        raise AgentRejected(f"the chart's {name} is invalid: expected a map")
    check_value_count(value, f"the chart's {name}")
    return value


def read_dependencies(files: Mapping[str, bytes]) -> tuple[Dependency, ...]:
    """Return a chart's direct dependencies. Only reads `METADATA_FILES`."""
    entries = parse_dependency_entries(files, "Chart.yaml")
    entries = entries or parse_dependency_entries(files, "requirements.yaml")
    locked = parse_dependency_entries(files, "Chart.lock")
    locked = locked or parse_dependency_entries(files, "requirements.lock")

    # Names aren't unique: a chart may list redis twice, under different aliases. So pair each entry
    # with the lock file's entry at the same position. Ignore the lock file if the names differ.
    if [entry.get("name") for entry in locked] != [entry.get("name") for entry in entries]:
        locked = entries

    dependencies = []
    for entry, locked_entry in zip(entries, locked, strict=True):
        constraint = str(entry.get("version") or "")
        locked_version = str(locked_entry.get("version") or "")
        is_lock_current = not constraint or is_in_range(locked_version, constraint)
        dependencies.append(
            Dependency(
                name=str(entry.get("name", "")),
                repository=str(entry.get("repository") or ""),
                version=locked_version if is_lock_current else constraint,
            )
        )
    return tuple(dependencies)


def read_definitions(files: Mapping[str, bytes]) -> Definitions:
    """Return the Chart.yaml of the chart and of all dependencies, merged over requirements.yaml."""
    definitions = {}
    for directory in _find_charts_with("Chart.yaml", files):
        definition: dict[str, Any] = {}
        with suppress(AgentRejected):  # helm reports an invalid file when it renders the chart
            definition |= parse_chart_file(files, f"{directory}requirements.yaml")
            definition |= parse_chart_file(files, f"{directory}Chart.yaml")
        definitions[directory] = definition
    return definitions


def read_dependency_defaults(files: Mapping[str, bytes]) -> dict[str, dict[str, Any]]:
    """Return the values.yaml of all dependencies by their directory, such as `charts/redis/`."""
    defaults = {}
    for directory in _find_charts_with("values.yaml", files):
        if directory.startswith("charts/"):
            with suppress(AgentRejected):  # helm reports an invalid file when it renders the chart
                defaults[directory] = parse_chart_file(files, f"{directory}values.yaml")
    return defaults


def read_extra_defaults(files: Mapping[str, bytes]) -> list[dict[str, Any]]:
    """Return the YAML documents after the first, from each values.yaml.

    Helm 3 ignores them, but `LoadValues` in pkg/chart/v2/loader/load.go (Helm 4.2.0) merges them.
    They stay separate here, because either the first or a later value may end up in the render.
    """
    extra: list[dict[str, Any]] = []
    for directory in _find_charts_with("values.yaml", files):
        content = files[f"{directory}values.yaml"]
        if b"\n---" in content and len(content) <= MAX_VALUES_BYTES:
            with suppress(InvalidRequest):  # helm reports an invalid file when it renders the chart
                documents = load_documents(content, source="values.yaml")
                extra += (get_map(document.value) for document in documents[1:])
    check_value_count({"documents": extra}, "the chart's values.yaml")
    return extra


def key_defaults_by_name(
    by_directory: Mapping[str, dict[str, Any]], files: Mapping[str, bytes]
) -> dict[str, dict[str, Any]]:
    """Return the defaults of the direct dependencies under their names and their aliases."""
    by_name = {}
    for directory, defaults in by_directory.items():
        if _DIRECT_DEPENDENCY.fullmatch(directory):
            with suppress(AgentRejected):
                definition = parse_chart_file(files, f"{directory}Chart.yaml")
                by_name[str(definition.get("name"))] = defaults

    by_alias = {
        str(entry["alias"]): by_name.get(str(entry.get("name")), {})
        for entry in parse_dependency_entries(files, "Chart.yaml")
        if "alias" in entry
    }
    return by_name | by_alias


def find_chart_directory(path: str) -> str:
    """Return the directory of the chart that a file belongs to, as a key of `Definitions`.

    >>> find_chart_directory("charts/redis/templates/service.yaml")
    'charts/redis/'
    """
    return str(_CHART_DIRECTORY.findall(path)[0])


def _find_charts_with(file_name: str, files: Mapping[str, bytes]) -> list[str]:
    """Return the directory of each chart or dependency that has this file at its top level."""
    directories = (path.removesuffix(file_name) for path in files if path.endswith(file_name))
    return [directory for directory in directories if _CHART_DIRECTORY.fullmatch(directory)]


def parse_dependency_entries(files: Mapping[str, bytes], file_name: str) -> list[dict[str, Any]]:
    """Return a file's `dependencies`. Rejects keys in the wrong case, such as `Repository`."""
    content = parse_chart_file(files, file_name)
    entries = get_maps(content, "dependencies")
    for fields in (content, *entries):
        check_key_case(fields, _DEPENDENCY_FIELDS, f"the chart's {file_name}")
    return entries
