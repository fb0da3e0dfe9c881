"""Run Terraform for one target: in isolation, and in a clean copy of its stack."""

import asyncio
import filecmp
import posixpath
import re
import shutil
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Final

from foretell.engine.agent.interface import AgentTools
from foretell.errors import AgentError, AgentRejected, InvalidRequest
from foretell.model.context import ComparisonMode, DispatchContext
from foretell.model.digest import digest
from foretell.secrets.names import get_name_patterns
from foretell.system.isolation.confinement import Confinement
from foretell.system.toolchain import TOFU
from foretell.system.tree import find_work_tree, safe_join
from foretell.terraform.cli import (
    EXECUTABLE_NAMES,
    TerraformCli,
    choose_executable,
    find_terraform,
    find_terragrunt,
)
from foretell.terraform.graph.configuration import (
    StackInputs,
    have_same_backend,
    list_encryption_settings,
    list_guarded,
)
from foretell.terraform.graph.expressions import is_known
from foretell.terraform.graph.outputs import PlannedOutputs
from foretell.terraform.installation import read_installation
from foretell.terraform.isolation import can_isolate, confine_plan, list_git_directories
from foretell.terraform.local.commands import PlanCommands, PlanEnvironment, write_planned_states
from foretell.terraform.local.config import TerraformConfig
from foretell.terraform.local.providers import ProviderCache
from foretell.terraform.local.running_plans import RunningPlans, WorkingDirectory
from foretell.terraform.local.settings import TerraformSettings
from foretell.terraform.local.side import (
    PreparedSide,
    check_out_stack,
    check_out_tree,
    prepare_side,
)
from foretell.terraform.missing_content import require_content
from foretell.terraform.plan.approval import StateBackend
from foretell.terraform.plan.stack_result import (
    BaseComparison,
    StackRun,
    destroys_objects,
    list_common_changes,
)
from foretell.terraform.repositories import LOCAL_REPOSITORY
from foretell.terraform.stack import Stack, find_version_files, read_stack
from foretell.terraform.terragrunt.copy import UnitTools

_PLAN_VERSION: Final = re.compile(rb'"terraform_version": ?"([\w.-]++)"')
_EXACT_VERSION: Final = re.compile(rb"\s*+v?(\d++\.\d++\.\d[\w.-]{0,30})")


