"""Pack a Terraform configuration for upload.

`upload_files.py` selects the files. They come from a pull request, so they are read in a child
process. The same files always produce the same archive, byte for byte.

The functions share these names for directories:

    tree                the checkout on disk
    path                `repository.path` in the config, relative to `tree`
    root                the directory that is packed, relative to `tree` ("" for all of it)
    working_directory   the workspace's setting: where Terraform runs, relative to `root`
"""

import gzip
import io
import os
import stat
import tarfile
from pathlib import Path
from typing import Final

from foretell.errors import AgentRejected
from foretell.frozen import Frozen, NoRepr
from foretell.model.digest import digest
from foretell.system.isolation.sandbox import Isolation
from foretell.system.memory_cache import ContentCache
from foretell.system.tree import safe_join
from foretell.terraform.cloud.terraformignore import IGNORE_FILE
from foretell.terraform.cloud.upload_files import list_upload_files
from foretell.terraform.missing_content import require_content
from foretell.terraform.names import CONFIGURATION_SUFFIXES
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
        if _normalize(directory) not in self.modules:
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
        archive = await self._cache.call(self._isolation.run, pack, tree, root)

        archive.check_module(_resolve_working_directory(tree, root, working_directory))
        module = os.path.join(root, working_directory.strip("/"))
        await self._isolation.run(_require_module_content, tree, module)
        return archive


def _resolve_working_directory(tree: Path, root: str, working_directory: str) -> str:
    """Follow the links in the working directory's path, if they stay links in the archive."""
    directory = safe_join(tree, root)
    module = safe_join(tree, os.path.join(root, working_directory.strip("/")))
    if module.is_relative_to(directory):
        return _normalize(module.relative_to(directory).as_posix())
    return working_directory


def _normalize(directory: str) -> str:
    """Return a relative path without `./` and outer slashes. The top directory becomes ""."""
    name = os.path.normpath(directory.strip("/"))
    return "" if name == os.curdir else name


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

    files = list_upload_files(tree, root)
    uploaded = {name: digest_entry(files[name]) for name in files if not name.endswith(".md")}
    return digest("run-files", stack.files, uploaded)


def choose_archive_root(tree: Path, path: str, working_directory: str) -> str:
    """Return the directory of the repository that becomes the archive's root.

    HCP Terraform looks for the workspace's working directory inside the archive. Like Terraform,
    this removes the working directory from the end of the path:

        path        working directory   root
        iam         (none)              iam
        iam         iam                 "" (the whole repository)
        (none)      iam                 "" (the whole repository)
        infra       iam                 infra
        infra/iam   iam                 infra

    Raises AgentRejected if the archive wouldn't contain the working directory.
    """
    path = _normalize(path)
    workdir = _normalize(working_directory)
    if not workdir:
        return path

    if path.endswith(f"/{workdir}"):
        return path.removesuffix(f"/{workdir}")

    if path in ("", workdir):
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


def check_vcs_path(path: str, working_directory: str, vcs_repository: str) -> None:
    """Raise AgentRejected if a workspace with a VCS connection applies another directory.

    Such a workspace accepts any upload for a plan, but its applies start at the repository's root.
    """
    workdir = _normalize(working_directory)
    if _normalize(path) not in ("", workdir):
        raise AgentRejected(
            f"the workspace applies {workdir or 'the root'} of {vcs_repository}, but this plan is "
            f"for repository.path {path!r}: use the same directory as repository.path and as the "
            "workspace's working directory"
        )


def pack(tree: Path, root: str) -> Archive:
    """Pack the files below `tree/root`, except for excluded ones.

    Raises AgentRejected if a link can't be uploaded, or if the archive is larger than
    `MAX_BYTES`.
    """
    if not safe_join(tree, root).is_dir():
        raise AgentRejected(f"there is no directory {root!r} in the repository at this commit")

    files = list_upload_files(tree, root)
    names = sorted(files, key=os.fsencode)

    buffer = io.BytesIO()
    with (
        gzip.GzipFile(filename="", fileobj=buffer, mode="wb", compresslevel=6, mtime=0) as packed,
        tarfile.open(fileobj=packed, mode="w", format=tarfile.PAX_FORMAT) as tar,
    ):
        for name in names:
            _add_entry(tar, name, files[name])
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


def _add_entry(tar: tarfile.TarFile, name: str, path: Path) -> None:
    """Add a file or symlink, without an owner or a time, so that the archive is reproducible."""
    entry = tarfile.TarInfo(name)
    if path.is_symlink():
        entry.type = tarfile.SYMTYPE
        entry.linkname = os.readlink(path)
        entry.mode = 0o777
        tar.addfile(entry)
        return

    status = path.stat()
    entry.mode = 0o755 if status.st_mode & stat.S_IXUSR else 0o644
    entry.size = status.st_size
    with path.open("rb") as file:
        tar.addfile(entry, file)
