"""List the repository paths that an Argo CD Application reads, without rendering it.

The search starts with each source's directory and the paths in its options. It then follows chart
dependencies, kustomizations and symbolic links:

    path: charts/web                   -> charts/web
    valueFiles: [/envs/prod.yaml]      -> envs/prod.yaml
    file://../lib in its Chart.yaml    -> charts/lib

An extra path only costs a render, but a missing path hides a change. So if a source may read files
that can't be listed, the result is `UnknownPaths`. One known exception: paths inside the
configuration file of a Kustomize transformer or generator are missed.
"""

import posixpath
import re
from collections.abc import Iterator
from itertools import product
from typing import Any

from foretell.errors import InvalidRequest
from foretell.frozen import Frozen
from foretell.kubernetes.argocd.application import GENERATE_PATHS, ApplicationSummary
from foretell.kubernetes.argocd.repository import FileTree
from foretell.kubernetes.argocd.spec import (
    HELM_SECRETS,
    ApplicationSource,
    SourceType,
    normalize_path,
    widen_glob,
)
from foretell.text.nested import find_maps, find_strings, get_map, get_maps
from foretell.text.yaml import load_documents

_CHART_FILES = ("Chart.yaml", "requirements.yaml")
KUSTOMIZATION_FILES = ("kustomization.yaml", "kustomization.yml", "Kustomization")
"""From `RecognizedKustomizationFileNames` in api/konfig/general.go (Kustomize 5.8.1)."""
_OVERRIDE_PREFIX = ".argocd-source"
_PATH_OPTIONS = ("valuefiles", "fileparameters", "components", "directory", "plugin")
"""The options that select files. They are lowercase because override files ignore case."""
_MAX_PATHS = 10_000
_APP_NAME_VARIABLE = re.compile(r"\$ARGOCD_APP_NAME\b")  # but not $ARGOCD_APP_NAMESPACE


class UnknownPaths(Frozen):
    """The Application may read any file. The reason is shown to the user."""

    reason: str


def find_input_paths(
    application: ApplicationSummary, tree: FileTree | None
) -> set[str] | UnknownPaths:
    """Return the directories, files and globs that the Application reads in this repository.

    Paths are relative to the repository root, which is "". `tree` is None without a local clone.
    """
    if application.spec.is_hydrated:
        return UnknownPaths("it is hydrated from another directory")

    detected_types = dict(enumerate(application.source_types))
    paths: set[str] = set()
    for index, source in enumerate(application.spec.sources):
        # Even a chart from elsewhere can read this repository, as in `$values/prod.yaml`.
        option_paths = _find_paths_in_options(application, source)
        if isinstance(option_paths, UnknownPaths):
            return option_paths
        paths |= option_paths

        if application.is_local(source) and source.path:
            source_paths = _find_source_paths(application, source, tree, detected_types.get(index))
            if isinstance(source_paths, UnknownPaths):
                return source_paths
            paths |= source_paths

    return paths if tree is None else _follow_references(paths, tree)


def may_have_references(path: str) -> bool:
    """Return whether `find_input_paths` needs this file's text in its `FileTree`."""
    name = posixpath.basename(path)
    return name in (*_CHART_FILES, *KUSTOMIZATION_FILES) or name.startswith(_OVERRIDE_PREFIX)


def _find_paths_in_options(
    application: ApplicationSummary, source: ApplicationSource
) -> set[str] | UnknownPaths:
    """Return the Helm files, Kustomize components and Jsonnet libraries in this repository."""
    paths = set[str]()
    helm = source.get_options(SourceType.HELM)
    file_parameters = (str(entry.get("path") or "") for entry in get_maps(helm, "fileParameters"))
    names = filter(None, (*source.values_files, *file_parameters))
    for name, instance_name in product(names, application.instance_names):
        without_scheme = HELM_SECRETS.sub("", name)
        around_variable = _APP_NAME_VARIABLE.split(without_scheme)
        expanded = instance_name.join(around_variable)
        is_url = "://" in expanded

        file = application.spec.resolve_file(source, expanded)
        if file is None and not is_url:
            return UnknownPaths(f"the path of the file {name} is unknown")
        if file and file.path and application.is_local(file.source):
            paths.add(file.path)

    if application.is_local(source):
        for component in source.get_options(SourceType.KUSTOMIZE).get("components") or ():
            paths.add(_join(source.normalized_path, str(component)))
        jsonnet = get_map(source.get_options(SourceType.DIRECTORY), "jsonnet")
        for library in jsonnet.get("libs") or ():
            paths.add(normalize_path(str(library)))
    return paths


