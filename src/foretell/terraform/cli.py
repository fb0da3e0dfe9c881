"""Find `terraform`, `tofu` and `terragrunt`, and read their versions."""

import posixpath
import re
from contextlib import suppress
from datetime import timedelta
from pathlib import Path
from typing import Final

from foretell.errors import AgentRejected, ToolUnusable
from foretell.frozen import Frozen
from foretell.system import known_versions
from foretell.system.isolation.process import (
    CompletedProcess,
    Limits,
    ProcessError,
    run,
    search_path,
)
from foretell.system.output import tail
from foretell.system.toolchain import TERRAGRUNT, Toolchain
from foretell.terraform.driver import AUTOMATION_ENV, parse_version
from foretell.terraform.graph.syntax import parse_file
from foretell.terraform.graph.units import Unit
from foretell.text.decoding import decode_for_search

EXECUTABLE_NAMES: Final = ("terraform", "tofu")
"""Searched on PATH in this order."""

_SETUP_ACTIONS: Final = {
    "terraform": "hashicorp/setup-terraform",
    "tofu": "opentofu/setup-opentofu",
}
_NODE_SHEBANG: Final = b"#!/usr/bin/env node"
_LANGUAGE_BLOCK: Final = re.compile(r"\blanguage[ \t]*+\{")
_MIN_VERSION: Final = (1, 0)
_VERSION: Final = re.compile(r"(?<!\d)(\d++)\.(\d++)\.\S+")


class TerraformCli(Frozen):
    """An installed `terraform`, `tofu` or `terragrunt`.

    The `version` is "" for conda-forge's build of Terragrunt, which doesn't report one.
    """

    path: Path
    name: str
    version: str

    def describe(self) -> str:
        """Return the tool and its version, such as `terraform 1.5.7`."""
        return f"{self.name} {self.version}"

    @property
    def evaluates_variables_early(self) -> bool:
        """Whether a module's source can use variables. In Terraform, those are `const`."""
        return self._major_and_minor >= ((1, 8) if self.name == "tofu" else (1, 15))

    @property
    def has_backend_variables(self) -> bool:
        """Whether a backend and the state's encryption can use variables too."""
        return self.name == "tofu" and self.evaluates_variables_early

    @property
    def _major_and_minor(self) -> tuple[int, ...]:
        return tuple(map(int, self.version.split(".")[:2]))

    @property
    def needs_var_files_on_apply(self) -> bool:
        """Return whether `apply PLAN_FILE` needs the same `-var-file` options that `plan` got.

        The plan file omits ephemeral variables, and OpenTofu checks that the other variables still
        have their planned values. Older versions reject `-var-file` with a plan file, and
        Terraform 1.10.1 takes some unchanged values for changed (hashicorp/terraform#36181).
        """
        first = (1, 11) if self.name == "tofu" else (1, 10, 2)
        return known_versions.parse_version(self.version) >= first

    def advise_if_older(self) -> str:
        """Return a sentence that names the version, unless no later minor release is known."""
        version = known_versions.parse_version(self.version)
        if self.name == TERRAGRUNT.name:
            return known_versions.TERRAGRUNT.advise_if_older(version, "install it on PATH")
        known = known_versions.OPENTOFU if self.name == "tofu" else known_versions.TERRAFORM
        return known.advise_if_older(version, "install it, and pin it or set FORETELL_TERRAFORM")


async def find_terraform(executable: str) -> TerraformCli:
    """Return the CLI with this name or path. If it's empty, search PATH for `EXECUTABLE_NAMES`.

    Raises AgentRejected if there is none, or if it is older than 1.0.
    """
    names = (executable,) if executable else EXECUTABLE_NAMES
    for name in names:
        if path := search_path(name):
            return await _inspect_executable(path)
    raise AgentRejected(
        f"{' or '.join(names)} not found: install it on PATH, or set its path in FORETELL_TERRAFORM"
    )


