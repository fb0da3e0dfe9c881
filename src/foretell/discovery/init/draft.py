"""Turn auto-detection's targets into a draft of `discovery.apps`, for a person to check.

The draft has every release that auto-detection plans, so that confirming it hides nothing. Each
release has its *evidence*, which is a helm command in CI or else starts with "Guess":

    charts/web    prod       .github/workflows/deploy.yml:14
                  staging    Guess from the name of charts/web/values-staging.yaml.

`starter.py` writes the YAML.
"""

import glob
import posixpath
import re
from collections import defaultdict
from collections.abc import Iterator, Sequence, Set
from contextlib import suppress
from itertools import pairwise
from typing import Any

from foretell.discovery.apps import PLAIN_KEY
from foretell.discovery.guess.values_files import shares_a_key
from foretell.discovery.guess.workflows import (
    find_common_literal,
    find_helm_commands,
    list_releases_of,
)
from foretell.discovery.listed import build_listed_targets
from foretell.discovery.names import (
    UNNAMED_ENVIRONMENT,
    PathNames,
    make_slug,
    read_values_environment,
)
from foretell.discovery.path_targets import build_path_targets, make_target
from foretell.discovery.repository import DiscoveredRepository
from foretell.discovery.target import DiscoveredTarget, Tool
from foretell.errors import AgentRejected
from foretell.frozen import Frozen, replace
from foretell.inventory.load.schema import CHART_URL, DiscoveryModel, is_chart_url
from foretell.kubernetes.ci_scripts.ci_commands import list_helm_commands
from foretell.kubernetes.ci_scripts.command_parser import UNKNOWN_TEXT, HelmCommand
from foretell.kubernetes.helm.value_uses import ChartTemplates
from foretell.kubernetes.helm.values import merge_values, parse_single_map
from foretell.kubernetes.sources.argo_signs import MANIFEST_SUFFIXES
from foretell.kubernetes.sources.files.both_revisions import BASE, RepositoryFiles, is_within
from foretell.kubernetes.sources.set_values import is_named_like_switch
from foretell.model.inputs.secret_reference import read_secret_reference
from foretell.secrets.masking import Secrets
from foretell.text.nested import get_field
from foretell.text.paths import join
from foretell.text.wording import join_with_and

_STARTS_COMMAND = re.compile(
    r"(?i)(?>[^#]*?helm).*(?:\b(?:upgrade|install|template)\b|@)|[^#]*helm\W*+$"
)
_VALUES_OPTION = re.compile(r"\s(?:-f|--values)\b")
_ADDS_REPOSITORY = re.compile(
    r"helm repo add ++([\w-]++) ++[\"']?(https?://[\w./-]++)(?=[\"'\s]|$)"
)
_ONLY_A_LAYER = "Guess. Delete this if CI only passes the file together with others."


class DraftRelease(Frozen):
    """One environment of an entry.

    Attributes:
        target: Its `environment` and `resource` are the names to list, and may be "".
        placeholders: The `--set` keys that need no value.
    """

    target: DiscoveredTarget
    evidence: str
    placeholders: tuple[str, ...] = ()

    @property
    def label(self) -> str:
        """Its name in `environments`, such as `prod` or `prod/eu`."""
        environment = self.target.environment or UNNAMED_ENVIRONMENT
        return f"{environment}/{self.target.resource}" if self.target.resource else environment


class Draft(Frozen):
    """The entries of a list.

    Attributes:
        entries: The releases of each path or URL.
        names: The `name` of each entry whose path would give it another one.
        exclude: The paths inside listed directories that auto-detection has skipped.
        omissions: A sentence for each values file that no entry has, although something uses it.
    """

    entries: dict[str, list[DraftRelease]]
    names: dict[str, str]
    exclude: Sequence[str]
    omissions: Sequence[str]


