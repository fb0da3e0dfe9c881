"""Read what `foretell diff` compares: files, folders, standard input or a path at a revision.

A side can't be larger than the parser accepts, which is checked before reading.
"""

import codecs
import os
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import BinaryIO

from foretell.domain.errors import InvalidRequest, NotFound
from foretell.formats.secrets.masking import mask_credentials
from foretell.formats.yaml import Limits
from foretell.kit.git import Checkouts
from foretell.kit.tree import WORKTREE, find_work_tree, remove, safe_join

STDIN = "-"
EXTENSIONS = (".yaml", ".yml", ".json")
MAX_BYTES = Limits().characters
"""Size of one side, all files together: what the parser accepts."""
MAX_FILES = 20_000

_KUSTOMIZATIONS = ("kustomization.yaml", "kustomization.yml")
_BOMS = (codecs.BOM_UTF8, codecs.BOM_UTF32_LE, codecs.BOM_UTF32_BE, codecs.BOM_UTF16_LE,
         codecs.BOM_UTF16_BE)  # fmt: skip


@dataclass(frozen=True, slots=True)
class Part:
    """One file with its name for messages."""

    name: str
    content: bytes


@dataclass(frozen=True, slots=True)
class Side:
    """One side of a comparison; `name` is for messages."""

    name: str
    parts: tuple[Part, ...]
    warnings: tuple[str, ...] = ()

    @property
    def texts(self) -> list[tuple[bytes, str]]:
        """The content and name of each file."""
        return [(part.content, part.name) for part in self.parts]


def read_side(path: str) -> Side:
    """Read a file, a folder with its subfolders, or standard input for `-`.

    Raises NotFound, or InvalidRequest with the name of the file and the reason.
    """
    if path == STDIN:
        content = _read_limited(sys.stdin.buffer, "standard input", MAX_BYTES)
        return Side("standard input", (Part("standard input", content),))
    return _read_file_or_folder(Path(path), mask_credentials(path))


async def read_revision(checkouts: Checkouts, path: Path, revision: str) -> Side:
    """Read `path` at a revision of its repository. Without the path there, the side is empty.

    WORKTREE includes untracked files, but not ignored ones.
    """
    repository = find_work_tree(path)
    relative = str(path.relative_to(repository))
    if revision == WORKTREE:
        snapshot = await checkouts.copy_worktree(repository)
        try:
            return _read_in_checkout(snapshot, relative, revision)
        finally:
            remove(snapshot)
    sha = await checkouts.resolve(repository, revision)
    return _read_in_checkout(await checkouts.check_out(repository, sha), relative, revision)


def _read_in_checkout(tree: Path, relative: str, revision: str) -> Side:
    checkout = _Checkout(tree, f" at {revision}")
    target = safe_join(tree, relative)
    return (
        _read_file_or_folder(target, relative, checkout)
        if target.exists()
        else _make_empty_side(relative + checkout.name_suffix)
    )


def _make_empty_side(name: str) -> Side:
    """Return an empty side with a warning."""
    return Side(name, (), (f"{name} does not exist; this side is empty",))


@dataclass(frozen=True, slots=True)
class _Checkout:
    """A checkout. Links must not lead outside; `name_suffix` ends its file names."""

    tree: Path
    name_suffix: str

    def safe_join(self, path: Path) -> Path:
        return safe_join(self.tree, str(path.relative_to(self.tree.resolve())))


def _read_file_or_folder(path: Path, name: str, checkout: _Checkout | None = None) -> Side:
    if not os.path.lexists(path):
        raise NotFound(f"{name} not found. To compare a git revision, pass --base REVISION")
    name_suffix = checkout.name_suffix if checkout else ""
    if not path.is_dir():
        return Side(
            f"{name}{name_suffix}", (_read_manifest_file(path, f"{name}{name_suffix}", MAX_BYTES),)
        )
    names, warnings = _list_manifests(path, name)
    remaining = MAX_BYTES
    parts: list[Part] = []
    for relative in names:
        file = checkout.safe_join(path / relative) if checkout else path / relative
        part = _read_manifest_file(file, f"{name}/{relative}{name_suffix}", remaining)
        remaining -= len(part.content)
        parts.append(part)
    return Side(f"{name}{name_suffix}", tuple(parts), tuple(warnings))


def _list_manifests(folder: Path, name: str) -> tuple[list[str], list[str]]:
    """Return the sorted manifests below a folder, and warnings about files left out."""
    if not any(folder.iterdir()):
        return [], [f"{name} is an empty folder"]
    files, left_out = [], []
    for path in _walk(folder):
        relative = str(path.relative_to(folder))
        if path.is_dir():
            left_out.append(f"{name}/{relative} is left out: it is a link to a folder")
        elif path.name in _KUSTOMIZATIONS:
            left_out.append(
                f"{name}/{relative} is left out: it is input for kustomize, not a manifest"
            )
        elif path.suffix in EXTENSIONS:
            files.append(relative)
            _check_file(path, f"{name}/{relative}")
    if not files:
        raise InvalidRequest(
            f"{name} contains no manifests: no file ends in {_describe_file_extensions()}"
        )
    if len(files) > MAX_FILES:
        raise InvalidRequest(
            f"{name} contains {len(files):,} manifests, the limit is {MAX_FILES:,}. Compare its "
            "subfolders one by one"
        )
    return sorted(files), sorted(left_out)


def _check_file(path: Path, name: str) -> None:
    if path.name == "Chart.yaml":
        raise InvalidRequest(
            f"{name} belongs to a Helm chart. Compare the output of `helm template` instead"
        )
    if not path.is_symlink() and not path.is_file():
        raise InvalidRequest(f"{name} is neither a file nor a folder")


def _describe_file_extensions() -> str:
    return f"{', '.join(EXTENSIONS[:-1])} or {EXTENSIONS[-1]}"


def _walk(folder: Path) -> Iterator[Path]:
    """Yield files and links to folders, without hidden ones."""
    for parent, folders, files in os.walk(folder):
        folders[:] = sorted(name for name in folders if not name.startswith("."))
        links = [name for name in folders if os.path.islink(os.path.join(parent, name))]
        yield from (Path(parent, name) for name in (*files, *links) if not name.startswith("."))


def _read_manifest_file(path: Path, name: str, remaining: int) -> Part:
    """Read a text file of at most `remaining` bytes. Raises InvalidRequest with its `name`."""
    try:
        if path.is_file() and path.stat().st_size > remaining:
            raise _make_size_error(name, f"{path.stat().st_size:,} bytes", remaining)
        with open(path, "rb") as file:
            content = _read_limited(file, name, remaining)
    except OSError as error:
        raise InvalidRequest(f"cannot read {name}: {error.strerror}") from error
    if b"\0" in content and not content.startswith(_BOMS):
        raise InvalidRequest(f"{name} is a binary file. Manifests are YAML or JSON")
    return Part(name, content)


def _read_limited(file: BinaryIO, name: str, remaining: int) -> bytes:
    content = file.read(remaining + 1)
    if len(content) > remaining:
        raise _make_size_error(name, "too large", remaining)
    return content


def _make_size_error(name: str, size: str, left: int) -> InvalidRequest:
    remaining = "" if left == MAX_BYTES else f", of which {left:,} are left for this file"
    return InvalidRequest(
        f"{name} is {size}. The limit for one side is {MAX_BYTES:,} bytes{remaining}. Compare it "
        "in parts"
    )
