"""Parse the helm commands in a CI workflow or a script.

This searches text. It runs nothing and interprets no shell, so an unknown variable becomes `*`:

    helm upgrade web ./chart -f values-$STAGE.yaml --set image.tag=${{ github.sha }}

gives the options `--values values-*.yaml` and `--set image.tag=*`.
"""

import posixpath
import re
import shlex
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from fnmatch import fnmatchcase

from foretell.frozen import Frozen, NoRepr
from foretell.kubernetes.releases.shell_variables import expand_variables
from foretell.text.paths import join

_COMMENT_LINE = re.compile(r"(?m)^[ \t]*+#.*+")
_COMMAND = re.compile(
    r"""
    \bhelm3?[ ]
    (?P<leading_options> (?: -\S++[ ] (?:[^-\s]\S*+[ ])? ){0,3} )  # such as `-n shop`
    (?P<verb> upgrade|install|template )\b
    (?P<arguments> (?>
        \\\r?\n                 # continue after a backslash,
        | \n[ \t]*+(?=--?\w)    # or on a line that starts with an option, as in folded YAML
        | (?!(?:&&|;)\s{0,80}+helm3?[ ]) [^\n]   # stop before the next helm command
    )*+ )
    """,
    re.VERBOSE,
)
_CHANGE_DIRECTORY = re.compile(r"""\bcd ++["']?([^\s"';&|)]++)""")
_MAX_PATH_LENGTH = 200
_DRY_RUN = re.compile(r"--dry-run(?:=(?:client|server|true))?(?![=\w])")
_APPLIES_MANIFESTS = re.compile(
    rf"\b(?:kubectl|oc)\b[^\n]{{0,200}}?\bapply\b(?![^\n]{{0,200}}{_DRY_RUN.pattern})"
)
_SAVES_OUTPUT = re.compile(r">(?!&| *+/dev/null)|--output-dir|\btee\b|\|[ \t]*+\Z")
"""Matches `> out.yaml`, and a pipe that continues on the next line."""
_JOB_START = re.compile(r"(?m)^(?= {0,2}[\w.-]++:)")
"""Matches before a job of a workflow, or a target of a Makefile."""
_STARTS_TEST_CLUSTER = re.compile(
    r"kind create cluster|k3d cluster create|minikube start"
    r"|(?:kind|k3d)-action|setup-(?:kind|minikube|k3d)"
)
_USES_REAL_CLUSTER = re.compile(r"update-kubeconfig|get-(?:gke-)?credentials|(?:set|use)-context")
_HELM_VARIABLE = re.compile(r"\$[({]?HELM(?:_BIN)?\b[)}]?")
_CAPTURED_COMMAND = re.compile(r"\$\((helm [^()]*+)\)")
_ANY_SET_OPTION = re.compile(r"""--set(?:-\w++)?[ =]++["']?([\w.-]++=)""")
"""Captures `image.tag=` in `--set-string "image.tag=1"`."""
_VARIABLE = re.compile(
    r"""
    \$\{\{ .{0,200}? \}\}    # ${{ github.sha }}
    | \$\{ [^{}]*+ \}        # ${TAG}
    | \$\( [^()]*+ \)        # $(git describe)
    | \$\w++                 # $TAG
    | << [^<>]*+ >>          # CircleCI's << parameters.tag >>
    """,
    re.VERBOSE,
)
_VALUES_VARIABLE = re.compile(r"""(?:-f|--values)[ =]["']?\$[({ ]{0,4}+(?>\w++\.)*+([\w-]++)""")
"""Captures `file` in `-f $file` and in `-f ${{ matrix.file }}`."""
_ASSIGNED_OPTIONS = re.compile(r"""(?i)(?:args|flags|opts|options|values) ?[+?:]?[:=](.*+)""")
"""Captures the value of `HELM_ARGS="-f prod.yaml"`."""
_VALUES_PATH = re.compile(r"(?<![\w./*-])[\w./*-]{1,200}\.(?:ya?ml|json)\b")
UNKNOWN_TEXT = "*"
"""Stands for unknown text, so that a word with a variable is a glob of its possible values."""
_SHORT_OPTIONS = {"-f": "--values", "-n": "--namespace"}
_SET_OPTIONS = ("--set", "--set-string", "--set-file", "--set-json", "--set-literal")
_SET_KEY = re.compile(
    r"""
    [\w-]++                     # `a` in `a.b=1`, `a.b[0]=1` and `a.b.c*=1`
    (?> \.[\w-]++ (?!\*) )*+    # `.b`: further names, up to a list index or a variable
    (?= [^=]*+ = )              # a value must follow
    """,
    re.VERBOSE,
)
_OPTIONS_WITH_VALUE = frozenset(
    {"--values", "--namespace", *_SET_OPTIONS}
    | {"--version", "--timeout", "--repo", "--kube-context", "--kubeconfig", "--history-max"}
    | {"--description", "--post-renderer", "--username", "--password", "--labels"}
    | {"--kube-apiserver", "--kube-token", "--kube-ca-file", "--kube-as-user", "--kube-as-group"}
)
"""The common ones of `helm upgrade` (Helm 3.19.0). Any other option is read as a switch."""


