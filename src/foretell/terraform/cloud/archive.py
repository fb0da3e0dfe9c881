"""Pack a Terraform configuration for upload, without the files that `.terraformignore` excludes.

The files come from a pull request, so they are untrusted. They are read in a child process, and
nothing outside the packed directory may get into the archive: a symlink is stored as a link, never
followed, and is rejected if it points outside. The same files always produce the same archive,
byte for byte.

The functions share these names for directories:

    tree                the checkout on disk
    path                `repository.path` in the config, relative to `tree`
    root                the directory that is packed, relative to `tree` ("" for all of it)
    working_directory   the workspace's setting: where Terraform runs, relative to `root`
"""

import gzip
import io
import os
import tarfile
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from foretell.errors import AgentRejected
from foretell.frozen import Frozen, NoRepr
from foretell.model.digest import digest
from foretell.system.isolation.sandbox import Isolation
from foretell.system.memory_cache import ContentCache
from foretell.system.tree import safe_join
from foretell.terraform.cloud.terraformignore import IGNORE_FILE, TerraformIgnore, read_ignore_file
from foretell.terraform.graph.configuration import CONFIGURATION_SUFFIXES
from foretell.terraform.missing_content import require_content
from foretell.terraform.stack import digest_entry
from foretell.terraform.stack_search import read_stack

MAX_BYTES: Final = 100 * 1024**2
"""Limit of the packed archive, which is kept in memory for all targets of a plan."""


class Archive(Frozen):
    """A packed configuration. `modules` are directories with Terraform files, "" is the root."""

    content: NoRepr[bytes]
    modules: NoRepr[frozenset[str]]

    def check_module(self, directory: str) -> None:
        """Raise AgentRejected if `directory` has no Terraform files.

        Planning an empty configuration would show every resource as destroyed.
        """
        name = os.path.normpath(directory.strip("/"))
        if name == os.curdir:
            name = ""
        if name not in self.modules:
            raise AgentRejected(
                f"no Terraform files in {directory or 'the archive'}: check repository.path, the "
                "workspace's working directory and .terraformignore"
            )


class ArchiveCache:
    """Pack each directory of a commit once for all targets of a plan."""

    def __init__(self, isolation: Isolation) -> None:
        self._isolation = isolation
        self._cache = ContentCache(max_results=4)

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
    `TF_CLI_ARGS_plan=-var-file=../prod.tfvars`. Only Markdown files are left out, unless they
    belong to the stack (the root module and the local files that it uses).
    """
    root = choose_archive_root(tree, path, working_directory)
    stack = read_stack(tree, os.path.join(root, working_directory.strip("/")))
    require_content(stack)

    directory = safe_join(tree, root)
    names = _list_files(directory, read_ignore_file(directory))
    uploaded = {name: digest_entry(directory / name) for name in names if not name.endswith(".md")}
    return digest("run-files", stack.files, uploaded)


def choose_archive_root(tree: Path, path: str, working_directory: str) -> str:
    """Return the directory of the repository that becomes the archive's root.

    HCP Terraform looks for the workspace's working directory inside the archive:

        path    working directory   root
        iam     (none)              iam
        iam     iam                 "" (the whole repository)
        (none)  iam                 "" (the whole repository)
        infra   iam                 infra

    Raises AgentRejected if the archive wouldn't contain the working directory.
    """
    path = path.strip("/")
    workdir = working_directory.strip("/")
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

    ignore = read_ignore_file(directory)
    names = sorted(_list_files(directory, ignore), key=os.fsencode)

    buffer = io.BytesIO()
    with (
        gzip.GzipFile(filename="", fileobj=buffer, mode="wb", compresslevel=6, mtime=0) as packed,
        tarfile.open(fileobj=packed, mode="w", format=tarfile.PAX_FORMAT) as tar,
    ):
        for name in names:
            _add_entry(tar, directory, name)
            _check_size(buffer, root)
    _check_size(buffer, root)  # Closing the archive wrote its last bytes.

    modules = (os.path.dirname(name) for name in names if name.endswith(CONFIGURATION_SUFFIXES))
    return Archive(buffer.getvalue(), frozenset(modules))


def _check_size(buffer: io.BytesIO, root: str) -> None:
    if buffer.tell() > MAX_BYTES:
        raise AgentRejected(
            f"the archive of {root or 'the repository'} is over {MAX_BYTES:,} bytes: "
            f"exclude files that Terraform does not need in {IGNORE_FILE}"
        )


def _list_files(directory: Path, ignore: TerraformIgnore) -> Iterator[str]:
    """Yield the relative paths of the files and symbolic links that `ignore` doesn't exclude."""
    for parent, directories, files in os.walk(directory):
        # `os.walk` lists a link to a directory among the directories, and doesn't enter it.
        links = [name for name in directories if Path(parent, name).is_symlink()]
        if parent == str(directory) and ".git" in directories:
            directories.remove(".git")
        for name in (*files, *links):
            path = Path(parent, name).relative_to(directory).as_posix()
            if not ignore.is_excluded(path):
                yield path


def _add_entry(tar: tarfile.TarFile, directory: Path, name: str) -> None:
    """Add a file or symlink, without an owner or a time, so that the archive is reproducible."""
    path = directory / name
    entry = tarfile.TarInfo(name)
    if path.is_symlink():
        entry.type = tarfile.SYMTYPE
        entry.linkname = _read_link(directory, name)
        entry.mode = 0o777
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
