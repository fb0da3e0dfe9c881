"""Choose among the installed executables, or explain how to install the missing one.

An explicit executable wins, then a pin, and then the default executable if it meets the
constraints. Otherwise, the newest version of the same tool that meets them runs.

A version in an executable's path only decides whether it's worth running `version -json`.
"""

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Final

from foretell.errors import AgentRejected
from foretell.system.isolation.process import search_path
from foretell.terraform.cli import EXECUTABLE_NAMES, TerraformCli
from foretell.terraform.names import FULL_VERSION
from foretell.terraform.versions.constraints import (
    OLDEST_VERSION,
    find_oldest_allowed,
    join_constraints,
    read_numbers,
    satisfies,
)
from foretell.terraform.versions.installed import (
    ENV_MANAGERS,
    PLUGIN_NAMES,
    is_shim,
    list_installed,
)
from foretell.terraform.versions.needs import VersionNeeds
from foretell.terraform.versions.pin_files import ASDF_FILE
from foretell.terraform.versions.pins import VersionPin
from foretell.terraform.versions.requests import (
    LATEST_ALLOWED,
    MIN_REQUIRED,
    UNSUPPORTED,
    VersionFilter,
    is_number,
    prefers_oldest,
)
from foretell.text.wording import join_names

type Inspector = Callable[[str], Awaitable[TerraformCli]]
"""Like `find_terraform`, which takes a name, a path, or "" to search PATH."""

_PIN_A_NUMBER: Final = "pin a version number, such as 1.9.1"
_FIRST_LENIENT_TOFU: Final = (1, 12, 0)
"""From this version on, OpenTofu ignores `required_version` in `.tf` files."""


@dataclass(slots=True)
class _Search:
    """Finds installed executables, and records their versions and failures for a message."""

    excluded: Sequence[Path]
    inspect: Inspector
    versions: dict[Path, str] = field(default_factory=dict)
    failures: list[str] = field(default_factory=list)

    async def find(
        self, tool: str, allows: VersionFilter, *, oldest: bool = False
    ) -> TerraformCli | None:
        """Return the newest working executable whose version is allowed, or the `oldest`."""
        installed = list_installed(tool, self.excluded)
        for path, version in installed.items():
            if version:
                self.versions[path] = version
            else:
                await self._try_inspect(path)

        paths = [path for path in installed if path in self.versions]
        for path in sorted(paths, key=lambda path: _rank(self.versions[path]), reverse=not oldest):
            cli = await self._try_inspect(path) if allows(self.versions[path]) else None
            if cli and allows(cli.version):
                return cli
        return None

    async def _try_inspect(self, path: Path) -> TerraformCli | None:
        try:
            cli = await self.inspect(str(path))
        except AgentRejected as error:
            self.versions.pop(path, None)
            self.failures.append(error.message)
            return None
        self.versions[path] = cli.version
        return cli

    def make_error(self, problem: str, fix: str) -> AgentRejected:
        """Return the error for a search without a result."""
        found = join_names(sorted(set(self.versions.values()), key=_rank, reverse=True), limit=10)
        sentences = [f"{problem} (found: {found or 'none'})", fix]
        return AgentRejected(". ".join([*sentences, *self.failures[:1]]))


async def choose_cli(
    needs: VersionNeeds,
    *,
    explicit: str,
    default: str,
    excluded: Sequence[Path],
    inspect: Inspector,
) -> TerraformCli:
    """Return the executable that a stack runs with. Raises AgentRejected if none fits.

    Args:
        explicit: `bin` or FORETELL_TERRAFORM, or "".
        default: The result of `choose_executable`.
        excluded: The repository's checkouts, in which no pin or constraint selects an executable.
    """
    if explicit:
        return await inspect(explicit)
    if needs.problem:
        raise AgentRejected(needs.problem)

    search = _Search(excluded, inspect)
    pin = needs.pin
    if pin and pin.version:
        return await _find_pinned(pin, pin.version, search)

    return await _find_allowed(
        pin.tool if pin else default, join_constraints(needs.constraints), search
    )