def draft_list(repository: DiscoveredRepository) -> Draft:
    """Return the draft for a single checkout without a list."""
    files = repository.graph.layout.files
    guesses_by_path = defaultdict[str, list[DiscoveredTarget]](list)
    planned = {target.path for target in repository.app_targets}
    for guess in repository.unnamed_apps:
        if guess.path in planned:
            guesses_by_path[guess.path].append(guess)

    charts = [path for path, guesses in guesses_by_path.items() if guesses[0].is_chart]
    commands_by_chart = find_helm_commands(files, charts)
    remote_releases, omissions = _list_remote_releases(files, commands_by_chart)
    foreign_files = {*omissions}.union(*(release.target.files for release in remote_releases))
    split, exclude = _compare_directories(repository, guesses_by_path)

    releases = list(remote_releases)
    for path, guesses in sorted(guesses_by_path.items()):
        if path in charts:
            from_ci = _list_ci_releases(commands_by_chart.get(path, []), guesses, files)
            guessed, unrelated = _list_guessed_releases(guesses, from_ci, foreign_files, files)
            releases += (*from_ci, *guessed)
            omissions |= unrelated
            continue
        for guess in guesses:
            parts = _split_directory(guess, files) if path in split else [guess]
            releases += (DraftRelease(part, _explain_path(guess, repository)) for part in parts)

    entries = defaultdict[str, list[DraftRelease]](list)
    for release in releases:
        siblings = entries[release.target.path]
        siblings.append(_with_unique_label(release, siblings))

    names = {}
    for path, (guess, *_) in guesses_by_path.items():
        if guess.tool is Tool.MANIFESTS and guess.deployment and path not in split:
            (default, *_) = build_path_targets(repository.graph.layout, path)
            if default.deployment != guess.deployment:
                names[path] = guess.deployment
    return Draft(dict(sorted(entries.items())), names, exclude, sorted(omissions.values()))


# Charts


def _list_ci_releases(
    commands: Sequence[HelmCommand], guesses: Sequence[DiscoveredTarget], files: RepositoryFiles
) -> list[DraftRelease]:
    """Return the distinct releases that CI installs from one chart, the fewest files first."""
    guesses_by_files = {guess.files: guess for guess in guesses}
    defaults = guesses_by_files.get(())
    # A command without values files is probably a test, unless the chart needs none.
    may_use_defaults = defaults and (defaults.is_installed_by_ci or len(guesses) == 1)

    releases: dict[tuple[tuple[str, ...], str, str], DraftRelease] = {}
    for command in commands:
        for target in list_releases_of(command, replace(guesses[0], resource=""), files):
            if not (target.files or may_use_defaults):
                continue
            if target.files in guesses_by_files and target.files:  # policies may select its name
                target = replace(target, environment=guesses_by_files[target.files].environment)
            key = target.files, target.release_name, target.namespace
            releases.setdefault(key, _draft_command(command, target, files))

    # `-f values-$STAGE.yaml` also matches `values-prod-dr.yaml`, which another command adds on top.
    layers = {file for values_files, *_ in releases for file in values_files[1:]}
    kept = [
        release
        for (values_files, *_), release in releases.items()
        if layers.isdisjoint(values_files[:1])
        or values_files in guesses_by_files  # also used alone
    ]
    return sorted(kept, key=lambda release: len(release.target.files))


def _list_guessed_releases(
    guesses: Sequence[DiscoveredTarget],
    from_ci: Sequence[DraftRelease],
    foreign_files: Set[str],
    files: RepositoryFiles,
) -> tuple[list[DraftRelease], dict[str, str]]:
    """Return a chart's releases that no command installs, and a sentence for each omitted file.

    Args:
        foreign_files: The values files that CI passes to remote charts.
    """
    installed = {release.target.files for release in from_ci}
    releases = []
    omissions = {}
    for guess in guesses:
        if guess.files in installed:
            continue
        if not guess.files:
            releases.append(DraftRelease(guess, "Guess: it's deployed with its default values."))
            continue

        file = guess.files[-1]
        if file in foreign_files:
            continue
        is_unrelated = not is_within(file, {guess.path}) and files.read(file).strip()
        if is_unrelated and not shares_a_key(files, file, guess.path):
            omissions[file] = f"{file} is left out: {guess.path or '.'} reads none of its keys."
        elif any(file in others for others in installed):
            releases.append(DraftRelease(guess, _ONLY_A_LAYER))
        else:
            releases.append(DraftRelease(guess, "Guess from the names of the values files."))
    return releases, omissions


