"""Parse the helm commands in a CI workflow or a script.

`shell.py` splits the scripts into words. Nothing is run, so an unknown variable becomes `*`:

    helm upgrade web ./chart -f values-$STAGE.yaml --set image.tag=${{ github.sha }}

gives the options `--values values-*.yaml` and `--set image.tag=*`.
"""

import posixpath
import re
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from fnmatch import fnmatchcase
from itertools import chain, dropwhile, islice

from foretell.frozen import Frozen, NoRepr, replace
from foretell.kubernetes.ci_scripts.set_options import SET_OPTION, read_assignments, write_options
from foretell.kubernetes.ci_scripts.shell_variables import (
    convert_make_variables,
    expand_variables,
    list_make_assignments,
)
from foretell.kubernetes.ci_scripts.workflow_steps import list_workflow_jobs
from foretell.text.paths import join

_COMMENT_LINE = re.compile(r"(?m)^[ \t]*+#.*+")
_MAX_PATH_LENGTH = 200
_MAX_LOCATED_COMMANDS = 200
"""For each file. Matching commands with lines takes quadratic time."""
_REUSE_VALUES = {"--reuse-values", "--reuse-values=true", "--reset-then-reuse-values"}
_DRY_RUN = {"--dry-run", "--dry-run=client", "--dry-run=server", "--dry-run=true"}
_HELM = re.compile(r"(?:\A|[./=,\\])helm3?(?::[\w.*-]++)?\Z")
"""Matches the tool, its path or its image, also at the start of a variable of Make."""
_LINE_PREFIX = re.compile(r"""\A[\s@+-]*+(?:[\w-]++: ++["']?)?""")
"""Matches the prefix of a line in a recipe, or in YAML that can't be parsed."""
_JOB_START = re.compile(r"(?m)^(?= {0,2}[\w.-]++:)")
"""Matches before a job of a workflow, or a target of a Makefile."""
_STARTS_TEST_CLUSTER = re.compile(
    r"kind create cluster|k3d cluster create|minikube start"
    r"|(?:kind|k3d)-action|setup-(?:kind|minikube|k3d)"
)
_USES_REAL_CLUSTER = re.compile(r"update-kubeconfig|get-(?:gke-)?credentials|(?:set|use)-context")
_HELM_VARIABLE = re.compile(r"\$[({]?HELM(?:_BIN)?\b(?::-helm)?[)}]?")
_WRITTEN_COMMAND = re.compile(r"\bhelm3? ++(?:upgrade|install|template|lint|diff)\b[^;&|$`]*+")
"""Matches a command up to its end, or up to an expansion that `_VARIABLE` doesn't know."""
_VARIABLE = re.compile(
    r"""
    \$?\{\{ .{0,200}? \}\}   # ${{ github.sha }}, or {{ .TAG }} in a Taskfile
    | \$\{ [^{}]*+ \}        # ${TAG}
    | \$\( (?>(?!helm)[^()])*+ \)  # $(git describe), or a function of Make
    | \$\w++                 # $TAG
    | << [\w. -]++ >>        # CircleCI's << parameters.tag >>
    """,
    re.VERBOSE,
)
_VALUES_VARIABLE = re.compile(r"""(?:-f|--values)[ =]["']?\$[({ ]{0,4}+(?>\w++\.)*+([\w-]++)""")
"""Captures `file` in `-f $file` and in `-f ${{ matrix.file }}`."""
_ASSIGNED_OPTIONS = re.compile(r"""(?i)(?:args|flags|opts|options|values) ?[+?:]?[:=](.*+)""")
"""Captures the value of `HELM_ARGS="-f prod.yaml"`."""
_VALUES_PATH = re.compile(r"(?<![\w./*-])[\w./*-]{1,200}\.(?i:ya?ml|json)\b")
UNKNOWN_TEXT = "*"
"""Stands for unknown text, so that a word with a variable is a glob of its possible values."""
_SHORT_OPTIONS = {"-f": "--values", "-n": "--namespace"}
_SET_OPTIONS = ("--set", "--set-string", "--set-file", "--set-json", "--set-literal")
_SET_KEY = re.compile(
    r"""
    [\w-]++                     # `a` in `a.b=1`, `a.b[0]=1` and `a.b.c*=1`
    (?> \.[\w-]++ (?![*\\/]) )*+    # `.b`: further names, up to a list index, a variable or `\.`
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
        has_unknown_options: A variable may hold further options.
        uncertain_keys: Those of its `--set` keys that a variable may hold, or may not.
        never_prunes: It's `helm template`, whose output kubectl applies without `--prune`.
        reuses_values: It keeps the values of the release's previous revision.
        directory: Its probable working directory, after the `cd` commands before it.
        file: The workflow, script or Makefile that has it.
        line: The line on which it starts, or None if that's unknown, as for an action.
    """

    release: str
    chart: str
    options: NoRepr[Mapping[str, Sequence[str]]]
    may_be_test: bool = False
    is_in_task_file: bool = False
    has_unknown_options: bool = False
    uncertain_keys: frozenset[tuple[str, ...]] = frozenset()
    never_prunes: bool = False
    reuses_values: bool = False
    directory: str = ""
    file: str = ""
    line: int | None = None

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
        """Yield the path of each value that the command may set, such as `("image", "tag")`."""
        return _parse_keys(self.list_assignments())

    def list_assignments(self) -> list[str]:
        """Return the `KEY=VALUE` of each `--set` and its variants. They may have secrets."""
        return [entry for option in _SET_OPTIONS for entry in self.options.get(option, ())]


def _parse_keys(assignments: Sequence[str]) -> Iterator[tuple[str, ...]]:
    for assignment in assignments:
        if key := _SET_KEY.match(assignment):
            yield tuple(key[0].split("."))


def parse_helm_commands(path: str, text: str, *, substitute: bool = True) -> Iterator[HelmCommand]:
    """Yield the commands in a file that may deploy a chart, without dry runs."""
    if "helm" not in text.lower():
        return
    from foretell.kubernetes.ci_scripts.shell import list_pipelines  # loads the grammar

    text = _HELM_VARIABLE.sub("helm", _COMMENT_LINE.sub("", text.replace("\r\n", "\n")))
    text = text.replace(" `\n", " \\\n")  # PowerShell's line continuation
    assignments = _find_loose_assignments(text)
    jobs = []
    for scripts in list_jobs(path, text, substitute=substitute):
        parsed = (list_pipelines(_VARIABLE.sub(UNKNOWN_TEXT, script)) for script in scripts)
        jobs.append(list(chain(*parsed)))
    file_applies = any(_applies_manifests(pipeline.commands) for pipeline in chain(*jobs))

    for job in jobs:
        may_be_test = _is_test_job(" ".join(" ".join(chain(*step.commands)) for step in job))
        directory = ""
        for pipeline in job:
            words = list(chain(*pipeline.commands))
            if words[:1] == ["cd"]:
                directory = join(directory, words[-1]).lstrip("/")[:_MAX_PATH_LENGTH]

            is_saved = pipeline.saves_output or any(map(_saves_output, words))
            is_applied = _applies_manifests(pipeline.commands) or (is_saved and file_applies)
            for arguments in pipeline.commands:
                command = _parse_command(
                    arguments, assignments, is_applied=is_applied, may_prune="--prune" in text
                )
                if command:
                    yield replace(command, may_be_test=may_be_test, directory=directory)


def _find_loose_assignments(text: str) -> list[str]:
    """Return the `--set` options that a variable may hold: those that no command has as its own.

    >>> _find_loose_assignments('ARGS="--set a=1"; helm upgrade web . --set b=2 $ARGS')
    ['a=']
    """
    assignments = Counter(SET_OPTION.findall(text))
    for line in _split_lines(text):
        for command in _WRITTEN_COMMAND.findall(_VARIABLE.sub(UNKNOWN_TEXT, line)):
            assignments.subtract(SET_OPTION.findall(command))
    return list(+assignments)


def add_lines(commands: Sequence[HelmCommand], text: str) -> list[HelmCommand]:
    r"""Return a file's commands with their lines, which expanding YAML and variables has lost.

    Each line of the file is parsed on its own, and matched with the commands.

    >>> text = "cd deploy\nhelm upgrade web . -f a.yaml\nhelm upgrade web . -f b.yaml"
    >>> [one.line for one in add_lines(list(parse_helm_commands("deploy.sh", text)), text)]
    [2, 3]
    """
    candidates = list(islice(_parse_each_line(text), _MAX_LOCATED_COMMANDS)) if commands else []
    located: list[HelmCommand] = []
    taken = Counter[int | None]()
    for command in commands:
        matches = [other for other in candidates if _may_expand_to(other, command)]
        exact = [other for other in matches if other.options == command.options]
        # Commands that differ only in their variables take the matching lines in order.
        line = min((other.line for other in exact or matches), key=taken.__getitem__, default=None)
        taken[line] += 1
        located.append(replace(command, line=line))
    return located


def _parse_each_line(text: str) -> Iterator[HelmCommand]:
    number = 1
    for line in _split_lines(text.replace("\r\n", "\n")):
        script = _LINE_PREFIX.sub("", line)
        for command in parse_helm_commands("line.sh", script, substitute=False):
            yield replace(command, line=number)
        number += line.count("\n") + 1


def _may_expand_to(written: HelmCommand, command: HelmCommand) -> bool:
    """Return whether `written` is `command`, before any variables are substituted."""

    def list_words(one: HelmCommand) -> list[str]:
        return [one.release, one.chart, one.namespace, *one.options.get("--values", ())]

    patterns, words = list_words(written), list_words(command)
    old_keys, new_keys = set(written.list_set_keys()), set(command.list_set_keys())
    if written.has_unknown_options:
        return old_keys <= new_keys and all(map(fnmatchcase, words[:2], patterns[:2], strict=True))
    is_same_size = old_keys == new_keys and len(patterns) == len(words)
    return is_same_size and all(map(fnmatchcase, words, patterns, strict=True))


def list_jobs(path: str, text: str, *, substitute: bool) -> Iterator[list[str]]:
    """Yield the scripts of each job. A shell script is one job for each value of a variable."""
    is_yaml = path.endswith((".yaml", ".yml"))
    if is_yaml and (jobs := list_workflow_jobs(path, text, substitute=substitute)):
        yield from jobs
        return

    is_makefile = path.endswith(("Makefile", ".mk"))
    if is_makefile:
        text = convert_make_variables(text).replace("$$", "$")
    helm_lines = " ".join(line for line in _split_lines(text) if "helm" in line)
    has_options = substitute and "--set" in text
    variables = read_assignments(list_make_assignments(text)) if has_options and is_makefile else {}

    def complete(script: str) -> str:
        return write_options(script, variables) if has_options else script

    for variant in expand_variables(text, helm_lines) if substitute else [text]:
        if is_yaml or is_makefile or path.lower().endswith("justfile"):
            for job in _JOB_START.split(variant):
                yield [complete(_LINE_PREFIX.sub("", line)) for line in _split_lines(job)]
        else:
            yield [complete(variant)]


def _split_lines(text: str) -> list[str]:
    """Split at line breaks, except after a backslash or before an option."""
    return re.split(r"(?<!\\)\n(?! ++--?\w)", text)


def _saves_output(word: str) -> bool:
    return word == "tee" or word.startswith("--output-dir")


def _applies_manifests(commands: list[list[str]]) -> bool:
    return any(
        {"kubectl", "oc"}.intersection(map(posixpath.basename, words))
        for words in commands
        if "apply" in words and _DRY_RUN.isdisjoint(words)
    )


def _parse_command(
    words: list[str], assignments: list[str], *, is_applied: bool, may_prune: bool
) -> HelmCommand | None:
    """Return the helm command in these words, which may start with a wrapper such as `sudo`.

    Args:
        assignments: The file's `--set` options that any variable may hold.
        is_applied: Whether kubectl may apply the command's output.
        may_prune: Whether kubectl may also delete the objects that the output lacks.
    """
    verb = next((word for word in words if word in ("upgrade", "install", "template")), None)
    before_verb = words[: words.index(verb)] if verb else []
    tools = [index for index, word in enumerate(before_verb) if _HELM.search(word)]
    if not tools:
        return None

    arguments = (re.sub(r"\*+", UNKNOWN_TEXT, word) for word in words[tools[-1] + 1 :] if word)
    positional, options, _ = parse_arguments(arguments)
    positional = list(dropwhile(UNKNOWN_TEXT.__eq__, positional))  # `helm $FLAGS upgrade`
    if verb == "template" and len(positional) == 2:
        positional.insert(1, UNKNOWN_TEXT)  # the release's name is optional
    if len(positional) < 3 or positional[0] != verb:
        return None

    _, release, chart, *others = positional
    may_deploy = is_applied if verb == "template" else _DRY_RUN.isdisjoint(words)
    if not may_deploy:
        return None

    command = HelmCommand(
        release,
        chart,
        dict(options),
        has_unknown_options=bool(others),
        never_prunes=verb == "template" and not may_prune,
        reuses_values=not _REUSE_VALUES.isdisjoint(words),
    )
    if UNKNOWN_TEXT not in others:
        return command

    uncertain_keys = frozenset(_parse_keys(assignments)).difference(command.list_set_keys())
    options["--set"] = list(dict.fromkeys([*options["--set"], *assignments]))
    return replace(command, options=dict(options), uncertain_keys=uncertain_keys)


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


def parse_arguments(
    arguments: Iterable[str],
) -> tuple[list[str], defaultdict[str, list[str]], list[str]]:
    """Return a command's positional arguments, the values of its options, and its switches."""
    positional, switches = [], []
    options = defaultdict[str, list[str]](list)
    words = iter(arguments)
    for word in words:
        name, has_value, value = word.partition("=")
        name = _SHORT_OPTIONS.get(name, name)
        if name in _OPTIONS_WITH_VALUE:
            options[name] += _split_list(name, value if has_value else next(words, ""))
        elif word.startswith("-"):
            switches.append(word)
        else:
            positional.append(word)
    return positional, options, switches


def _split_list(option: str, text: str) -> list[str]:
    """Split an option's value at its commas, except in a literal or a list such as `a={b,c}`."""
    if option == "--set-literal":
        return [text]
    return re.findall(r"(?>\{[^}]*+\}?|\\.|[^,])++", text) or [""]
