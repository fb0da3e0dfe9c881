"""Find the helm commands by which a repository's CI deploys its charts, and the values they set."""

import posixpath
import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from fnmatch import fnmatchcase
from pathlib import Path

from foretell.errors import ForetellError
from foretell.frozen import Frozen, replace
from foretell.kubernetes.ci_scripts.command_parser import (
    UNKNOWN_TEXT,
    HelmCommand,
    add_lines,
    find_values_in_variables,
    list_path_patterns,
    parse_helm_commands,
    remove_test_jobs,
)
from foretell.kubernetes.ci_scripts.deploy_commands import select_deploy_commands
from foretell.kubernetes.sources.files.both_revisions import RepositoryFiles, open_checkout
from foretell.kubernetes.sources.problems import DeployCommand
from foretell.kubernetes.sources.specs import Release
from foretell.text.memo import remember_texts
from foretell.text.nested import get_field
from foretell.text.paths import find_reachable, join
from foretell.text.stages import is_production, rank_stage
from foretell.text.yaml import load_documents

_WORKFLOW = re.compile(
    r"(?:\.(?:github|gitea|forgejo|gitlab|circleci|buildkite|woodpecker)/.*"
    r"|\.gitlab-ci|\.drone|azure-pipelines|bitbucket-pipelines)\.ya?ml|Jenkinsfile"
)
_SCRIPT = re.compile(r"(?>.*/)?[\w-]++(?:\.sh|\.bash)?")  # `ci/deploy.sh` or `bin/deploy`
_TASK_FILE = re.compile(r"(?>.*/)?(?:Makefile|[Jj]ustfile|Taskfile\.ya?ml|[\w-]++\.mk)")
_ENTRY_POINT = re.compile(f"{_WORKFLOW.pattern}|{_TASK_FILE.pattern}")
_TEST_DIRECTORY = re.compile(r"(?:^|/)(?:tests|e2e)/")
_EXAMPLE_DIRECTORY = re.compile(r"(?:^|/)examples?/")
_SCRIPT_ENDINGS = (".sh", ".bash", ".ps1", "Jenkinsfile")
_ACTIONS = ("/action.yml", "/action.yaml")
_WORD = re.compile(r"[\w./-]++")


class CiSettings(Frozen):
    """The settings that any CI command may pass for a chart.

    Attributes:
        keys: The values that it passes with `--set`.
        own_keys: Those of the commands that fit the release best.
        passes_namespace: It names a namespace other than `default`.
        has_unknown_release: Its release name has a variable.
        never_prunes: All commands for the chart only apply the output of `helm template`.
        commands: The commands that may deploy the release.
    """

    keys: tuple[tuple[str, ...], ...] = ()
    own_keys: frozenset[tuple[str, ...]] = frozenset()
    passes_namespace: bool = False
    has_unknown_release: bool = False
    never_prunes: bool = False
    commands: tuple[DeployCommand, ...] = ()

    def always_sets(self, key: tuple[str, ...]) -> bool:
        """Return whether a command may deploy the release, and all such commands set a key."""
        certain = [command.without_uncertain_keys() for command in self.commands]
        return bool(certain) and all(command.sets(key) for command in certain)


class ChartCommands(Frozen):
    """The CI commands that may install a chart, and the base names of the repository's files."""

    name: str
    commands: list[HelmCommand]
    file_names: frozenset[str]


class CiCommands(Frozen):
    """All helm commands of a checkout, the directories of its charts, and its files' base names."""

    commands: list[HelmCommand]
    charts: frozenset[str]
    file_names: frozenset[str]

    @classmethod
    def find(cls, files: RepositoryFiles) -> CiCommands:
        paths = [path.rpartition("/") for path in files.files]
        charts = frozenset(directory for directory, _, name in paths if name == "Chart.yaml")
        return cls(list(list_helm_commands(files)), charts, frozenset(name for _, _, name in paths))

    def select(self, directory: str, chart_name: str) -> ChartCommands:
        """Return a chart's commands, even possible tests: missing one could hide a change."""

        def is_for_chart(command: HelmCommand) -> bool:
            chart = join(command.chart)
            if chart in self.charts:
                return chart == join(directory)
            return command.may_install(directory) or command.may_install(chart_name)

        return ChartCommands(chart_name, list(filter(is_for_chart, self.commands)), self.file_names)