async def _find_pinned(pin: VersionPin, request: str, search: _Search) -> TerraformCli:
    if request == UNSUPPORTED:
        raise AgentRejected(
            f"{pin.path} requests {pin.tool} in a form that selects no installed version, such as "
            f"`path:`, `ref:`, `sub-`, an alias or a template: {_PIN_A_NUMBER}"
        )
    if request == MIN_REQUIRED and not pin.required:
        raise AgentRejected(
            f"{pin.describe()}, but the stack has no `required_version`: add one, or "
            f"{_PIN_A_NUMBER}"
        )
    if is_number(request) and read_numbers(request) < read_numbers(OLDEST_VERSION):
        raise AgentRejected(f"{pin.describe()}; Foretell needs 1.0 or newer")

    if cli := await search.find(pin.tool, pin.allows, oldest=prefers_oldest(request)):
        return cli
    problem = f"{pin.describe()}, which isn't installed"
    raise search.make_error(problem, _suggest_fix(pin, request))


def _suggest_fix(pin: VersionPin, request: str) -> str:
    """Return how to install a version that fits a pin."""
    if is_number(request):
        return _suggest_command(pin.tool, request, pin.path)

    refers_to_code = request in (MIN_REQUIRED, LATEST_ALLOWED)
    constraint = pin.required if refers_to_code else join_constraints([request])
    if constraint and (version := find_oldest_allowed(constraint)):
        return _suggest_command(pin.tool, version, pin.path)
    return f"Install a version that matches, or {_PIN_A_NUMBER}"


async def _find_allowed(default: str, constraint: str, search: _Search) -> TerraformCli:
    """Return the default executable if it meets the constraint, or else the newest that does."""
    allows = partial(satisfies, constraint=constraint)
    try:
        cli = await search.inspect(default)
    except AgentRejected:
        for tool in _list_substitutes(default):
            if managed := await search.find(tool, allows):
                return managed
            if search.versions:
                raise _explain_unmet(tool, constraint, search) from None
        raise

    if allows(cli.version):
        if not constraint or not is_shim(cli.path):
            return cli
        if behind_shim := await search.find(cli.name, cli.version.__eq__):
            return behind_shim

    if newest := await search.find(cli.name, allows):
        return newest
    if cli.name == "tofu" and read_numbers(cli.version) >= _FIRST_LENIENT_TOFU:
        return cli
    raise _explain_unmet(cli.name, constraint, search)


def _list_substitutes(default: str) -> Sequence[str]:
    """Return the tools whose installed versions can replace a default executable that failed."""
    names = (default,) if default else EXECUTABLE_NAMES
    path = next(filter(None, map(search_path, names)), None)
    if path is None:
        return [name for name in names if name in EXECUTABLE_NAMES]

    # A real executable that is broken or too old stays an error: another could upgrade the state.
    return [path.name] if path.name in EXECUTABLE_NAMES and is_shim(path) else []


def _explain_unmet(tool: str, constraint: str, search: _Search) -> AgentRejected:
    requirement = f'required_version = "{constraint}"'
    version = find_oldest_allowed(constraint)
    if version is None:
        return AgentRejected(f"no version meets {requirement}; Foretell needs 1.0 or newer")

    problem = f"{requirement} needs a version of {tool} that isn't installed, such as {version}"
    return search.make_error(problem, _suggest_command(tool, version))


def _suggest_command(tool: str, version: str, pin_path: str = "") -> str:
    """Return a sentence with the command of a manager that the user has, or of the pin's own."""
    is_full = FULL_VERSION.fullmatch(version)
    by_regex = version if is_full else f"'latest:^{version}[.]'"
    by_prefix = version if is_full else f"latest:{version}."
    commands = {
        "mise": f"mise install {PLUGIN_NAMES[tool]}@{version}",
        "tenv": f"tenv {'tf' if tool == 'terraform' else tool} install {by_regex}",
        ENV_MANAGERS[tool]: f"{ENV_MANAGERS[tool]} install {by_regex}",
        "asdf": f"asdf install {PLUGIN_NAMES[tool]} {by_prefix}",
    }

    if pin_path.endswith(ASDF_FILE):
        preferred = "asdf"
    elif pin_path.endswith("-version"):
        preferred = ENV_MANAGERS[tool]
    else:
        preferred = "mise"
    manager = next(filter(search_path, (preferred, *commands)), preferred)
    return f"Install it with `{commands[manager]}`"


def _rank(version: str) -> tuple[tuple[int, ...], bool, str]:
    """Return a sort key. A prerelease comes before its release."""
    return read_numbers(version), "-" not in version, version


def describe_override(cli: TerraformCli, pin: VersionPin | None) -> str | None:
    """Return a note if an explicit executable isn't the pinned one."""
    if pin is None or (cli.name == pin.tool and pin.allows(cli.version)):
        return None
    return f"{pin.describe()}, but `bin` or FORETELL_TERRAFORM selects {cli.describe()}"
