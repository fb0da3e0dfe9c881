"""Find the files of a checkout that are in the artifact of a Flux GitRepository.

Source: Flux's docs, "Git Repositories": "Excluding files", "Sparse checkout" and "Include". Flux
matches patterns as go-git does: unlike in git, `!` also restores a file in an excluded directory.
"""

import os
import posixpath
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path

from foretell.errors import AgentRejected, NotRenderable
from foretell.kubernetes.inputs import read_input
from foretell.kubernetes.sources.specs import Artifact, GitPath
from foretell.reasons import Reason
from foretell.system.reads import Reads
from foretell.system.tree import link_or_copy, list_entries
from foretell.text.paths import list_parents
from foretell.text.patterns import matches_glob

IGNORE_FILE = ".sourceignore"
_GIT_FILES = re.compile(r"/\.git(?:ignore|modules|attributes)?/")
_DEFAULT_EXCLUSIONS = re.compile(
    r"(?:\.(?:jpe?g|gif|png|wmv|flv|tar\.gz|zip)|/\.(?:github|circleci|(?:sops|flux)\.yaml)"
    r"|/(?:\.travis|\.gitlab-ci|\.drone|\.goreleaser|appveyor|codeship-s(?:ervice|tep)s)\.yml"
    r"|/cloudbuild\.yaml)/"
)
"""Flux applies these only if neither the source nor any `.sourceignore` has a pattern."""
_MAX_COPIED_FILES = 50_000
_MAX_COPIED_BYTES = 256 * 1024**2


@dataclass(frozen=True, slots=True)
class _Rule:
    """A line in the syntax of `.gitignore`. `globs` are its parts between slashes."""

    globs: Sequence[str]
    excludes: bool
    only_matches_directories: bool

    def matches(self, names: Sequence[str], *, is_directory: bool) -> bool:
        """Return whether it matches a path, or a directory above it."""
        if self.only_matches_directories and not is_directory:
            names = names[:-1]
        if len(self.globs) == 1:
            return any(matches_glob(name, self.globs[0]) for name in names)
        remaining, may_skip, has_matched = iter(names), False, False
        for glob in filter(None, self.globs):
            if glob != "**":
                results = (matches_glob(name, glob) for name in remaining)
                has_matched = "**" not in glob and (
                    any(results) if may_skip else next(results, False)
                )
                if not has_matched:
                    return False
            may_skip = glob == "**"
        return has_matched


def _parse_rules(text: str) -> list[_Rule]:
    rules = []
    for line in (line.removesuffix("\r") for line in text.split("\n")):
        if line.strip() and not line.startswith("#"):
            glob = line.removeprefix("!")
            glob = glob if glob.endswith("\\ ") else glob.rstrip(" ")
            globs = glob.removesuffix("/").split("/")
            rules.append(_Rule(globs, not line.startswith("!"), glob.endswith("/")))
    return rules


def is_ignored_by_git(reads: Reads, path: str) -> bool:
    """Return whether a `.gitignore` of the checkout excludes a file, or a directory around it."""
    for directory in list_parents(path):
        file = reads.add(posixpath.join(directory, ".gitignore"))
        text = read_input(reads.root, file).decode(errors="replace") if file else ""
        names = path.removeprefix(directory).lstrip("/").split("/")
        for rule in reversed(_parse_rules(text)):
            if rule.matches(names, is_directory=False):
                return rule.excludes
    return False