def find_required_tool(module: Path, unit: Unit | None) -> str | None:
    """Return the only tool that a root module or a unit can run with, or None if both can."""
    if unit is None:
        # Terraform ignores these files, and would plan to destroy their resources.
        has_tofu_files = any(module.glob("*.tofu")) or any(module.glob("*.tofu.json"))
        return (
            "tofu" if has_tofu_files or any(map(_has_language_block, module.glob("*.tf"))) else None
        )

    name = posixpath.basename(unit.executable)
    return name if name in EXECUTABLE_NAMES else None


def _has_language_block(file: Path) -> bool:
    """Return whether a file has the block that only OpenTofu accepts, since 1.12."""
    # A link may lead out of the repository.
    text = decode_for_search(file.read_bytes()) if file.is_file(follow_symlinks=False) else ""
    parsed = parse_file(text) if _LANGUAGE_BLOCK.search(text) else None
    return parsed is not None and any(block.type == "language" for block in parsed.blocks)


def choose_executable(module: Path, unit: Unit | None) -> str:
    """Return the executable for a stack without a pin, or "" to search PATH."""
    if tool := find_required_tool(module, unit):
        return tool
    # Like Terragrunt, prefer OpenTofu if it's installed.
    return str(search_path("tofu") or "") if unit else ""


async def find_terragrunt(toolchain: Toolchain) -> TerraformCli:
    """Return `terragrunt`. Raises AgentRejected if it's missing, or older than 1.0."""
    try:
        path = await toolchain.find(TERRAGRUNT)
    except ToolUnusable as error:
        raise AgentRejected(error.message) from error

    completed = await run_tool(path, "--version")
    match = _VERSION.search(completed.stdout.decode(errors="replace"))
    # Older versions create the state's bucket without being asked.
    if match and (int(match[1]), int(match[2])) < _MIN_VERSION:
        raise AgentRejected(f"{path} has version {match[0]}; Foretell needs 1.0 or newer")
    version = match[0] if match else ""
    known_versions.TERRAGRUNT.log_if_newer(known_versions.parse_version(version))
    return TerraformCli(path, TERRAGRUNT.name, version)


def explain_action_wrapper(path: Path) -> str | None:
    """Return an error message if `path` is the wrapper script of a GitHub setup action.

    By default, the actions rename the executable to `NAME-bin`, and put a Node.js script in its
    place. That script crashes without the job's environment variables, which Terraform doesn't get.
    It also hides the exit code for changes, and copies unmasked plans to the step's outputs.
    """
    script = path.resolve()
    action = _SETUP_ACTIONS.get(script.name)
    if action is None or not script.with_name(f"{script.name}-bin").exists():
        return None

    with suppress(OSError), script.open("rb") as file:
        if file.read(len(_NODE_SHEBANG)) == _NODE_SHEBANG:
            return (
                f"Foretell can't run {script.name} through the wrapper script of {action}. Set "
                f"`{script.name}_wrapper: false` in that step of your workflow"
            )
    return None


async def run_tool(path: Path, *arguments: str) -> CompletedProcess:
    """Run a short command that reads no stack. Raises AgentRejected if it can't start."""
    limits = Limits(timedelta(seconds=30), memory_bytes=1024**3, output_bytes=65_536, network=True)
    try:
        return await run([str(path), *arguments], limits=limits, env=AUTOMATION_ENV)
    except ProcessError as error:
        raise AgentRejected(f"{path} can't run: {error.message}") from error


async def _inspect_executable(path: Path) -> TerraformCli:
    """Return the CLI with its version. Raises AgentRejected if it doesn't run or is too old."""
    if problem := explain_action_wrapper(path):
        raise AgentRejected(problem)

    completed = await run_tool(path, "version", "-json")
    version = parse_version(completed.stdout)
    match = _VERSION.fullmatch(version)
    if completed.returncode != 0 or match is None:
        raise AgentRejected(
            f"{path} is not a working terraform or tofu: {tail(completed.stderr, 300)}"
        )
    if (int(match[1]), int(match[2])) < _MIN_VERSION:
        raise AgentRejected(f"{path} has version {version}; Foretell needs 1.0 or newer")
    return TerraformCli(path, "tofu" if "tofu" in path.name else "terraform", version)