def read_ci_commands(root: Path) -> CiCommands:
    """Search the checkout `root` for helm commands."""
    return CiCommands.find(RepositoryFiles([open_checkout(root)]))


def find_ci_settings(chart: ChartCommands, release: Release) -> CiSettings:
    """Summarize the CI commands that may install a release of a chart."""
    values_files = [file.path for file in release.values_files]
    commands = _omit_other_releases(chart.commands, values_files, chart.file_names)
    deploying = [command for command in commands if not command.may_be_test]
    own = _select_own_commands(commands, release)
    return CiSettings(
        keys=tuple(sorted({key for command in commands for key in command.list_set_keys()})),
        own_keys=frozenset(key for command in own for key in command.list_set_keys()),
        passes_namespace=any(command.namespace not in ("", "default") for command in deploying),
        has_unknown_release=any(UNKNOWN_TEXT in command.release for command in deploying),
        never_prunes=bool(deploying) and all(command.never_prunes for command in chart.commands),
        commands=select_deploy_commands(chart.commands, release, chart.name, chart.file_names),
    )


def _select_own_commands(commands: list[HelmCommand], release: Release) -> list[HelmCommand]:
    """Narrow the commands by values files, release name and namespace, as long as one is left."""
    expected = [posixpath.basename(file.path) for file in release.values_files]

    def passes_files(command: HelmCommand) -> bool:
        patterns = map(posixpath.basename, command.options.get("--values", ()))
        layers = [
            pattern for pattern in patterns if pattern != "values.yaml" or pattern in expected
        ]
        is_pipeline = not (command.may_be_test or command.is_in_task_file)
        return (
            is_pipeline
            and len(layers) == len(expected)
            and all(map(fnmatchcase, expected, layers, strict=True))
        )

    own = list(filter(passes_files, commands))
    if not own:
        return [command for command in commands if not command.may_be_test]

    for field, name in (("release", release.name), ("namespace", release.namespace or "default")):
        patterns = [(getattr(command, field) or "default", command) for command in own]
        literal = [command for pattern, command in patterns if pattern == name]
        fitting = [command for pattern, command in patterns if fnmatchcase(name, pattern)]
        own = literal or fitting or own

    # A later command can add keys to the same release, with `--reuse-values`.
    names = {(command.release, command.namespace) for command in own}
    for command in commands:
        if (command.release, command.namespace) in names and "--values" not in command.options:
            own.append(command)
    return own


def _omit_other_releases(
    commands: list[HelmCommand], values_files: Iterable[str], file_names: frozenset[str]
) -> list[HelmCommand]:
    """If a pipeline passes exactly these files, omit the commands that evidently pass others."""
    expected = set(map(posixpath.basename, values_files))
    in_git = file_names - {"values.yaml"}

    kept = []
    has_exact_command = False
    for command in commands:
        names = set(map(posixpath.basename, command.options.get("--values", ())))
        if command.has_unknown_options or not names.issubset(in_git):
            kept.append(command)  # it may pass any file
        elif names == expected:
            kept.append(command)
            if not (command.may_be_test or command.is_in_task_file):
                has_exact_command = True
        elif not names:
            kept.append(command)  # it may add to any release, with `--reuse-values`
        elif expected and names.issuperset(expected):
            kept.append(command)  # it may add a layer to this release
    return kept if has_exact_command else commands


def may_set_in_file(root: Path, directory: str, chart_name: str, key: tuple[str, ...]) -> bool:
    """Return whether a CI command passes a values file that has a key, or that isn't in git."""
    files = RepositoryFiles([open_checkout(root)])
    for command in CiCommands.find(files).select(directory, chart_name).commands:
        for pattern in command.options.get("--values", ()):
            # The command can run in any directory, so compare only file names.
            name = posixpath.basename(pattern)
            paths = [path for path in files.files if fnmatchcase(posixpath.basename(path), name)]
            is_unknown_file = name == UNKNOWN_TEXT or not paths
            if is_unknown_file or any(sets_value(files.read(path), key) for path in paths):
                return True
    return False


