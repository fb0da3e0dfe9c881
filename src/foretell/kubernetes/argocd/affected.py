"""Find the Applications that changed files can affect.

This module lists the paths that each Application reads, and compares them with the changed files.
An extra path is harmless, but a missing path would hide a change. So if the paths can't be
determined, the Application counts as affected.

This is for plans that ask an Argo CD server. A plan from files decides in `gitops/walk.py`.
"""

import posixpath
import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase
from functools import partial
from typing import Any

from foretell.errors import InvalidRequest
from foretell.kubernetes.argocd.application import GENERATE_PATHS, ApplicationSummary
from foretell.kubernetes.argocd.repository import FileTree, tracks_branch
from foretell.kubernetes.argocd.spec import ApplicationSource, SourceType, normalize_path
from foretell.text.nested import find_strings, get_map, get_maps
from foretell.text.yaml import load_documents

CHART_FILES = ("Chart.yaml", "requirements.yaml")
KUSTOMIZATION_FILES = ("kustomization.yaml", "kustomization.yml", "Kustomization")
"""`RecognizedKustomizationFileNames` of kubernetes-sigs/kustomize."""
_SIMPLE_GLOB = re.compile(r"([^][{}\\]*)(?:\{([^][{}\\]*)\}([^][{}\\]*))?")
"""A pattern with `*`, `?` and at most one list of alternatives, such as `*.{yaml,yml}`."""
_MAX_PATHS = 10_000
"""An Application that reads more paths than this is assumed to read everything."""


@dataclass(frozen=True, slots=True)
class CommitRange:
    """The difference between two commits of a repository, such as a pull request's base and head.

    `files` are the changed files, or None if they are unknown. `tree` has all files of the newer
    commit. `branch` is the branch that the change will be merged into, or "" if it's unknown.
    """

    files: tuple[str, ...] | None = None
    tree: FileTree | None = None
    branch: str = ""


@dataclass(frozen=True, slots=True)
class AffectedApplication:
    """An Application that the change can affect, and why."""

    application: ApplicationSummary
    reason: str


def find_affected_applications(
    applications: Iterable[ApplicationSummary], change: CommitRange
) -> list[AffectedApplication]:
    """Return the Applications that the change can affect, in the given order."""
    reasons = (
        (application, _explain_why_affected(application, change)) for application in applications
    )
    return [AffectedApplication(application, reason) for application, reason in reasons if reason]


def _explain_why_affected(application: ApplicationSummary, change: CommitRange) -> str:
    """Return why the change can affect the Application, "" if it can't."""
    if application.definition_change:
        return application.definition_change
    if not any(
        tracks_branch(source.revision, change.branch) for source in application.local_sources
    ):
        return ""
    if change.files is None:
        return "the changed files are unknown"
    source_files = find_source_files(application, change.tree)
    if source_files.incomplete_reason:
        return source_files.incomplete_reason if change.files else ""
    return _describe_first_changed_file(
        source_files, _remove_excluded(application, change.files, change.tree)
    )


def _remove_excluded(
    application: ApplicationSummary, files: Sequence[str], tree: FileTree | None
) -> Sequence[str]:
    """Remove the files that `directory.include` and `directory.exclude` leave out.

    Removes nothing if the Application could read an excluded file in another way, such as through
    a second source, a symbolic link or a Jsonnet import.
    """
    source, *other_sources = application.spec.sources
    options = source.get_options(SourceType.DIRECTORY)
    if not options or other_sources or tree is None:
        return files
    if _explain_unknown_files(source, "", tree) or list(tree.find_link_targets(source.directory)):
        return files
    directory = posixpath.join(source.directory, "")
    include = _expand_glob(str(options.get("include") or "")) or ["*"]
    exclude = _expand_glob(str(options.get("exclude") or ""))

    def is_excluded(file: str) -> bool:
        subpath = file.removeprefix(directory)
        # A path with any other extension may be a submodule, which can contain included files.
        is_file = subpath.endswith((".yaml", ".yml", ".json", ".md"))
        if not is_file or not file.startswith(directory) or subpath.startswith(".argocd-source"):
            return False
        matches = partial(fnmatchcase, subpath)  # as in Argo CD, `*` also matches a slash
        return any(map(matches, exclude)) or not any(map(matches, include))

    return [file for file in files if not is_excluded(file)]


