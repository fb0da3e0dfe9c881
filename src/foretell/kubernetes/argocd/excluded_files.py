"""Rule out the changed files that an Application's `directory` options don't select.

Follows `getPotentiallyValidManifestFile` in reposerver/repository/repository.go (Argo CD 3.5.13).
"""

import posixpath
import re
from collections.abc import Sequence
from fnmatch import fnmatchcase
from functools import partial

from foretell.kubernetes.argocd.application import ApplicationSummary
from foretell.kubernetes.argocd.application_files import detect_unknown_paths
from foretell.kubernetes.argocd.repository import FileTree
from foretell.kubernetes.argocd.spec import SourceType

_PLAIN = r"[^][{}\\]*"
"""Text without brackets, braces or escapes. It may have `*` and `?`."""
_SIMPLE_GLOB = re.compile(
    rf"""
    (?P<start> {_PLAIN} )                     # `values-`
    (?:
        [{{] (?P<alternatives> {_PLAIN} ) [}}]  # `eu,us` in braces
        (?P<end> {_PLAIN} )                   # `.yaml`
    )?
    """,
    re.VERBOSE,
)


def remove_excluded(
    application: ApplicationSummary, files: Sequence[str], tree: FileTree | None
) -> Sequence[str]:
    """Remove the files that `directory.include` and `directory.exclude` leave out.

    Removes nothing if the Application could read an excluded file in another way, such as through
    a second source, a symbolic link or a Jsonnet import. An override file that sets `directory`
    needs no check here, because it makes the input paths unknown.
    """
    source, *other_sources = application.spec.sources
    options = source.get_options(SourceType.DIRECTORY)
    if not options or other_sources or tree is None:
        return files
    if detect_unknown_paths(source, tree) or list(tree.find_link_targets(source.normalized_path)):
        return files

    path_prefix = posixpath.join(source.normalized_path, "")  # `apps/web/`, or "" for the root
    # A pattern that is unset or unsupported removes no file.
    include = _expand_glob(str(options.get("include") or ""), fallback=["*"])
    exclude = _expand_glob(str(options.get("exclude") or ""), fallback=[])

    def is_excluded(file: str) -> bool:
        subpath = file.removeprefix(path_prefix)
        # Git lists a submodule like a file, and it can contain included files.
        may_be_submodule = not subpath.endswith((".yaml", ".yml", ".json", ".md"))
        overrides_options = subpath.startswith(".argocd-source")
        if not file.startswith(path_prefix) or may_be_submodule or overrides_options:
            return False

        matches = partial(fnmatchcase, subpath)  # as in Argo CD, `*` also matches a slash
        return any(map(matches, exclude)) or not any(map(matches, include))

    return [file for file in files if not is_excluded(file)]


def _expand_glob(pattern: str, *, fallback: list[str]) -> list[str]:
    """Expand `*.{yaml,json}` to a pattern per alternative, unless it's empty or unsupported."""
    match = _SIMPLE_GLOB.fullmatch(pattern) if pattern else None
    if match is None:
        return fallback
    start, alternatives, end = match.groups("")
    return [start + alternative + end for alternative in alternatives.split(",")]
