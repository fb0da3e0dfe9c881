"""Read the `helm upgrade` and `helm install` commands of CI workflows, to propose a chart's line.

This searches text. It runs nothing and interprets no shell: each variable becomes `*`. What it
finds is only ever proposed to a person, and never planned.
"""

import posixpath
import re
import shlex
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from fnmatch import fnmatchcase
from typing import Any

from foretell.discovery.names import is_stage, read_values_environment
from foretell.discovery.target import DiscoveredTarget
from foretell.errors import ForetellError, InvalidRequest
from foretell.kubernetes.helm.render import merge_values
from foretell.kubernetes.releases.required_values import make_stand_in
from foretell.kubernetes.sources.files import RepositoryFiles
from foretell.kubernetes.sources.set_values import set_values
from foretell.text.nested import get_field
from foretell.text.paths import join, list_parents
from foretell.text.yaml.reading import load_documents

_WORKFLOW = re.compile(
    r"(?:\.(?:github|gitea|forgejo|gitlab|circleci|buildkite|woodpecker)/.*"
    r"|\.gitlab-ci|\.drone|azure-pipelines|bitbucket-pipelines)\.ya?ml|Jenkinsfile"
)
_SCRIPT = re.compile(r"(?:.*/)?[\w-]++(?:\.sh|\.bash)?")
_WORD = re.compile(r"[\w./-]++")
_COMMENT_LINE = re.compile(r"(?m)^[ \t]*+#.*+")
_COMMAND = re.compile(
    r"\bhelm3? ((?:-\S++ (?:[^-\s]\S*+ )?){0,3})(?:upgrade|install)\b"
    r"((?>\\\r?\n|\n[ \t]*+(?=--?\w)|[^\n])*+)"
)
"""A command goes on after a backslash, and in a folded scalar on each line that has an option."""
_VARIABLE = re.compile(r"\$\{\{.{0,200}?\}\}|\$\{[^{}]*+\}|\$\([^()]*+\)|\$\w++|<<[^<>]*+>>")
_NAME = re.compile(r"[a-z0-9](?:[-a-z0-9]{0,51}[a-z0-9])?")
_KEY = re.compile(r"\w++(?>\.\w++)*+")
_SHORT_OPTIONS = {"-f": "--values", "-n": "--namespace"}
_SET_OPTIONS = ("--set", "--set-string")
_OPTIONS_WITH_VALUE = frozenset(
    {"--values", "--namespace", *_SET_OPTIONS, "--set-file", "--set-json", "--set-literal"}
    | {"--version", "--timeout", "--repo", "--kube-context", "--kubeconfig", "--history-max"}
    | {"--description", "--post-renderer", "--username", "--password", "--labels"}
)


@dataclass(frozen=True, slots=True)
class HelmCommand:
    """A command. `options` has the values of each long option."""

    release: str
    chart: str
    options: Mapping[str, Sequence[str]]


def find_helm_commands(
    files: RepositoryFiles, charts: Sequence[str]
) -> dict[str, list[HelmCommand]]:
    """Return by chart the commands of the workflows, and of the scripts that they name."""
    workflows = sorted(filter(_WORKFLOW.fullmatch, files.files)) if charts else []
    words = {join(word) for path in workflows for word in _WORD.findall(files.read(path))}
    scripts = sorted(filter(_SCRIPT.fullmatch, words & files.files))
    commands = defaultdict(list)
    for path in (*workflows, *scripts):
        text = _VARIABLE.sub("*", _COMMENT_LINE.sub("", files.read(path)))
        for arguments in _COMMAND.findall(text):
            command = _parse_command(" ".join(arguments))
            if command and (chart := _find_chart(command, charts)) is not None:
                commands[chart].append(command)
    return commands


def _parse_command(text: str) -> HelmCommand | None:
    words: list[str] = []
    with suppress(ValueError):  # YAML's own quote can end the command
        lexer = shlex.shlex(re.sub(r"\\\r?\n", " ", text), posix=True, punctuation_chars=";&|")
        lexer.whitespace_split = True
        for word in lexer:
            if word[:1] in (";", "&", "|"):
                break
            words.append(re.sub(r"\*+", "*", word))

    positional, options, remaining = [], defaultdict[str, list[str]](list), iter(words)
    for word in remaining:
        name, has_value, value = word.partition("=")
        name = _SHORT_OPTIONS.get(name, name)
        if name in _OPTIONS_WITH_VALUE:
            options[name] += re.split(r"(?<!\\),", value if has_value else next(remaining, ""))
        elif not word.startswith("-"):
            positional.append(word)
    return HelmCommand(positional[0], positional[1], options) if positional[1:] else None


def _find_chart(command: HelmCommand, charts: Sequence[str]) -> str | None:
    """Return the chart that a command names. It may run in any folder, or use a published copy."""
    path = join(command.chart)
    if path in charts:
        return path
    name = posixpath.basename(path)
    matches = [
        chart for chart in charts if not name or fnmatchcase(posixpath.basename(chart), name)
    ]
    return matches[0] if len(matches) == 1 else None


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
            values=_read_settings(command, [join(chart.path, "values.yaml"), *paths], files),
        )


def _find_values_files(pattern: str, chart: str, files: RepositoryFiles) -> dict[str, str]:
    """Return the files of one `--values`, by what its last variable stands for, or else by ""."""
    pattern = pattern.removeprefix("*/")  # the folder of the checkout, or of the chart
    for folder in ("", chart, *list_parents(chart)):
        full = join(folder, pattern)
        paths = [path for path in files.find(full) if path.endswith((".yaml", ".yml"))]
        if not paths or not pattern.endswith((".yaml", ".yml")):
            continue
        if "*" not in full:
            return {} if full == join(chart, "values.yaml") else {"": full}
        position = max(index for index, part in enumerate(full.split("/")) if "*" in part)
        start, *_, end = full.split("/")[position].split("*")
        return {x.split("/")[position].removeprefix(start).removesuffix(end): x for x in paths}
    return {}


def _read_settings(
    command: HelmCommand, paths: Sequence[str], files: RepositoryFiles
) -> dict[str, Any]:
    """Return the switches of `--set`, and a placeholder for each value that no file has.

    No other value is copied, because it may be a secret.
    """
    known: list[Any] = []
    for path in paths:
        with suppress(InvalidRequest):
            known += (item.value for item in load_documents(files.read(path), source=path))
    values: dict[str, Any] = {}
    for assignment in (x for name in _SET_OPTIONS for x in command.options.get(name, ())):
        key, has_value, text = assignment.partition("=")
        if not (has_value and _KEY.fullmatch(key)) or text.startswith("{"):
            continue
        keys = key.split(".")
        if text in ("true", "false"):
            with suppress(ForetellError):
                set_values(values, assignment, "--set")
        elif all(get_field(layer, *keys) is None for layer in known):
            values = merge_values(values, make_stand_in(keys))
    return values
