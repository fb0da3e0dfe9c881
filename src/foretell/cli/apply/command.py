"""`foretell apply`: plan again, and apply only what was approved."""

import asyncio
import os
import re
from collections.abc import AsyncIterator, Iterator, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import Annotated, Final

import typer

from foretell.cli.apply.rules import StackRules, make_locator, open_stack_rules
from foretell.cli.options import EXIT_ERROR, CommandExit
from foretell.cli.runner import BackendConfig, LockTimeout, StopTimeout, describe_error, log
from foretell.cli.signals import make_stop_event
from foretell.cli.tfplan import (
    KeyEnv,
    KeyFile,
    MaskEnvOption,
    MaskPathOption,
    MaskRegexOption,
    Schemas,
    ShowOutput,
    format_plan,
    make_masking_rules,
    read_key,
)
from foretell.errors import InvalidRequest
from foretell.model.digest import abbreviate_plan_hashes
from foretell.secrets.names import SecretNames
from foretell.system.git import Checkouts
from foretell.system.settings import PREFIX, Settings, make_agent_settings, read_settings
from foretell.system.toolchain import Toolchain
from foretell.system.tree import find_work_tree, is_inside_any, make_private_directory
from foretell.terraform.cli import choose_executable, find_terraform, find_terragrunt
from foretell.terraform.driver import ERRORED_STATE
from foretell.terraform.execution.approved import ApplyOutcome, ApprovedApply, apply_approved
from foretell.terraform.execution.masking import Masker
from foretell.terraform.execution.operations import Operation, RunControl, RunRequest
from foretell.terraform.execution.result import ApplyCounts, ErrorKind
from foretell.terraform.execution.summary import describe_apply_counts
from foretell.terraform.fingerprints import load_fingerprint
from foretell.terraform.graph.units import UNIT_FILES
from foretell.terraform.isolation import FORGE_TOKEN_VARIABLES
from foretell.terraform.local.config import INPUT_PREFIX
from foretell.terraform.plan.approval import DEFAULT_WORKSPACE, StateBackend
from foretell.terraform.plan.redaction import MaskingRules, redact
from foretell.terraform.plan.verdict import classify_plan
from foretell.terraform.stack import DATA_DIR, Stack, is_generated, read_stack
from foretell.text.invisible import escape_invisible
from foretell.text.wording import join_names

_PLAN_HASH: Final = re.compile(r"p2:[0-9a-f]{64}")
_MERGED_OPTIONS: Final = ("deployment", "branch")
_COMMON_OPTIONS: Final = ("file", "allow_provisioners", "lock_timeout", "stop_timeout")


