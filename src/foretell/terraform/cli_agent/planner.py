"""Run one Terraform plan, in a temporary copy of its stack.

Invariant: a plan changes neither the repository nor a state. Terraform works on a copy of the
stack's files, under the confinement from `environment.py`. The copy is deleted afterward.

The order of the steps matters:

1. `init` runs before a state in the repository is copied. Otherwise, `init` would migrate that
   state to whichever backend the pull request configures.
2. The backend and the providers are recorded right after `init`, before `plan` runs providers.
3. The upstreams' outputs are written after `init`, because the modules that it downloads may
   read them too. An upstream is a stack whose outputs this one reads.
"""

import asyncio
import posixpath
import shutil
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from pathlib import Path

from foretell.engine.agent.interface import AgentTools
from foretell.errors import AgentError
from foretell.frozen import Frozen, replace
from foretell.model.inputs.dispatch import DispatchContext
from foretell.system.tree import safe_join
from foretell.terraform.cli_agent.commands import (
    PlanCommands,
    PlanEnvironment,
    write_planned_states,
)
from foretell.terraform.cli_agent.config import TerraformConfig
from foretell.terraform.cli_agent.providers import ProviderCache
from foretell.terraform.cli_agent.running_plans import RunningPlans
from foretell.terraform.graph.outputs import PlannedOutputs
from foretell.terraform.installation import read_installation
from foretell.terraform.plan.approval import StackSetup, StateBackend
from foretell.terraform.plan.stack_result import StackRun
from foretell.terraform.stack import Stack
from foretell.terraform.stand_ins.watch import NOT_WATCHED, reject_opened_stand_ins
from foretell.terraform.terragrunt.copy import EXCLUDED
from foretell.terraform.versions.choice import describe_override
from foretell.terraform.working_directory import WorkingDirectory


class StackPlanner(Frozen):
    """Plans one revision of a stack."""

    tools: AgentTools
    plans: RunningPlans
    providers: ProviderCache

    async def plan(
        self,
        context: DispatchContext,
        config: TerraformConfig,
        stack: Stack,
        environment: PlanEnvironment,
        *,
        upstreams: Sequence[PlannedOutputs] = (),
    ) -> StackRun:
        """Return the unmasked plan. If the context `destroys` the stack, that is a destroy plan.

        Raises:
            ForetellError: A command failed. The error has Terraform's message.
        """
        isolation = self.tools.isolation
        async with self.open_commands(context, config, stack, environment) as terraform:
            directory = terraform.directory
            unit = directory.unit  # set only for a Terragrunt stack
            if unit:
                # Terragrunt resolves its `dependency` blocks before it runs `init`.
                unit.use_planned_outputs(upstreams)

            installation = await self._open_state(terraform, config, stack)
            lacks_state_file = _lacks_state_file(stack, installation.backend, directory)
            if upstreams:
                await isolation.run(write_planned_states, directory, upstreams)

            run = await terraform.plan(installation, destroy=context.destroys)
            override = describe_override(environment.cli, environment.needs.pin)
            notes = [override] if override else []
            if terraform.stand_ins.is_unwatched:
                notes.append(NOT_WATCHED)
            run = replace(run, notes=tuple(notes), lacks_state_file=lacks_state_file)
            if unit:
                await isolation.run(unit.check_paths, run.document)
                providers = await isolation.run(unit.list_generated_providers, stack)
                run = replace(run, secrets=unit.read_secrets(), generated_providers=providers)
            return replace(run, origins=await asyncio.to_thread(terraform.read_origins))

    async def list_state(
        self,
        context: DispatchContext,
        config: TerraformConfig,
        stack: Stack,
        environment: PlanEnvironment,
    ) -> list[str] | None:
        """Return the unmasked addresses in the stack's state, or None if it can't be read."""
        async with self.open_commands(context, config, stack, environment) as terraform:
            try:
                installation = await self._open_state(terraform, config, stack)
                if _lacks_state_file(stack, installation.backend, terraform.directory):
                    return None
                return await terraform.list_state()
            except AgentError as error:
                if error.reason == EXCLUDED:
                    raise
                return None

    @asynccontextmanager
    async def open_commands(
        self,
        context: DispatchContext,
        config: TerraformConfig,
        stack: Stack,
        environment: PlanEnvironment,
    ) -> AsyncIterator[PlanCommands]:
        """Yield the commands for a new copy of the stack, and delete that copy afterward.

        Raises AgentRejected with the reason UNDECLARED_FILE if a tool needed a file that it lacks.
        """
        async with (
            self.plans.create_directory(
                context.invocation_id, stack, environment.unit_tools
            ) as directory,
            reject_opened_stand_ins(stack, directory) as stand_ins,
        ):
            yield PlanCommands(directory, environment, config.variable_options, stand_ins)

    async def _open_state(
        self, terraform: PlanCommands, config: TerraformConfig, stack: Stack
    ) -> StackSetup:
        """Run `init`, and select the stack's state."""
        directory = terraform.directory
        async with self.providers.use_cache(terraform.cli, directory) as providers:
            await terraform.init(stack.backend_config, providers, config.workspace)
        installation = await self._read_installation(directory, config.workspace)

        await asyncio.to_thread(_copy_state, stack, installation.backend, directory)
        if config.workspace is not None:
            await terraform.select_workspace(config.workspace)
        return installation

    async def _read_installation(
        self, directory: WorkingDirectory, workspace: str | None
    ) -> StackSetup:
        """Return the backend, providers and modules that `init` has set up."""
        installation = await self.tools.isolation.run(
            read_installation, directory.module, directory.data_dir, workspace, directory.root
        )
        if directory.unit:
            return await asyncio.to_thread(directory.unit.complete_setup, installation)
        return installation


def find_state_file(stack: Stack, backend: StateBackend) -> Path | None:
    """Return the state file, if the backend keeps it in the repository and it exists."""
    if not backend.relative_state_path:
        return None
    file = safe_join(stack.tree, posixpath.join(stack.module, backend.relative_state_path))
    return file if file.is_file() else None


def _lacks_state_file(stack: Stack, backend: StateBackend, directory: WorkingDirectory) -> bool:
    """Return whether the backend keeps the state in the repository, but the copy has none."""
    copy = replace(stack, tree=directory.tree)
    return bool(backend.relative_state_path) and find_state_file(copy, backend) is None


def _copy_state(stack: Stack, backend: StateBackend, directory: WorkingDirectory) -> None:
    """Copy a state from the repository to the working directory. Call this only after `init`."""
    if file := find_state_file(stack, backend):
        name = posixpath.join(stack.module, backend.relative_state_path)
        copy = safe_join(directory.tree, name)
        copy.parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(file, copy)
