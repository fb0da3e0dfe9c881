"""Pack a Terraform configuration for upload, without the files that `.terraformignore` excludes.

Equal trees give equal bytes.
"""

import gzip
import io
import os
import re
import tarfile
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from fnmatch import translate
from pathlib import Path
from typing import Final

from foretell.domain.digest import digest
from foretell.domain.errors import AgentRejected
from foretell.kit.renders import SharedRenders
from foretell.kit.terraform.repositories import CONFIGURATION_SUFFIXES, Commit, Repositories
from foretell.kit.tree import resolve_inside
from foretell.ports import Isolation

DEFAULT_RULES: Final = (".git/", ".terraform/", "!.terraform/modules/")
"""Excluded without a `.terraformignore` (HCP Terraform, "Excluding files from upload")."""
NEVER: Final = ("*.tfstate", "*.tfstate.*", ".terraformrc", "terraform.rc")
"""State and credentials. No rule includes them again."""
_MAX_RULES: Final = 1000
_MAX_CHARS: Final = 512
_ANY_FOLDERS: Final = "**"
_ANYWHERE: Final = 2
_ESCAPED: Final = re.compile(r"\\(.)")


IGNORE_FILE: Final = ".terraformignore"
MAX_BYTES: Final = 100 * 1024**2
"""Limit of the packed archive, which is kept in memory for all targets of a plan."""
_MAX_IGNORE_BYTES: Final = 256 * 1024


@dataclass(frozen=True, slots=True)
class _Rule:
    """One line of the file. `names` has a pattern for each part of a path, None for `**`."""

    names: tuple[re.Pattern[str] | None, ...]
    folder: bool
    keeps: bool

    def matches(self, parts: Sequence[str]) -> bool:
        """Return whether the rule matches the path, or a folder above it."""
        if len(self.names) == _ANYWHERE and self.names[0] is None and self.names[1] is not None:
            # One name in any folder, as most rules are.
            match, count = self.names[1].match, len(parts) - self.folder
            return any(match(part) for part in parts[:count])
        return self._match_parts(parts)

    def _match_parts(self, parts: Sequence[str]) -> bool:
        """Match the path in one pass, without backtracking."""
        last = len(self.names)
        places = self._add_reached({0})
        for number, part in enumerate(parts, 1):
            places = self._add_reached(
                {next_ for position in places for next_ in self._advance(position, part)}
            )
            if last in places and (number < len(parts) or not self.folder):
                return True
        return False

    def _advance(self, position: int, part: str) -> tuple[int, ...]:
        if position == len(self.names):
            return ()
        name = self.names[position]
        if name is None:
            return (position,)
        return (position + 1,) if name.match(part) else ()

    def _add_reached(self, places: set[int]) -> set[int]:
        """Add the positions after each `**` that matches no folder."""
        for position in range(len(self.names)):
            if position in places and self.names[position] is None:
                places.add(position + 1)
        return places


class Ignore:
    """The rules of a `.terraformignore`. The last one that matches a path decides.

    Unlike in `.gitignore`, a pattern without a leading "/" matches in every folder, and "!" can
    include files of an excluded folder.
    """

    def __init__(self, lines: Iterable[str]) -> None:
        written = [line.strip() for line in lines]
        own = [line for line in written if line.strip("!/") and not line.startswith("#")]
        if len(own) > _MAX_RULES or any(len(line) > _MAX_CHARS for line in own):
            raise AgentRejected(
                f".terraformignore: at most {_MAX_RULES} rules of {_MAX_CHARS} characters are read"
            )
        self._rules = [_parse_rule(line) for line in (*DEFAULT_RULES, *own)]
        self._never = [_parse_rule(line) for line in NEVER]

    def is_excluded(self, path: str) -> bool:
        """Return whether the file is excluded. `path` starts at the archive's root."""
        parts = path.split("/")
        if any(rule.matches(parts) for rule in self._never):
            return True
        last = next((rule for rule in reversed(self._rules) if rule.matches(parts)), None)
        return last is not None and not last.keeps


def _parse_rule(line: str) -> _Rule:
    pattern = line.removeprefix("!")
    folder = pattern.endswith(("/", f"/{_ANY_FOLDERS}"))
    pattern = pattern.removesuffix(f"/{_ANY_FOLDERS}")
    names = [name for name in pattern.split("/") if name]
    if not pattern.startswith("/"):
        names.insert(0, _ANY_FOLDERS)
    return _Rule(tuple(_compile_name(name) for name in names), folder, keeps=line.startswith("!"))


def _compile_name(name: str) -> re.Pattern[str] | None:
    """Compile `*`, `?` and `[…]` for one part of a path."""
    if name == _ANY_FOLDERS:
        return None
    glob = _ESCAPED.sub(lambda match: f"[{match[1]}]", name).replace("[^", "[!")
    try:
        return re.compile(translate(glob))
    except re.error as error:
        raise AgentRejected(f".terraformignore: {name!r}: {error}") from error


@dataclass(frozen=True, slots=True)
class Archive:
    """A packed configuration. `modules` are the folders with Terraform files, "" is the root."""

    content: bytes = field(repr=False)
    modules: frozenset[str] = field(repr=False)

    def check_module(self, folder: str) -> None:
        """Raise AgentRejected if `folder` has no Terraform files.

        A plan without any would destroy everything.
        """
        name = os.path.normpath(folder.strip("/"))
        if ("" if name == os.curdir else name) not in self.modules:
            raise AgentRejected(
                f"no Terraform files in {folder or 'the archive'!s}: check repository.path, the "
                "workspace's working directory and .terraformignore"
            )