def _find_source_paths(
    application: ApplicationSummary,
    source: ApplicationSource,
    tree: FileTree | None,
    detected_type: str | None,
) -> set[str] | UnknownPaths:
    """Return the source's directory, or the paths that `manifest-generate-paths` lists instead.

    That annotation is trusted even for plug-ins and Jsonnet, whose inputs are otherwise unknown.
    """
    suffixes = ("", *(f"-{name}" for name in application.instance_names))
    override_files = [
        _join(source.normalized_path, f"{_OVERRIDE_PREFIX}{end}.yaml") for end in suffixes
    ]
    if tree is not None:
        for file in override_files:
            if _has_path_options(_read_yaml(tree, file)):
                return UnknownPaths(f"{file} may change which files it reads")

    paths = _read_manifest_generate_paths(application)
    if not paths:
        if unknown := detect_unknown_paths(source, tree, detected_type):
            return unknown
        paths = {source.normalized_path}

    # Override files, chart dependencies and Kustomize bases count regardless of the annotation.
    paths.update(override_files)
    if tree is not None:
        paths.update(_find_references(tree, source.normalized_path))
    return paths


def _has_path_options(override: Any) -> bool:
    keys = {str(key).lower() for fields in find_maps(override) for key in fields}
    return not keys.isdisjoint(_PATH_OPTIONS)


def _read_manifest_generate_paths(application: ApplicationSummary) -> set[str]:
    annotation = str(application.annotations.get(GENERATE_PATHS) or "")
    return {
        path
        for source in application.local_sources
        for path in source.resolve_generate_paths(annotation)
    }


def detect_unknown_paths(
    source: ApplicationSource, tree: FileTree | None, detected_type: str | None = None
) -> UnknownPaths | None:
    """Return why the files that a source reads can't be listed, or None if they can.

    `detected_type` comes from the server, which can choose a plug-in that the spec doesn't name.
    """
    if SourceType.PLUGIN in (detected_type, source.declared_type):
        return UnknownPaths("a plugin may read any file")
    if tree is None:
        return UnknownPaths("there is no local clone to check")
    files = tree.list_files(source.normalized_path)
    if any(file.endswith((".jsonnet", ".libsonnet")) for file in files):
        return UnknownPaths("Jsonnet may import any file")
    return None


def _follow_references(start_paths: set[str], tree: FileTree) -> set[str] | UnknownPaths:
    """Return the paths, and everything that they refer to directly or indirectly."""
    paths = set(start_paths)
    pending = sorted(paths)
    while pending:
        for reference in _find_references(tree, pending.pop()):
            if reference not in paths:
                paths.add(reference)
                pending.append(reference)
        if len(paths) > _MAX_PATHS:
            return UnknownPaths(f"it reads more than {_MAX_PATHS:,} files and directories")
    return paths


def _find_references(tree: FileTree, path: str) -> Iterator[str]:
    """Yield the link targets, local chart dependencies and Kustomize inputs of `path`."""
    yield from map(normalize_path, tree.find_link_targets(widen_glob(path)))

    for file_name in _CHART_FILES:
        chart = _read_yaml(tree, posixpath.join(path, file_name))
        for dependency in get_maps(chart, "dependencies"):
            url = str(dependency.get("repository") or "")
            if url.startswith("file://"):
                yield _join(path, url.removeprefix("file://"))

    for file_name in KUSTOMIZATION_FILES:
        yield from _find_kustomization_paths(tree, path, file_name)


def _find_kustomization_paths(tree: FileTree, directory: str, file_name: str) -> Iterator[str]:
    """Yield every string in a kustomization that is an existing path, in any field.

    A path that starts with `../` is included even if it doesn't exist: it may have been deleted.
    """
    for text in find_strings(_read_yaml(tree, posixpath.join(directory, file_name))):
        without_key = text.rpartition("=")[2]  # configMapGenerator accepts KEY=PATH
        for name in (text, without_key):
            if not name or "\n" in name or "://" in name or name.startswith("/"):
                continue
            path = _join(directory, name)
            if name.startswith("../") or tree.is_file(path) or tree.is_directory(path):
                yield path


def _join(directory: str, path: str) -> str:
    """Resolve `path` against `directory`, or against the repository root if it starts with `/`."""
    return normalize_path(posixpath.join(directory, path))


def _read_yaml(tree: FileTree, path: str) -> Any:
    text = tree.read_text(path)
    if text is None:
        return None
    try:
        documents = load_documents(text, source=path)
    except InvalidRequest:
        # Rendering fails until this file is fixed, so the paths that it refers to don't matter.
        return None
    return documents[0].value if documents else None
