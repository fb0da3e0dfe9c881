"""Read the `helm upgrade` and `helm install` commands of a repository's CI workflows.

This searches text. It runs nothing and interprets no shell, so each variable becomes `*`:

    helm upgrade web ./chart -f values-$STAGE.yaml --set image.tag=${{ github.sha }}

gives the options `--values values-*.yaml` and `--set image.tag=*`.
"""

import posixpath
import re
import shlex
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from pathlib import Path

from foretell.kubernetes.sources.files import RepositoryFiles
from foretell.text.paths import join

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
_SHORT_OPTIONS = {"-f": "--values", "-n": "--namespace"}
_SET_OPTIONS = ("--set", "--set-string", "--set-file", "--set-json", "--set-literal")
_SET_KEY = re.compile(r"[\w-]++(?>\.[\w-]++(?!\*))*+(?=[^=]*+=)")
"""Matches the start of a key, up to a list index or a variable."""
_OPTIONS_WITH_VALUE = frozenset(
    {"--values", "--namespace", *_SET_OPTIONS}
    | {"--version", "--timeout", "--repo", "--kube-context", "--kubeconfig", "--history-max"}
    | {"--description", "--post-renderer", "--username", "--password", "--labels"}
)


@dataclass(frozen=True, slots=True)
class HelmCommand:
    """A command. `options` has the values of each long option, which may be secrets."""

    release: str
    chart: str
    options: Mapping[str, Sequence[str]] = field(repr=False)

    def may_install(self, directory: str) -> bool:
        """Return whether the command's chart has the name of this directory, or may have it.

        The command can run in any directory, or install a published copy of the chart.
        """
        name = posixpath.basename(join(self.chart))
        return not name or fnmatchcase(posixpath.basename(directory), name)

    def list_set_keys(self) -> Iterator[tuple[str, ...]]:
        """Yield the path of each value that the command sets, such as `("image", "tag")`."""
        for option in _SET_OPTIONS:
            for assignment in self.options.get(option, ()):
                if key := _SET_KEY.match(assignment):
                    yield tuple(key[0].split("."))


def find_set_keys(root: Path, directory: str, chart_name: str) -> list[tuple[str, ...]]:
    """Return the values that any CI command may pass to a chart with `--set`.

    Args:
        root: The checkout of one revision.
        directory: The chart's path in that checkout.
    """
    files = RepositoryFiles([root])
    keys = set[tuple[str, ...]]()
    for command in list_helm_commands(files):
        path = join(command.chart)
        if join(path, "Chart.yaml") in files.files:
            is_for_chart = path == join(directory)
        else:
            is_for_chart = command.may_install(directory) or command.may_install(chart_name)
        if is_for_chart:
            keys.update(command.list_set_keys())
    return sorted(keys)


def list_helm_commands(files: RepositoryFiles) -> Iterator[HelmCommand]:
    """Yield the commands of the workflows, and of the scripts that they name."""
    workflows = sorted(filter(_WORKFLOW.fullmatch, files.files))
    words = {join(word) for path in workflows for word in _WORD.findall(files.read(path))}
    scripts = sorted(filter(_SCRIPT.fullmatch, words & files.files))

    for path in (*workflows, *scripts):
        text = _VARIABLE.sub("*", _COMMENT_LINE.sub("", files.read(path)))
        for arguments in _COMMAND.findall(text):
            if command := _parse_command(" ".join(arguments)):
                yield command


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
            options[name] += _split_list(name, value if has_value else next(remaining, ""))
        elif not word.startswith("-"):
            positional.append(word)
    return HelmCommand(positional[0], positional[1], options) if positional[1:] else None


def _split_list(option: str, text: str) -> list[str]:
    """A literal value can have commas, and what follows one must not be taken for a key."""
    return [text] if option == "--set-literal" else re.split(r"(?<!\\),", text)