def _expand_glob(pattern: str) -> list[str]:
    """Expand `*.{yaml,json}` to a pattern per alternative. Return [] if empty or unsupported."""
    match = _SIMPLE_GLOB.fullmatch(pattern) if pattern else None
    if match is None:
        return []
    start, alternatives, end = match.groups("")
    return [start + alternative + end for alternative in alternatives.split(",")]


def _describe_first_changed_file(source_files: "SourceFiles", changed_files: Sequence[str]) -> str:
    """Name the first changed file that the Application reads, or return ""."""
    for file in changed_files:
        for path in sorted(source_files.paths):
            if _affects_path(file, path):
                return (
                    f"{file} changed" if file == path else f"{file} changed (in source path {path})"
                )
    return ""


def _affects_path(file: str, path: str) -> bool:
    """Return whether a changed file affects `path`, which is a file, a directory or a pattern.

    Git lists a changed submodule as one file, so `vendor` also affects `vendor/charts/web`.
    """
    is_inside = not path or file == path or file.startswith(f"{path}/")
    return is_inside or path.startswith(f"{file}/") or _matches_pattern(file, path)


def _matches_pattern(file: str, pattern: str) -> bool:
    """Return whether `file` matches a pattern with wildcards.

    As in Go's `filepath.Match`, a wildcard never matches a slash.
    """
    if not any(character in pattern for character in "*?["):
        return False
    file_parts, pattern_parts = file.split("/"), pattern.replace("[^", "[!").split("/")
    return len(file_parts) == len(pattern_parts) and all(
        map(fnmatchcase, file_parts, pattern_parts)
    )


@dataclass(frozen=True, slots=True)
class SourceFiles:
    """The directories, files and glob patterns that an Application reads. "" is the root directory.

    `incomplete_reason` says why the Application may read other files too, such as "a plugin may
    read any file". It's "" if `paths` is complete.
    """

    paths: frozenset[str] = frozenset()
    incomplete_reason: str = ""


def find_source_files(application: ApplicationSummary, tree: FileTree | None) -> SourceFiles:
    """Return the paths that the Application reads in this repository.

    `tree` is None if the repository's files aren't available.
    """
    if application.spec.is_hydrated:
        return SourceFiles(incomplete_reason="it is hydrated from another directory")
    paths: set[str] = set()
    for index, source in enumerate(application.spec.sources):
        source_type = (
            application.source_types[index] if index < len(application.source_types) else ""
        )
        source_files = _find_files_of_source(application, source, source_type, tree)
        if source_files.incomplete_reason:
            return source_files
        paths |= source_files.paths
    return _follow_references(paths, tree)


def _find_files_of_source(
    application: ApplicationSummary,
    source: ApplicationSource,
    source_type: str,
    tree: FileTree | None,
) -> SourceFiles:
    """Return the paths in this repository that one source reads directly."""
    referenced_files = _find_paths_in_options(application, source)
    if not application.is_local(source) or not source.path:
        return referenced_files
    generate_paths = _read_manifest_generate_paths(application)
    incomplete_reason = "" if generate_paths else _explain_unknown_files(source, source_type, tree)
    paths = generate_paths or {source.directory}
    override_files = (".argocd-source.yaml", f".argocd-source-{application.name}.yaml")
    paths |= {normalize_path(posixpath.join(source.directory, name)) for name in override_files}
    if tree is not None:
        # Argo CD renders the chart or overlay in the directory, regardless of
        # manifest-generate-paths.
        paths |= set(_find_references(tree, source.directory))
    return SourceFiles(
        referenced_files.paths | paths, referenced_files.incomplete_reason or incomplete_reason
    )


def _read_manifest_generate_paths(application: ApplicationSummary) -> set[str]:
    """Return the paths in the `manifest-generate-paths` annotation.

    A path with a leading slash is relative to the repository root. Any other path is relative to
    the directory of each source in this repository.
    """
    text = str(application.annotations.get(GENERATE_PATHS) or "")
    paths = set()
    for item in filter(None, text.split(";")):
        if item.startswith("/"):
            paths.add(normalize_path(item))
        else:
            paths |= {
                normalize_path(posixpath.join(source.directory, item))
                for source in application.local_sources
            }
    return paths