def sets_value(text: str | bytes, key: tuple[str, ...]) -> bool:
    """Return whether a values file sets a key. Invalid YAML sets nothing."""
    with suppress(ForetellError):
        documents = load_documents(text, source="values")
        return any(get_field(document.value, *key) is not None for document in documents)
    return False


def list_helm_commands(files: RepositoryFiles) -> Iterator[HelmCommand]:
    """Yield the commands of the workflows and task files, and of the scripts that they name."""
    used_outside_tests = set(list_ci_files(files, follow_tests=False))
    for path in list_ci_files(files):
        for command in read_commands(files, path):
            yield command if path in used_outside_tests else replace(command, may_be_test=True)


def read_commands(
    files: RepositoryFiles, path: str, *, substitute: bool = True
) -> Iterator[HelmCommand]:
    """Yield the commands of one file. Without `substitute`, every variable stays unknown."""
    text = files.read(path)
    for command in add_lines(list(parse_helm_commands(path, text, substitute=substitute)), text):
        command = _resolve_directory(command, files)
        command = replace(command, file=path, is_in_task_file=bool(_TASK_FILE.fullmatch(path)))
        patterns = command.options.get("--values", ())
        has_test_values = any(_is_test_values(join(file), command, files) for file in patterns)
        yield replace(command, may_be_test=command.may_be_test or has_test_values)


def _resolve_directory(command: HelmCommand, files: RepositoryFiles) -> HelmCommand:
    """Prefix a command's paths with its working directory, if that leads to a chart."""
    chart = join(command.directory, command.chart)
    if not command.directory or join(chart, "Chart.yaml") not in files.files:
        return command

    options = dict(command.options)
    if paths := options.get("--values"):
        options["--values"] = [
            path if path.startswith(UNKNOWN_TEXT) else join(command.directory, path)
            for path in paths
        ]
    return replace(command, chart=chart, options=options)


def _is_test_values(path: str, command: HelmCommand, files: RepositoryFiles) -> bool:
    """Return whether a file is in `tests/`, or in a chart's `ci/`, which is for chart-testing."""
    if any(map(is_production, re.findall(r"[a-z]+", posixpath.basename(path)))):
        return False
    # Pipelines do deploy from `examples/`, but a Makefile probably only tries the chart.
    if _EXAMPLE_DIRECTORY.search(path) and command.is_in_task_file:
        return True
    chart, separator, _ = f"/{path}".rpartition("/ci/")
    is_for_chart_testing = separator and join(chart[1:], "Chart.yaml") in files.files
    return bool(is_for_chart_testing or _TEST_DIRECTORY.search(path))


def find_passed_files(files: RepositoryFiles) -> set[str]:
    """Return the files that CI may pass to helm for any chart, even a remote one."""
    patterns = set[str]()
    nearby = set[str]()
    for path in list_ci_files(files):
        # A variable can be overridden, as in `make deploy STAGE=prod`.
        variants = [*read_commands(files, path), *read_commands(files, path, substitute=False)]
        commands = [command for command in variants if not command.may_be_test]
        if commands:
            patterns.update(find_values_in_variables(files.read(path)))
        for command in commands:
            patterns.update(command.options.get("--values", ()))
            nearby.update(_resolve_bare_names(command, files))
            assignments = command.options.get("--set-file", ())
            patterns.update(assignment.partition("=")[2] for assignment in assignments)
    return nearby | {path for pattern in patterns for path in resolve_pattern(pattern, files)}


