"""Collect the built-in renderers, and those that `model/file_formats.py` registers."""

import pkgutil
from collections.abc import Iterator
from functools import cache
from typing import Any

from foretell.kubernetes.flux.renderer import ResourceSetRenderer
from foretell.kubernetes.kustomize.renderer import DirectoryRenderer
from foretell.kubernetes.releases.renderer import ReleaseRenderer
from foretell.kubernetes.sources.renderer import FileRenderer, Renderer
from foretell.kubernetes.sources.specs import ApplicationSet, ArgoSource, SourceSpec
from foretell.model.file_formats import FILE_FORMATS, FileFormat, find_file_format

_BUILT_IN: list[Renderer[Any]] = [DirectoryRenderer(), ReleaseRenderer(), ResourceSetRenderer()]


def find_renderer(source: SourceSpec) -> Renderer[Any]:
    """Return the renderer for this type of source."""
    return next(one for one in _list_candidates(source) if one.source_type is type(source))


def _list_candidates(source: SourceSpec) -> Iterator[Renderer[Any]]:
    """Yield renderers, and load the package of one only if the earlier ones don't fit."""
    yield from _BUILT_IN
    if isinstance(source, ArgoSource | ApplicationSet):
        from foretell.kubernetes.argocd import renderers

        yield from (renderers.ApplicationRenderer(), renderers.ApplicationSetRenderer())
    yield from list_file_renderers()


def list_file_renderers() -> list[FileRenderer[Any]]:
    """Return the renderers of the registered languages, such as Jsonnet."""
    return [load_renderer(file_format) for file_format in FILE_FORMATS]


def find_file_renderer(path: str) -> FileRenderer[Any] | None:
    """Return the renderer of the language that a file belongs to, going by its name."""
    file_format = find_file_format(path)
    return load_renderer(file_format) if file_format else None


@cache
def load_renderer(file_format: FileFormat) -> FileRenderer[Any]:
    """Import the package of a language, and return its renderer."""
    renderer_class: type[FileRenderer[Any]] = pkgutil.resolve_name(file_format.renderer)
    return renderer_class(file_format)
