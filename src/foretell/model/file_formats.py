"""The registry of languages that generate Kubernetes objects, such as Jsonnet.

A new language needs a `FileRenderer` and one entry in `FILE_FORMATS`. The steps are in
docs/contributing/recipes.md. The registry is plain data in this low layer, because coverage and
risk ratings need the file names too, and can't import `kubernetes/`.
"""

import posixpath
from dataclasses import dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class FileFormat:
    """A language, its files and its renderer.

    Attributes:
        name: The name in reports.
        renderer: Its subclass of `FileRenderer`, as `module:Class`.
        suffix: The suffix of the files that render to objects.
        library_suffixes: The suffixes of code that is only imported.
        project_files: The names of its other files, such as a list of dependencies.
    """

    name: str
    renderer: str
    suffix: str
    library_suffixes: tuple[str, ...] = ()
    project_files: tuple[str, ...] = ()

    def is_code(self, path: str) -> bool:
        """Return whether a file is written in this language."""
        return path.endswith((self.suffix, *self.library_suffixes))

    def includes(self, path: str) -> bool:
        """Return whether a file is code or a project file of this language."""
        return self.is_code(path) or posixpath.basename(path) in self.project_files


FILE_FORMATS = [
    FileFormat(
        name="Jsonnet",
        renderer="foretell.kubernetes.jsonnet.renderer:JsonnetRenderer",
        suffix=".jsonnet",
        library_suffixes=(".libsonnet",),
        project_files=("jsonnetfile.json", "jsonnetfile.lock.json"),
    ),
]


def find_file_format(path: str) -> FileFormat | None:
    """Return the language that a file belongs to, going by its name."""
    return next((file_format for file_format in FILE_FORMATS if file_format.includes(path)), None)


def is_renderer_code(path: str) -> bool:
    """Return whether a file is written in one of the registered languages.

    >>> is_renderer_code("lib/web.libsonnet"), is_renderer_code("jsonnetfile.json")
    (True, False)
    """
    return any(file_format.is_code(path) for file_format in FILE_FORMATS)
