"""Find the files that a deploying command passes as data, whatever their type.

    kubectl create configmap hooks --from-file=hooks/settings.py

`settings.py` looks like source code, but an edit of it changes the cluster. There is one rule: a
word of a deploying pipeline names the file, or is an option that reads the file's directory. Other
directories don't count, because `helm upgrade web .` doesn't deploy every file.
"""

import posixpath
import re
from collections.abc import Collection, Iterator, Sequence
from itertools import chain, pairwise
from pathlib import Path
from typing import TYPE_CHECKING

from foretell.frozen import Frozen
from foretell.kubernetes.ci_scripts.ci_commands import is_ci_file, list_ci_files, resolve_pattern
from foretell.kubernetes.ci_scripts.ci_edits import DEPLOYING_COMMAND
from foretell.kubernetes.ci_scripts.command_parser import UNKNOWN_TEXT, list_jobs, remove_test_jobs
from foretell.kubernetes.sources.files.both_revisions import HEAD, RepositoryFiles, open_checkouts
from foretell.text.paths import is_yaml_or_json_name, join

if TYPE_CHECKING:
    from foretell.kubernetes.ci_scripts.shell import Pipeline

_PASSES_DATA = re.compile(
    rf"""{DEPLOYING_COMMAND.pattern}
      | \b helm3? \b (?: [ ] \S++ ){{0,12}}? [ ] (?: upgrade | install ) [ ]
      | --from-(?:env-)?file \b  # only kubectl's `create`, which an action or an alias may run
    """,
    re.VERBOSE,
)
_RENDERS_CHART = re.compile(r"\bhelm3?\b(?: \S++){0,12}? template ")
_TOOL_VARIABLE = re.compile(r"\$[({]?(HELM|KUBECTL)(?:_BIN)?\b(?::-\w++)?[)}]?")
_EXPRESSION = re.compile(r"\$?\{\{.{0,200}?\}\}|<<[\w. -]++>>")
"""Matches the templates of CI systems. Unlike a shell's variables, they would break the parser."""
_LOOP_OR_VARIABLE = re.compile(
    r"""\b for [ ] (?P<counter>\w++) [ ] in [ ] (?P<words> [\w./* -]{0,400}+ (?=[;\r\n]) )?
      | (?<=[ ="]) \$ \{? (?P<variable>\w++) \}?+ (?![^\s";)])  # only as a whole path
    """,
    re.VERBOSE,
)
_PATH_SEPARATOR = re.compile(r"[=,]|\A-f(?=.)")
_MANIFEST_OPTIONS = ("-f", "--filename", "-Rf")
_RECURSIVE_OPTIONS = frozenset({"-R", "-Rf", "--recursive", "--recursive=true"})
_MAX_PATH_LENGTH = 200


def select_passed_data(base: Path, head: Path, paths: Collection[str]) -> set[str]:
    """Return the changed files that a workflow or a script of the head passes to a deployment."""
    if not paths:
        return set()

    files = open_checkouts(base, head)
    scripts = (path for path in files.files if path.endswith((".sh", ".bash")))
    callers = set(list_ci_files(files, follow_tests=False))
    callers.update(path for path in scripts if is_ci_file(files, path))
    passed = chain.from_iterable(_list_passed_files(files, caller) for caller in callers)
    return set(passed).intersection(paths)


def _list_passed_files(files: RepositoryFiles, caller: str) -> Iterator[str]:
    for job in _parse_jobs(caller, files.revisions[HEAD].read_text(caller)):
        job_deploys = any(map(_deploys, job))
        directory = None
        for pipeline in job:
            if pipeline.commands[0][0] in ("cd", "pushd", "popd"):
                directory = _change_directory(directory, pipeline.commands[0], files)
            elif _deploys(pipeline) or (job_deploys and _saves_manifests(pipeline)):
                yield from _Arguments(files, caller, directory).list_files(pipeline)


