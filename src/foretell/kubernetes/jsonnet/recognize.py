"""Find the Jsonnet files that render Kubernetes objects, without evaluating them."""

import posixpath
from collections.abc import Iterator, Sequence

from foretell.kubernetes.jsonnet.program import list_imports
from foretell.kubernetes.jsonnet.tanka import MAIN_FILE, PROJECT_FILES
from foretell.kubernetes.sources.files import RepositoryFiles
from foretell.text.paths import find_reachable, join, list_parents


def find_programs(files: RepositoryFiles, paths: Sequence[str]) -> dict[str, set[str]]:
    """Return the files to evaluate, each with its direct and indirect imports.

    Jsonnet also generates dashboards and pipelines. So a program must be a Tanka environment, or
    have the word `apiVersion` in its files.
    """
    imports = {path: set(_find_imports(files, path)) for path in paths}
    imported = set[str]().union(*imports.values())

    programs = {}
    for path in paths:
        is_environment = _is_environment(files, path)
        if is_environment or (path.endswith(".jsonnet") and path not in imported):
            program_files = find_reachable(path, lambda file: imports.get(file, ()))
            if is_environment or any("apiVersion" in files.read(file) for file in program_files):
                programs[path] = program_files - {path}
    return programs


def _find_project(files: RepositoryFiles, path: str) -> str | None:
    projects = (
        directory
        for directory in list_parents(path)
        if any(join(directory, name) in files.files for name in PROJECT_FILES)
    )
    return next(projects, None)


def _find_imports(files: RepositoryFiles, path: str) -> Iterator[str]:
    directories = posixpath.dirname(path), join(_find_project(files, path) or "", "lib")
    for name, _ in list_imports(files.read(path)):
        yield from {join(directory, name) for directory in directories} & files.files


def _is_environment(files: RepositoryFiles, path: str) -> bool:
    directory, name = posixpath.split(path)
    return name == MAIN_FILE and (
        "tanka.dev" in files.read(join(directory, "spec.json"))
        or ("environments" in directory.split("/") and _find_project(files, path) is not None)
    )