class HelmCommand(Frozen):
    """A helm command.

    Attributes:
        options: The values of each long option, which may be secrets.
        may_be_test: Its job starts a temporary cluster, or its values are named for tests.
        is_in_task_file: It's in a Makefile or the like, so it may only be for local use.
        is_preview: It's a `helm template` that deploys nothing, but layers several values files.
        has_unknown_options: A variable may hold further options.
        directory: Its probable working directory, after the `cd` commands before it.
        file: The workflow, script or Makefile that has it.
    """

    release: str
    chart: str
    options: NoRepr[Mapping[str, Sequence[str]]]
    may_be_test: bool = False
    is_in_task_file: bool = False
    is_preview: bool = False
    has_unknown_options: bool = False
    directory: str = ""
    file: str = ""

    @property
    def namespace(self) -> str:
        """The last `--namespace`, or "" if there is none."""
        return self.options.get("--namespace", [""])[-1]

    @property
    def may_pass_files(self) -> bool:
        return self.has_unknown_options or "--values" in self.options

    def may_install(self, directory_or_name: str) -> bool:
        """Return whether the command's chart may have this name, or that of this directory.

        The command can run in any directory, or install a published copy of the chart.
        """
        name = posixpath.basename(join(self.chart))
        if not name:  # `helm upgrade web .` may run in any chart
            return True
        return fnmatchcase(posixpath.basename(directory_or_name), name)

    def list_set_keys(self) -> Iterator[tuple[str, ...]]:
        """Yield the path of each value that the command sets, such as `("image", "tag")`."""
        for assignment in self.list_assignments():
            if key := _SET_KEY.match(assignment):
                yield tuple(key[0].split("."))

    def list_assignments(self) -> list[str]:
        """Return the `KEY=VALUE` of each `--set` and its variants. They may have secrets."""
        return [entry for option in _SET_OPTIONS for entry in self.options.get(option, ())]


def parse_helm_commands(text: str, *, substitute: bool = True) -> Iterator[HelmCommand]:
    """Yield the commands in a file that may deploy or preview a chart, without dry runs."""
    text = _HELM_VARIABLE.sub("helm", _COMMENT_LINE.sub("", text))
    if "helm" not in text:
        return

    commands = " ".join(match[0] for match in _COMMAND.finditer(text))
    for expanded in expand_variables(text, commands) if substitute else [text]:
        yield from _parse_expanded(expanded)


def list_path_patterns(text: str) -> set[str]:
    """Return the words of a file, with `*` for each variable. The file's own globs are split.

    >>> sorted(list_path_patterns("sh ops/${STAGE}.sh"))
    ['ops/*.sh', 'sh']
    """
    text = _VARIABLE.sub(UNKNOWN_TEXT, _COMMENT_LINE.sub("", text).replace("*", " "))
    return set(re.findall(r"[\w./*-]++", re.sub(r"\*+", UNKNOWN_TEXT, text)))


