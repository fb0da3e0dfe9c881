"""Find the Jsonnet files that render Kubernetes objects, without evaluating them."""

import posixpath
from collections.abc import Iterator, Sequence

from foretell.kubernetes.jsonnet.program import list_imports
from foretell.kubernetes.jsonnet.tanka import MAIN_FILE, PROJECT_FILES
from foretell.kubernetes.sources.files import RepositoryFiles
from foretell.text.paths import find_reachable, join, list_parents


def find_programs(files: RepositoryFiles, paths: Sequence[str]) -> dict[str, set[str]]:
    """Return the files to evaluate, each with its direct and indirect imports.

    A program is a Tanka environment, or a `.jsonnet` file that no other file imports. The latter
    needs the word `apiVersion` in its files, as Jsonnet also generates dashboards and pipelines.
    """
    imports = {path: set(_find_imports(files, path)) for path in paths}
    imported = set[str]().union(*imports.values())

    programs = {}
    for path in paths:
        is_environment = _is_environment(files, path)
        is_top_level = path.endswith(".jsonnet") and path not in imported
        if not (is_environment or is_top_level):
            continue

        program_files = find_reachable(path, lambda file: imports.get(file, ()))
        if is_environment or any("apiVersion" in files.read(file) for file in program_files):
            programs[path] = program_files - {path}
    return programs


def _find_project(files: RepositoryFiles, path: str) -> str | None:
    """Return the nearest Tanka project above a file: "" for the root, or None if there is none."""
    for directory in list_parents(path):
        if any(join(directory, name) in files.files for name in PROJECT_FILES):
            return directory
    return None


def _find_imports(files: RepositoryFiles, path: str) -> Iterator[str]:
    """Yield the files that a file may import from its own directory or from the project's `lib`."""
    project_dir = _find_project(files, path) or ""
    directories = (posixpath.dirname(path), join(project_dir, "lib"))
    for name, _ in list_imports(files.read(path)):
        yield from {join(directory, name) for directory in directories} & files.files


def _is_environment(files: RepositoryFiles, path: str) -> bool:
    """Return whether a file is the entry point of a Tanka environment."""
    directory, name = posixpath.split(path)
    if name != MAIN_FILE:
        return False
    if "tanka.dev" in files.read(join(directory, "spec.json")):
        return True
    return "environments" in directory.split("/") and _find_project(files, path) is not None
