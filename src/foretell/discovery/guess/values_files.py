"""Guess the environments of a Helm chart from its values files.

    charts/web/values.yaml            the defaults, which Helm loads by itself
    charts/web/values-common.yaml     shared: loaded before the file of each environment
    charts/web/values-dev.yaml        the environment `dev`
    envs/prod/web.yaml                the environment `prod`

`find_values_files` matches files to charts, and `EnvironmentFiles` groups one chart's files.
"""

import json
import posixpath
import re
from collections import Counter, defaultdict
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import NamedTuple

from foretell.discovery.names import (
    is_generic,
    is_in_environments_directory,
    is_shared,
    is_stage,
    read_chart_name,
    read_values_environment,
)
from foretell.discovery.scan.layout import RepositoryLayout, is_skipped
from foretell.discovery.scan.references import has_field
from foretell.kubernetes.sources.files.both_revisions import RepositoryFiles, RevisionTree
from foretell.text.paths import join, list_parents

_STANDARD_CHART_FILE = re.compile(
    r"(templates|charts|ci|crds)/.*|(Chart|kustomization|values|requirements)\.ya?ml"
)
_COMPOSE_FILE = re.compile(r"\A(?:docker-compose[.-]|compose\.)")
_NOT_AN_ENVIRONMENT = {"values", "example", "sample", "schema", "template"}
_TOP_LEVEL_KEY = re.compile(r"""(?m)^\{?["']?([\w-]++)["']?:""")
_DEPENDENCY = re.compile(r"""[ {](?:name|alias): *+["']?([\w-]++)""")
_VALUE = re.compile(r"\.Values\.(\w++)")
_WORD = re.compile(r"[\w-]++")


def find_values_files(layout: RepositoryLayout) -> dict[str, list[str]]:
    """Return the files that may have values for each chart that isn't a subchart or a library."""
    charts = [
        chart
        for chart, text in layout.charts.items()
        if layout.find_chart(chart) is None
        and not has_field(text, "type", "library")
        and not is_skipped(f"{chart}/Chart.yaml")
    ]
    charts_by_name = defaultdict(list)
    for chart in charts:
        charts_by_name[read_chart_name(chart)].append(chart)

    files_by_chart: dict[str, list[str]] = {chart: [] for chart in charts}
    for file in layout.data_files:
        parent = layout.find_chart(file)
        if has_other_purpose(file, parent):
            continue
        if parent is not None:
            if parent in files_by_chart and _is_values_file_in(layout.files, parent, file):
                files_by_chart[parent].append(file)
        elif is_skipped(file) or any(map(layout.is_package, list_parents(file))):
            continue  # an example, or the input of a kustomization
        elif len(charts) == 1 and _may_be_for_only_chart(file, charts[0]):
            files_by_chart[charts[0]].append(file)
        else:
            for chart in _find_named_charts(file, charts_by_name):
                if may_be_values(layout.files, file, chart):
                    files_by_chart[chart].append(file)
    return files_by_chart


def list_other_values(
    layout: RepositoryLayout, guessed: Mapping[str, Sequence[str]], revision: RevisionTree
) -> dict[str, list[str]]:
    """Return each chart's likely values files in one revision, even in a skipped directory.

    Args:
        guessed: The result of `find_values_files`.
    """
    files_by_chart = {chart: set(files) for chart, files in guessed.items()}
    for file in layout.data_files:
        chart = layout.find_chart(file)
        if chart is not None and _is_values_file_in(layout.files, chart, file):
            files_by_chart.setdefault(chart, set()).add(file)

    def is_likely(file: str, chart: str) -> bool:
        if has_other_purpose(file, layout.find_chart(file)):
            return False
        return "values" in file or shares_a_key(layout.files, file, chart)

    return {
        chart: sorted(file for file in files & revision.files if is_likely(file, chart))
        for chart, files in files_by_chart.items()
    }


def may_be_values(files: RepositoryFiles, file: str, chart: str) -> bool:
    """Return whether a file is named like values, or else has mostly the keys of a chart's values.

    One revision is enough, so that a pull request can't remove a target by adding keys.
    """
    path = file.removeprefix(f"{chart}/")
    if "values" in path or is_in_environments_directory(path):
        return True

    chart_keys = read_chart_keys(files, chart)
    for revision in files.revisions:
        keys = _list_top_level_keys(revision.read_text(file))
        if file in revision.files and (not keys or resembles_values(keys, chart_keys)):
            return True
    return False


def _list_top_level_keys(text: str) -> set[str]:
    with suppress(ValueError, RecursionError):
        if isinstance(value := json.loads(text), dict):
            return set(value)
    return set(_TOP_LEVEL_KEY.findall(text))


def read_chart_keys(files: RepositoryFiles, chart: str) -> set[str]:
    """Return the top-level keys of a chart's defaults, templates and subcharts."""
    keys = set(_TOP_LEVEL_KEY.findall(files.read(join(chart, "values.yaml"))))
    for name in ("Chart.yaml", "requirements.yaml"):
        keys.update(_DEPENDENCY.findall(files.read(join(chart, name))))
    if join(chart, "Chart.yaml") in files.files:
        keys.update(map(posixpath.basename, files.list_children(join(chart, "charts"))))
        for template in files.list_files(join(chart, "templates")):
            keys.update(_VALUE.findall(files.read(template)))
    return keys


