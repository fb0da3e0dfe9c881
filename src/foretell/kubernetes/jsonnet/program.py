"""Find all files that a Jsonnet program can import, without evaluating it.

An import names its file with a string literal (Jsonnet's specification, "Abstract Syntax"). The
evaluation gets only the files that are found here, so it can't read one that isn't recorded.
"""

import json
import posixpath
import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from foretell.errors import AgentRejected
from foretell.kubernetes.jsonnet import tanka
from foretell.kubernetes.jsonnet.source import JsonnetSource, JsonnetVariable
from foretell.kubernetes.sources.directories import RepositoryReader
from foretell.system.reads import Reads
from foretell.text.paths import list_parents

_IMPORT = re.compile(
    r"""\bimport(?=(str|bin)?
        (?> \s | (?:\#|//)[^\n]{0,500}\n | /\*[^*]{0,500}\*/ ){0,200}+
        (@?) (?: "([^"\n]{1,1000})" | '([^'\n]{1,1000})' ))""",
    re.VERBOSE,
)
"""Also matches in comments and strings, which only adds inputs."""
_RELATIVE_PATH = re.compile(r"""["'](\.\.?/[^"'\s]{1,1000})["']""")


@dataclass(frozen=True, slots=True)
class JsonnetProgram:
    """The input of one evaluation. Paths are relative to `root`.

    `imports` maps a directory and the name in an import to the file. `environment` is the content
    of Tanka's `spec.json`. With a `missing_import_hint`, the deployer may have more libraries.
    """

    root: Path
    file: str
    imports: Mapping[str, Mapping[str, str]]
    variables: Sequence[JsonnetVariable] = field(repr=False)
    environment: Mapping[str, Any] | None = None
    project: str = ""
    missing_import_hint: str = ""


def prepare_program(reads: Reads, source: JsonnetSource) -> JsonnetProgram:
    """Return the program of a source, and record its files. Raises AgentRejected."""
    reader = RepositoryReader(reads.root, reads=reads)
    file = posixpath.normpath(source.location.path)
    if reader.resolve(reader.root, file).is_dir():
        file = posixpath.normpath(f"{file}/{tanka.MAIN_FILE}")
    reader.resolve(reader.root, file)
    libraries, variables = list(source.libraries), list(source.variables)
    project, environment, missing_import_hint = "", None, ""
    if source.is_standalone:
        marked_project = tanka.find_project(reader, file)
        project = marked_project or ""
        environment = tanka.read_static_environment(reader, project, file)
        libraries += tanka.list_libraries(project, file)
        variables.append(tanka.make_environment_variable(environment))
        if marked_project is None:
            missing_import_hint = "If it's in a library, add that directory to `libs`"
        elif vendor := tanka.find_missing_vendor_directory(reader, project):
            missing_import_hint = f"Run `jb install`, and commit {vendor}"
    finder = _ImportFinder(reader, libraries)
    codes = (variable.value for variable in variables if variable.is_code)
    finder.follow("\n".join((f"import {json.dumps(file)}", *codes)))
    if finder.submodule:
        missing_import_hint = f"It may be in {finder.submodule}, but submodules aren't read"
    return JsonnetProgram(
        reads.root, file, finder.imports, variables, environment, project, missing_import_hint
    )


def list_imports(code: str) -> Iterator[tuple[str, bool]]:
    """Yield the name in each import, and whether the file is imported as code."""
    for suffix, verbatim, double_quoted, single_quoted in _IMPORT.findall(code):
        name = double_quoted or single_quoted
        if "\\" in name and not verbatim:
            with suppress(ValueError):
                name = json.loads(f'"{name}"')
        yield name, not suffix


class _ImportFinder:
    """Resolves imports as go-jsonnet does: next to the importing file, then in `libraries`.

    The last library comes first. `submodule` is a submodule that may have a missing file.
    """

    def __init__(self, reader: RepositoryReader, libraries: Sequence[str]) -> None:
        self._reader, self._libraries = reader, libraries[::-1]
        self.imports: dict[str, dict[str, str]] = {}
        self.submodule = ""

    def follow(self, code: str) -> None:
        """Add the imports of code that is at the top of the repository, at any depth."""
        pending, codes = [("", code)], {}
        while pending:
            directory, code = pending.pop()
            for name, is_code in list_imports(code):
                file = self._resolve(directory, name)
                if file and is_code and file not in codes:
                    codes[file] = self._reader.read(self._reader.find(file)).decode(
                        errors="replace"
                    )
                    pending.append((posixpath.dirname(file), codes[file]))
        if any(name in code for code in codes.values() for name in tanka.RENDERING_FUNCTIONS):
            for file, code in codes.items():
                self._record_named_directories(posixpath.dirname(file), code)

    def _resolve(self, directory: str, name: str) -> str:
        found = self.imports.setdefault(directory, {})
        if name not in found:
            bases = (directory, *self._libraries)
            paths = (posixpath.normpath(posixpath.join(base, name)) for base in bases)
            found[name] = next(filter(self._is_file, paths), "")
        return found[name]

    def _is_file(self, path: str) -> bool:
        with suppress(AgentRejected):  # it's outside the repository
            if self._reader.find(path).is_file():
                return True
            parents = map(self._reader.find, list_parents(path))
            nearest = next(filter(Path.is_dir, parents))
            if not any(nearest.iterdir()):
                self.submodule = self._reader.relative_path(nearest)
        return False

    def _record_named_directories(self, directory: str, code: str) -> None:
        """Record the charts and kustomizations that Tanka may render for this file."""
        for name in _RELATIVE_PATH.findall(code):
            with suppress(AgentRejected):
                if (path := self._reader.find(posixpath.join(directory, name))).is_dir():
                    self._reader.record_possible_inputs(path)
