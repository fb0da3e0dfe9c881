"""Pack a Terraform configuration for upload, without the files that `.terraformignore` excludes.

The same files always produce the same archive, byte for byte.
"""

import gzip
import io
import os
import tarfile
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from foretell.errors import AgentRejected
from foretell.model.digest import digest
from foretell.system.isolation.sandbox import Isolation
from foretell.system.memory_cache import MemoryCache
from foretell.system.tree import safe_join
from foretell.terraform.graph.configuration import CONFIGURATION_SUFFIXES
from foretell.terraform.missing_content import require_content
from foretell.terraform.stack import digest_entry, read_stack
from foretell.text.globs import compile_gitignore_pattern

DEFAULT_RULES: Final = (".git/", ".terraform/", "!.terraform/modules/")
"""Rules that apply by default (HCP Terraform, "Excluding files from upload")."""
ALWAYS_EXCLUDED: Final = ("*.tfstate", "*.tfstate.*", ".terraformrc", "terraform.rc")
"""State files and credentials. A `!` rule can't include them."""
_MAX_RULES: Final = 1000
_MAX_RULE_LENGTH: Final = 512
IGNORE_FILE: Final = ".terraformignore"
MAX_BYTES: Final = 100 * 1024**2
"""Limit of the packed archive, which is kept in memory for all targets of a plan."""
_MAX_IGNORE_FILE_BYTES: Final = 256 * 1024


@dataclass(frozen=True, slots=True)
class _Rule:
    """One line of `.terraformignore`. `matches` is true for a path and for all paths below it."""

    matches: Callable[[str], bool]
    is_negated: bool


class TerraformIgnore:
    """The rules of a `.terraformignore`. The last one that matches a path wins.

    Unlike in `.gitignore`, a pattern without a leading "/" matches in every directory, and "!" can
    include files of an excluded directory.
    """

    def __init__(self, lines: Iterable[str]) -> None:
        stripped = [line.strip() for line in lines]
        patterns = [line for line in stripped if line.strip("!/") and not line.startswith("#")]
        if len(patterns) > _MAX_RULES or any(len(line) > _MAX_RULE_LENGTH for line in patterns):
            raise AgentRejected(
                f".terraformignore: at most {_MAX_RULES} rules of {_MAX_RULE_LENGTH} "
                "characters are supported"
            )
        self._rules = [_parse_rule(line) for line in (*DEFAULT_RULES, *patterns)]
        self._always_excluded = [_parse_rule(line) for line in ALWAYS_EXCLUDED]

    def is_excluded(self, path: str) -> bool:
        """Return whether the file is excluded. `path` starts at the archive's root."""
        if any(rule.matches(path) for rule in self._always_excluded):
            return True
        last_match = next((rule for rule in reversed(self._rules) if rule.matches(path)), None)
        return last_match is not None and not last_match.is_negated


def _parse_rule(line: str) -> _Rule:
    pattern = line.removeprefix("!")
    if not pattern.startswith("/"):
        pattern = f"**/{pattern}"  # git would anchor a pattern that contains a slash

    try:
        return _Rule(compile_gitignore_pattern(pattern), is_negated=line.startswith("!"))
    except ValueError as error:
        raise AgentRejected(f".terraformignore: {line!r}: {error}") from error


@dataclass(frozen=True, slots=True)
class Archive:
    """A packed configuration. `modules` are directories with Terraform files, "" is the root."""

    content: bytes = field(repr=False)
    modules: frozenset[str] = field(repr=False)

    def check_module(self, directory: str) -> None:
        """Raise AgentRejected if `directory` has no Terraform files.

        Planning an empty configuration would show every resource as destroyed.
        """
        name = os.path.normpath(directory.strip("/"))
        if ("" if name == os.curdir else name) not in self.modules:
            raise AgentRejected(
                f"no Terraform files in {directory or 'the archive'}: check repository.path, the "
                "workspace's working directory and .terraformignore"
            )


class ArchiveCache:
    """Pack each directory of a commit once for all targets of a plan."""

    def __init__(self, isolation: Isolation) -> None:
        self._isolation = isolation
        self._cache = MemoryCache(max_results=4)

    async def pack(self, tree: Path, path: str, working_directory: str) -> Archive:
        """Return the archive of a checkout, for a workspace with this working directory."""
        root = choose_archive_root(tree, path, working_directory)
        key = digest("archive", root, str(tree))
        archive = await self._cache.get_or_create(
            key, lambda: self._isolation.run(pack, tree, root)
        )
        archive.check_module(working_directory)
        module = os.path.join(root, working_directory.strip("/"))
        await self._isolation.run(_require_module_content, tree, module)
        return archive


def _require_module_content(tree: Path, module: str) -> None:
    require_content(read_stack(tree, module))