def resembles_values(keys: set[str], chart_keys: set[str]) -> bool:
    """Return whether at least half of a file's keys are among those of a chart.

    >>> resembles_values({"replicas", "extraEnv"}, {"replicas", "image"})
    True
    >>> resembles_values({"name", "steps", "image"}, {"replicas", "image"})
    False
    >>> resembles_values({"global", "scrape_configs"}, {"replicas", "image"})
    False
    >>> resembles_values({"global", "nameOverride"}, {"global"})
    True
    """
    if not keys or not chart_keys:
        return False

    # Every chart accepts `global`, but so do other tools, such as Prometheus.
    if keys.isdisjoint(chart_keys):
        return keys == {"global"}
    shared_keys = keys & {*chart_keys, "global"}
    return len(shared_keys) >= len(keys) / 2


def shares_a_key(files: RepositoryFiles, file: str, chart: str) -> bool:
    """Return whether a chart's defaults, templates or subcharts mention a file's top-level key."""
    keys = set(_TOP_LEVEL_KEY.findall(files.read(file)))
    parts = (join(chart, name) for name in ("values.yaml", "Chart.yaml", "templates", "charts"))
    texts = (files.read(path) for part in parts for path in files.list_files(part))
    return any(not keys.isdisjoint(_WORD.findall(text)) for text in texts)


def has_other_purpose(file: str, chart: str | None) -> bool:
    """Return whether a file is for Docker Compose, or is data in `files/` of its parent chart."""
    path = file if chart is None else file.removeprefix(f"{chart}/")
    if "values" in path:
        return False
    is_chart_data = chart is not None and path.startswith("files/")
    return is_chart_data or bool(_COMPOSE_FILE.match(posixpath.basename(file)))


def _find_named_charts(file: str, charts_by_name: Mapping[str, list[str]]) -> list[str]:
    """Return the charts that a path names, such as `web` for `deploy/web/prod.yaml`."""
    names = set(posixpath.splitext(file)[0].split("/"))
    # Require a hint such as `deploy`: `apps/web/config/prod.yaml` is the application's own config.
    if "values" not in file and not any(map(is_generic, names - {"apps"})):
        return []
    return [chart for name in names for chart in charts_by_name.get(name, ())]


def _may_be_for_only_chart(file: str, chart: str) -> bool:
    """Return whether a file looks like values. It needn't name the repository's only chart."""
    *directories, name = file.split("/")
    if name.startswith("values") or is_in_environments_directory(file):
        return True
    if "values" not in file:
        return False

    # Accept `prod-values.yaml`, `deploy/prod-values.yaml` and `ops/helm-values/prod.yaml`,
    # but not `spec/expected_values.yml`. Only the top two directories count as evidence.
    if not directories:
        return True
    top_directory = directories[0]
    if top_directory == chart.partition("/")[0] or is_generic(top_directory):
        return True
    return any("values" in directory for directory in directories[:2])


def _is_values_file_in(files: RepositoryFiles, chart: str, file: str) -> bool:
    """Accept `values-prod.yaml` or `envs/prod.yaml` in a chart, but not `ci/test-values.yaml`."""
    path = file.removeprefix(f"{chart}/")
    if _STANDARD_CHART_FILE.fullmatch(path) or is_skipped(path):
        return False
    has_fitting_name = "values" in path or bool(read_values_environment(path))
    return has_fitting_name and may_be_values(files, file, chart)


class _NamedFile(NamedTuple):
    path: str
    name: str  # an environment such as `prod`, or a shared name such as `common`


class EnvironmentFiles:
    """The values files of one chart, by environment."""

    def __init__(self, chart: str, candidates: Sequence[str]) -> None:
        self._ranked = _rank_files(chart, candidates)
        self._shared_files = _guess_shared_files(self._ranked)

    def list_files(self, revision: RevisionTree) -> dict[str, tuple[str, ...]]:
        """Return the files that each environment loads in a revision, in order."""
        shared = [file for file in self._shared_files if file.path in revision.files]
        files_by_environment: dict[str, tuple[str, ...]] = {}
        for file in self._ranked:
            has_better_file = file.name in files_by_environment
            if file.path in revision.files and file not in shared and not has_better_file:
                loaded_first = [other.path for other in shared if other.name != file.name]
                files_by_environment[file.name] = (*loaded_first, file.path)
        return files_by_environment


def _rank_files(chart: str, candidates: Sequence[str]) -> list[_NamedFile]:
    """Return the files whose path has a name, the likeliest values files first."""
    names = {}
    for file in candidates:
        name = read_values_environment(file.removeprefix(f"{chart}/"))
        stem = posixpath.splitext(posixpath.basename(file))[0]
        if not name and is_shared(stem):
            name = stem
        if name and name not in _NOT_AN_ENVIRONMENT:
            names[file] = name

    # Prefer the most common naming pattern: next to `envs/dev/web.yaml`, `envs/prod/web.yaml`
    # wins over `envs/prod/secrets.yaml`. In a tie, prefer a path that contains `values`.
    patterns = {}
    for file, name in names.items():
        prefix, _, suffix = file.rpartition(name)
        patterns[file] = (prefix, suffix)
    counts = Counter(patterns.values())
    ranked = sorted(names, key=lambda file: (-counts[patterns[file]], "values" not in file))
    return [_NamedFile(file, names[file]) for file in ranked]


def _guess_shared_files(ranked: Sequence[_NamedFile]) -> list[_NamedFile]:
    """Return the files that environments load before their own, such as `values-common.yaml`."""
    names = {file.name for file in ranked}
    shared = set(filter(is_shared, names)) if len(names) > 1 else set()
    # `base` is shared only next to a stage like `dev`. Next to `harbor`, it may name a place.
    if not any(map(is_stage, names)):
        shared.discard("base")
    return sorted((file for file in ranked if file.name in shared), key=lambda file: file.name)
