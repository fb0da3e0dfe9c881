"""Run Terraform's commands for one plan, and explain their failures.

Invariants:

- No command locks or writes a real state. That is why a missing workspace isn't created.
- No command starts a run in HCP Terraform; see `terraform/initialization.py`.
- The config's `env` can't set the variables that Foretell relies on (`is_reserved_variable`).
- An error is masked before it is raised, because Terraform's output can quote secrets.

To plan a stack with the future outputs of an *upstream* (a stack whose outputs it reads), those
outputs are written to a local state file. An override file then points each
`terraform_remote_state` at it. A *unit* is a Terragrunt stack, for which the commands run through
Terragrunt.
"""

import asyncio
import re
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from datetime import timedelta
from pathlib import Path
from typing import Any, Final

from foretell.errors import AgentError, AgentRejected, InvalidRequest
from foretell.frozen import Frozen, NoRepr, replace
from foretell.model.digest import digest
from foretell.secrets.masking import Secrets
from foretell.secrets.names import SecretNames
from foretell.system.isolation.confinement import Confinement
from foretell.system.isolation.process import TimedOut
from foretell.system.net.allowed_servers import Network
from foretell.terraform.cli import TerraformCli
from foretell.terraform.cli_agent.running_plans import DIRECTORY_VARIABLE
from foretell.terraform.diagnostics import make_error
from foretell.terraform.driver import (
    AUTOMATION_ENV,
    NO_WORKSPACE,
    CommandFailed,
    Terraform,
    make_read_only_limits,
)
from foretell.terraform.encryption import needs_fallback
from foretell.terraform.graph.configuration import parse_module
from foretell.terraform.graph.hcp import HCP_BACKENDS, WORKSPACE_VARIABLE
from foretell.terraform.graph.outputs import PlannedOutputs, list_read_outputs
from foretell.terraform.graph.states import format_override
from foretell.terraform.initialization import Initializer
from foretell.terraform.installation import (
    list_module_directories,
    read_backend,
    read_lineage,
    read_previous_outputs,
)
from foretell.terraform.names import DATA_DIR
from foretell.terraform.plan.approval import StackSetup, StateBackend
from foretell.terraform.plan.messages import mask_message
from foretell.terraform.plan.origins import NO_ORIGINS, SecretOrigins
from foretell.terraform.plan.parse import parse
from foretell.terraform.plan.plan import REMOTE_STATE
from foretell.terraform.plan.redaction import MaskingRules, collect_secrets
from foretell.terraform.plan.stack_result import StackRun
from foretell.terraform.stack import read_module_files
from foretell.terraform.stand_ins.watch import StandInWatcher
from foretell.terraform.terragrunt.copy import UnitTools, reject_removed_options
from foretell.terraform.versions.needs import VersionNeeds
from foretell.terraform.working_directory import WorkingDirectory

_OVERRIDE_FILE: Final = "~foretell_override.tf"
"""Override files are merged in the order of their names, so this one comes last."""
_BACKEND_BLOCK: Final = re.compile(
    r'(?m)^[^#/\n]{0,80}\b(?:backend[ \t]++"?\w++"?|backend"[ \t]*+:|cloud)[ \t]*+\{'
)
"""Matches `backend "s3" {`, `"backend": {` and `cloud {`, but not after `#` or `//`."""
_RESERVED_PREFIXES: Final = (
    "TF_CLI_ARGS",
    "TF_DATA_DIR",
    "TF_WORKSPACE",
    "TF_PLUGIN_CACHE",
    *AUTOMATION_ENV,
)


def is_reserved_variable(variable: str) -> bool:
    """Return whether the variable controls how Terraform runs. A config's `env` can't list it."""
    is_search_path = variable in ("PATH", "LD_PRELOAD", "LD_LIBRARY_PATH")
    return is_search_path or variable.startswith(_RESERVED_PREFIXES)


def locate_planned_state(outputs: PlannedOutputs) -> str:
    """Return where a plan finds an upstream's planned outputs, relative to its root module."""
    return f"{DATA_DIR}/{digest('planned', outputs.state).replace(':', '-')}.tfstate"


def write_planned_states(directory: WorkingDirectory, upstreams: Sequence[PlannedOutputs]) -> None:
    """Make each `terraform_remote_state` of the upstreams read their planned outputs."""
    files = {outputs.address: locate_planned_state(outputs) for outputs in upstreams}
    if len(files) < len(set(upstreams)):  # different outputs for one address
        raise AgentRejected("two stacks that this one reads share a state: check their backends")

    for outputs in upstreams:
        state_file = directory.module / locate_planned_state(outputs)
        state_file.write_text(outputs.state, encoding="utf-8")

    tree = directory.tree.resolve()
    for module in list_module_directories(directory.module, directory.data_dir, directory.root):
        blocks = parse_module(read_module_files(tree, str(module))).select("data", REMOTE_STATE)
        if blocks:
            _write_override(module, tree, format_override(blocks, files, str(tree)))


