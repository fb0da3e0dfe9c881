"""Keep Foretell's key and the forge's token from Terraform, which runs code of the repository."""

import os
import platform
import sys
import tempfile
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from datetime import timedelta
from pathlib import Path
from typing import Final

from foretell.system.confinement import Confinement
from foretell.system.process import Limits, ProcessError, run
from foretell.system.scratch import get_scratch_folder

FORGE_TOKEN_VARIABLES: Final = frozenset(
    {"GITHUB_TOKEN", "GH_TOKEN", "GITEA_TOKEN", "FORGEJO_TOKEN", "GITLAB_TOKEN"}
    | {"CI_JOB_TOKEN", "CI_REPOSITORY_URL"}
)
NOT_ISOLATED: Final = (
    "this machine can't isolate Terraform, because it doesn't allow Linux user namespaces. Code in "
    "the configuration can read the plan key, and all other secrets of this user"
)
_CONTAINER_SOCKETS: Final = ("docker.sock", "containerd", "podman", "crio")
"""These and the service managers can start a process outside of the namespaces. Below /run."""
_SERVICE_SOCKETS: Final = ("dbus", "systemd/private", "user/{uid}/bus", "user/{uid}/systemd")
_TEMPORARY_FOLDERS: Final = ("/tmp", "/dev/shm")
_RUNNER_FILES: Final = ("git-credentials-*", "*.sh", "_runner_file_commands")
"""The token of actions/checkout, the steps' scripts, and the variables for later steps."""


async def can_isolate() -> bool:
    """Return whether this machine can confine a program. This starts a process."""
    if platform.system() != "Linux":
        return False
    confinement = Confinement(hidden=(Path("/sys"),), read_only=(Path("/"),))
    limits = Limits(timedelta(seconds=30), 1024**3, 65_536, network=True, confinement=confinement)
    try:
        completed = await run(["/bin/sh", "-c", ":"], limits=limits)
    except ProcessError:
        return False
    return completed.returncode == 0


def list_git_secrets(*folders: Path) -> tuple[Path, ...]:
    """Return the git configs that may be around `folders`. A checkout leaves a token there."""
    parents = {parent for folder in folders for parent in (folder, *folder.parents)}
    return tuple(sorted(parent / ".git" / "config" for parent in parents))


def confine_apply(
    folders: Iterable[Path],
    environment: Mapping[str, str],
    private: Iterable[Path],
    needed: Iterable[Path],
) -> Confinement:
    """Return the confinement of a run that may write a local state anywhere.

    `private` are the files and folders with secrets. Of these, Terraform sees only its own
    `folders`, the `needed` paths, and the paths that its `environment` names.
    """
    search_path = _list_paths(os.get_exec_path())
    # Foretell runs its own code, git and OPA after Terraform has run.
    programs = Path(sys.prefix), Path(sys.base_prefix), Path(__file__).parents[1], *search_path
    return Confinement(
        hidden=(*private, get_scratch_folder(), *_list_escapes(environment), *_list_job_files()),
        read_only=(*programs, Path("/sys")),
        writable=tuple(folders),
        visible=(*needed, *_list_paths(environment.values())),
    )


def confine_plan(
    folders: Iterable[Path],
    environment: Mapping[str, str],
    private: Iterable[Path],
    needed: Iterable[Path],
) -> Confinement:
    """Like `confine_apply`, but Terraform can write only to its own and to temporary folders.

    Folders that `environment` names are writable too, because credential helpers update theirs.
    """
    confinement = confine_apply(folders, environment, private, needed)
    writable = _list_paths([tempfile.gettempdir(), *_TEMPORARY_FOLDERS, *environment.values()])
    return replace(
        confinement,
        read_only=(Path("/"), *confinement.read_only),
        writable=(*confinement.writable, *filter(os.path.isdir, writable)),
    )


def _list_paths(values: Iterable[str]) -> list[Path]:
    return [Path(value) for value in values if os.path.isabs(value)]


def _list_escapes(environment: Mapping[str, str]) -> Iterator[Path]:
    """Yield the sockets and devices through which a process gets at everything else."""
    names = _SERVICE_SOCKETS + (() if "DOCKER_HOST" in environment else _CONTAINER_SOCKETS)
    yield from (Path("/run", name.format(uid=os.geteuid())) for name in names)
    if os.geteuid() == 0:
        yield from filter(Path.is_block_device, Path("/dev").iterdir())
    else:  # in a user namespace, root's files have no owner, and ssh refuses to include them
        yield Path("/etc/ssh/ssh_config.d")


def _list_job_files() -> Iterator[Path]:
    """Yield the paths at which CI runners keep a job's scripts, tokens and file variables."""
    if folder := os.environ.get("RUNNER_TEMP"):
        yield from (path for pattern in _RUNNER_FILES for path in Path(folder).glob(pattern))
    if folder := os.environ.get("CI_PROJECT_DIR"):
        yield Path(f"{folder}.tmp")