@dataclass(frozen=True, slots=True)
class StackRunner:
    """Runs the commands of plans. All methods raise ForetellError with Terraform's message."""

    tools: AgentTools
    plans: RunningPlans
    providers: ProviderCache

    async def can_isolate(self) -> bool:
        """Return whether this machine can keep Foretell's secrets from Terraform."""
        return await self.tools.cache.get_or_create("terraform-isolation", can_isolate)

    async def check_out(self, context: DispatchContext, prepared: PreparedSide) -> Stack:
        """Return the stack to plan: the proposed one, or the current one of a removed target."""
        return await check_out_stack(context, context.side, prepared.config, self.tools)

    async def run(
        self,
        context: DispatchContext,
        prepared: PreparedSide,
        stack: Stack,
        environment: PlanEnvironment,
        upstreams: Sequence[PlannedOutputs] = (),
    ) -> StackRun:
        """Plan the stack with the upstreams' outputs, and compare it with the base's."""
        run = await self._plan(context, prepared.config, stack, environment, upstreams)
        base, secrets = await self._compare_with_base(
            context, prepared, stack, environment, run.installation.backend
        )
        if context.mode is ComparisonMode.REVISIONS and context.current and context.proposed:
            pending = await self._find_pending(context, stack, environment, run, bool(upstreams))
            base = replace(base, pending=pending)
        base = replace(base, changes_encryption=await self.changes_encryption(context, stack))
        return replace(run, base=base, secrets=run.secrets | prepared.secrets | secrets)

    async def changes_encryption(self, context: DispatchContext, stack: Stack) -> bool:
        """Return whether OpenTofu is to encrypt the stack's state in another way than before."""
        side, isolated = context.current, self.tools.isolation.run
        if not (side and context.proposed and (new := await isolated(_digest_encryption, stack))):
            return False
        try:
            config = (await prepare_side(context, side, self.tools, ("planKey", "env"))).config
            old = await check_out_stack(context, side, config, self.tools)
        except AgentRejected:  # the base doesn't have this stack
            return False
        return new != await isolated(_digest_encryption, old)

    async def _find_pending(
        self,
        context: DispatchContext,
        stack: Stack,
        environment: PlanEnvironment,
        run: StackRun,
        has_new_outputs: bool,
    ) -> frozenset[str]:
        """Return the changes that the base has too. Only a deletion is worth a second plan."""
        side, isolated = context.current, self.tools.isolation.run
        with suppress(AgentError, InvalidRequest):  # the base may be what this change repairs
            is_destructive = await isolated(destroys_objects, run.document)
            if side and is_destructive:
                config = (await prepare_side(context, side, self.tools, ("planKey", "env"))).config
                old = await check_out_stack(context, side, config, self.tools)
                # The base runs with the head's variables and tools.
                envs = [item.agent_config.get("env") for item in (side, context.side)]
                is_comparable = envs[0] == envs[1] and bool(old.unit) == bool(stack.unit)
                if is_comparable and (has_new_outputs or old.scope != stack.scope):
                    await isolated(require_content, old)
                    base = await self._plan(context, config, old, environment, ())
                    if base.installation.backend == run.installation.backend:
                        return await isolated(list_common_changes, base.document, run.document)
        return frozenset()

    async def _plan(
        self,
        context: DispatchContext,
        config: TerraformConfig,
        stack: Stack,
        environment: PlanEnvironment,
        upstreams: Sequence[PlannedOutputs],
    ) -> StackRun:
        unit_tools = environment.unit_tools
        async with self.plans.create_directory(
            context.invocation_id, stack, unit_tools
        ) as directory:
            terraform, unit = (
                PlanCommands(directory, environment, config.variable_options),
                directory.unit,
            )
            if unit:
                unit.use_planned_outputs(upstreams)
            async with self.providers.use_cache(environment.cli, directory) as providers:
                await terraform.init(stack.backend_config, providers)
            installation = await self.tools.isolation.run(
                read_installation,
                directory.module,
                directory.data_dir,
                config.workspace,
                directory.root,
            )
            if unit:
                installation = await asyncio.to_thread(unit.complete_setup, installation)
            await asyncio.to_thread(_copy_state, stack, installation.backend, directory)
            if config.workspace is not None:
                await terraform.select_workspace(config.workspace)
            if upstreams:
                await self.tools.isolation.run(write_planned_states, directory, upstreams)
            run = await terraform.plan(installation, destroy=not context.proposed)
            run = replace(run, notes=tuple(_check_version(stack, run.document, environment.cli)))
            if unit:
                await self.tools.isolation.run(unit.check_paths, run.document)
                run = replace(run, secrets=unit.read_secrets())
        return run

    async def _compare_with_base(
        self,
        context: DispatchContext,
        head: PreparedSide,
        stack: Stack,
        environment: PlanEnvironment,
        backend: StateBackend,
    ) -> tuple[BaseComparison, frozenset[str]]:
        """Return where the current side has its state, and the secrets of that side's config."""
        if context.current is None or context.proposed is None:
            return BaseComparison(), frozenset()
        try:
            base = await prepare_side(context, context.current, self.tools, ("planKey", "env"))
            config, repository = base.config, base.config.repository
            tree = (await check_out_tree(context, context.current, config, self.tools)).root
        except AgentRejected:  # on a server, the deployed version doesn't have to name a commit
            return BaseComparison(
                is_unreadable=context.mode is ComparisonMode.REVISIONS
            ), frozenset()
        if not safe_join(tree, repository.path).is_dir():
            return BaseComparison(), frozenset()
        var_files = [name for name in config.var_files if (tree / repository.path / name).is_file()]
        base_stack = await self.tools.isolation.run(read_stack, tree, repository.path, var_files)
        try:
            backend_config = config.backend_files, config.backend_config
            base_stack = await self.tools.isolation.run(base_stack.with_backend, *backend_config)
        except AgentRejected:
            return BaseComparison(is_unreadable=True), frozenset()
        # An uncommitted state differs after each apply.
        is_committed = context.revisions is None or bool(context.revisions.head.revision)
        is_edited = is_committed and _differs_in_state(base_stack, stack, backend)
        unguarded = await self.tools.isolation.run(_list_unguarded, base_stack, stack)
        comparison = BaseComparison(is_state_edited=is_edited, unguarded=unguarded)
        settings = base_stack.backend_config, config.workspace
        has_same_variables = config.variable_options == head.config.variable_options
        is_same = settings == (stack.backend_config, head.config.workspace) and (
            await self.tools.isolation.run(_has_same_backend, base_stack, stack, has_same_variables)
        )
        # The state may have sensitive outputs of an upstream that only the base still reads.
        if is_same and _list_read_units(base_stack) <= _list_read_units(stack):
            return comparison, frozenset()
        if base_stack.unit and not stack.unit:
            environment = await self.make_environment(context, head, base_stack)
        unit_tools = environment.unit_tools
        async with self.plans.create_directory(
            context.invocation_id, base_stack, unit_tools
        ) as directory:
            terraform = PlanCommands(directory, environment, config.variable_options)
            base_backend = await terraform.find_backend(base_stack.backend_config, config.workspace)
            secrets = base.secrets | (
                directory.unit.read_secrets() if directory.unit else frozenset()
            )
        if is_same:
            return comparison, secrets
        return replace(comparison, backend=base_backend, is_unreadable=not base_backend), secrets

    async def make_environment(
        self, context: DispatchContext, prepared: PreparedSide, stack: Stack
    ) -> PlanEnvironment:
        """Check the stack's files, find the executables, and decide what they can see."""
        await self.tools.isolation.run(stack.check_nesting)
        await self.tools.isolation.run(require_content, stack)
        cli, variables = await self._find_cli(prepared.config.bin, stack), prepared.variables
        unit_tools = None
        if stack.unit:
            find = partial(find_terragrunt, self.tools.toolchain)
            terragrunt = await self.tools.cache.get_or_create("terragrunt", find)
            checkout = find_checkout(context, prepared.config.repository.url)
            unit_tools = UnitTools(terragrunt, cli.path, checkout, await self.can_isolate())
        settings, names = self.tools.settings, get_name_patterns(context.compare)
        confine: Callable[[Path, Path], Confinement] | None = None
        if await self.can_isolate():
            # A writable home directory has files that this user's other programs run.
            named = variables if settings.trusted else {**variables, "HOME": ""}
            private = *settings.private_paths, *prepared.secret_files
            source = context.side.checkout
            private += list_git_directories(
                Path.cwd(), *([Path(source.repository)] if source else ())
            )
            needed = (
                cli.path,
                self.providers.directory,
                *([unit_tools.terragrunt.path] if unit_tools else ()),
            )
            confine = partial(confine_plan, environment=named, private=private, needed=needed)
        timeout = prepared.config.timeout
        return PlanEnvironment(cli, timeout, variables, prepared.mask, names, confine, unit_tools)

    async def _find_cli(self, requested: str | None, stack: Stack) -> TerraformCli:
        """Find the executable: the config's `bin`, else FORETELL_TERRAFORM, else search PATH.

        On a Foretell server, `bin` must be `terraform`, `tofu` or equal to FORETELL_TERRAFORM.
        """
        settings = self.tools.settings
        configured = str(settings.get(TerraformSettings).terraform or "")
        executable = requested or configured
        if not settings.is_local and executable not in ("", configured, *EXECUTABLE_NAMES):
            raise AgentRejected(
                f"bin: {executable} is not allowed: a server runs only the executable in "
                f"FORETELL_TERRAFORM, or {' or '.join(EXECUTABLE_NAMES)} on its PATH"
            )
        if settings.in_pipeline and "/" in executable and not executable.startswith("/"):
            raise AgentRejected(
                f"bin: {executable} is not allowed in a CI job, because a pull request can replace "
                "a file of the checkout: use a name or an absolute path"
            )
        executable = executable or choose_executable(stack.tree / stack.module, stack.unit)
        if executable == TOFU.name:  # download OpenTofu only if it was asked for by name
            executable = str(await self.tools.toolchain.find(TOFU))
        return await self.tools.cache.get_or_create(
            f"terraform-cli:{executable}", lambda: find_terraform(executable)
        )


