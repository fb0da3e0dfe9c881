"""Keep Foretell's key and the forge's token from Terraform, which runs code of the repository.

See docs/adr/0039-trust-nothing-that-terraform-could-write.md.
"""

import os
import platform
import sys
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import timedelta
from pathlib import Path
from typing import Final

from foretell.system.isolation.confinement import Confinement
from foretell.system.isolation.process import Limits, ProcessError, run
from foretell.system.isolation.scratch import list_scratch_directories
from foretell.system.tree import is_inside_any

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
_TMP, _SHARED_MEMORY = Path("/tmp").resolve(), Path("/dev/shm").resolve()
_PYTHON_PREFIXES: Final = Path(sys.prefix), Path(sys.base_prefix)
_TOOL_DIRECTORIES: Final = (".aws", ".azure", ".config/gcloud", ".kube", ".terraform.d")
"""The directories below HOME in which credential helpers and Terraform keep their caches."""
_JOB_FILE_VARIABLES: Final = tuple(
    f"GITHUB_{name}" for name in ("ENV", "PATH", "OUTPUT", "STATE", "STEP_SUMMARY")
)
_RUNNER_FILES: Final = ("git-credentials-*", "*.sh", "_runner_file_commands")
"""The token of actions/checkout, the steps' scripts, and the variables for later steps."""


async def can_isolate() -> bool:
    """Return whether this machine can confine a tool. This starts a process."""
    if platform.system() != "Linux":
        return False
    confinement = Confinement(hidden=(Path("/sys"),), read_only=(Path("/"),))
    limits = Limits(timedelta(seconds=30), 1024**3, 65_536, network=True, confinement=confinement)
    try:
        completed = await run(["/bin/sh", "-c", ":"], limits=limits)
    except ProcessError:
        return False
    return completed.returncode == 0


def list_git_directories(*directories: Path) -> tuple[Path, ...]:
    """Return the git directories around `directories`.

    A checkout leaves a token in the configs there.
    """
    paths = {
        parent / ".git" for directory in directories for parent in (directory, *directory.parents)
    }
    for file in list(filter(os.path.isfile, paths)):  # of a submodule or a linked work tree
        with suppress(OSError, ValueError):
            own = file.parent / file.read_text().removeprefix("gitdir:").strip()
            paths.add(own)
            paths.add(own / (own / "commondir").read_text().strip())
    return tuple(sorted(paths))


def confine_plan(
    work: Path,
    tmp: Path,
    environment: Mapping[str, str],
    private: Iterable[Path],
    needed: Iterable[Path],
) -> Confinement:
    """Return the confinement of code that nobody has approved. Call it before that code runs.

    Terraform can write to `work`, to `tmp`, and to the directories that `environment` names,
    because credential helpers update theirs. It gets a /tmp of its own next to `work`, in which the
    entries of the real one are read-only. `private` are the files and directories with secrets. Of
    these, it sees only the `needed` paths, and those that `environment` names.
    """
    replaced = {path: work.with_name(path.name) for path in (_TMP, _SHARED_MEMORY) if path.is_dir()}
    for directory in replaced.values():
        directory.mkdir(exist_ok=True)
    named = _list_paths(environment.values())
    homes = _list_paths([environment.get("HOME", "")])
    caches = [home / name for home in homes for name in _TOOL_DIRECTORIES]
    directories = _select_writable(path for path in (*named, *caches) if path not in homes)
    # Below such a directory, an earlier plan could have left a link.
    outermost = [path for path in (*named, *caches) if set(directories).isdisjoint(path.parents)]
    hidden = *private, *list_scratch_directories(), *_list_escapes(environment), *_list_job_files()
    return Confinement(
        hidden=_resolve(hidden),
        read_only=_resolve([Path("/"), *_PYTHON_PREFIXES, *_list_tools(), *needed]),
        writable=_resolve([work, tmp, *(path for path in outermost if path in directories)]),
        visible=(*_resolve(outermost), *_list_temporary_entries()),
        replaced=tuple(replaced.items()),
        work=work,
    )


def confine_apply(confinement: Confinement, state_directory: Path | None) -> Confinement:
    """Return a plan's confinement for its approved apply, which can write to more directories.

    These are the directory of a local state, and the directories in /tmp.
    """
    temporary = (path for path in confinement.visible if path.parent == _TMP)
    directories = _select_writable(
        path for path in temporary if not path.is_relative_to(Path.home())
    )
    if state_directory and create_state_directory(state_directory, confinement):
        directories.append(state_directory.resolve())
    return allow_writing(confinement, directories)


def create_state_directory(directory: Path, confinement: Confinement | None) -> bool:
    """Create the directory that a backend names, unless it's private or for executables."""
    if is_inside_any(directory, [*(confinement.hidden if confinement else ()), *_list_tools()]):
        return False
    with suppress(OSError):  # Terraform says that it's missing
        directory.mkdir(parents=True, exist_ok=True)
    return True


def allow_writing(confinement: Confinement, directories: Sequence[Path]) -> Confinement:
    """Return the confinement with more writable directories. They must be real paths."""
    replaced = tuple(pair for pair in confinement.replaced if pair[0] not in directories)
    return replace(confinement, writable=(*confinement.writable, *directories), replaced=replaced)


def _select_writable(directories: Iterable[Path]) -> list[Path]:
    """Return the directories that are apart from the tools that Foretell and the job run later."""
    tools = _list_tools()
    guarded = *tools, Path.home(), *_list_paths([os.environ.get("RUNNER_TEMP", "")])
    around = {up for path in (*guarded, *_resolve(guarded)) for up in (path, *path.parents)}
    inside = set(_resolve(tools))
    return [
        directory
        for directory in filter(os.path.isdir, directories)
        if around.isdisjoint((directory, real := directory.resolve()))
        and inside.isdisjoint(real.parents)
    ]


def _list_tools() -> list[Path]:
    """Return the directories of Foretell's own code, and of tools such as git and OPA."""
    python = [prefix / name for prefix in _PYTHON_PREFIXES for name in ("bin", "lib")]
    searched = _list_paths([*os.get_exec_path(), *(set(sys.path) - {os.getcwd()})])
    return [*python, *searched, Path(__file__).parents[1]]


def _list_temporary_entries() -> list[Path]:
    return [path for path in _TMP.glob("*") if not os.path.islink(path)]


def _list_paths(values: Iterable[str]) -> list[Path]:
    return [Path(value) for value in values if os.path.isabs(value)]


def _resolve(paths: Iterable[Path]) -> tuple[Path, ...]:
    return tuple(Path(os.path.realpath(path)) for path in paths)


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
    yield from _list_paths(os.environ.get(name, "") for name in _JOB_FILE_VARIABLES)
    if directory := os.environ.get("GITHUB_WORKSPACE"):  # other checkouts of the job
        yield from Path(directory).glob("*/.git")
    if directory := os.environ.get("RUNNER_TEMP"):
        yield from (path for pattern in _RUNNER_FILES for path in Path(directory).glob(pattern))
    if directory := os.environ.get("CI_PROJECT_DIR"):
        yield Path(f"{directory}.tmp")