def _write_override(module: Path, tree: Path, text: str) -> None:
    """Append to a module's override file, unless a symbolic link leads out of `tree`."""
    file = module / _OVERRIDE_FILE
    if file.resolve().is_relative_to(tree.resolve()):
        old = file.read_text("utf-8") if file.exists() else ""
        file.write_text(old + text, encoding="utf-8")


class PlanEnvironment(Frozen):
    """How the commands of a plan run.

    Attributes:
        timeout: The time limit for all commands together.
        variables: Terraform's environment variables: those of the config's `env`, and defaults.
        secrets: The config's secrets, to mask in messages.
        confine: Returns the confinement, given the working directory's `root` and `tmp`. None if
            this machine has no isolation.
        checkout: The user's work tree, or a relative path if there is none.
        network: Applies to Foretell's own requests, and not to Terraform.
        unit_tools: Set only for a Terragrunt unit.
        origins: The stack's secret origins, as far as they're known before Terragrunt runs.
    """

    cli: TerraformCli
    needs: VersionNeeds
    timeout: timedelta
    variables: NoRepr[Mapping[str, str]]
    secrets: NoRepr[frozenset[str]]
    secret_names: SecretNames
    confine: Callable[[Path, Path], Confinement] | None
    checkout: Path
    network: Network
    unit_tools: UnitTools | None = None
    origins: SecretOrigins = NO_ORIGINS


