"""The directory in which `foretell apply` runs Terraform, and its confinement."""

from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from msgspec import structs

from foretell.errors import AgentError
from foretell.frozen import Frozen
from foretell.system.isolation.confinement import Confinement
from foretell.system.tree import find_work_tree
from foretell.terraform.driver import RootModule
from foretell.terraform.execution.apply_inputs import ApplyInputs
from foretell.terraform.execution.result import ErrorKind, RunError, RunResult
from foretell.terraform.execution.state import WORKSPACES_DIR
from foretell.terraform.isolation import confine_plan, list_git_directories
from foretell.terraform.stack import Stack
from foretell.terraform.stand_ins.watch import StandInWatcher
from foretell.terraform.terragrunt.copy import UnitCopy
from foretell.terraform.working_directory import WorkingDirectory, set_up_directory

_AFTER_APPLY: Final = "The tool didn't get the content, so check what it has done"


class ApplyScratch(Frozen):
    """The temporary directories of one apply.

    Attributes:
        tmp: Terraform's TMPDIR.
        private_paths: Foretell's own secrets, such as the plan key.
        can_confine: Whether this machine can hide them from Terraform.
    """

    staging: Path
    tmp: Path
    private_paths: tuple[Path, ...]
    can_confine: bool

    def confine(
        self, apply: ApplyInputs, work: Path, variables: Mapping[str, str]
    ) -> Confinement | None:
        """Return the confinement for the steps before the approval is checked.

        Each directory that one of the `variables` names becomes writable.
        """
        if not self.can_confine:
            return None
        private = *self.private_paths, *apply.private_files, *list_git_directories(apply.directory)
        needed = [apply.cli.path]
        if apply.unit_tools:
            needed.append(apply.unit_tools.terragrunt.path)
        return confine_plan(work, self.tmp, variables, private=private, needed=needed)


@dataclass(frozen=True, slots=True, repr=False)
class ApplyDirectory:
    """Where and how Terraform runs.

    Attributes:
        work: A private directory, for the plan file.
        top: The directory that has all local modules.
        stand_ins: Watches the files that a copy has in place of those that the approval doesn't
            cover; see `terraform/stand_ins/`.
    """

    work: Path
    top: Path
    root: RootModule
    backend_config: tuple[str, ...]
    unit: UnitCopy | None = None
    stand_ins: StandInWatcher | None = None

    def find_opened_stand_in(self) -> str | None:
        """Return the error if a tool has opened a stand-in."""
        try:
            if self.stand_ins:
                self.stand_ins.check()
        except AgentError as error:
            return error.message
        return None

    def add_opened_stand_ins(self, result: RunResult) -> RunResult:
        """Return a failed result if a stand-in was opened, even if Terraform has succeeded.

        If the apply has failed with the name of a locked stand-in, its error gets the same advice.
        """
        problem = self.find_opened_stand_in()
        has_applied = any(step.name == "apply" for step in result.steps)
        if self.stand_ins and problem is None and has_applied and result.error:
            problem = self.stand_ins.explain(result.error.tail)
        if problem is None:
            return result

        if not has_applied:
            error = RunError(ErrorKind.BLOCKED, None, f"{problem}. Nothing was applied")
        else:
            # Keep Terraform's own error, which may be about a state that wasn't saved.
            error = result.error or RunError(ErrorKind.STEP, "apply", "")
            error = structs.replace(
                error, tail=f"{problem}. {_AFTER_APPLY}\n\n{error.tail}".strip()
            )
        return structs.replace(result, error=error)


async def copy_stack(stack: Stack, apply: ApplyInputs, scratch: ApplyScratch) -> WorkingDirectory:
    """Set up the same working directory as for a plan."""
    copy = set_up_directory(scratch.staging, scratch.tmp, stack, apply.unit_tools)
    if copy.own_sources:
        await copy.copy_history(find_work_tree(apply.directory))

    # Local states aren't copied, but `init` checks that the workspace's directory exists.
    workspace_dir = Path(WORKSPACES_DIR, apply.environment.get("TF_WORKSPACE", ""))
    if (apply.directory / workspace_dir).is_dir():
        (copy.module / workspace_dir).mkdir(parents=True, exist_ok=True)
    return copy


def use_copy(
    copy: WorkingDirectory,
    stack: Stack,
    apply: ApplyInputs,
    backend_config: tuple[str, ...],
    *,
    confinement: Confinement | None,
) -> ApplyDirectory:
    """Let Terraform run in the result of `copy_stack`."""
    root = copy.make_root_module(apply.cli.path, apply.environment, confinement)
    stand_ins = StandInWatcher(stack, copy)
    return ApplyDirectory(copy.root, copy.root, root, backend_config, copy.unit, stand_ins)