def digest_run_files(tree: Path, path: str, working_directory: str) -> str:
    """Return a digest of the files that a run may read.

    That is the whole archive: a workspace's variables can name any file in it, as in
    `TF_CLI_ARGS_plan=-var-file=../prod.tfvars`. Only Markdown outside of the stack is left out.
    """
    root = choose_archive_root(tree, path, working_directory)
    stack = read_stack(tree, os.path.join(root, working_directory.strip("/")))
    require_content(stack)

    directory = safe_join(tree, root)
    names = _list_files(directory, TerraformIgnore(_read_ignore_lines(directory)))
    uploaded = {name: digest_entry(directory / name) for name in names if not name.endswith(".md")}
    return digest("run-files", stack.files, uploaded)


def choose_archive_root(tree: Path, path: str, working_directory: str) -> str:
    """Return the directory of the repository that becomes the archive's root.

    Normally that is `path`. But HCP Terraform looks for the workspace's working directory inside
    the archive. So if `path` is the working directory, return "" to pack the whole repository.
    Raises AgentRejected if the archive wouldn't contain the working directory.
    """
    path, workdir = path.strip("/"), working_directory.strip("/")
    if not workdir:
        return path
    if not path or os.path.normpath(path) == os.path.normpath(workdir):
        if safe_join(tree, workdir).is_dir():
            return ""
        raise AgentRejected(
            f"the workspace's working directory {workdir!r} is not in the repository at this commit"
        )
    if safe_join(tree, f"{path}/{workdir}").is_dir():
        return path
    raise AgentRejected(
        f"the workspace's working directory {workdir!r} and repository.path {path!r} differ: use "
        "the same directory, or omit repository.path"
    )


def pack(tree: Path, root: str) -> Archive:
    """Pack the files below `tree/root`, except for excluded ones.

    Raises AgentRejected if a link points outside the archive, or if the archive is larger than
    `MAX_BYTES`.
    """
    directory = safe_join(tree, root)
    if not directory.is_dir():
        raise AgentRejected(f"there is no directory {root!r} in the repository at this commit")
    ignore = TerraformIgnore(_read_ignore_lines(directory))
    names = sorted(_list_files(directory, ignore), key=os.fsencode)
    buffer = io.BytesIO()
    with (
        gzip.GzipFile(filename="", fileobj=buffer, mode="wb", compresslevel=6, mtime=0) as packed,
        tarfile.open(fileobj=packed, mode="w", format=tarfile.PAX_FORMAT) as tar,
    ):
        for name in names:
            _add_entry(tar, directory, name)
            _check_size(buffer, root)
    _check_size(buffer, root)
    modules = (os.path.dirname(name) for name in names if name.endswith(CONFIGURATION_SUFFIXES))
    return Archive(buffer.getvalue(), frozenset(modules))


def _check_size(buffer: io.BytesIO, root: str) -> None:
    if buffer.tell() > MAX_BYTES:
        raise AgentRejected(
            f"the archive of {root or 'the repository'} is over {MAX_BYTES:,} bytes: "
            f"exclude files that Terraform does not need in {IGNORE_FILE}"
        )


def _read_ignore_lines(directory: Path) -> list[str]:
    path = directory / IGNORE_FILE
    if path.is_symlink() or not path.is_file():
        return []
    with path.open("rb") as file:
        content = file.read(_MAX_IGNORE_FILE_BYTES + 1)
    if len(content) > _MAX_IGNORE_FILE_BYTES:
        raise AgentRejected(f"{IGNORE_FILE} is over {_MAX_IGNORE_FILE_BYTES:,} bytes")
    return content.decode("utf-8", "replace").splitlines()


def _list_files(directory: Path, ignore: TerraformIgnore) -> Iterator[str]:
    """Yield the relative paths of the files and symbolic links that `ignore` doesn't exclude."""
    for parent, directories, files in os.walk(directory):
        links = [name for name in directories if Path(parent, name).is_symlink()]
        if parent == str(directory) and ".git" in directories:
            directories.remove(".git")
        for name in (*files, *links):
            path = Path(parent, name).relative_to(directory).as_posix()
            if not ignore.is_excluded(path):
                yield path


def _add_entry(tar: tarfile.TarFile, directory: Path, name: str) -> None:
    path = directory / name
    entry = tarfile.TarInfo(name)
    if path.is_symlink():
        entry.type, entry.linkname, entry.mode = tarfile.SYMTYPE, _read_link(directory, name), 0o777
        tar.addfile(entry)
        return
    entry.mode = 0o755 if os.access(path, os.X_OK) else 0o644
    entry.size = path.stat().st_size
    with path.open("rb") as file:
        tar.addfile(entry, file)


def _read_link(directory: Path, name: str) -> str:
    """Return a symlink's target. Raises AgentRejected if it's absolute or leaves `directory`."""
    target = os.readlink(directory / name)
    if os.path.isabs(target) or not _points_inside(directory, name):
        raise AgentRejected(
            f"{name} links to a file outside of the upload: set a working directory in the "
            f"workspace to upload the whole repository, or exclude the link in {IGNORE_FILE}"
        )
    return target


def _points_inside(directory: Path, name: str) -> bool:
    try:
        safe_join(directory, name)
    except AgentRejected:
        return False
    return True