def _resolve_bare_names(command: HelmCommand, files: RepositoryFiles) -> Iterator[str]:
    """Yield the files that `-f $STAGE.yaml` may name, in the directory where the command runs."""
    start = "" if _WORKFLOW.fullmatch(command.file) else posixpath.dirname(command.file)
    for pattern in map(join, command.options.get("--values", ())):
        if pattern.lower() not in ("*.yaml", "*.yml"):
            continue
        for path in _match_paths(join(start, command.directory, pattern), files.files):
            # The top directory also has the files of other tools, such as `pnpm-lock.yaml`.
            if "/" in path or rank_stage(posixpath.splitext(path)[0]) is not None:
                yield path


def resolve_pattern(pattern: str, files: RepositoryFiles) -> list[str]:
    """Return the matches from the top of the repository, or else from any working directory."""
    suffix = join(pattern).rpartition("../")[2].removeprefix("*/")
    if not posixpath.splitext(suffix)[0].strip("*/"):
        return []  # a bare `*.yaml` would match everything
    if paths := files.find(suffix):
        return paths
    matches = (path for path in files.files if fnmatchcase(path, f"*/{suffix}"))
    return [path for path in matches if "/workflows/" not in path]


def list_ci_files(
    files: RepositoryFiles, *, follow_tests: bool = True, start: str | None = None
) -> list[str]:
    """Return the workflows and task files, or else `start`, and the files that they name.

    Those are scripts, actions and YAML files.
    """
    entry_points = [start] if start else sorted(filter(_ENTRY_POINT.fullmatch, files.files))
    scripts = frozenset(filter(_SCRIPT.fullmatch, files.files) if entry_points else ())

    def list_named(caller: str) -> Iterable[str]:
        if not (_SCRIPT.fullmatch(caller) or caller.endswith(_ACTIONS) or caller in entry_points):
            return ()
        text = files.read(caller) if follow_tests else remove_test_jobs(files.read(caller))
        return _find_named_files(files, caller, text, scripts)

    return [*entry_points, *sorted(find_reachable(entry_points, list_named) - set(entry_points))]


def _find_named_files(
    files: RepositoryFiles, caller: str, text: str, scripts: frozenset[str]
) -> Iterator[str]:
    """Yield the scripts, local actions and included YAML files that a CI file names."""
    if not _SCRIPT.fullmatch(caller) or _ENTRY_POINT.fullmatch(caller):
        for path in _list_possible_paths(text) & files.files:
            if _SCRIPT.fullmatch(path) or path.endswith((".yaml", ".yml")):
                yield path

    for directory in {"", posixpath.dirname(caller)}:
        for pattern in _list_script_patterns(text):
            yield from _match_paths(join(directory, pattern), scripts)


@remember_texts(1_000_000)  # each check of a plan lists the CI files again
def _list_possible_paths(text: str) -> frozenset[str]:
    """Return each word as a path, and as the directory of an action."""
    words = frozenset(join(word.lstrip("/")) for word in set(_WORD.findall(text)))
    return words | {word + action for word in words for action in _ACTIONS}


@remember_texts(1_000_000)
def _list_script_patterns(text: str) -> frozenset[str]:
    # A leading variable is usually the top of the repository, or the caller's directory.
    patterns = (word.removeprefix("*/").lstrip("/") for word in list_path_patterns(text))
    # A bare variable would match every script.
    return frozenset(pattern for pattern in patterns if posixpath.splitext(pattern)[0].strip("*/."))


def _match_paths(pattern: str, paths: frozenset[str]) -> Iterable[str]:
    """Return the paths that match a pattern, in which `*` stays within one name."""
    if UNKNOWN_TEXT not in pattern:
        return paths & {pattern}
    depth = pattern.count("/")
    return [path for path in paths if path.count("/") == depth and fnmatchcase(path, pattern)]


def is_ci_file(files: RepositoryFiles, path: str) -> bool:
    """Return whether a file is a workflow, an action, a task file or a script, except for tests."""
    if _TEST_DIRECTORY.search(path) or _EXAMPLE_DIRECTORY.search(path):
        return False
    is_script = path.endswith(_SCRIPT_ENDINGS) or files.read(path).startswith("#!")
    return bool(is_script or _ENTRY_POINT.fullmatch(path) or f"/{path}".endswith(_ACTIONS))
