"""Convert a user's binary plan file to JSON, with `terraform show -json`."""

import os
from datetime import timedelta
from pathlib import Path
from typing import Final

from foretell.errors import InvalidRequest
from foretell.system.isolation.process import search_path
from foretell.system.output import tail
from foretell.terraform.cli import EXECUTABLE_NAMES, explain_action_wrapper
from foretell.terraform.driver import CommandFailed, Terraform, make_read_only_limits

_TIMEOUT: Final = timedelta(minutes=5)
_INHERITED_VARIABLES: Final = (
    "HOME",
    "TMPDIR",
    "TF_DATA_DIR",
    "TF_CLI_CONFIG_FILE",
    "TF_PLUGIN_CACHE_DIR",
    "TF_WORKSPACE",
    "TF_ENCRYPTION",
)
_MAX_ERROR_CHARS: Final = 1000


async def convert_plan_file(path: Path, executable: str) -> bytes:
    """Return the plan as JSON. If `executable` is "", try terraform and then tofu.

    `terraform init` must have run in the current directory, or in that of the plan file.

    Raises:
        InvalidRequest: No executable is installed, or none can read the file.
    """
    candidates = [executable] if executable else list(filter(search_path, EXECUTABLE_NAMES))
    if not candidates:
        raise InvalidRequest(
            f"{path} is a binary plan file, but neither terraform nor tofu is on PATH: set "
            "--bin, or pass the output of `show -json`"
        )

    failures = []
    for name in candidates:
        if problem := explain_action_wrapper(search_path(name) or Path(name)):
            failures.append(problem)
            continue
        try:
            return await _make_driver(path, name).show(path.absolute())
        except CommandFailed as failure:
            failures.append(f"{name} show -json failed: {tail(failure.output, _MAX_ERROR_CHARS)}")
    raise InvalidRequest(f"{path} can't be read; " + "; ".join(failures))


def _make_driver(plan: Path, executable: str) -> Terraform:
    environment = {name: os.environ[name] for name in _INHERITED_VARIABLES if name in os.environ}
    if Path(executable).name != executable:  # a relative path would break in another directory
        executable = str(Path(executable).absolute())

    directory = _find_initialized_directory(plan)
    return Terraform((executable,), directory, environment, make_read_only_limits(_TIMEOUT))


def _find_initialized_directory(plan: Path) -> Path:
    """Return the directory where `terraform init` ran: the current one, or the plan file's."""
    plan_directory = plan.absolute().parent
    if (plan_directory / ".terraform").exists() and not Path(".terraform").exists():
        return plan_directory
    return Path.cwd()
