"""Choose which files Terraform can read and write, because it runs code of the repository.

Even `terraform plan` runs providers and external data sources, before anybody has approved them.
The functions here build a `Confinement`, which `system/isolation/` enforces with Linux namespaces.
The network stays open. The confinement has two goals:

- The code can't read Foretell's plan key or the forge's token, with which it could approve itself.
  So private files, git's configs and the CI runner's files are hidden.
- The code can't leave anything that runs later, outside of the confinement. So everything is
  read-only except for a list of directories, and sockets that can start a process are hidden.

    /                           read-only
    the working directory       writable
    ~/.aws, ~/.kube, …          writable if Terraform gets HOME, for credential helpers
    /tmp                        a private directory, with the real entries mounted read-only
    .git, /run/docker.sock, …   hidden

`confine_plan` must choose the paths before the code runs, because that code can plant links.
`confine_apply` adds write access, and must be called only after the approval is checked (ADR 16).
"""

import os
import platform
import sys
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from datetime import timedelta
from pathlib import Path
from typing import Final

from foretell.frozen import replace
from foretell.system.isolation.confinement import Confinement
from foretell.system.isolation.process import Limits, ProcessError, run
from foretell.system.isolation.scratch import list_scratch_directories
from foretell.system.tree import is_inside_any

NOT_ISOLATED: Final = (
    "this machine can't isolate Terraform, because it doesn't allow Linux user namespaces. Code in "
    "the configuration can read the plan key, and all other secrets of this user"
)

# Through these sockets below /run, code could start a process outside of the namespaces.
_CONTAINER_SOCKETS: Final = ("docker.sock", "containerd", "podman", "crio")
_SERVICE_SOCKETS: Final = ("dbus", "systemd/private", "user/{uid}/bus", "user/{uid}/systemd")

_TMP: Final = Path("/tmp").resolve()
_SHARED_MEMORY: Final = Path("/dev/shm").resolve()
_PYTHON_PREFIXES: Final = Path(sys.prefix), Path(sys.base_prefix)
_HOME_CACHES: Final = (".aws", ".azure", ".config/gcloud", ".kube", ".terraform.d")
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
    limits = Limits(
        timedelta(seconds=30),
        memory_bytes=1024**3,
        output_bytes=65_536,
        network=True,
        confinement=confinement,
    )
    try:
        completed = await run(["/bin/sh", "-c", ":"], limits=limits)
    except ProcessError:
        return False
    return completed.returncode == 0


def list_git_directories(*directories: Path) -> tuple[Path, ...]:
    """Return the possible git directories of `directories` and of all their parents.

    These have to be hidden, because a CI job's checkout leaves a token in git's config.
    """
    paths = {
        parent / ".git" for directory in directories for parent in (directory, *directory.parents)
    }

    # In a submodule or a linked work tree, `.git` is a file with the line `gitdir: PATH`.
    git_files = [path for path in paths if os.path.isfile(path)]
    for file in git_files:
        with suppress(OSError, ValueError):
            git_dir = file.parent / file.read_text().removeprefix("gitdir:").strip()
            paths.add(git_dir)
            # A linked work tree shares the config of the main one, which `commondir` names.
            paths.add(git_dir / (git_dir / "commondir").read_text().strip())
    return tuple(sorted(paths))


def confine_plan(
    work: Path,
    tmp: Path,
    environment: Mapping[str, str],
    *,
    private: Iterable[Path],
    needed: Iterable[Path],
) -> Confinement:
    """Return the confinement of code that nobody has approved. Call it before that code runs.

    Args:
        work: Terraform's working directory. Its private /tmp and /dev/shm are created next to it.
        tmp: Another writable directory, for TMPDIR.
        environment: Terraform's variables. An absolute path in one of them stays visible even
            inside of a private directory. A directory also becomes writable, because credential
            helpers update theirs, unless `_select_writable` rejects it. Of HOME, only the caches
            are writable.
        private: The files and directories with secrets, which are hidden.
        needed: Paths that stay readable even inside of a private directory, such as executables.
    """
    substitutes = {
        path: work.with_name(path.name) for path in (_TMP, _SHARED_MEMORY) if path.is_dir()
    }
    for substitute in substitutes.values():
        substitute.mkdir(exist_ok=True)

    homes = _list_absolute_paths([environment.get("HOME", "")])
    caches = [home / name for home in homes for name in _HOME_CACHES]
    requested = [*_list_absolute_paths(environment.values()), *caches]
    writable = set(_select_writable(path for path in requested if path not in homes))
    # Don't mount a path that is inside of a writable directory. An earlier plan could have
    # replaced it with a link, and resolving that would expose the link's target.
    mounted = [path for path in requested if writable.isdisjoint(path.parents)]

    hidden = *private, *list_scratch_directories(), *_list_escapes(environment), *_list_job_files()
    return Confinement(
        hidden=_resolve(hidden),
        read_only=_resolve([Path("/"), *_PYTHON_PREFIXES, *_list_tool_directories(), *needed]),
        writable=_resolve([work, tmp, *(path for path in mounted if path in writable)]),
        visible=(*_resolve(mounted), *_list_tmp_entries()),
        replaced=tuple(substitutes.items()),
        work=work,
    )