def _check_version(stack: Stack, document: bytes, cli: TerraformCli) -> Iterator[str]:
    """Compare a version file with the plan. A version manager chooses the version by directory."""
    used = _PLAN_VERSION.search(document)
    for path in find_version_files(stack.tree, stack.module):
        wanted = _EXACT_VERSION.match((stack.tree / path).read_bytes())
        if used and wanted and cli.name in posixpath.basename(path) and wanted[1] != used[1]:
            yield (
                f"{path} asks for version {wanted[1].decode()}, but {used[1].decode()} made this "
                "plan. Install that version, or set `bin`"
            )


def find_checkout(context: DispatchContext, url: str) -> Path:
    """Return the user's work tree of the planned repository, or else the name of a clone."""
    if url != LOCAL_REPOSITORY:
        return Path(posixpath.basename(url.partition("?")[0].rstrip("/")).removesuffix(".git"))
    # The source of uncommitted files is a copy.
    commits = [source for source in context.revisions or () if source.revision]
    directory = Path(commits[0].repository) if commits else Path.cwd()
    try:
        return find_work_tree(directory.resolve())
    except InvalidRequest:
        return Path(directory.name)


def _digest_encryption(stack: Stack) -> str:
    """Return a digest of the settings for the state's encryption, or "" if there are none."""
    inputs = StackInputs(stack.module, var_files=stack.var_files, variables=stack.inputs)
    settings = list_encryption_settings(inputs, stack.read_directory)
    key_files = [
        content
        for path, content in stack.files.items()
        if any(f'{posixpath.basename(path)}")' in setting for setting in settings)
    ]
    return digest("encryption", settings, key_files) if settings else ""


