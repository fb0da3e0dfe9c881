"""Find the manifests in a folder."""

import os
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from fnmatch import fnmatchcase
from pathlib import Path

from foretell.errors import AgentRejected
from foretell.kubernetes.helm.chart import MAX_CHART_BYTES
from foretell.kubernetes.sources.objects import YamlDocument
from foretell.kubernetes.sources.specs import Folder, RenderGap
from foretell.system.reads import Reads
from foretell.system.tree import join_without_links, safe_join
from foretell.text.yaml import load_documents

KUSTOMIZATION_FILES = ("kustomization.yaml", "kustomization.yml", "Kustomization")
_MAX_FILES = 20_000


@dataclass(slots=True)
class RepositoryReader:
    """Reads a repository's files, and limits their number and total size.

    `root` must be a resolved path, without symbolic links. If `reads` is for that root, it gets
    each path that the result depends on. Resolve a folder before you look into it in any other way.
    """

    root: Path
    gaps: list[RenderGap] = field(default_factory=list)
    usage: Counter[str] = field(default_factory=Counter)
    """The `bytes` and `files` read so far. Readers for remote bases share this counter."""
    reads: Reads | None = None
    _real_paths: dict[str, Path] = field(default_factory=dict, init=False)

    def record_gap(self, reason: str, source: Path | None = None) -> None:
        """Record why some objects are missing. `source` is the path that they come from."""
        self.gaps.append(RenderGap(reason))
        if source:
            self.record_possible_inputs(source)

    def record_possible_inputs(self, path: Path) -> None:
        """Record what a program that Foretell doesn't run may read, if it starts at `path`."""
        if self.reads and self.reads.root == self.root:
            self.reads.add_possible_inputs(self.relative_path(path))

    def relative_path(self, path: Path) -> str:
        """Return the path from the top of the repository."""
        # `Path.relative_to` is slow, and this runs for every file of a repository.
        return str(path)[len(str(self.root)) :].lstrip("/") or "."

    def find(self, name: str) -> Path:
        """Return the real path, which may not exist. Raises AgentRejected if it's outside."""
        if (path := self._real_paths.get(name)) is None:
            if self.reads and self.reads.root == self.root:
                # Whatever the caller finds in a folder, it reads next. So that is recorded too.
                self.reads.searched.add(self.reads.add(name) or "")
            path = join_without_links(self.root, name) or safe_join(self.root, name)
            self._real_paths[name] = self._real_paths[self.relative_path(path)] = path
        return path

    def resolve(self, folder: Path, relative: str) -> Path:
        """Return the real path. Raises AgentRejected if it's missing or outside the repository."""
        path = self.find(os.path.join(self.relative_path(folder), relative).removeprefix("./"))
        if not path.exists():
            raise AgentRejected(f"{self.relative_path(path)} doesn't exist: check the path")
        return path

    def read(self, path: Path) -> bytes:
        """Return the content of a file."""
        path = self.resolve(self.root, self.relative_path(path))
        if not path.is_file():
            raise AgentRejected(f"{self.relative_path(path)} is a folder: expected a file")
        self.consume_quota(path.stat().st_size)
        return path.read_bytes()

    def read_document(self, path: Path) -> YamlDocument:
        """Return a file with manifests."""
        name = self.relative_path(path)
        try:
            return YamlDocument(self.read(path).decode("utf-8-sig"), name)
        except UnicodeDecodeError:
            raise AgentRejected(f"cannot read {name}: save it as UTF-8") from None

    def consume_quota(self, size_bytes: int) -> None:
        """Count one more file. Raises AgentRejected if that exceeds a limit."""
        self.usage.update(bytes=size_bytes, files=1)
        if self.usage["bytes"] > MAX_CHART_BYTES or self.usage["files"] > _MAX_FILES:
            raise AgentRejected(
                f"cannot read more than {_MAX_FILES:,} files or {MAX_CHART_BYTES // 1024**2} MB: "
                "plan a smaller folder"
            )

    def list_resources(
        self, base: Path, folder: Folder, subfolder: Path = Path()
    ) -> Iterator[Path]:
        """Yield the files with manifests and the folders with a kustomization, as Flux does.

        `base` is the directory to search, and `folder` has the options, such as `exclude`. Records
        a gap for each empty folder, chart, link to a folder and Jsonnet file.
        """
        paths = sorted((base / subfolder).iterdir())
        if not paths:
            self.record_gap(
                f"{self.relative_path(base / subfolder)} is empty: submodules aren't read",
                base / subfolder,
            )
        for path in paths:
            name = subfolder / path.name
            if path.name.startswith(".git") or _matches_any(name, folder.exclude):
                continue
            if path.is_symlink():
                self.resolve(path.parent, path.name)
            if path.is_dir():
                yield from self._list_subfolder(base, folder, name)
            elif self._has_manifests(path):
                yield path

    def _list_subfolder(self, base: Path, folder: Folder, name: Path) -> Iterator[Path]:
        path = base / name
        if find_kustomization(path):
            yield path
        elif path.is_symlink() or is_chart(path):
            reason = f"{self.relative_path(path)} is a chart or a link: plan it separately"
            self.record_gap(reason, path)
        else:
            yield from self.list_resources(base, folder, name)

    def _has_manifests(self, path: Path) -> bool:
        """Return whether the file has Kubernetes objects to deploy. Records a gap for Jsonnet."""
        if path.suffix == ".jsonnet":
            self.record_gap(f"{self.relative_path(path)} needs the agent jsonnet", path.parent)
        if path.suffix not in (".yaml", ".yml", ".json"):
            return False
        content = replace(self, reads=None).read(path)  # it's an input only if it has manifests
        return any(
            isinstance(document.value, dict) and document.value.keys() & {"apiVersion", "kind"}
            for document in load_documents(content, source=self.relative_path(path))
        )


def _matches_any(name: Path, patterns: tuple[str, ...]) -> bool:
    return any(fnmatchcase(name.as_posix(), pattern) for pattern in patterns)


def find_kustomization(folder: Path) -> Path | None:
    """Return the kustomization file of a folder. Raises AgentRejected if it has several."""
    files = [folder / name for name in KUSTOMIZATION_FILES if os.path.lexists(folder / name)]
    if len(files) > 1:
        raise AgentRejected(f"folder {folder.name} has several kustomization files: keep one")
    return files[0] if files else None


def is_chart(folder: Path) -> bool:
    """Return whether the folder has a Chart.yaml."""
    return os.path.lexists(folder / "Chart.yaml")
