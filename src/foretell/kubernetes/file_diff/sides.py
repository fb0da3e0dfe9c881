"""Read what `foretell diff` compares: files, directories, standard input or a path at a revision.

Each side of the comparison is limited to `MAX_BYTES`. Larger input is never read in full.
"""

import os
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import BinaryIO

from foretell.errors import InvalidRequest, NotFound
from foretell.frozen import Frozen
from foretell.secrets.masking import mask_credentials
from foretell.system.git import Checkouts
from foretell.system.tree import WORKTREE, find_work_tree, remove_read_only, safe_join
from foretell.text.decoding import is_utf16
from foretell.text.lfs import is_lfs_pointer
from foretell.text.yaml import YamlLimits

STDIN = "-"
EXTENSIONS = (".yaml", ".yml", ".json")
MAX_BYTES = YamlLimits().characters
"""The maximum total size of one side's files. It equals the YAML parser's limit."""
MAX_FILES = 20_000

_KUSTOMIZATIONS = ("kustomization.yaml", "kustomization.yml")


class DiffSide(Frozen):
    """One side of a comparison. `files` are (content, name) pairs. Names appear in messages."""

    name: str
    files: Sequence[tuple[bytes, str]]
    warnings: tuple[str, ...] = ()


def read_side(path: str) -> DiffSide:
    """Read a file, a directory with its subdirectories, or standard input for `-`.

    Raises NotFound, or InvalidRequest with the name of the file and the reason.
    """
    if path == STDIN:
        content = _read_limited(sys.stdin.buffer, "standard input", MAX_BYTES)
        return DiffSide("standard input", [(content, "standard input")])
    return _read_file_or_directory(Path(path), mask_credentials(path))


async def read_revision(checkouts: Checkouts, path: Path, revision: str) -> DiffSide:
    """Read `path` at a revision of its repository. A missing path gives an empty side.

    WORKTREE includes untracked files, but not ignored ones.
    """
    repository = find_work_tree(path)
    relative_path = str(path.relative_to(repository))
    if revision == WORKTREE:
        snapshot = await checkouts.copy_worktree(repository)
        try:
            return _read_in_checkout(snapshot, relative_path, revision)
        finally:
            remove_read_only(snapshot)
    sha = await checkouts.resolve(repository, revision)
    return _read_in_checkout(await checkouts.check_out(repository, sha), relative_path, revision)


def _read_in_checkout(tree: Path, relative_path: str, revision: str) -> DiffSide:
    checkout = _Checkout(tree, f" at {revision}")
    path = safe_join(tree, relative_path)
    if not path.exists():
        name = relative_path + checkout.name_suffix
        return DiffSide(name, [], (f"{name} does not exist; this side is empty",))
    return _read_file_or_directory(path, relative_path, checkout)


class _Checkout(Frozen):
    """A git checkout. `name_suffix`, such as ` at main`, follows file names in messages."""

    tree: Path
    name_suffix: str

    def safe_join(self, path: Path) -> Path:
        return safe_join(self.tree, str(path.relative_to(self.tree.resolve())))


def _read_file_or_directory(path: Path, name: str, checkout: _Checkout | None = None) -> DiffSide:
    if not os.path.lexists(path):
        raise NotFound(f"{name} not found. To compare a git revision, pass --base REVISION")
    name_suffix = checkout.name_suffix if checkout else ""
    side_name = name + name_suffix
    if not path.is_dir():
        return DiffSide(side_name, [(_read_manifest_file(path, side_name, MAX_BYTES), side_name)])
    relative_paths, warnings = _list_manifests(path, name)
    remaining_bytes = MAX_BYTES
    files = []
    for relative in relative_paths:
        file = checkout.safe_join(path / relative) if checkout else path / relative
        file_name = f"{name}/{relative}{name_suffix}"
        content = _read_manifest_file(file, file_name, remaining_bytes)
        remaining_bytes -= len(content)
        files.append((content, file_name))
    return DiffSide(side_name, files, tuple(warnings))


def _list_manifests(directory: Path, name: str) -> tuple[list[str], list[str]]:
    """Return the relative paths of a directory's manifests, sorted, and any warnings."""
    if not any(directory.iterdir()):
        return [], [f"{name} is an empty directory"]
    files, warnings = [], []
    for path in _walk_files(directory):
        relative = str(path.relative_to(directory))
        if path.is_dir():
            warnings.append(f"{name}/{relative} is skipped: it is a link to a directory")
        elif path.name in _KUSTOMIZATIONS:
            warnings.append(
                f"{name}/{relative} is skipped: it is input for kustomize, not a manifest. To "
                "compare overlays, run: foretell diff <(kustomize build A) <(kustomize build B)"
            )
        elif path.suffix in EXTENSIONS:
            files.append(relative)
            _reject_chart_or_special_file(path, f"{name}/{relative}")
    if not files:
        empty = f"{name} contains no manifests: no file ends in .yaml, .yml or .json"
        raise InvalidRequest(warnings[0] if warnings else empty)
    if len(files) > MAX_FILES:
        raise InvalidRequest(
            f"{name} contains {len(files):,} manifests, the limit is {MAX_FILES:,}. Compare its "
            "subdirectories one by one"
        )
    return sorted(files), sorted(warnings)


def _reject_chart_or_special_file(path: Path, name: str) -> None:
    if path.name == "Chart.yaml":
        raise InvalidRequest(
            f"{name} belongs to a Helm chart. To compare charts, run: "
            "foretell diff <(helm template A) <(helm template B)"
        )
    if not path.is_symlink() and not path.is_file():
        raise InvalidRequest(f"{name} is neither a file nor a directory")


def _walk_files(directory: Path) -> Iterator[Path]:
    """Yield all files below `directory`, and all symlinks to directories. Skips hidden names."""
    for parent, directories, files in os.walk(directory):
        directories[:] = sorted(name for name in directories if not name.startswith("."))
        links = [name for name in directories if os.path.islink(os.path.join(parent, name))]
        yield from (Path(parent, name) for name in (*files, *links) if not name.startswith("."))


def _read_manifest_file(path: Path, name: str, remaining_bytes: int) -> bytes:
    """Read a text file of at most `remaining_bytes`. `name` identifies it in error messages."""
    try:
        if path.is_file() and path.stat().st_size > remaining_bytes:
            raise _make_size_error(name, f"{path.stat().st_size:,} bytes", remaining_bytes)
        with open(path, "rb") as file:
            content = _read_limited(file, name, remaining_bytes)
    except OSError as error:
        raise InvalidRequest(f"cannot read {name}: {error.strerror}") from error
    if b"\0" in content and not is_utf16(content):
        raise InvalidRequest(f"{name} is a binary file. Manifests are YAML or JSON")
    if is_lfs_pointer(content):
        raise InvalidRequest(
            f"{name} is only a pointer of Git LFS. Download both versions, and compare the files"
        )
    return content


def _read_limited(file: BinaryIO, name: str, remaining_bytes: int) -> bytes:
    content = file.read(remaining_bytes + 1)
    if len(content) > remaining_bytes:
        raise _make_size_error(name, "too large", remaining_bytes)
    return content


def _make_size_error(name: str, size_text: str, remaining_bytes: int) -> InvalidRequest:
    detail = (
        ""
        if remaining_bytes == MAX_BYTES
        else f", of which {remaining_bytes:,} are left for this file"
    )
    return InvalidRequest(
        f"{name} is {size_text}. The limit for one side is {MAX_BYTES:,} bytes{detail}. Compare it "
        "in parts"
    )