def remove_test_jobs(text: str) -> str:
    """Return a file without the jobs that start a temporary cluster. A script is one job."""
    jobs = _JOB_START.split(text)
    return "".join(job for job in jobs if not _is_test_job(_COMMENT_LINE.sub("", job)))


def _is_test_job(job: str) -> bool:
    return bool(_STARTS_TEST_CLUSTER.search(job)) and not _USES_REAL_CLUSTER.search(job)


def _parse_expanded(text: str) -> Iterator[HelmCommand]:
    text = _VARIABLE.sub(UNKNOWN_TEXT, _CAPTURED_COMMAND.sub(r" \1 | tee\n", text))
    applies_manifests = bool(_APPLIES_MANIFESTS.search(text))
    assignments = _ANY_SET_OPTION.findall(text)

    for job in _JOB_START.split(text):
        may_be_test = _is_test_job(job)
        for directory, match in _find_commands(job):
            leading_options, verb, arguments = match.groups()
            positional, options = _parse_arguments(f"{leading_options} {arguments}")
            may_deploy = _may_deploy(verb, arguments, applies_manifests=applies_manifests)
            files = options.get("--values", [])
            is_fragment = arguments.count('"') % 2 == 1  # as in `RENDER="helm template …"`
            shows_layers = verb == "template" and len(files) > 1 and not is_fragment
            if not (may_deploy or shows_layers):
                continue

            if verb == "template" and len(positional) == 1:
                positional.insert(0, UNKNOWN_TEXT)  # the release's name is optional
            # In `helm upgrade web ./chart $ARGS`, the variable may hold any `--set` of the file.
            if UNKNOWN_TEXT in positional[2:]:
                options["--set"] += assignments
            if len(positional) >= 2:
                release, chart, *others = positional
                yield HelmCommand(
                    release if may_deploy else UNKNOWN_TEXT,  # a preview's name is arbitrary
                    chart,
                    dict(options),
                    may_be_test=may_be_test,
                    is_preview=not may_deploy,
                    has_unknown_options=bool(others),
                    directory=directory,
                )


def _find_commands(job: str) -> Iterator[tuple[str, re.Match[str]]]:
    """Yield each helm command with its working directory."""
    directory = ""
    position = 0
    for match in _COMMAND.finditer(job):
        for path in _CHANGE_DIRECTORY.findall(job, position, match.start()):
            directory = join(directory, path).lstrip("/")[:_MAX_PATH_LENGTH]
        position = match.start()
        yield directory, match


def _may_deploy(verb: str, arguments: str, *, applies_manifests: bool) -> bool:
    """`applies_manifests` is whether the command's file has a `kubectl apply`."""
    if verb != "template":
        return not any(map(_DRY_RUN.fullmatch, _split_words(arguments)))
    is_applied_later = applies_manifests and _SAVES_OUTPUT.search(arguments)
    return bool(is_applied_later or _APPLIES_MANIFESTS.search(arguments))


def find_values_in_variables(text: str) -> Iterator[str]:
    """Yield the paths that a file assigns to the variables that it passes with `--values`.

    >>> list(find_values_in_variables("FILE=ops/$STAGE.json; helm upgrade web . -f $FILE"))
    ['ops/*.json']
    """
    assigned = [line for line in _ASSIGNED_OPTIONS.findall(text) if re.search("-f |--values", line)]
    for name in sorted(set(_VALUES_VARIABLE.findall(text))):
        # The rest of the line, and the items of a YAML list below it.
        assigned += re.findall(rf"\b{name} ?\??[:=](.*+(?>\n *+- .*+)*+)", text)
    yield from _VALUES_PATH.findall(_VARIABLE.sub(UNKNOWN_TEXT, "\n".join(assigned)))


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
            yield re.sub(r"\*+", UNKNOWN_TEXT, word)


def _split_list(option: str, text: str) -> list[str]:
    """Split an option's value at its commas, except for a literal, where they are plain text."""
    return [text] if option == "--set-literal" else re.split(r"(?<!\\),", text)