def apply(  # noqa: PLR0913 - a command's options are its parameters
    ctx: typer.Context,
    directory: Annotated[
        Path,
        typer.Argument(exists=True, file_okay=False, help="With a hash: the stack's directory."),
    ] = Path(),
    *,
    deployment: Annotated[
        str,
        typer.Option(
            "--deployment", "-d", metavar="NAME", help="As in the job that plans. Default: all."
        ),
    ] = "",
    branch: Annotated[
        str,
        typer.Option(
            "--branch",
            metavar="BRANCH",
            help="The branch to apply. Default: the repository's default branch.",
        ),
    ] = "",
    expect_plan: Annotated[
        str | None,
        typer.Option(metavar="HASH", help="Apply only DIRECTORY, if its plan has this hash."),
    ] = None,
    key_file: KeyFile = None,
    key_env: KeyEnv = "",
    file: Annotated[
        Path | None,
        typer.Option(
            "--file",
            "-f",
            metavar="PATH",
            show_default="foretell.yaml, if it exists",
            help="The inventory with the rules: a file or a directory.",
        ),
    ] = None,
    var_file: Annotated[
        list[str] | None,
        typer.Option(metavar="FILE", help="A variables file, relative to DIRECTORY. Repeatable."),
    ] = None,
    backend_config: BackendConfig = None,
    destroy: Annotated[bool, typer.Option("--destroy", help="Plan with -destroy.")] = False,
    allow_provisioners: Annotated[
        bool,
        typer.Option("--allow-provisioners", help="Run provisioners. A plan doesn't show them."),
    ] = False,
    executable: Annotated[
        str,
        typer.Option(
            "--bin",
            metavar="PATH",
            envvar="FORETELL_TERRAFORM",
            help="Name or path of terraform or tofu. Default: the one on PATH.",
        ),
    ] = "",
    mask_names: Annotated[
        list[str] | None,
        typer.Option("--mask-name", metavar="GLOB", help="Also mask values with this name."),
    ] = None,
    mask_env: MaskEnvOption = [],  # noqa: B006 - typer copies the list
    mask_regex: MaskRegexOption = [],  # noqa: B006
    mask_path: MaskPathOption = [],  # noqa: B006
    schemas: Schemas = None,
    lock_timeout: LockTimeout,
    stop_timeout: StopTimeout,
) -> None:
    """Apply exactly the Terraform or OpenTofu plans that were approved.

    In a CI job, applies the stacks of merged pull requests in order, and reports there. It plans
    each stack again, and applies it only if that's the approved plan and no rule denies it.

    Exit codes: 0 if the job's pull request is applied and no apply has failed, 2 if one of its
    plans waits for an approval, otherwise 1.

    Examples:

      foretell apply

      foretell apply infra --expect-plan p2:… --key-env PLAN_KEY
    """
    _check_mode(ctx, has_hash=expect_plan is not None)
    if expect_plan is None:
        from foretell.cli.apply.merged import MergedApplyOptions, apply_merged

        timeouts = lock_timeout, stop_timeout
        merged = MergedApplyOptions(file, deployment, branch, allow_provisioners, *timeouts)
        raise CommandExit(asyncio.run(apply_merged(merged)))
    _check_arguments(directory, expect_plan)
    plan_key, settings, directory = (
        read_key(key_file, key_env),
        read_settings(),
        directory.resolve(),
    )
    make_private_directory(settings.cache_dir)
    var_files = var_file or []
    backend = [entry if "=" in entry else str(directory / entry) for entry in backend_config or ()]
    request = RunRequest(Operation.APPLY, lock_timeout, backend_config=tuple(backend))
    environment = _select_environment(plan_key)
    rules = replace(
        make_masking_rules(mask_env, mask_regex, mask_path, schemas),
        names=SecretNames(tuple(mask_names or ())),
    )
    masker = Masker(environment | request.backend_values, rules)
    for text in _read_input_files(directory, [*var_files, *backend]):
        masker.add_input_file(text)
    is_approval = False
    with suppress(InvalidRequest):
        is_approval = bool(load_fingerprint(settings.cache_dir, expect_plan, plan_key).scope)

    async def plan_and_apply() -> ApplyOutcome:
        async with _open_source(settings, directory, var_files, file, is_approval) as files:
            workspace = environment.get("TF_WORKSPACE") or DEFAULT_WORKSPACE
            source = files.add_inputs(StateBackend("", request.backend_values, workspace))
            unit = source.stack.unit if source.stack else None
            runtime = await find_terraform(executable or choose_executable(directory, unit))
            options = tuple(f"-var-file={name}" for name in source.var_files)
            options += tuple(f"-var={name}={value}" for name, value in source.vars.items())
            approved = ApprovedApply(
                expect_plan,
                plan_key,
                runtime.path,
                directory,
                source.stack,
                {**environment, **source.variables},
                replace(
                    request,
                    plan_options=(*options, "-destroy") if destroy else options,
                    apply_options=options if runtime.needs_var_files_on_apply else (),
                    early_variables=options if runtime.evaluates_variables_early else (),
                ),
                partial(source.rules.evaluate, source.stack),
                private_files=(key_file,) if key_file else (),
                allows_provisioners=allow_provisioners,
                terragrunt=await find_terragrunt(Toolchain(settings)) if unit else None,
            )
            control = RunControl(log, stop_timeout, make_stop_event(on_hangup=True))
            agent_settings = make_agent_settings(settings, trusted=True)
            return await apply_approved(approved, agent_settings, masker, control)

    outcome = asyncio.run(plan_and_apply())
    if (error := outcome.result.error) is None:
        typer.echo(_describe_success(outcome.result.changes))
        return
    if error.kind is ErrorKind.PLAN_CHANGED:
        _print_mismatch(outcome, masker.rules)
    else:
        log(abbreviate_plan_hashes(describe_error(error)))
    raise CommandExit(EXIT_ERROR)


@dataclass(frozen=True, slots=True)
class _Source:
    """What to apply. Without `stack`, it's the directory itself.

    `var_files` are for `-var-file`, `vars` for `-var`, and `variables` for the environment.
    """

    stack: Stack | None
    var_files: Sequence[str]
    rules: StackRules
    vars: Mapping[str, str] = field(default_factory=dict)
    variables: Mapping[str, str] = field(default_factory=dict)

    def add_inputs(self, backend: StateBackend) -> "_Source":
        """Add the values that the inventory gives to input variables, which an approval covers."""
        target = self.rules.find_target(self.stack, backend) if self.stack else None
        if not (self.stack and target and target.config):
            return self
        inputs = target.config.list_written_inputs(str(target.context.side.environment["name"]))
        variables = {INPUT_PREFIX + name: value for name, value in inputs.items()}
        stack = replace(self.stack, inputs=inputs)
        return replace(self, stack=stack, vars=target.config.vars, variables=variables)


