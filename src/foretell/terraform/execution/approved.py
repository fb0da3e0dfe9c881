"""Apply a stack only if its plan is the approved one, and no rule denies it.

A saved plan file contains secrets and becomes stale, so Foretell keeps only a keyed hash of the
reviewed plan. The apply plans again, compares, and applies the plan file that it has just checked.
Planning already runs the repository's code, so the order of the steps matters:

1. If the digests of the approved files are in the cache, compare them. Changed code isn't planned.
2. Copy the stack (the root module and the files that it reads) to a new directory. Terraform runs
   there, so it doesn't get files of the repository that the approval doesn't cover. If a script
   opens one of those, the apply fails; see `directory.py`.
3. Choose the confinement, before any code runs that could plant links. It hides the plan key, with
   which that code could compute a matching hash. See `terraform/isolation.py`.
4. Run `init` and `plan`, review the plan, announce the apply, and only then run it.

Step 1 is only an early refusal: the approval that step 4 checks covers the files too (ADR 14).
Each `ApplyApproval` does its own part of these steps: see `review.py`.
"""

from collections.abc import Sequence
from contextlib import ExitStack, nullcontext
from dataclasses import dataclass
from pathlib import Path

from msgspec import structs

from foretell.errors import AgentError, AgentRejected
from foretell.frozen import replace
from foretell.system.agent_settings import AgentSettings
from foretell.system.cache_errors import explain_write_errors
from foretell.system.isolation.scratch import make_staging_dir, make_tool_tmp_dir
from foretell.system.net.allowed_servers import Network
from foretell.terraform.driver import Terraform
from foretell.terraform.execution.apply_inputs import ApplyInputs
from foretell.terraform.execution.by_hash import HashMismatch
from foretell.terraform.execution.directory import ApplyDirectory, ApplyScratch
from foretell.terraform.execution.masking import Masker
from foretell.terraform.execution.merged import ApprovalMissing, UnapprovedPlan
from foretell.terraform.execution.operations import (
    Operation,
    RunControl,
    RunFailed,
    Runner,
    RunOptions,
    reject_provider_actions,
)
from foretell.terraform.execution.result import ErrorKind, RunError, RunResult, make_result
from foretell.terraform.execution.review import ApplyApproval, ReviewedRun
from foretell.terraform.execution.state import keep_errored_state
from foretell.terraform.initialization import Initializer
from foretell.terraform.installation import get_data_dir, read_installation
from foretell.terraform.isolation import NOT_ISOLATED, can_isolate
from foretell.terraform.plan.approval import StackSetup
from foretell.terraform.plan.hash import EMPTY_HASH
from foretell.terraform.plan.plan import ParsedPlan
from foretell.terraform.plan.remainder import ChangePattern, make_patterns
from foretell.terraform.stand_ins.watch import NOT_WATCHED
from foretell.terraform.terragrunt.copy import EXCLUDED, UnitCopy
from foretell.terraform.versions.choice import describe_override


@dataclass(frozen=True, slots=True, repr=False)
class ApplyOutcome:
    """The result of an apply, with details about a refusal or a failure.

    Attributes:
        differences: If the hash didn't match, how the stack or its plan has changed.
        plan: The plan that didn't match the hash. It isn't masked.
        unapproved: The plan of a merged stack, if it was refused for lack of an approval.
        completed: The completed changes, masked, such as `aws_instance.web (creation)`.
        remaining: After a failed apply, the approved changes that are known not to have completed.
    """

    result: RunResult
    differences: Sequence[str] = ()
    plan: ParsedPlan | None = None
    unapproved: UnapprovedPlan | None = None
    completed: Sequence[str] = ()
    remaining: tuple[ChangePattern, ...] = ()


async def apply_approved(
    approval: ApplyApproval,
    apply: ApplyInputs,
    settings: AgentSettings,
    masker: Masker,
    *,
    control: RunControl,
) -> ApplyOutcome:
    """Plan, review the plan, and apply it. A refusal doesn't reveal the new plan's hash.

    Raises:
        AgentRejected: The clean copy would lack content that the stack reads.
    """
    if changed_files := await approval.check_files(apply, masker):
        # Don't even plan: that would run the changed code with the credentials of an apply.
        error = RunError(ErrorKind.PLAN_CHANGED, None, "the stack's files changed")
        return ApplyOutcome(make_result(Operation.APPLY, error), changed_files)

    if pin := apply.pin:
        override = describe_override(apply.cli, pin)
        control.log(f"warning: {override}" if override else pin.describe())

    with ExitStack() as cleanup:
        scratch = await _make_scratch(cleanup, settings, control)
        directory = await approval.prepare_directory(apply, scratch)
        # Cleanups run in reverse order, so this one runs before the directory is deleted.
        cleanup.callback(keep_errored_state, directory.root.directory, apply.directory)
        stand_ins = cleanup.enter_context(directory.stand_ins or nullcontext())

        options = _make_options(apply, directory.backend_config)
        runner = Runner(
            Operation.APPLY,
            options,
            directory.root,
            masker,
            control=control,
            plan_directory=directory.work,
        )
        approved_plan = None
        async with runner.recording() as terraform:
            workspace = approval.find_workspace(terraform)
            network = Network.from_settings(settings)
            terraform, installation = await _init(
                terraform, directory, workspace, masker, network=network
            )
            run = ReviewedRun(apply, installation, terraform, masker, control.log)
            await approval.prepare_state(run)

            terraform = run.make_planning_driver()
            await terraform.validate()
            # Ignore the exit code: in a pipeline, a wrapper script may exit with 0 despite changes.
            await runner.plan(terraform)
            plan = await runner.show_plan(terraform)
            if problem := directory.find_opened_stand_in():
                raise RunFailed(ErrorKind.BLOCKED, f"{problem}. Nothing was applied")
            plan = await approval.complete(run, plan, runner.plan_file)
            # Don't log the hash, which would approve a plan that nobody has reviewed.
            plan_hash = runner.record_plan(plan, apply.plan_key, logs_hash=False)

            receipt = await approval.review(run, plan, runner.plan_file)
            if receipt:
                await receipt.announce()

            terraform = run.make_applying_driver()
            if stand_ins:
                await stand_ins.lock()
            approved_plan = plan
            reject_provider_actions(plan)
            if receipt or plan_hash != EMPTY_HASH:
                await _apply(runner, terraform, plan, control)
            else:
                runner.skip_apply()

        result = runner.result
        if directory.unit:
            result = _correct_unit_result(result, directory.unit, masker)
        result = directory.add_opened_stand_ins(result)
        if stand_ins and stand_ins.is_unwatched:
            control.log(f"warning: {NOT_WATCHED}")
        return _make_outcome(runner, result, approved_plan, apply.plan_key)