class Archives:
    """Pack each folder of a commit once for all targets of a plan."""

    def __init__(self, repositories: Repositories, isolation: Isolation) -> None:
        self._isolation = isolation
        self._repositories = repositories
        self._packed = SharedRenders(max_results=4)

    async def pack(self, commit: Commit, path: str, working_directory: str) -> Archive:
        """Return the archive for a workspace with this working directory."""
        tree = await self._repositories.check_out(commit)
        root = choose_archive_root(tree, path, working_directory)
        key = digest("archive", str(commit.repository), commit.sha, root, str(tree))
        archive = await self._packed.once(key, lambda: self._isolation.run(pack, tree, root))
        archive.check_module(working_directory)
        return archive


def choose_archive_root(tree: Path, path: str, working_directory: str) -> str:
    """Return which folder of the repository becomes the archive's root.

    Without a working directory, that is the root module. A working directory is a path in the
    archive, so then the whole repository is packed. Raises AgentRejected if `path` and
    `working_directory` contradict each other.
    """
    path, working = path.strip("/"), working_directory.strip("/")
    if not working:
        return path
    if not path or _is_same_path(path, working):
        return "" if resolve_inside(tree, working).is_dir() else _refuse_missing_folder(working)
    if resolve_inside(tree, f"{path}/{working}").is_dir():
        return path
    raise AgentRejected(
        f"the workspace's working directory {working!r} and repository.path {path!r} differ: use "
        "the same folder, or omit repository.path"
    )


def _is_same_path(path: str, other_path: str) -> bool:
    return os.path.normpath(path) == os.path.normpath(other_path)


def _refuse_missing_folder(working: str) -> str:
    raise AgentRejected(
        f"the workspace's working directory {working!r} is not in the repository at this commit"
    )


def pack(tree: Path, root: str) -> Archive:
    """Pack the files below `tree/root`, except for excluded ones.

    Raises AgentRejected for links that lead out of the archive, and if it is larger than
    `MAX_BYTES`.
    """
    folder = resolve_inside(tree, root)
    if not folder.is_dir():
        raise AgentRejected(f"there is no folder {root!r} in the repository at this commit")
    ignore = Ignore(_read_ignore_lines(folder))
    names = sorted(_list_names(folder, ignore), key=os.fsencode)
    buffer = io.BytesIO()
    with (
        gzip.GzipFile(filename="", fileobj=buffer, mode="wb", compresslevel=6, mtime=0) as packed,
        tarfile.open(fileobj=packed, mode="w", format=tarfile.PAX_FORMAT) as tar,
    ):
        for name in names:
            _add(tar, folder, name)
            _check_size(buffer, root)
    _check_size(buffer, root)
    modules = (os.path.dirname(name) for name in names if name.endswith(CONFIGURATION_SUFFIXES))
    return Archive(buffer.getvalue(), frozenset(modules))


def _check_size(buffer: io.BytesIO, root: str) -> None:
    if buffer.tell() > MAX_BYTES:
        raise AgentRejected(
            f"the configuration in {root or 'the repository'} is over {MAX_BYTES:,} bytes packed; "
            f"exclude files that Terraform does not need in {IGNORE_FILE}"
        )


def _read_ignore_lines(folder: Path) -> list[str]:
    path = folder / IGNORE_FILE
    if path.is_symlink() or not path.is_file():
        return []
    with path.open("rb") as file:
        content = file.read(_MAX_IGNORE_BYTES + 1)
    if len(content) > _MAX_IGNORE_BYTES:
        raise AgentRejected(f"{IGNORE_FILE} is over {_MAX_IGNORE_BYTES:,} bytes")
    return content.decode("utf-8", "replace").splitlines()


def _list_names(folder: Path, ignore: Ignore) -> Iterator[str]:
    """Yield the paths of files and links. Folders need no entry."""
    for parent, folders, files in os.walk(folder):
        links = [name for name in folders if Path(parent, name).is_symlink()]
        if parent == str(folder) and ".git" in folders:
            folders.remove(".git")
        for name in (*files, *links):
            path = Path(parent, name).relative_to(folder).as_posix()
            if not ignore.is_excluded(path):
                yield path


def _add(tar: tarfile.TarFile, folder: Path, name: str) -> None:
    path = folder / name
    entry = tarfile.TarInfo(name)
    if path.is_symlink():
        entry.type, entry.linkname, entry.mode = tarfile.SYMTYPE, _read_link(folder, name), 0o777
        tar.addfile(entry)
        return
    entry.mode = 0o755 if os.access(path, os.X_OK) else 0o644
    entry.size = path.stat().st_size
    with path.open("rb") as file:
        tar.addfile(entry, file)


def _read_link(folder: Path, name: str) -> str:
    target = os.readlink(folder / name)
    if os.path.isabs(target) or not _leads_inside(folder, name):
        raise AgentRejected(
            f"{name} links to a file outside of the upload: set a working directory in the "
            f"workspace to upload the whole repository, or exclude the link in {IGNORE_FILE}"
        )
    return target


def _leads_inside(folder: Path, name: str) -> bool:
    try:
        resolve_inside(folder, name)
    except AgentRejected:
        return False
    return True