class ArtifactFiles:
    """The artifact's share of the checkout `reads.root`. Records the files that have rules."""

    def __init__(self, artifact: Artifact, reads: Reads) -> None:
        """Raises AgentRejected if a directory of the sparse checkout doesn't exist."""
        self.settings, self._reads = artifact, reads
        self._own_rules = _parse_rules(artifact.ignore)
        self._rules_by_directory: dict[str, list[_Rule]] = {}
        for directory in artifact.sparse_directories:
            path = reads.add(directory)
            if path is None or not (reads.root / path).exists():
                raise AgentRejected(
                    f"sparse checkout dir '{directory}' does not exist in repository"
                )

    def has(self, path: str) -> bool:
        """Return whether the artifact has a file or directory that exists in the checkout.

        `path` is normalized, and no directory above it is a link. An artifact never has links.
        """
        if path == ".":
            return True
        if os.path.islink(file := f"{self._reads.root}/{path}"):
            return False
        is_directory = os.path.isdir(file)
        if self.is_checked_out(path) and not self._is_ignored(path, is_directory=is_directory):
            return True
        files = self._reads.list_files(path) if is_directory else ()
        restored = next((file for file in files if file != path and self.has(file)), None)
        return restored is not None and bool(self._reads.add(restored))

    def is_checked_out(self, path: str) -> bool:
        """Return whether the sparse checkout has a path. Flux compares only the start of it."""
        return f"{path}/".startswith(self.settings.sparse_directories or "")

    def list_excluded(self, directory: str) -> list[str]:
        """Return the files and links below a directory that the artifact lacks, relative to it."""
        files = self._reads.list_files("" if directory == "." else directory)
        return sorted(posixpath.relpath(file, directory) for file in files if not self.has(file))

    def _is_ignored(self, path: str, *, is_directory: bool) -> bool:
        # The last match decides: the source's rules come last, and before them the nearest file.
        layers = [("", self._own_rules)]
        layers += ((directory, self._read_rules(directory)) for directory in list_parents(path))
        for directory, rules in layers:
            names = path.removeprefix(directory).lstrip("/").split("/")
            for rule in reversed(rules):
                if rule.matches(names, is_directory=is_directory):
                    return rule.excludes
        if _GIT_FILES.search(f"/{path}/"):
            return True
        return bool(_DEFAULT_EXCLUSIONS.search(f"/{path}/")) and not self._has_rules

    def _read_rules(self, directory: str) -> list[_Rule]:
        if directory not in self._rules_by_directory:
            name = posixpath.join(directory, IGNORE_FILE)
            path = self._reads.add(name) if self.is_checked_out(name) else None
            content = read_input(self._reads.root, path) if path else b""
            self._rules_by_directory[directory] = _parse_rules(content.decode(errors="replace"))
        return self._rules_by_directory[directory]

    @cached_property
    def _has_rules(self) -> bool:
        if self._own_rules or any(self._rules_by_directory.values()):
            return True
        files = (posixpath.split(path) for path in self._reads.list_files(""))
        return any(self._read_rules(directory) for directory, name in files if name == IGNORE_FILE)


def copy_with_includes(
    artifact: Artifact, root: Path, checkouts: Mapping[GitPath, Path], destination: Path
) -> None:
    """Copy the checkout `root` and the directories that the artifact includes from `checkouts`.

    The artifact's ignore rules apply to the copy. Raises NotRenderable if it's too large.
    """
    size_bytes = 0
    for count, (source, name) in enumerate(_list_copies(artifact, root.resolve(), checkouts)):
        size_bytes += source.stat().st_size
        if count > _MAX_COPIED_FILES or size_bytes > _MAX_COPIED_BYTES:
            raise NotRenderable(
                "its GitRepository has `include`, and too many files to combine", Reason.LIMIT
            )
        try:
            (destination / name).parent.mkdir(parents=True, exist_ok=True)
            if source.is_dir():
                (destination / name).mkdir()
            else:
                link_or_copy(str(source), str(destination / name))
        except (FileExistsError, NotADirectoryError):
            raise AgentRejected(f"cannot include {name}: a file is in the way") from None


def _list_copies(
    artifact: Artifact, root: Path, checkouts: Mapping[GitPath, Path]
) -> Iterator[tuple[Path, str]]:
    own_files = ArtifactFiles(artifact, Reads(root))
    replaced = tuple(f"{directory}/" for directory, _ in artifact.includes)
    for name in filter(own_files.is_checked_out, list_entries(root, "")):
        if not (f"{name}/".startswith(replaced) or (root / name).is_symlink()):
            yield root / name, name
    for directory, location in artifact.includes:
        reads = Reads(checkouts[location].resolve())
        files = ArtifactFiles(location.artifact or Artifact(), reads)
        top = "" if location.path == "." else location.path
        if reads.add(top) != top or not (reads.root / top).exists():
            raise AgentRejected(f"cannot include {location.path}: it doesn't exist")
        names = [top] if (reads.root / top).is_file() else reads.list_files(top)
        for name in filter(files.has, names):
            relative = posixpath.relpath(name, location.path)
            yield reads.root / name, posixpath.normpath(f"{directory}/{relative}")
