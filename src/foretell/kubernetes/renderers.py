"""The list of all renderers. CONTRIBUTING.md says how to add one."""

from typing import Any

from foretell.kubernetes.argocd.renderers import ApplicationRenderer, ApplicationSetRenderer
from foretell.kubernetes.flux.renderer import ResourceSetRenderer
from foretell.kubernetes.jsonnet.renderer import JsonnetRenderer
from foretell.kubernetes.kustomize.renderer import DirectoryRenderer
from foretell.kubernetes.releases.renderer import ReleaseRenderer
from foretell.kubernetes.sources.rendering import FileRenderer, Renderer

RENDERERS: list[Renderer[Any]] = [
    DirectoryRenderer(),
    ReleaseRenderer(),
    JsonnetRenderer(),
    ApplicationRenderer(),
    ApplicationSetRenderer(),
    ResourceSetRenderer(),
]


def list_file_renderers() -> list[FileRenderer[Any]]:
    """Return the renderers that recognize their own files."""
    return [renderer for renderer in RENDERERS if isinstance(renderer, FileRenderer)]


def find_file_renderer(path: str) -> FileRenderer[Any] | None:
    """Return the renderer that a file is written for, going by its name."""
    return next((renderer for renderer in list_file_renderers() if renderer.claims(path)), None)