def _list_read_units(stack: Stack) -> set[str]:
    dependencies = stack.unit.dependencies if stack.unit else {}
    return {directory for directory, outputs in dependencies.items() if outputs != frozenset()}


def _list_unguarded(base: Stack, head: Stack) -> frozenset[str]:
    def list_addresses(stack: Stack) -> set[str]:
        directories = {stack.module, *(stack.unit.sources if stack.unit else ())}
        return {
            item
            for directory in directories
            for item in list_guarded(directory, stack.read_directory)
        }

    guarded = list_addresses(base)
    return frozenset(guarded and guarded - list_addresses(head))


def _has_same_backend(base: Stack, head: Stack, has_same_variables: bool) -> bool:
    if base.unit or head.unit:
        old, new = (stack.unit.remote_state if stack.unit else {} for stack in (base, head))
        return base.files == head.files or bool(old and old == new and is_known(old))
    return (base.files == head.files and has_same_variables) or have_same_backend(
        base.read_directory(base.module), head.read_directory(head.module)
    )


def _find_state(stack: Stack, backend: StateBackend) -> Path | None:
    """Return the state's file, if the backend keeps it in the repository."""
    name = backend.relative_state_path
    file = safe_join(stack.tree, posixpath.join(stack.module, name)) if name else None
    return file if file and file.is_file() else None


def _copy_state(stack: Stack, backend: StateBackend, directory: WorkingDirectory) -> None:
    """Copy a state from the repository. Earlier, `init` would move it to any other backend."""
    if file := _find_state(stack, backend):
        name = posixpath.join(stack.module, backend.relative_state_path)
        copy = safe_join(directory.root / "tree", name)
        copy.parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(file, copy)


def _differs_in_state(base: Stack, head: Stack, backend: StateBackend) -> bool:
    before, after = _find_state(base, backend), _find_state(head, backend)
    if before is None or after is None:
        return before != after
    return not filecmp.cmp(before, after, shallow=False)
