"""Describe targets as the lines of `discovery.apps`, for people to correct."""

import re
from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, replace
from typing import Any

from foretell.discovery.ambiguities import Ambiguity
from foretell.discovery.suggestions import select_inline_values
from foretell.discovery.target import DiscoveredTarget
from foretell.discovery.terraform.list_writer import format_listed_path
from foretell.discovery.terraform.listed import UNNAMED_ENVIRONMENT
from foretell.discovery.workflows import find_helm_commands, list_releases_of
from foretell.kubernetes.releases.ci_commands import HelmCommand
from foretell.kubernetes.sources.files import RepositoryFiles
from foretell.text.nested import map_strings
from foretell.text.wording import join_names

_TEST_FILE = re.compile(r"(?:^|/)(?:ci|tests|e2e|examples?)/")
_ENVIRONMENT = "{{ environment.name }}"


@dataclass(frozen=True, slots=True)
class PathProposal:
    """The entry of `discovery.apps.paths` that would confirm the guesses about a path.

    Attributes:
        path: Relative to the repository, or "" for its root.
        entry: The YAML value: a list of environments, or a map with `environments` and options.
    """

    path: str
    entry: list[Any] | dict[str, Any]


class LineProposer:
    """Proposes a line for the path of each target, before the targets get their final names.

    If CI installs a chart, its line starts from those commands. `build` returns the targets that
    another path would have.
    """

    def __init__(
        self,
        files: RepositoryFiles,
        targets: Sequence[DiscoveredTarget],
        build: Callable[[str], Iterable[DiscoveredTarget]],
    ) -> None:
        self._files, self._build = files, build
        self.ambiguities: list[Ambiguity] = []
        self.from_workflows: set[str] = set()
        by_path = defaultdict(list)
        for target in targets:
            by_path[target.path].append(replace(target, values={}))  # reports show no value
        charts = sorted({target.path for target in targets if target.is_chart})
        for path, commands in find_helm_commands(files, charts).items():
            if not by_path[path][0].is_declared:
                by_path[path] = self._add_commands(by_path[path], commands)
        self.lines = {path: describe_path(own) for path, own in by_path.items()}

    def propose(self, path: str) -> Any:
        """Return the value of any path's line."""
        return self.lines[path] if path in self.lines else describe_path(list(self._build(path)))

    def _add_commands(
        self, guesses: list[DiscoveredTarget], commands: Sequence[HelmCommand]
    ) -> list[DiscoveredTarget]:
        """Return what the commands deploy, and the guesses for the other values files."""
        chart, guessed_files = guesses[-1], {file for guess in guesses for file in guess.files}
        releases: dict[tuple[str, str], DiscoveredTarget] = {}
        for command in commands:
            for release in list_releases_of(command, chart, self._files):
                # Without values, it's probably a test of the chart, unless the chart has no others.
                if release.files or (any(command.list_set_keys()) and not guessed_files):
                    first = releases.get((release.environment, ""), release)
                    if first.release_name != release.release_name:
                        release = replace(release, resource=release.release_name)
                    releases[release.environment, release.resource] = release
        if not releases:
            return guesses
        self.from_workflows.add(chart.path)
        passed_files = {file for release in releases.values() for file in release.files}
        if missed := sorted(x for x in passed_files - guessed_files if not _TEST_FILE.search(x)):
            text = (
                f"Do you deploy {chart.path or 'the chart'} with {join_names(missed)}? Your CI "
                "seems to, but this plan doesn't have those values."
            )
            paths = (chart.path or "templates", *missed)
            self.ambiguities.append(Ambiguity(text, paths, source=chart.path))
        others = (guess for guess in guesses if not passed_files.issuperset(guess.files))
        return [*others, *releases.values()]


def describe_path(targets: Sequence[DiscoveredTarget]) -> Any:
    """Return the value of a path's line, given its targets with the names that the path has.

    An option that all environments share is written once, if possible as a template.
    """
    by_label = {_label(target): target for target in sorted(targets, key=lambda x: x.revision)}
    options = {label: _list_options(target) for label, target in by_label.items()}
    shared = {}
    for key, first in next(iter(options.values()), {}).items():
        values = [own.get(key) for own in options.values()]
        templates = list(map(_make_template, values, by_label.values()))
        if values.count(first) == len(values):
            shared[key] = first
        elif templates.count(templates[0]) == len(templates):
            shared[key] = templates[0]

    environments: list[Any] = []
    for label in sorted(options):
        own = {key: value for key, value in options[label].items() if key not in shared}
        environments.append({"name": label, **own} if own else label)
    return {"environments": environments, **shared} if shared else environments


def _label(target: DiscoveredTarget) -> str:
    environment = target.environment or UNNAMED_ENVIRONMENT
    return f"{environment}/{target.resource}" if target.resource else environment


def _list_options(target: DiscoveredTarget) -> dict[str, Any]:
    options: dict[str, Any] = {}
    if target.namespace != "default":
        options["namespace"] = target.namespace
    if target.is_chart:
        options["releaseName"] = target.release_name
        options["valuesFiles"] = [format_listed_path(target.path, file) for file in target.files]
    if target.values:
        options["values"] = select_inline_values(target.values)
    return options


def _make_template(value: Any, target: DiscoveredTarget) -> Any:
    if not target.environment:
        return value
    word = re.compile(rf"(?<![A-Za-z0-9]){re.escape(target.environment)}(?![A-Za-z0-9])")
    return map_strings(value, lambda text: word.sub(_ENVIRONMENT, text))
