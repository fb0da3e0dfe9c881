"""Make sure that `foretell apply` uses the right state, and doesn't lose it.

Terraform runs in a temporary copy of the stack, which has neither the user's `.terraform` directory
nor the module's local state. So the workspace has to be selected again, and each state that
Terraform would write to the copy has to end up in the work tree, the user's real directory.
"""

import os
import posixpath
import shutil
from collections.abc import Mapping
from pathlib import Path
from secrets import token_hex
from typing import Final

from foretell.frozen import replace
from foretell.terraform.driver import ERRORED_STATE, NO_WORKSPACE, CommandFailed, Terraform
from foretell.terraform.execution.operations import RunFailed
from foretell.terraform.execution.result import ErrorKind
from foretell.terraform.graph.hcp import HCP_BACKENDS, locate_hcp_state
from foretell.terraform.installation import find_workspace, get_data_dir, read_backend
from foretell.terraform.isolation import create_state_directory
from foretell.terraform.names import DEFAULT_WORKSPACE
from foretell.terraform.plan.approval import LOCAL_BACKEND, StateBackend

NO_STATE: Final = "no state"
"""The `RunError.step` for a stack that Foretell only guessed, and that has no state."""
WORKSPACES_DIR: Final = "terraform.tfstate.d"
"""Where the local backend keeps the states of workspaces by default."""


def find_state_directory(backend: StateBackend, work_tree_module: Path) -> Path | None:
    """Return the directory of a local state, or None for another backend."""
    if backend.type not in ("", LOCAL_BACKEND):
        return None
    if backend.workspace == DEFAULT_WORKSPACE:
        return work_tree_module / posixpath.dirname(str(backend.settings.get("path", "")))
    workspaces_dir = str(backend.settings.get("workspace_dir", WORKSPACES_DIR))
    return work_tree_module / workspaces_dir / backend.workspace


async def select_or_create_workspace(
    terraform: Terraform, name: str, state_directory: Path | None
) -> None:
    """Select a workspace, and create it if it's missing."""
    if state_directory:  # Terraform can't write there until the approval is checked.
        create_state_directory(state_directory, terraform.limits.confinement)
    await terraform.select_workspace(name, "-or-create")


async def select_existing_workspace(terraform: Terraform, name: str, refusal: str) -> None:
    """Select a workspace. If it's missing, raise RunFailed with the message `refusal`."""
    try:
        await terraform.select_workspace(name)
    except CommandFailed as failure:
        if NO_WORKSPACE not in failure.output:
            raise
        raise RunFailed(ErrorKind.BLOCKED, refusal, NO_STATE) from failure


async def use_state_of_work_tree(
    terraform: Terraform, backend: StateBackend, work_tree_module: Path
) -> None:
    """Point a local backend at the work tree. In the copy, the new state would be lost."""
    if not backend.type:  # `-backend-config` needs a backend block.
        block = f'terraform {{\n  backend "{LOCAL_BACKEND}" {{}}\n}}\n'
        # The name is random, because a fixed one could be that of an approved file.
        (terraform.directory / f"{token_hex(8)}_override.tf").write_text(block)

    paths = {"path": "terraform.tfstate", "workspace_dir": WORKSPACES_DIR, **backend.settings}
    config = (f"{name}={work_tree_module / path}" for name, path in paths.items())
    without_log = replace(terraform, log=lambda _: None)
    await without_log.init(config, "-reconfigure")


def require_backend_of_work_tree(
    backend: StateBackend, work_tree_module: Path, environment: Mapping[str, str]
) -> None:
    """Raise RunFailed if the work tree is initialized for another state than the copy's `backend`.

    For example, the user ran `terraform workspace select prod` and hashed a plan there. The copy is
    in the default workspace, where the same changes would have the same hash.
    """
    data_dir = get_data_dir(work_tree_module, environment)
    selected = read_backend(data_dir, find_workspace(data_dir, environment))
    if selected.type in HCP_BACKENDS:  # its location has the workspace's full name instead
        selected = replace(locate_hcp_state(selected, environment), workspace=backend.workspace)
    # If the work tree has no recorded backend, only the workspaces can be compared.
    expected = selected if selected.type else replace(backend, workspace=selected.workspace)
    if expected.location != backend.location:
        message = (
            f"{data_dir} selects another backend or workspace, but the apply runs in a clean "
            "copy. Nothing was applied. Pass --backend-config, or set TF_WORKSPACE"
        )
        raise RunFailed(ErrorKind.BLOCKED, message)


def keep_errored_state(copy: Path, work_tree_module: Path) -> None:
    """Rescue a state that Terraform couldn't save from the copy, which is about to be deleted."""
    source = copy / ERRORED_STATE
    if copy == work_tree_module or not os.path.isfile(source):
        return

    # The apply's code may have left links in the work tree. Never write through one.
    if work_tree_module != work_tree_module.resolve():
        return
    destination = work_tree_module / ERRORED_STATE
    destination.unlink(missing_ok=True)
    shutil.copy(source, destination)
    destination.chmod(0o600)
