"""Finish the setup of `foretell apply` between `init` and `plan`.

The stack's *installation* is the backend, providers and modules that `init` has set up. It must be
read before `plan`, whose code can change those files. A *unit* is a Terragrunt stack, and a
*merged* stack is one that a pull request has approved.
"""

from pathlib import Path

from foretell.errors import AgentRejected
from foretell.terraform.driver import Terraform
from foretell.terraform.execution import state
from foretell.terraform.execution.apply_inputs import ApprovedApply, MergedStack
from foretell.terraform.execution.masking import Masker
from foretell.terraform.execution.operations import RunFailed
from foretell.terraform.execution.result import ErrorKind
from foretell.terraform.installation import read_installation
from foretell.terraform.plan.approval import StackSetup
from foretell.terraform.terragrunt.copy import EXCLUDED, UnitCopy


async def finish_setup(
    apply: ApprovedApply, unit: UnitCopy | None, masker: Masker, terraform: Terraform
) -> StackSetup:
    """Select the state, add a unit's secrets to `masker`, and return the installation."""
    installation = _read_installation(apply, terraform)
    if unit:
        installation = await _evaluate_unit(unit, installation, terraform)
        masker.add_secrets(unit.read_secrets())
        if not installation.backend.type:
            message = "the unit has no backend, so its state would be lost: add `remote_state`"
            raise RunFailed(ErrorKind.BLOCKED, message)

    backend = installation.backend
    if apply.merged:
        if backend.relative_state_path:
            message = (
                "the state is a file in the checkout, which this job would lose: add a backend"
            )
            raise RunFailed(ErrorKind.BLOCKED, message)
        state_directory = state.find_state_directory(backend, apply.directory)
        await _select_workspace(apply.merged, terraform, state_directory)
    elif apply.stack and backend.relative_state_path:
        await state.use_state_of_work_tree(terraform, backend, apply.directory)
    return installation


def _read_installation(apply: ApprovedApply, terraform: Terraform) -> StackSetup:
    data_dir = state.get_data_dir(terraform.directory, terraform.environment)
    if apply.merged:
        workspace = apply.merged.workspace
    else:
        workspace = state.find_workspace(data_dir, terraform.environment)

    # In a confined copy, all modules have to be inside. Otherwise they may be anywhere.
    confinement = terraform.limits.confinement
    top = confinement.work if confinement and apply.stack else None
    try:
        return read_installation(terraform.directory, data_dir, workspace, top or Path("/"))
    except AgentRejected as error:
        raise RunFailed(ErrorKind.BLOCKED, error.message) from error


async def _evaluate_unit(
    unit: UnitCopy, installation: StackSetup, terraform: Terraform
) -> StackSetup:
    """Return the installation with the unit's backend, source and hooks."""
    try:
        await unit.evaluate(terraform)
        unit.check_module()
        return unit.complete_setup(installation)
    except AgentRejected as error:
        step = EXCLUDED if error.reason == EXCLUDED else None
        raise RunFailed(ErrorKind.BLOCKED, error.message, step) from error


async def _select_workspace(
    merged: MergedStack, terraform: Terraform, state_directory: Path | None
) -> None:
    if not merged.workspace:
        return
    if refusal := merged.ambiguity_if_no_state:  # Never create the workspace of a guess.
        await state.select_existing_workspace(terraform, merged.workspace, refusal)
    else:
        await state.select_or_create_workspace(terraform, merged.workspace, state_directory)