def _list_remote_releases(
    files: RepositoryFiles, commands_by_chart: dict[str, list[HelmCommand]]
) -> tuple[list[DraftRelease], dict[str, str]]:
    """Return the remote charts with values files, and a sentence for each omitted file."""
    local_commands = [command for commands in commands_by_chart.values() for command in commands]
    releases: dict[tuple[object, ...], DraftRelease] = {}
    omissions = {}
    for command in list_helm_commands(files):
        if command.may_be_test or command in local_commands:
            continue
        url = _find_chart_url(command, files)
        if url is None and (UNKNOWN_TEXT in command.chart or join(command.chart) in files.paths):
            continue  # it may be any local chart

        name = make_slug(posixpath.basename(command.chart))
        chart = make_target(BASE, Tool.REMOTE_CHART, "", PathNames(name))
        chart = replace(chart, release_name=name)
        version = "".join(command.options.get("--version", ())[-1:])
        for target in list_releases_of(command, chart, files):
            if url and version and UNKNOWN_TEXT not in version and target.files:
                # In `bell-values.yaml`, `bell` is the release, and not an environment.
                is_named = target.environment not in (name, target.release_name)
                environment = target.environment if is_named else ""
                target = replace(target, path=url, environment=environment, chart_version=version)
                release = _draft_command(command, target, files)
                releases.setdefault((url, target.files), release)
                continue
            for file in target.files:
                omissions[file] = (
                    f"{file} is for the chart {command.chart} ({_locate(command, files)}). To plan "
                    "it, list that chart's URL with its `version`."
                )
    return list(releases.values()), omissions


def _find_chart_url(command: HelmCommand, files: RepositoryFiles) -> str | None:
    """Return the URL that ends with the chart's name, if it has no variable and no credentials."""
    alias, _, name = command.chart.partition("/")
    repositories = dict(_ADDS_REPOSITORY.findall(files.read(command.file)))
    if repository := command.options.get("--repo"):
        url = f"{repository[-1].rstrip('/')}/{command.chart}"
    elif alias in repositories:
        url = f"{repositories[alias].rstrip('/')}/{name}"
    else:
        url = command.chart
    return url if is_chart_url(url) and CHART_URL.fullmatch(url) else None


def _draft_command(
    command: HelmCommand, target: DiscoveredTarget, files: RepositoryFiles
) -> DraftRelease:
    """Return a release with each `--set` key as a value, a placeholder, or a task for the user."""
    evidence = _explain_command(command, files)
    placeholders = _list_text_keys(command, target, files)
    keys = (key for key in command.list_set_keys() if get_field(target.values, *key) is None)
    if others := sorted(set(map(".".join, keys)).difference(placeholders)):
        task = f"CI also sets {join_with_and(others)}: add that to `values`."
        evidence = f"{evidence.removesuffix('.')}. {task}"
    return DraftRelease(target, evidence, placeholders)


def _list_text_keys(
    command: HelmCommand, target: DiscoveredTarget, files: RepositoryFiles
) -> tuple[str, ...]:
    """Return the `--set` keys that hold varying or secret text, which a local chart only prints."""
    if target.tool is Tool.REMOTE_CHART:
        return ()

    values: dict[str, Any] = {}
    for file in (join(target.path, "values.yaml"), *target.files):
        with suppress(AgentRejected):  # the plan reports an invalid file
            values = merge_values(values, parse_single_map(files.read(file), file))

    paths = set()
    for assignment in command.list_assignments():
        key, _, text = assignment.partition("=")
        path = tuple(key.split("."))
        if is_named_like_switch(path) or read_secret_reference({path[-1]: text}):
            continue  # not allowed in `placeholders`

        is_unknown = UNKNOWN_TEXT in text or Secrets().mask_value({key: text}) != {key: text}
        is_text = isinstance(get_field(values, *path), str | None) and not text.startswith("{")
        if is_unknown and is_text and PLAIN_KEY.fullmatch(key):
            paths.add(path)

    chart = {
        posixpath.relpath(file, target.path or "."): files.read(file).encode()
        for part in ("Chart.yaml", "templates", "charts")
        for file in files.list_files(join(target.path, part))
    }
    switches = ChartTemplates(chart).find_switches(sorted(paths), values)
    return tuple(sorted(map(".".join, paths - switches)))


def _explain_command(command: HelmCommand, files: RepositoryFiles) -> str:
    """Return the command's location, and the parts that are guessed because they're variables."""
    variables = []
    if any(UNKNOWN_TEXT in file for file in command.options.get("--values", ())):
        variables.append("the environments")
    if not find_common_literal([command.release]):
        variables.append("`releaseName`")
    if command.namespace and not find_common_literal([command.namespace]):
        variables.append("`namespace`")
    guess = f". Guess: {join_with_and(variables)}." if variables else ""
    return f"{_locate(command, files)}{guess}"


