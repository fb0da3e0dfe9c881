"""Read the helm commands by which a repository's CI deploys its charts.

This searches text. It runs nothing and interprets no shell, so each variable becomes `*`:

    helm upgrade web ./chart -f values-$STAGE.yaml --set image.tag=${{ github.sha }}

gives the options `--values values-*.yaml` and `--set image.tag=*`.
"""

import posixpath
import re
import shlex
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from pathlib import Path

from foretell.errors import ForetellError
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
_COMMENT_LINE = re.compile(r"(?m)^[ \t]*+#.*+")
_COMMAND = re.compile(
    r"""
    \bhelm3?[ ]
    (?P<leading_options> (?: -\S++[ ] (?:[^-\s]\S*+[ ])? ){0,3} )  # such as `-n shop`
    (?P<verb> upgrade|install|template )\b
    (?P<arguments> (?>
        \\\r?\n                 # continue after a backslash,
        | \n[ \t]*+(?=--?\w)    # or on a line that starts with an option, as in folded YAML
        | [^\n]
    )*+ )
    """,
    re.VERBOSE,
)
_APPLIES_MANIFESTS = re.compile(r"\b(?:kubectl|oc)\b[^\n]{0,200}?\bapply\b")
_ANY_SET_OPTION = re.compile(r"""--set(?:-\w++)?[ =]++["']?([\w.-]++=)""")
"""Captures `image.tag=` in `--set-string "image.tag=1"`."""
_VARIABLE = re.compile(r"\$\{\{.{0,200}?\}\}|\$\{[^{}]*+\}|\$\([^()]*+\)|\$\w++|<<[^<>]*+>>")
"""Matches `${{ a }}`, `${A}`, `$(a)`, `$A`, and CircleCI's `<< a >>`."""
_SHORT_OPTIONS = {"-f": "--values", "-n": "--namespace"}
_SET_OPTIONS = ("--set", "--set-string", "--set-file", "--set-json", "--set-literal")
_SET_KEY = re.compile(r"[\w-]++(?>\.[\w-]++(?!\*))*+(?=[^=]*+=)")
"""Matches a key up to a list index or a variable: `a.b` in `a.b=1`, `a.b[0]=1` and `a.b.*=1`."""
_OPTIONS_WITH_VALUE = frozenset(
    {"--values", "--namespace", *_SET_OPTIONS}
    | {"--version", "--timeout", "--repo", "--kube-context", "--kubeconfig", "--history-max"}
    | {"--description", "--post-renderer", "--username", "--password", "--labels"}
)
"""The common ones of `helm upgrade` (Helm 3.19.0). Any other option is read as a switch."""


@dataclass(frozen=True, slots=True)
class HelmCommand:
    """A helm command. `options` has the values of each long option, which may be secrets."""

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
    commands = _list_chart_commands(RepositoryFiles([root]), directory, chart_name)
    return sorted({key for command in commands for key in command.list_set_keys()})


def may_set_in_file(root: Path, directory: str, chart_name: str, key: tuple[str, ...]) -> bool:
    """Return whether a CI command passes a values file that has a key, or that isn't in git."""
    files = RepositoryFiles([root])
    for command in _list_chart_commands(files, directory, chart_name):
        for pattern in command.options.get("--values", ()):
            # The command can run in any directory, so compare only file names.
            name = posixpath.basename(pattern)
            paths = [path for path in files.files if fnmatchcase(posixpath.basename(path), name)]
            is_unknown_file = name == "*" or not paths
            if is_unknown_file or any(sets_value(files.read(path), key) for path in paths):
                return True
    return False


def sets_value(text: str | bytes, key: tuple[str, ...]) -> bool:
    """Return whether a values file sets a key. Invalid YAML sets nothing."""
    with suppress(ForetellError):
        documents = load_documents(text, source="values")
        return any(get_field(document.value, *key) is not None for document in documents)
    return False


def _list_chart_commands(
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
        for command in _read_commands(files.read(path)):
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
        yield from _read_commands(files.read(path))


def _find_named_files(files: RepositoryFiles, paths: Iterable[str]) -> set[str]:
    """Return the files whose repository path occurs in the text of one of `paths`."""
    words = (word for path in paths for word in _WORD.findall(files.read(path)))
    return {join(word.lstrip("/")) for word in words} & files.files


def _read_commands(text: str) -> Iterator[HelmCommand]:
    text = _VARIABLE.sub("*", _COMMENT_LINE.sub("", text))
    applies_manifests = bool(_APPLIES_MANIFESTS.search(text))
    assignments = _ANY_SET_OPTION.findall(text)

    for leading_options, verb, arguments in _COMMAND.findall(text):
        # Without kubectl, `helm template` is only a test.
        if verb == "template" and not applies_manifests:
            continue

        positional, options = _parse_arguments(f"{leading_options} {arguments}")
        if verb == "template" and len(positional) == 1:
            positional.insert(0, "*")  # the release's name is optional
        # In `helm upgrade web ./chart $ARGS`, the variable may hold any `--set` of the same file.
        if "*" in positional[2:]:
            options["--set"] += assignments
        if len(positional) >= 2:
            yield HelmCommand(release=positional[0], chart=positional[1], options=dict(options))


def _parse_arguments(text: str) -> tuple[list[str], defaultdict[str, list[str]]]:
    """Return a command's positional arguments, and the values of its options."""
    positional = []
    options = defaultdict[str, list[str]](list)
    words = _split_words(text)
    for word in words:
        name, has_value, value = word.partition("=")
        name = _SHORT_OPTIONS.get(name, name)
        if name in _OPTIONS_WITH_VALUE:
            options[name] += _split_list(name, value if has_value else next(words, ""))
        elif not word.startswith("-"):
            positional.append(word)
    return positional, options


def _split_words(text: str) -> Iterator[str]:
    """Yield the words of a command, up to a pipe or another command."""
    lexer = shlex.shlex(re.sub(r"\\\r?\n", " ", text), posix=True, punctuation_chars=";&|")
    lexer.whitespace_split = True
    with suppress(ValueError):  # YAML's own quote can end the command
        for word in lexer:
            if word[:1] in (";", "&", "|"):
                return
            yield re.sub(r"\*+", "*", word)


def _split_list(option: str, text: str) -> list[str]:
    """Split an option's value at its commas, except for a literal, where they are plain text."""
    return [text] if option == "--set-literal" else re.split(r"(?<!\\),", text)