def _explain_unknown_files(
    source: ApplicationSource, source_type: str, tree: FileTree | None
) -> str:
    """Return why the files that a source reads can't be listed, or "" if they can."""
    if SourceType.PLUGIN in (source_type, source.declared_type):
        return "a plugin may read any file"
    if tree is None:
        return "there is no local clone to check"
    if any(name.endswith((".jsonnet", ".libsonnet")) for name in tree.list_files(source.directory)):
        return "Jsonnet may import any file"
    return ""


def _find_paths_in_options(
    application: ApplicationSummary, source: ApplicationSource
) -> SourceFiles:
    """Return the paths that the source's Helm, Kustomize and Jsonnet options name."""
    helm = source.get_options(SourceType.HELM)
    paths = set[str]()
    file_parameters = (str(item.get("path") or "") for item in get_maps(helm, "fileParameters"))
    for name in filter(None, (*source.values_files, *file_parameters)):
        expanded = name.replace("$ARGOCD_APP_NAME", application.name)
        if file := application.spec.resolve_file(source, expanded):
            owner, path = file
            if path and application.is_local(owner):
                paths.add(path)
        elif "://" not in name:
            return SourceFiles(incomplete_reason=f"the path of the file {name} is unknown")
    if application.is_local(source):
        paths |= set(_find_library_directories(source))
    return SourceFiles(frozenset(paths))


def _find_library_directories(source: ApplicationSource) -> Iterator[str]:
    """Yield the directories of the source's Kustomize components and Jsonnet libraries."""
    for component in source.get_options(SourceType.KUSTOMIZE).get("components") or ():
        yield normalize_path(posixpath.join(source.directory, str(component)))
    jsonnet = get_map(source.get_options(SourceType.DIRECTORY), "jsonnet")
    for library in jsonnet.get("libs") or ():
        yield normalize_path(str(library))


def _follow_references(paths: set[str], tree: FileTree | None) -> SourceFiles:
    """Add everything that the charts, overlays and links among the paths refer to."""
    if tree is None:
        return SourceFiles(frozenset(paths))
    queue = sorted(paths)
    while queue:
        for reference in _find_references(tree, queue.pop()):
            if reference not in paths:
                paths.add(reference)
                queue.append(reference)
        if len(paths) > _MAX_PATHS:
            return SourceFiles(
                incomplete_reason=f"it reads more than {_MAX_PATHS:,} files and directories"
            )
    return SourceFiles(frozenset(paths))


def _find_references(tree: FileTree, path: str) -> Iterator[str]:
    """Yield the files and directories that `path` refers to directly."""
    yield from map(normalize_path, tree.find_link_targets(path))
    for file_name in CHART_FILES:
        yield from _find_local_dependencies(tree, path, file_name)
    for file_name in KUSTOMIZATION_FILES:
        yield from _find_overlay_references(tree, path, file_name)


def _find_local_dependencies(tree: FileTree, directory: str, file_name: str) -> Iterator[str]:
    """Yield the charts that a chart takes from `file://` paths."""
    chart = _read_yaml(tree, posixpath.join(directory, file_name))
    for entry in get_maps(chart, "dependencies"):
        url = str(entry.get("repository") or "")
        if url.startswith("file://"):
            yield normalize_path(posixpath.join(directory, url.removeprefix("file://")))


def _find_overlay_references(tree: FileTree, directory: str, file_name: str) -> Iterator[str]:
    """Yield every string in a kustomization that is an existing path, in any field.

    A path that starts with `../` is included even if it doesn't exist: it may have been deleted.
    """
    for text in find_strings(_read_yaml(tree, posixpath.join(directory, file_name))):
        for part in (text, text.rpartition("=")[2]):  # configMapGenerator: KEY=PATH
            if not part or "\n" in part or "://" in part or part.startswith("/"):
                continue
            path = normalize_path(posixpath.join(directory, part))
            if part.startswith("../") or tree.is_file(path) or tree.is_directory(path):
                yield path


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
