"""Write discovery's guesses as entries of `discovery.apps`, for people to confirm (ADR 54).

The targets of a chart with `values-staging.yaml` and `values-prod.yaml` become:

    charts/web:
      environments: [prod, staging]
      releaseName: web
      valuesFiles: ["values-{{ environment.name }}.yaml"]

If CI installs the chart, the entry also has the release names, namespaces and boolean values of
those helm commands.
"""

import re
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence, Set
from typing import cast

from foretell.discovery.names import UNNAMED_ENVIRONMENT
from foretell.discovery.suggestions import AppEntry, EntryOptions, EnvironmentWithOptions
from foretell.discovery.target import DiscoveredTarget
from foretell.discovery.terraform.list_writer import format_listed_path
from foretell.discovery.workflows import find_helm_commands, list_releases_of
from foretell.frozen import Frozen, replace
from foretell.kubernetes.releases.command_parser import HelmCommand
from foretell.kubernetes.sources.files import RepositoryFiles
from foretell.model.secret_reference import find_secret_references
from foretell.text.nested import map_strings

_ENVIRONMENT_TEMPLATE = "{{ environment.name }}"


class PathProposal(Frozen):
    """The entry of `discovery.apps.paths` that would confirm the guesses about a path."""

    path: str  # relative to the repository, whose root is ""
    entry: AppEntry


class EntryProposals(Frozen):
    """The proposed entries of a repository, by path.

    Attributes:
        from_workflows: The charts whose entries come from the helm commands of CI.
    """

    entries: Mapping[str, AppEntry]
    from_workflows: Set[str]


def propose_entries(files: RepositoryFiles, targets: Sequence[DiscoveredTarget]) -> EntryProposals:
    """Return an entry for each path. Pass the targets before `repository.py` renames them."""
    targets_by_path = defaultdict(list)
    for target in targets:
        # A report must not show the inventory's inline values.
        targets_by_path[target.path].append(replace(target, values={}))

    from_workflows = set()
    charts = sorted({target.path for target in targets if target.is_chart})
    commands_by_chart = find_helm_commands(files, charts) if charts else {}
    for chart in charts:
        guesses = targets_by_path[chart]
        releases = _list_ci_releases(commands_by_chart.get(chart, []), guesses, files)
        if not releases:
            continue

        ci_files = _collect_values_files(releases)
        uncovered = [guess for guess in guesses if not ci_files.issuperset(guess.files)]
        targets_by_path[chart] = [*uncovered, *releases]
        from_workflows.add(chart)

    entries = {}
    for path, group in targets_by_path.items():
        # An entry for a directory of several clusters would give each of them all of its files.
        has_several_clusters = len({target.exclude for target in group}) > 1
        if not has_several_clusters:
            entries[path] = make_entry(group)
    return EntryProposals(entries, from_workflows)


def _list_ci_releases(
    commands: Sequence[HelmCommand], guesses: Sequence[DiscoveredTarget], files: RepositoryFiles
) -> list[DiscoveredTarget]:
    """Return the distinct releases that CI installs from one chart. A later command wins."""
    has_values_files = any(guess.files for guess in guesses)
    releases: dict[tuple[str, str], DiscoveredTarget] = {}  # by environment and resource
    for command in commands:
        if command.is_preview:
            continue  # it has no release name to tell it apart, and `guesses` has its target

        # A command without values files is probably a test, unless `--set` is all the chart gets.
        is_configured_by_set = not has_values_files and any(command.list_set_keys())
        for release in list_releases_of(command, guesses[-1], files):
            if not (release.files or is_configured_by_set):
                continue

            # An environment's first release is listed as `prod`, with an empty resource. Further
            # ones use their release name as the resource to stay distinct, as in `prod/worker`.
            first = releases.get((release.environment, ""), release)
            if first.release_name != release.release_name:
                release = replace(release, resource=release.release_name)
            releases[release.environment, release.resource] = release
    return list(releases.values())


def _collect_values_files(targets: Iterable[DiscoveredTarget]) -> set[str]:
    return {file for target in targets for file in target.files}


def make_entry(targets: Sequence[DiscoveredTarget]) -> AppEntry:
    """Return the entry for the targets of one path. Where the revisions differ, the head wins."""
    targets_by_name = {}
    for target in sorted(targets, key=lambda target: target.revision):
        environment = target.environment or UNNAMED_ENVIRONMENT
        name = f"{environment}/{target.resource}" if target.resource else environment
        targets_by_name[name] = target
    shared = _find_shared_options(list(targets_by_name.values()))

    environments: list[str | EnvironmentWithOptions] = []
    for name, target in sorted(targets_by_name.items()):
        options = {key: value for key, value in _read_options(target).items() if key not in shared}
        environments.append({"name": name, **cast(EntryOptions, options)} if options else name)
    return {"environments": environments, **shared} if shared else environments


def _find_shared_options(targets: Sequence[DiscoveredTarget]) -> EntryOptions:
    """Return the options that are equal for all targets, literally or as a template."""
    if not targets:
        return {}

    all_options = [_read_options(target) for target in targets]
    shared = {}
    for key in all_options[0]:
        values = [options.get(key) for options in all_options]
        templates = list(map(_make_template, values, targets))
        if all(value == values[0] for value in values):
            shared[key] = values[0]
        elif all(template == templates[0] for template in templates):
            shared[key] = templates[0]
    return cast(EntryOptions, shared)


def _read_options(target: DiscoveredTarget) -> EntryOptions:
    options: EntryOptions = {}
    if target.namespace != "default":
        options["namespace"] = target.namespace
    if target.is_chart:
        options["releaseName"] = target.release_name
        options["valuesFiles"] = [format_listed_path(target.path, file) for file in target.files]
    if target.values:
        options["values"] = _omit_secret_references(target.values)
    return options


def _omit_secret_references(values: Mapping[str, object]) -> dict[str, object]:
    """Empty each map, such as `{env: prod}`, that an inventory would read as a secret reference."""
    kept = {
        key: _omit_secret_references(value) if isinstance(value, Mapping) else value
        for key, value in values.items()
    }
    return {} if any(find_secret_references(kept)) else kept


def _make_template(value: object, target: DiscoveredTarget) -> object:
    """Replace the environment's name where it's a whole word: in `web-prod`, but not `product`."""
    if not target.environment:
        return value
    word = re.compile(rf"(?<![A-Za-z0-9]){re.escape(target.environment)}(?![A-Za-z0-9])")
    return map_strings(value, lambda text: word.sub(_ENVIRONMENT_TEMPLATE, text))