class PlanCommands:
    """Run the commands of one plan in its directory, without locking or writing the state.

    Each command raises AgentRejected or AgentUnavailable with Terraform's error.
    """

    def __init__(
        self,
        directory: WorkingDirectory,
        environment: PlanEnvironment,
        variable_options: Sequence[str],
        stand_ins: StandInWatcher,
    ) -> None:
        self.stand_ins = stand_ins
        self._variable_options = variable_options
        self.cli = environment.cli
        unit_tools = environment.unit_tools
        self._tools = (unit_tools.terragrunt, self.cli) if unit_tools else (self.cli,)
        self.directory = directory
        self._checkout = environment.checkout
        self._initializer = Initializer(directory.root, directory.unit, environment.network)
        self._secrets = environment.secrets
        self._secret_names = environment.secret_names
        self._origins = environment.origins

        if directory.unit:
            reject_removed_options(environment.variables)
        variables = {**environment.variables, DIRECTORY_VARIABLE: str(directory.root.parent)}
        confinement = None
        if environment.confine:
            confinement = environment.confine(directory.root, directory.tmp)
        root = directory.make_root_module(self.cli.path, variables, confinement)

        limits = replace(make_read_only_limits(environment.timeout), confinement=root.confinement)
        early = variable_options if self.cli.evaluates_variables_early else ()
        self._terraform = Terraform(
            root.command,
            root.directory,
            root.environment,
            limits,
            early_variables=early,
            has_backend_variables=self.cli.has_backend_variables,
        )

    async def init(
        self, backend: Mapping[str, Any], providers: Path | None, workspace: str | None
    ) -> None:
        """Run `init`. `providers` is a shared plugin cache, or None for a private one.

        Raises AgentRejected if `backend` is set but the configuration has no backend block, or if
        it plans remotely.
        """
        terraform = self._terraform
        if providers:
            environment = {**terraform.environment, "TF_PLUGIN_CACHE_DIR": str(providers)}
            terraform = replace(terraform, environment=environment)
        backend_files = self.directory.write_backend_config(backend)
        await self.directory.copy_history(self._checkout)

        unit = self.directory.unit
        try:
            async with self.stand_ins.add_around_init():
                if unit:
                    await unit.evaluate(terraform)
                await self._init(terraform, backend_files, workspace, "-reconfigure")
                if unit:
                    unit.check_module()
        except CommandFailed as failure:
            raise self._explain(failure) from failure

        if backend and not read_backend(self.directory.data_dir, None).type:
            raise AgentRejected(
                "backendConfig is set, but the configuration has no backend block: add "
                'terraform { backend "…" {} }'
            )

    async def _init(
        self, terraform: Terraform, files: Sequence[str], workspace: str | None, *options: str
    ) -> None:
        """Run `init`, and keep the workspace of an HCP backend for the next commands."""
        try:
            terraform = await self._initializer.init(
                terraform, files, *options, workspace=workspace
            )
        except AgentError as error:  # it names the backend's settings
            raise type(error)(Secrets(values=self._secrets).mask_text(error.message)) from error
        if selected := terraform.environment.get(WORKSPACE_VARIABLE):
            environment = {**self._terraform.environment, WORKSPACE_VARIABLE: selected}
            self._terraform = replace(self._terraform, environment=environment)

    async def find_backend(
        self, config: Mapping[str, Any], workspace: str | None
    ) -> StateBackend | None:
        """Return the backend, or None if `init` can't set it up. Downloads nothing."""
        with suppress(AgentRejected):  # `init` then fails, if the backend needs those commits
            await self.directory.copy_history(self._checkout)
        files = self.directory.write_backend_config(config)
        options = "-get=false", f"-plugin-dir={self.directory.plugin_cache}"
        try:
            async with self.stand_ins.add_around_init():
                if (unit := self.directory.unit) and unit.unit.secret_generators:
                    with suppress(CommandFailed, AgentRejected):  # only `read_secrets` needs it
                        await unit.evaluate(self._terraform)
                await self._init(self._terraform, files, workspace, *options)
        except AgentError:  # the HCP workspace is missing, or runs remotely
            return None
        except CommandFailed:
            # This is expected without modules and providers. `init` sets up the backend before it
            # needs them, so the failure only matters if a declared backend wasn't recorded.
            texts = self.directory.read_configuration()
            may_have_backend = bool(self.directory.unit) or any(map(_BACKEND_BLOCK.search, texts))
        else:
            may_have_backend = False

        backend = read_backend(self.directory.data_dir, workspace)
        backend = self._initializer.locate(backend, self._terraform)
        if self.directory.unit:
            backend = self.directory.unit.locate_backend(backend)
        return None if may_have_backend and not backend.type else backend

    async def select_workspace(self, workspace: str) -> None:
        """Select a workspace. If it doesn't exist, plan against an empty state."""
        if read_backend(self.directory.data_dir, None).type in HCP_BACKENDS:
            return  # `init` has selected it
        try:
            await self._terraform.select_workspace(workspace)
        except CommandFailed as failure:
            if NO_WORKSPACE not in failure.output:
                raise self._explain(failure) from failure
            await self._use_empty_state(workspace)

    async def _use_empty_state(self, workspace: str) -> None:
        """Switch to a local backend. Creating the workspace in the real one would write a state."""
        directory = self.directory
        states = f"{DATA_DIR}/workspaces"
        backend = f'terraform {{\n  backend "local" {{\n    workspace_dir = "{states}"\n  }}\n}}\n'
        _write_override(directory.module, directory.root, backend)
        (directory.module / states / workspace).mkdir(parents=True, exist_ok=True)
        try:
            await self._terraform.init((), "-reconfigure", "-get=false")
            await self._terraform.select_workspace(workspace)
        except CommandFailed as failure:
            raise self._explain(failure) from failure

    async def plan(self, installation: StackSetup, *, destroy: bool = False) -> StackRun:
        """Run `plan` and `show`. A failed plan is an error even if it wrote a plan file."""
        options = [*self._variable_options, "-destroy"] if destroy else self._variable_options
        file = self.directory.plan_file
        backend = self._initializer.locate(installation.backend, self._terraform)
        installation = replace(installation, backend=backend)
        try:
            exit_code = await self._terraform.plan(file, *options)
            document = await self._terraform.show(file)
            has_old_encryption = await needs_fallback(self._terraform)
        except CommandFailed as failure:
            raise self._explain(failure) from failure

        previous = await asyncio.to_thread(read_previous_outputs, file)
        lineage = read_lineage(file)
        run = StackRun(exit_code, document, installation, lineage, previous_outputs=previous)
        return replace(
            run, warnings=tuple(self._terraform.warnings), has_old_encryption=has_old_encryption
        )

    def read_origins(self) -> SecretOrigins:
        """Return the stack's secret origins, with the strings that Terragrunt has read so far."""
        unit = self.directory.unit
        return unit.complete_origins(self._origins) if unit else self._origins

    async def list_state(self) -> list[str]:
        """Return the addresses in the state. Their instance keys aren't masked."""
        try:
            return await self._terraform.list_state()
        except CommandFailed as failure:
            raise self._explain(failure) from failure

    def _explain(self, failure: CommandFailed) -> AgentError:
        """Return the error of a failed command, without secrets and temporary paths."""
        directory = self.directory
        unit = directory.unit
        command = f"{'terragrunt' if unit else self.cli.name} {failure.subcommand}"
        if isinstance(failure.__cause__, TimedOut):
            seconds = self._terraform.limits.timeout.total_seconds()
            return AgentRejected(
                f"{command} timed out: the whole plan took longer than {seconds:g} s. Increase "
                "`timeout` in the agent's config",
                reason="timeout",
            )

        plans = []
        with suppress(InvalidRequest):
            plans.append(parse(failure.incomplete_plan))
        rules = MaskingRules(self._secret_names, origins=self.read_origins())
        if unit:
            rules = replace(rules, secrets=unit.read_secrets())
        secrets = collect_secrets(*plans, rules=rules)
        # A failed function quotes its argument, and any output of another state may be sensitive.
        outputs = [output for plan in plans for output in list_read_outputs(plan)]
        secrets.collect([output.value for output in outputs], True)
        origins = rules.origins.add_outputs((output.name, output.value) for output in outputs)
        rules = replace(rules, secrets=self._secrets | secrets.list_values(), origins=origins)

        paths = [directory.tmp, directory.module, directory.tree, directory.root]
        if unit:
            paths.append(unit.root)
        return make_error(
            command,
            failure.output,
            mask=lambda text: mask_message(text, rules),
            secret_names=self._secret_names,
            directories=paths,
            version_advice=[tool.advise_if_older() for tool in self._tools],
        )