def confine_apply(confinement: Confinement, state_directory: Path | None) -> Confinement:
    """Extend a plan's confinement for its approved apply.

    The apply can also write to `state_directory`, the directory of a local state, and to the
    directories in /tmp that `confine_plan` has listed.
    """
    tmp_entries = (path for path in confinement.visible if path.parent == _TMP)
    directories = _select_writable(
        path for path in tmp_entries if not path.is_relative_to(Path.home())
    )
    if state_directory and create_state_directory(state_directory, confinement):
        directories.append(state_directory.resolve())
    return allow_writing(confinement, directories)


def create_state_directory(directory: Path, confinement: Confinement | None) -> bool:
    """Create the directory of a local state, and return whether Terraform may write to it.

    The repository's backend block chooses this path. So a directory inside of a hidden one, or of
    one with tools, is refused and not created.
    """
    hidden = confinement.hidden if confinement else ()
    if is_inside_any(directory, [*hidden, *_list_tool_directories()]):
        return False
    with suppress(OSError):  # Terraform will report the missing directory.
        directory.mkdir(parents=True, exist_ok=True)
    return True


def allow_writing(confinement: Confinement, directories: Sequence[Path]) -> Confinement:
    """Return the confinement with more writable directories. They must be real paths."""
    # If the real /tmp becomes writable, the private one must no longer cover it.
    replaced = tuple(
        (path, substitute) for path, substitute in confinement.replaced if path not in directories
    )
    return replace(confinement, writable=(*confinement.writable, *directories), replaced=replaced)


def _select_writable(paths: Iterable[Path]) -> list[Path]:
    """Return the existing directories among `paths` that Terraform may write to.

    It must not change anything that Foretell or the CI job runs later. So a directory is rejected
    if it is or contains a directory with tools, the home directory or RUNNER_TEMP, or if it's
    inside of a directory with tools. For example, with /opt/tools/bin on PATH, both /opt/tools and
    /opt/tools/bin/plugins are rejected, but not /opt/tools/cache.
    """
    tool_directories = _list_tool_directories()
    runner_temp = _list_absolute_paths([os.environ.get("RUNNER_TEMP", "")])
    protected = [*tool_directories, Path.home(), *runner_temp]
    protected_and_parents: set[Path] = set()
    for path in (*protected, *_resolve(protected)):
        protected_and_parents.update((path, *path.parents))
    real_tool_directories = set(_resolve(tool_directories))

    writable = []
    for directory in filter(os.path.isdir, paths):
        real_path = directory.resolve()
        contains_protected = not protected_and_parents.isdisjoint((directory, real_path))
        is_inside_tools = not real_tool_directories.isdisjoint(real_path.parents)
        if not contains_protected and not is_inside_tools:
            writable.append(directory)
    return writable


def _list_tool_directories() -> list[Path]:
    """Return the directories of Foretell's own code, and of tools such as git and OPA."""
    python = [prefix / name for prefix in _PYTHON_PREFIXES for name in ("bin", "lib")]
    import_paths = set(sys.path) - {os.getcwd()}
    search_paths = _list_absolute_paths([*os.get_exec_path(), *import_paths])
    foretell_package = Path(__file__).parents[1]
    return [*python, *search_paths, foretell_package]


def _list_tmp_entries() -> list[Path]:
    """Return the entries of the real /tmp, except for links, which can't be mounted."""
    return [path for path in _TMP.glob("*") if not os.path.islink(path)]


def _list_absolute_paths(values: Iterable[str]) -> list[Path]:
    return [Path(value) for value in values if os.path.isabs(value)]


def _resolve(paths: Iterable[Path]) -> tuple[Path, ...]:
    return tuple(Path(os.path.realpath(path)) for path in paths)


def _list_escapes(environment: Mapping[str, str]) -> Iterator[Path]:
    """Yield the sockets and devices through which code could get around the confinement."""
    sockets: list[str] = [*_SERVICE_SOCKETS]
    if "DOCKER_HOST" not in environment:  # Passing this variable to Terraform allows containers.
        sockets += _CONTAINER_SOCKETS
    for name in sockets:
        yield Path("/run", name.format(uid=os.geteuid()))

    if os.geteuid() == 0:
        # Root could read hidden files from the raw disk.
        yield from filter(Path.is_block_device, Path("/dev").iterdir())
    else:
        # This isn't an escape, but has to be hidden too. In a user namespace, root's files have no
        # owner, and ssh refuses to include them.
        yield Path("/etc/ssh/ssh_config.d")


def _list_job_files() -> Iterator[Path]:
    """Yield the paths at which CI runners keep a job's scripts, tokens and file variables."""
    yield from _list_absolute_paths(os.environ.get(name, "") for name in _JOB_FILE_VARIABLES)
    if directory := os.environ.get("GITHUB_WORKSPACE"):  # other checkouts of the job
        yield from Path(directory).glob("*/.git")
    if directory := os.environ.get("RUNNER_TEMP"):
        yield from (path for pattern in _RUNNER_FILES for path in Path(directory).glob(pattern))
    if directory := os.environ.get("CI_PROJECT_DIR"):  # GitLab's file variables
        yield Path(f"{directory}.tmp")