def _locate(command: HelmCommand, files: RepositoryFiles) -> str:
    """Return `FILE:LINE`. The parser loses the line, so take the command with the same words."""
    lines = files.read(command.file).splitlines()
    starts = [index for index, line in enumerate(lines) if _STARTS_COMMAND.match(line)]
    if not starts:
        return command.file

    values_files = command.options.get("--values", ())
    arguments = (command.release, command.chart, command.namespace, *values_files)
    literals = [part for argument in arguments for part in argument.split(UNKNOWN_TEXT) if part]

    def rank(span: tuple[int, int]) -> tuple[int, bool]:
        text = " ".join(lines[slice(*span)])
        has_as_many_files = len(_VALUES_OPTION.findall(text)) == len(values_files)
        return sum(literal in text for literal in literals), has_as_many_files

    start, _ = max(pairwise([*starts, len(lines)]), key=rank)
    return f"{command.file}:{start + 1}"


def _with_unique_label(release: DraftRelease, others: Sequence[DraftRelease]) -> DraftRelease:
    """Give an environment's second release a short name, such as `prod/dr` or `prod/worker`."""
    taken = {other.label for other in others}
    target = release.target
    if not target.is_chart:
        return release

    names = []
    if all(other.target.release_name != target.release_name for other in others):
        names.append(target.release_name)
    if target.files:  # `values-prod-dr.yaml` gives `dr`
        last_file = target.files[-1]
        stem = posixpath.splitext(posixpath.basename(last_file))[0]
        for name in (read_values_environment(last_file), stem):
            names.append(name.removeprefix(target.environment).strip("-_."))
    names = [name for name in (*names, target.namespace) if name not in ("", "values", "default")]

    for name in ("", *names, *map(str, range(2, len(taken) + 2))):
        candidate = replace(release, target=replace(target, resource=name))
        if candidate.label not in taken:
            return candidate
    raise AssertionError("there are more numbers than taken labels")


# Other paths


def _explain_path(guess: DiscoveredTarget, repository: DiscoveredRepository) -> str:
    if guess.tool is Tool.HELMFILE:
        return "Guess: each environment of the helmfile is deployed."
    if any(target.path == guess.path and target.lacks_deployer for target in repository.targets):
        return "Guess: no Flux or Argo CD object deploys it. Delete this if it's unused."

    names = "its environment, from the path" if guess.environment else "its environment"
    if repository.graph.list_deployed(guess.path):
        return f"A root of Flux or Argo CD. Guess: {names}."
    return f"Guess: it's deployed, and {names}."


def _compare_directories(
    repository: DiscoveredRepository, guesses_by_path: dict[str, list[DiscoveredTarget]]
) -> tuple[set[str], list[str]]:
    """Find the directories of manifests that would have other files if they were listed.

    Returns:
        The directories whose parts must be listed separately, and the paths to exclude from others.
    """
    files = repository.graph.layout.files
    entry = {"environments": [UNNAMED_ENVIRONMENT], "valuesFiles": []}
    paths = {glob.escape(path) or ".": entry for path in guesses_by_path}
    settings = DiscoveryModel.model_validate({"apps": {"paths": paths}})

    split = set()
    exclude: list[str] = []
    for listed in build_listed_targets(repository.graph, settings, ()):
        guesses = guesses_by_path.get(listed.path, [])
        if listed.tool is not Tool.MANIFESTS or not guesses:
            continue

        listed_files = _list_included_files(listed, files)
        guessed_files = _list_included_files(guesses[0], files)
        if len({guess.exclude for guess in guesses}) > 1 or not listed_files >= guessed_files:
            split.add(listed.path)
        else:
            extra_files = listed_files - guessed_files
            for path in sorted(guesses[0].excluded_paths):
                if not extra_files.isdisjoint(files.list_files(path)):
                    exclude.append(path)
    return split, exclude


def _list_included_files(target: DiscoveredTarget, files: RepositoryFiles) -> set[str]:
    excluded = target.excluded_paths
    return {
        file
        for file in files.list_files(target.path)
        if file.endswith(MANIFEST_SUFFIXES) and not is_within(file, excluded)
    }


def _split_directory(guess: DiscoveredTarget, files: RepositoryFiles) -> Iterator[DiscoveredTarget]:
    """Yield a target for each file or subdirectory that a directory includes as a whole."""
    included = _list_included_files(guess, files)

    def list_parts(directory: str) -> Iterator[str]:
        for path in files.list_children(directory):
            manifests = _list_included_files(replace(guess, path=path, exclude=()), files)
            if manifests and manifests <= included:
                yield path
            else:
                yield from list_parts(path)

    for path in list_parts(guess.path):
        yield replace(guess, path=path, exclude=())
