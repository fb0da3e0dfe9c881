"""List the installed executables of a tool, without running any.

A *shim* is the `terraform` or `tofu` that a version manager puts on PATH. It chooses a version by
its working directory, and may download one, so only the executables behind it are listed.
"""

import os
import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from foretell.frozen import Frozen
from foretell.system.isolation.process import search_path
from foretell.terraform.names import FULL_VERSION, VERSION_PREFIX

EXECUTABLE_NAME: Final = re.compile(
    rf"(?P<tool>terraform|tofu)(?:-?(?P<version>{FULL_VERSION.pattern})|-?{VERSION_PREFIX.pattern})?"
)
"""Such as `terraform`, `terraform1.5.7` or `tofu-1.9`."""
ENV_MANAGERS: Final = {"terraform": "tfenv", "tofu": "tofuenv"}
PLUGIN_NAMES: Final = {"terraform": "terraform", "tofu": "opentofu"}
"""The name of each tool in asdf and mise."""
_TENV_DIRECTORIES: Final = {"terraform": "Terraform", "tofu": "OpenTofu"}


class SelectableExecutables(Frozen):
    """The values of `bin` that name a program which a pin could select too.

    Attributes:
        paths: The installed executables. A name counts too, because it's searched on PATH.
        unsafe_names: The names that PATH finds in the repository.
    """

    paths: frozenset[str] = frozenset()
    unsafe_names: frozenset[str] = frozenset()

    @classmethod
    def find(cls, checkout: Path) -> SelectableExecutables:
        """List them for a job whose repository is at `checkout`."""
        installed = [path for tool in PLUGIN_NAMES for path in list_installed(tool, [checkout])]
        on_path = [path for tool in PLUGIN_NAMES for path, _ in _list_on_path(tool)]
        unsafe = (path.name for path in on_path if is_excluded(path, [checkout]))
        return cls(frozenset(map(str, installed)), frozenset(unsafe))

    def contains(self, executable: str) -> bool:
        is_name = EXECUTABLE_NAME.fullmatch(executable) and executable not in self.unsafe_names
        return bool(is_name) or executable in self.paths


def list_installed(tool: str, excluded: Sequence[Path]) -> dict[Path, str | None]:
    """Return each executable, and the version that its path names, if any. PATH comes first.

    Args:
        excluded: Directories whose files must never run, such as a pull request's checkout.
    """
    candidates = dict(_list_on_path(tool)) | dict(_list_managed(tool))
    return {
        path: version
        for path, version in candidates.items()
        if _is_real_tool(path, tool) and not is_excluded(path, excluded)
    }


def is_excluded(path: Path, excluded: Sequence[Path]) -> bool:
    """Return whether a file, or a link on the way to it, is in one of the directories."""
    directories = {os.path.realpath(directory) for directory in excluded}
    for step in (path, *path.parents):
        real_path = Path(os.path.realpath(step))
        if any(map(real_path.is_relative_to, directories)):
            return True
    return False


def is_shim(path: Path) -> bool:
    """Return whether an executable belongs to a version manager, which runs the real one."""
    real_path = path.resolve()
    if "shims" in (path.parent.name, real_path.parent.name) or real_path.name == "mise":
        return True

    # tenv, tfenv and tofuenv install their shims next to themselves.
    manager = ENV_MANAGERS.get(real_path.name)
    return manager is not None and any(
        os.path.isfile(real_path.with_name(name)) for name in (manager, "tenv")
    )


def _is_real_tool(path: Path, tool: str) -> bool:
    if not search_path(str(path)) or is_shim(path):
        return False
    return tool == "tofu" or "tofu" not in path.resolve().name  # `terraform` may link to `tofu`


def _list_on_path(tool: str) -> Iterator[tuple[Path, str | None]]:
    for directory in filter(os.path.isabs, os.get_exec_path()):
        with suppress(OSError):
            for name in sorted(name for name in os.listdir(directory) if name.startswith(tool)):
                if match := EXECUTABLE_NAME.fullmatch(name):
                    yield Path(directory, name), match["version"]


def _list_managed(tool: str) -> Iterator[tuple[Path, str]]:
    for parent in filter(Path.is_absolute, _list_version_parents(tool)):
        for directory in _glob(parent, "*"):
            if FULL_VERSION.fullmatch(directory.name):  # mise also has links such as `latest`
                yield directory / tool, directory.name
                yield directory / "bin" / tool, directory.name


def _list_version_parents(tool: str) -> Iterator[Path]:
    """Yield the directories in which a version manager has one directory for each version."""
    manager = ENV_MANAGERS[tool]
    variables = (f"{manager.upper()}_CONFIG_DIR", f"{manager.upper()}_ROOT")
    roots = [_read_directory(variable, f"~/.{manager}") for variable in variables]
    roots.append(_read_directory("XDG_CONFIG_HOME", "~/.config") / manager)  # with Homebrew
    if executable := search_path(manager):
        roots.append(executable.resolve().parent.parent)
    yield from (root / "versions" for root in roots)

    for variable in ("TENV_ROOT", "TOFUENV_ROOT", "TFENV_ROOT"):  # tenv accepts each of them
        yield _read_directory(variable, "~/.tenv") / _TENV_DIRECTORIES[tool]

    yield _read_directory("ASDF_DATA_DIR", "~/.asdf") / "installs" / PLUGIN_NAMES[tool]

    data_home = _read_directory("XDG_DATA_HOME", "~/.local/share")
    mise_root = _read_directory("MISE_DATA_DIR", f"{data_home}/mise")
    mise_installs = _read_directory("MISE_INSTALLS_DIR", f"{mise_root}/installs")
    yield from _glob(mise_installs, f"*{tool}")  # such as `aqua-hashicorp-terraform`


def _read_directory(variable: str, default: str) -> Path:
    return Path(os.path.expanduser(os.environ.get(variable) or default))


def _glob(directory: Path, pattern: str) -> list[Path]:
    return sorted(directory.glob(pattern)) if os.path.isdir(directory) else []
