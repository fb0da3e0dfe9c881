"""Parse the helm commands in a CI workflow or a script.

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
        | [^\n]
    )*+ )
    """,
    re.VERBOSE,
)
_APPLIES_MANIFESTS = re.compile(r"\b(?:kubectl|oc)\b[^\n]{0,200}?\bapply\b")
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
)
"""The common ones of `helm upgrade` (Helm 3.19.0). Any other option is read as a switch."""


@dataclass(frozen=True, slots=True)
class HelmCommand:
    """A helm command. `options` has the values of each long option, which may be secrets."""

    release: str
    chart: str
    options: Mapping[str, Sequence[str]] = field(repr=False)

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
        for option in _SET_OPTIONS:
            for assignment in self.options.get(option, ()):
                if key := _SET_KEY.match(assignment):
                    yield tuple(key[0].split("."))


def parse_helm_commands(text: str) -> Iterator[HelmCommand]:
    """Yield the commands in a file that may deploy a chart."""
    text = _VARIABLE.sub(UNKNOWN_TEXT, _COMMENT_LINE.sub("", text))
    applies_manifests = bool(_APPLIES_MANIFESTS.search(text))
    assignments = _ANY_SET_OPTION.findall(text)

    for leading_options, verb, arguments in _COMMAND.findall(text):
        # Without kubectl, `helm template` is only a test.
        if verb == "template" and not applies_manifests:
            continue

        positional, options = _parse_arguments(f"{leading_options} {arguments}")
        if verb == "template" and len(positional) == 1:
            positional.insert(0, UNKNOWN_TEXT)  # the release's name is optional
        # In `helm upgrade web ./chart $ARGS`, the variable may hold any `--set` of the same file.
        if UNKNOWN_TEXT in positional[2:]:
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
            yield re.sub(r"\*+", UNKNOWN_TEXT, word)


def _split_list(option: str, text: str) -> list[str]:
    """Split an option's value at its commas, except for a literal, where they are plain text."""
    return [text] if option == "--set-literal" else re.split(r"(?<!\\),", text)
