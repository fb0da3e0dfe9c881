"""Find the Jsonnet files that render Kubernetes objects, without evaluating them."""

import posixpath
from collections.abc import Iterator

from foretell.discovery.files import RepositoryFiles
from foretell.kubernetes.jsonnet.program import list_imports
from foretell.kubernetes.jsonnet.tanka import MAIN_FILE, PROJECT_FILES
from foretell.text.paths import join, list_parents

JSONNET_EXTENSIONS = (".jsonnet", ".libsonnet")


class JsonnetFiles:
    """`programs` are the files to evaluate, and `imported` the files that only other ones use.

    Jsonnet also generates dashboards and pipelines. So a program must be a Tanka environment, or
    have the word `apiVersion` in its files.
    """

    def __init__(self, files: RepositoryFiles, paths: list[str]) -> None:
        self._files = files
        self._imports = {path: set(self._find_imports(path)) for path in paths}
        imported = set[str]().union(*self._imports.values())
        self.programs = [
            path
            for path in paths
            if self._is_environment(path)
            or (path.endswith(".jsonnet") and path not in imported and self._has_objects(path))
        ]
        self.imported = imported.difference(self.programs)

    def _find_project(self, path: str) -> str | None:
        projects = (
            folder
            for folder in list_parents(path)
            if any(join(folder, name) in self._files.files for name in PROJECT_FILES)
        )
        return next(projects, None)

    def _find_imports(self, path: str) -> Iterator[str]:
        folders = posixpath.dirname(path), join(self._find_project(path) or "", "lib")
        for name, _ in list_imports(self._files.read(path)):
            yield from {join(folder, name) for folder in folders} & self._files.files

    def _is_environment(self, path: str) -> bool:
        folder, name = posixpath.split(path)
        return name == MAIN_FILE and (
            "tanka.dev" in self._files.read(join(folder, "spec.json"))
            or ("environments" in folder.split("/") and self._find_project(path) is not None)
        )

    def _has_objects(self, path: str) -> bool:
        pending, visited = [path], {path}
        while pending:
            if "apiVersion" in self._files.read(file := pending.pop()):
                return True
            pending += (unvisited := self._imports.get(file, set()) - visited)
            visited |= unvisited
        return False


def get_target_path(program: str) -> str:
    """Return the folder of a `main.jsonnet`, and any other file itself."""
    folder, name = posixpath.split(program)
    return folder if name == MAIN_FILE else program