@asynccontextmanager
async def _open_source(
    settings: Settings,
    directory: Path,
    var_files: Sequence[str],
    file: Path | None,
    is_approval: bool,
) -> AsyncIterator[_Source]:
    """Yield the stack of `directory` without the files that git ignores, and the rules for it.

    A hash of `foretell tfplan hash` is for a plan of the directory as it is. So the directory is
    used directly if it has ignored files, unless the inventory or the hash says that Foretell plans
    it.
    """
    in_place = _Source(None, var_files, StackRules())
    is_unit = any((directory / name).exists() for name in UNIT_FILES)
    try:
        root = find_work_tree(directory)
    except InvalidRequest:
        if file or is_unit:
            raise
        yield in_place
        return
    if file and not (file.exists() and file.resolve().is_relative_to(root)):
        raise InvalidRequest(f"--file: {file} is not an inventory in the repository {root}")
    tree = await Checkouts(settings.cache_dir / "checkouts").copy_worktree(root)
    module = directory.relative_to(root)
    async with open_stack_rules(settings, root, tree, directory, make_locator(root, file)) as rules:
        ignored = sorted(
            name
            for name in os.listdir(directory)
            if not os.path.lexists(tree / module / name) and name != ".git"
            if name == DATA_DIR or not is_generated(name)
        )
        if ignored and not (rules.targets or is_approval or is_unit):
            log(f"Running in the directory itself, because git ignores {join_names(ignored)}")
            yield replace(in_place, rules=rules)
            return
        if inputs := [name for name in ignored if name != DATA_DIR]:
            log(f"Leaving out what git ignores: {join_names(inputs)}")
        names = [_locate_var_file(directory, name, tree / module, tree) for name in var_files]
        stack = read_stack(tree, str(module), [name for name in names if not os.path.isabs(name)])
        yield _Source(stack, names, rules)


def _locate_var_file(directory: Path, name: str, copy: Path, tree: Path) -> str:
    """Return a path relative to the root module, or an absolute one if the file isn't in git."""
    relative = os.path.relpath(directory / name, directory)
    is_in_tree = (copy / relative).is_file() and is_inside_any(copy / relative, [tree])
    return relative if is_in_tree else str(directory / name)


def _select_environment(plan_key: bytes) -> dict[str, str]:
    """Return the variables for Terraform. Its debug log would have unmasked values."""
    return {
        name: value
        for name, value in os.environ.items()
        if name not in FORGE_TOKEN_VARIABLES and not name.startswith((PREFIX, "TF_LOG"))
        if plan_key not in os.fsencode(value)
    }


def _check_mode(ctx: typer.Context, *, has_hash: bool) -> None:
    """Raise InvalidRequest for an option that would be ignored."""
    for parameter in ctx.command.params:
        source = ctx.get_parameter_source(parameter.name or "")
        is_given = source is not None and source.name == "COMMANDLINE"
        is_for_hash = parameter.name not in _MERGED_OPTIONS
        if is_given and parameter.name not in _COMMON_OPTIONS and is_for_hash != has_hash:
            name = "DIRECTORY" if parameter.name == "directory" else parameter.opts[0]
            raise InvalidRequest(
                f"{name} works only {'with' if is_for_hash else 'without'} --expect-plan"
            )


def _check_arguments(directory: Path, expect_plan: str) -> None:
    if not _PLAN_HASH.fullmatch(expect_plan):
        raise InvalidRequest(
            "--expect-plan: expected `p2:` and 64 hex digits. Copy the hash from the plan of the "
            "pull request, or from `foretell tfplan hash`"
        )
    if (directory / ERRORED_STATE).exists():
        raise InvalidRequest(
            f"{directory / ERRORED_STATE} is a state that an earlier apply couldn't save. Save it "
            "with `terraform state push`, then delete the file"
        )


def _read_input_files(directory: Path, names: list[str]) -> Iterator[str]:
    """Yield the text of the named files, and of the variables files that load automatically."""
    auto_loaded = *directory.glob("terraform.tfvars*"), *directory.glob("*.auto.tfvars*")
    for file in (*auto_loaded, *(directory / name for name in names)):
        with suppress(OSError):  # Terraform reports unreadable files itself
            if file.is_file():  # skip pipes: only Terraform may consume their content
                yield file.read_text("utf-8", "replace")


def _describe_success(changes: ApplyCounts | None) -> str:
    if changes is None:
        return "Applied the approved plan."
    return f"Applied the approved plan: {describe_apply_counts(changes)}."


def _print_mismatch(outcome: ApplyOutcome, rules: MaskingRules) -> None:
    """Print the new plan, if there is one, and how it differs from the approved one."""
    reason = "the stack's files changed since the approved plan"
    if plan := outcome.plan:
        reason = "this plan differs from the approved one"
        masked = redact(plan, rules, for_policies=False)
        text = format_plan(masked, classify_plan(plan), ShowOutput.TEXT)
        typer.echo(f"\n{abbreviate_plan_hashes(text)}")
    typer.echo(f"Nothing was applied, because {reason}:")
    for line in outcome.differences:
        typer.echo(f"  {escape_invisible(abbreviate_plan_hashes(line))}")
    typer.echo("To apply the current configuration, plan and review it again.")
