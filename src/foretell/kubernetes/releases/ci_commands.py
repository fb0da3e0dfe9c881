"""Find the helm commands by which a repository's CI deploys its charts, and the values they set."""

import posixpath
import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from fnmatch import fnmatchcase
from pathlib import Path

from foretell.errors import ForetellError
from foretell.kubernetes.releases.command_parser import (
    UNKNOWN_TEXT,
    HelmCommand,
    parse_helm_commands,
)
from foretell.kubernetes.sources.files import RepositoryFiles
from foretell.text.nested import get_field
from foretell.text.paths import join
from foretell.text.yaml import load_documents

_WORKFLOW = re.compile(
    r"(?:\.(?:github|gitea|forgejo|gitlab|circleci|buildkite|woodpecker)/.*"
    r"|\.gitlab-ci|\.drone|azure-pipelines|bitbucket-pipelines)\.ya?ml|Jenkinsfile"
)
_SCRIPT = re.compile(r"(?:.*/)?[\w-]++(?:\.sh|\.bash)?")  # `ci/deploy.sh` or `bin/deploy`
_TASK_FILE = re.compile(r"(?:.*/)?(?:Makefile|[Jj]ustfile|Taskfile\.ya?ml|[\w-]++\.mk)")
_WORD = re.compile(r"[\w./-]++")


def find_set_keys(root: Path, directory: str, chart_name: str) -> list[tuple[str, ...]]:
    """Return the values that any CI command may pass to a chart with `--set`.

    Args:
        root: The checkout of one revision.
        directory: The chart's path in that checkout.
    """
    commands = _search_all_ci_files(RepositoryFiles([root]), directory, chart_name)
    return sorted({key for command in commands for key in command.list_set_keys()})


def may_set_in_file(root: Path, directory: str, chart_name: str, key: tuple[str, ...]) -> bool:
    """Return whether a CI command passes a values file that has a key, or that isn't in git."""
    files = RepositoryFiles([root])
    for command in _search_all_ci_files(files, directory, chart_name):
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


def _search_all_ci_files(
    files: RepositoryFiles, directory: str, chart_name: str
) -> Iterator[HelmCommand]:
    """Yield all commands that may deploy a chart.

    Missing one could hide a change. So this searches more files than `list_helm_commands`.
    """
    entry_points = [
        path for path in files.files if _WORKFLOW.fullmatch(path) or _TASK_FILE.fullmatch(path)
    ]
    named = _find_named_files(files, entry_points)
    included = [
        path for path in named if _SCRIPT.fullmatch(path) or path.endswith((".yaml", ".yml"))
    ]

    for path in {*entry_points, *included}:
        for command in parse_helm_commands(files.read(path)):
            chart = join(command.chart)
            if join(chart, "Chart.yaml") in files.files:
                is_for_chart = chart == join(directory)
            else:
                is_for_chart = command.may_install(directory) or command.may_install(chart_name)
            if is_for_chart:
                yield command


def list_helm_commands(files: RepositoryFiles) -> Iterator[HelmCommand]:
    """Yield the commands of the workflows, and of the scripts that they name."""
    workflows = sorted(filter(_WORKFLOW.fullmatch, files.files))
    scripts = sorted(filter(_SCRIPT.fullmatch, _find_named_files(files, workflows)))
    for path in (*workflows, *scripts):
        yield from parse_helm_commands(files.read(path))


def _find_named_files(files: RepositoryFiles, paths: Iterable[str]) -> set[str]:
    """Return the files whose repository path occurs in the text of one of `paths`."""
    words = (word for path in paths for word in _WORD.findall(files.read(path)))
    return {join(word.lstrip("/")) for word in words} & files.files
