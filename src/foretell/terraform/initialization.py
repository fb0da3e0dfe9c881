"""Run `init` for a plan or an apply, without creating an HCP workspace or preparing a remote run.

`init` creates a missing workspace of a `cloud` block or the `remote` backend. So the backend is
read from the code, and checked first. Only Terragrunt can put a unit's code together, so for a unit
the wrapper holds back the first `init` if that code may have such a backend.

The code can't always be parsed, so the backend that `init` has recorded is checked too.
"""

from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any

from foretell.frozen import Frozen, replace
from foretell.system.net.allowed_servers import Network
from foretell.terraform.driver import CommandFailed, Terraform
from foretell.terraform.execution_mode import require_local_execution
from foretell.terraform.graph.configuration import read_values
from foretell.terraform.graph.hcp import (
    HCP_BACKENDS,
    WORKSPACE_VARIABLE,
    HcpWorkspace,
    find_hcp_workspace,
    locate_hcp_state,
)
from foretell.terraform.graph.interface import StackInputs, read_declared_backend
from foretell.terraform.installation import get_data_dir, read_backend
from foretell.terraform.names import DEFAULT_WORKSPACE
from foretell.terraform.plan.approval import StateBackend
from foretell.terraform.stack import read_module_files
from foretell.terraform.terragrunt.copy import UnitCopy
from foretell.terraform.terragrunt.wrapper import may_use_hcp
from foretell.text.decoding import decode_for_search


class Initializer(Frozen):
    """Initializes one root module.

    Attributes:
        top: The directory that the module's files can't leave through links.
    """

    top: Path
    unit: UnitCopy | None
    network: Network

    async def init(
        self,
        terraform: Terraform,
        backend_config: Sequence[str],
        *options: str,
        workspace: str | None,
    ) -> Terraform:
        """Run `init`, and return the driver for the next commands.

        For an HCP backend, that driver has `workspace` in TF_WORKSPACE, because `init` needs it.
        For any other backend, the caller selects it afterward.

        Raises:
            CommandFailed: `init` failed.
            AgentError: The HCP workspace is missing, or runs Terraform remotely.
        """
        if self.unit:
            try:
                await terraform.init(backend_config, *options)
            except CommandFailed:
                if not self.unit.is_init_held():
                    raise
            if not self.unit.is_init_held():
                await self._check_recorded_backend(terraform, workspace, checked=None)
                return terraform

        checked = None
        backend = self._read_declared_backend(terraform, backend_config, workspace)
        if backend.type in HCP_BACKENDS:
            environment = self._read_environment(terraform)
            await require_local_execution(backend, environment, self.network)
            checked = find_hcp_workspace(backend, environment)
            if workspace and workspace != DEFAULT_WORKSPACE:
                variables = {**terraform.environment, WORKSPACE_VARIABLE: workspace}
                terraform = replace(terraform, environment=variables)
            # A `cloud` block rejects this option.
            options = tuple(option for option in options if option != "-reconfigure")

        await terraform.init(backend_config, *options)
        await self._check_recorded_backend(terraform, workspace, checked)
        return terraform

    def locate(self, backend: StateBackend, terraform: Terraform) -> StateBackend:
        """Return a recorded backend with the settings that Terraform took from its variables."""
        return locate_hcp_state(backend, self._read_environment(terraform))

    def _read_environment(self, terraform: Terraform) -> Mapping[str, str]:
        """Return Terraform's variables, to which a unit's `extra_arguments` can add."""
        return self.unit.read_last_call().environment if self.unit else terraform.environment

    async def _check_recorded_backend(
        self, terraform: Terraform, workspace: str | None, checked: HcpWorkspace | None
    ) -> None:
        data_dir = get_data_dir(terraform.directory, terraform.environment)
        backend = read_backend(data_dir, workspace)
        if backend.type in HCP_BACKENDS:
            environment = self._read_environment(terraform)
            if find_hcp_workspace(backend, environment) != checked:
                await require_local_execution(backend, environment, self.network)

    def _read_declared_backend(
        self, terraform: Terraform, backend_config: Sequence[str], workspace: str | None
    ) -> StateBackend:
        """Return the backend that `init` would set up. Its settings may have unknown parts."""
        module = terraform.directory.resolve()
        if not may_use_hcp(str(module)):  # much faster than parsing
            return StateBackend()

        environment = self._read_environment(terraform)
        var_files = _select_values(terraform.early_variables, "-var-file=")
        assignments = _select_values(terraform.early_variables, "-var=")
        inputs = StackInputs(
            module=str(module),
            var_files=[str(module / name) for name in var_files],
            workspace=workspace or DEFAULT_WORKSPACE,
            variables={
                name.removeprefix("TF_VAR_"): value
                for name, value in environment.items()
                if name.startswith("TF_VAR_")
            },
            overrides=dict(text.split("=", 1) for text in assignments),
        )
        suffixes = [Path(name).name for name in var_files]
        backend = read_declared_backend(
            inputs, lambda directory: read_module_files(self.top, directory, suffixes)
        )
        if backend.type not in HCP_BACKENDS:
            return backend
        settings = self._read_backend_config(module, backend_config)
        return replace(backend, settings={**backend.settings, **settings})

    def _read_backend_config(self, module: Path, entries: Sequence[str]) -> dict[str, Any]:
        """Return the settings in the values of `-backend-config`: files, or `key=value`."""
        all_entries = entries
        if self.unit:  # it can add entries, but must not make Foretell read files outside of `top`
            all_entries = _select_values(self.unit.read_last_call().arguments, "-backend-config=")

        settings: dict[str, Any] = {}
        for entry in all_entries:
            name, equals, value = entry.partition("=")
            file = (module / entry).resolve()
            if equals:
                settings[name] = value
            elif file.is_file() and (entry in entries or file.is_relative_to(self.top.resolve())):
                settings |= read_values(entry, decode_for_search(file.read_bytes())) or {}
        return settings


def _select_values(arguments: Iterable[str], option: str) -> list[str]:
    return [argument.removeprefix(option) for argument in arguments if argument.startswith(option)]