def _parse_jobs(caller: str, text: str) -> Iterator[list[Pipeline]]:
    text = _TOOL_VARIABLE.sub(lambda match: match[1].lower(), remove_test_jobs(text))
    if not _PASSES_DATA.search(
        " ".join(text.replace("\\\n", " ").replace("--dry-run", "").split())
    ):
        return
    from foretell.kubernetes.ci_scripts.shell import list_pipelines  # loads the grammar

    for scripts in list_jobs(caller, text, substitute=True):
        plain = (_expand_loops(_EXPRESSION.sub(UNKNOWN_TEXT, script)) for script in scripts)
        yield list(chain(*map(list_pipelines, plain)))


def _expand_loops(script: str) -> str:
    """Replace the variable of a `for` loop with the list of its words.

    >>> _expand_loops('for f in a.py b/*.py; do cat "$f" $f.bak; done')
    'for f in a.py b/*.py; do cat "a.py,b/*.py" $f.bak; done'
    """
    lists: dict[str, str] = {}

    def expand(match: re.Match[str]) -> str:
        if match["counter"]:
            lists[match["counter"]] = ",".join((match["words"] or "").split())
        return lists.get(match["variable"]) or match[0]

    return _LOOP_OR_VARIABLE.sub(expand, script)


def _deploys(pipeline: Pipeline) -> bool:
    commands = map(" ".join, pipeline.commands)
    return any(_PASSES_DATA.search(text) and "--dry-run" not in text for text in commands)


def _saves_manifests(pipeline: Pipeline) -> bool:
    """Return whether a dry run or `helm template` writes objects that a later command may apply."""
    text = " ".join(chain(*pipeline.commands)).replace("--dry-run", "")
    is_saved = pipeline.saves_output or " tee " in text
    return is_saved and bool(_PASSES_DATA.search(text) or _RENDERS_CHART.search(text))


def _change_directory(old: str | None, words: Sequence[str], files: RepositoryFiles) -> str | None:
    """Return the working directory after a `cd`, or None if it's unknown."""
    directory = join(old or "", words[-1]).lstrip("/")
    return directory if directory in files.paths else None


class _Arguments(Frozen):
    """Finds the files that the words of a pipeline name.

    Attributes:
        caller: The workflow or script that has the pipeline.
        directory: Its working directory, or None if that's unknown.
    """

    files: RepositoryFiles
    caller: str
    directory: str | None

    def list_files(self, pipeline: Pipeline) -> Iterator[str]:
        words = [*chain(*pipeline.commands), *pipeline.inputs]
        is_recursive = not _RECURSIVE_OPTIONS.isdisjoint(words)
        for previous, word in pairwise(["", *words]):
            option = word.partition("=")[0] if word.startswith("-") else previous
            reads_directory = option == "--from-file" or option in _MANIFEST_OPTIONS
            for pattern in _PATH_SEPARATOR.split(word):
                for path in self._resolve(pattern, is_path=reads_directory):
                    if path in self.files.files:
                        yield path
                    elif reads_directory:
                        yield from self._read_directory(path, option, is_recursive=is_recursive)

    def _read_directory(self, path: str, option: str, *, is_recursive: bool) -> Iterator[str]:
        """Yield the files that kubectl takes from a directory."""
        paths = self.files.list_files(path) if is_recursive else self.files.list_children(path)
        return (path for path in paths if option == "--from-file" or is_yaml_or_json_name(path))

    def _resolve(self, word: str, *, is_path: bool) -> list[str]:
        """Return the paths that a word may name. Without `is_path`, it may be any other text."""
        # A leading variable is usually the top of the repository, or the caller's directory.
        pattern = re.sub(r"\*+", UNKNOWN_TEXT, word).removeprefix(f"{UNKNOWN_TEXT}/")
        stem, extension = posixpath.splitext(pattern)
        if not pattern or len(pattern) > _MAX_PATH_LENGTH:
            return []
        if UNKNOWN_TEXT in pattern and not (stem.strip("*/") and (extension or is_path)):
            return []  # `*.json` matches too much, and `deploy/*` may be a Deployment

        # A `cd` may have ended with its subshell, so the others are tried too.
        for start in (self.directory or "", "", posixpath.dirname(self.caller)):
            if paths := self.files.find(join(start, pattern)):
                return paths

        is_unknown = self.directory is None or word.startswith(UNKNOWN_TEXT)
        return resolve_pattern(pattern, self.files) if is_unknown and extension else []
