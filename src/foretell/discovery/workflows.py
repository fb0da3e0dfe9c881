"""Propose a chart's entry in `discovery.apps` from the `helm` commands of CI workflows."""

import re
from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any

from foretell.discovery.names import is_stage, read_values_environment
from foretell.discovery.target import DiscoveredTarget
from foretell.errors import ForetellError
from foretell.kubernetes.releases.ci_commands import HelmCommand, list_helm_commands
from foretell.kubernetes.sources.files import RepositoryFiles
from foretell.kubernetes.sources.set_values import set_values
from foretell.text.paths import join, list_parents

_NAME = re.compile(r"[a-z0-9](?:[-a-z0-9]{0,51}[a-z0-9])?")
_KEY = re.compile(r"\w++(?>\.\w++)*+")


def find_helm_commands(
    files: RepositoryFiles, charts: Sequence[str]
) -> dict[str, list[HelmCommand]]:
    """Return the commands for each chart, leaving out those that could mean several charts."""
    if not charts:
        return {}

    commands = defaultdict(list)
    for command in list_helm_commands(files):
        path = join(command.chart)
        matches = [path] if path in charts else list(filter(command.may_install, charts))
        if len(matches) == 1:
            commands[matches[0]].append(command)
    return commands


def list_releases_of(
    command: HelmCommand, chart: DiscoveredTarget, files: RepositoryFiles
) -> Iterator[DiscoveredTarget]:
    """Yield a copy of a chart's target for each environment that a command may deploy."""
    patterns = command.options.get("--values", ())
    layers = [_find_values_files(pattern, chart.path, files) for pattern in patterns]
    namespace = "".join(command.options.get("--namespace", ())[-1:])
    for name in sorted({name for layer in layers for name in layer if name}) or [""]:
        paths = tuple(filter(None, (layer.get(name) or layer.get("") for layer in layers)))
        environments = filter(None, map(read_values_environment, reversed(paths)))
        yield replace(
            chart,
            environment=name
            or next(
                environments,
                namespace if is_stage(namespace) and _NAME.fullmatch(namespace) else "",
            ),
            files=paths,
            release_name=command.release
            if _NAME.fullmatch(command.release)
            else chart.release_name,
            namespace=namespace if _NAME.fullmatch(namespace) else "default",
            values=_read_switches(command),
        )


def _find_values_files(pattern: str, chart: str, files: RepositoryFiles) -> dict[str, str]:
    """Return the files of one `--values`, by what its last variable stands for, or else by ""."""
    pattern = pattern.removeprefix("*/")  # the directory of the checkout, or of the chart
    for directory in ("", chart, *list_parents(chart)):
        full = join(directory, pattern)
        paths = [path for path in files.find(full) if path.endswith((".yaml", ".yml"))]
        if not paths or not pattern.endswith((".yaml", ".yml")):
            continue
        if "*" not in full:
            return {} if full == join(chart, "values.yaml") else {"": full}
        position = max(index for index, part in enumerate(full.split("/")) if "*" in part)
        start, *_, end = full.split("/")[position].split("*")
        return {x.split("/")[position].removeprefix(start).removesuffix(end): x for x in paths}
    return {}


def _read_switches(command: HelmCommand) -> dict[str, Any]:
    """Return the values that `--set` makes true or false. Any other value may be a secret."""
    values: dict[str, Any] = {}
    for assignment in command.options.get("--set", ()):
        key, _, text = assignment.partition("=")
        if _KEY.fullmatch(key) and text in ("true", "false"):
            with suppress(ForetellError):
                set_values(values, assignment, "--set")
    return values