async def _make_scratch(
    cleanup: ExitStack, settings: AgentSettings, control: RunControl
) -> ApplyScratch:
    cleanup.enter_context(explain_write_errors(settings.cache_dir))
    staging = cleanup.enter_context(make_staging_dir(settings.cache_dir / "terraform/applies"))
    tmp = cleanup.enter_context(make_tool_tmp_dir())
    is_confined = await can_isolate()
    if not is_confined:
        control.log(f"warning: {NOT_ISOLATED}")
    return ApplyScratch(staging, tmp, tuple(settings.private_paths), is_confined)


def _make_options(apply: ApplyInputs, backend_config: tuple[str, ...]) -> RunOptions:
    variables = apply.variable_options
    return RunOptions(
        apply.lock_timeout,
        backend_config=backend_config,
        plan_options=(*variables, "-destroy") if apply.destroys else variables,
        apply_options=variables if apply.cli.needs_var_files_on_apply else (),
        early_variables=variables if apply.cli.evaluates_variables_early else (),
        has_backend_variables=apply.cli.has_backend_variables,
    )


async def _init(
    terraform: Terraform,
    directory: ApplyDirectory,
    workspace: str | None,
    masker: Masker,
    *,
    network: Network,
) -> tuple[Terraform, StackSetup]:
    """Run `init`, and add a unit's secrets to `masker`. Return the driver and the installation.

    The *installation* is the backend, providers and modules that `init` has set up. It must be
    read before `plan`, whose code can change those files.
    """
    initializer = Initializer(directory.top, directory.unit, network)
    stand_ins = directory.stand_ins
    try:
        async with stand_ins.add_around_init() if stand_ins else nullcontext():
            terraform = await initializer.init(
                terraform, directory.backend_config, workspace=workspace
            )
    except AgentError as error:
        raise RunFailed(ErrorKind.BLOCKED, masker.mask_errors(error.message)) from error

    # In a confined copy, all modules have to be inside. Otherwise they may be anywhere.
    top = directory.top if terraform.limits.confinement else Path("/")
    data_dir = get_data_dir(terraform.directory, terraform.environment)
    try:
        installation = read_installation(terraform.directory, data_dir, workspace, top)
    except AgentRejected as error:
        raise RunFailed(ErrorKind.BLOCKED, error.message) from error

    located = initializer.locate(installation.backend, terraform)
    installation = replace(installation, backend=located)
    if unit := directory.unit:
        installation = await _evaluate_unit(unit, installation, terraform)
        _add_unit_secrets(unit, masker)
        if not installation.backend.type:
            message = "the unit has no backend, so its state would be lost: add `remote_state`"
            raise RunFailed(ErrorKind.BLOCKED, message)
    return terraform, installation


async def _apply(
    runner: Runner, terraform: Terraform, plan: ParsedPlan, control: RunControl
) -> None:
    """Apply the plan file. If that fails without reporting progress, read it from the state."""
    control.log("Applying approved plan")
    try:
        await runner.apply_plan_file(terraform)
    except RunFailed:
        if not runner.progress.has_started:
            runner.progress.compare_states(plan, await terraform.try_to_show_state())
        raise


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


def _add_unit_secrets(unit: UnitCopy, masker: Masker) -> None:
    masker.add_secrets(unit.read_secrets())
    masker.add_origins(unit.complete_origins(masker.rules.origins))


def _correct_unit_result(result: RunResult, unit: UnitCopy, masker: Masker) -> RunResult:
    """Mask a unit's secrets in the error, or add an error that Terragrunt has ignored."""
    _add_unit_secrets(unit, masker)
    if error := result.error:
        masked = masker.mask_address(error.tail).replace(f"{unit.root}/", "")
        return structs.replace(result, error=structs.replace(error, tail=masked))

    # `changes` is None if Terraform never printed "Apply complete!".
    if result.changes is None and unit.unit.apply_hooks:
        message = "the apply didn't complete, and the unit's `errors` block ignored that"
        return structs.replace(result, error=RunError(ErrorKind.STEP, "apply", message))
    return result


def _make_outcome(
    runner: Runner, result: RunResult, approved: ParsedPlan | None, key: bytes
) -> ApplyOutcome:
    outcome = ApplyOutcome(result, completed=runner.completed)
    failure = runner.failure
    if isinstance(failure, HashMismatch):
        return replace(outcome, plan=failure.plan, differences=failure.differences)
    if isinstance(failure, ApprovalMissing):
        return replace(outcome, unapproved=failure.unapproved)

    if approved is None or result.error is None:
        return outcome
    completed = runner.progress.list_completed(approved, result.error.tail)
    if completed is None:  # unknown, so each remaining change needs a new approval
        return outcome
    return replace(outcome, remaining=make_patterns(approved, key, completed))
