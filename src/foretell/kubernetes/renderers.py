"""Collect the built-in renderers, and those that `model/file_formats.py` registers."""

import pkgutil
from functools import cache
from typing import Any

from foretell.kubernetes.argocd.renderers import ApplicationRenderer, ApplicationSetRenderer
from foretell.kubernetes.flux.renderer import ResourceSetRenderer
from foretell.kubernetes.kustomize.renderer import DirectoryRenderer
from foretell.kubernetes.releases.renderer import ReleaseRenderer
from foretell.kubernetes.sources.renderer import FileRenderer, Renderer
from foretell.model.file_formats import FILE_FORMATS, FileFormat, find_file_format


def list_renderers() -> list[Renderer[Any]]:
    """Return one renderer for each type of source."""
    return [
        DirectoryRenderer(),
        ReleaseRenderer(),
        ApplicationRenderer(),
        ApplicationSetRenderer(),
        ResourceSetRenderer(),
        *list_file_renderers(),
    ]


def list_file_renderers() -> list[FileRenderer[Any]]:
    """Return the renderers of the registered languages, such as Jsonnet."""
    return [_load_renderer(file_format) for file_format in FILE_FORMATS]


def find_file_renderer(path: str) -> FileRenderer[Any] | None:
    """Return the renderer of the language that a file belongs to, going by its name."""
    file_format = find_file_format(path)
    return _load_renderer(file_format) if file_format else None


@cache
def _load_renderer(file_format: FileFormat) -> FileRenderer[Any]:
    renderer_class: type[FileRenderer[Any]] = pkgutil.resolve_name(file_format.renderer)
    return renderer_class(file_format)
