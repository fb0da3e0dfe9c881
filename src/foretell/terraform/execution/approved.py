"""Apply a stack only if its plan is the approved one, and no rule denies it.

A saved plan file contains secrets and becomes stale, so Foretell keeps only a keyed hash of the
reviewed plan. The apply plans again, compares, and applies the plan file that it has just checked.
Planning already runs the repository's code, so the order of the steps matters:

1. If the digests of the approved files are in the cache, compare them. Changed code isn't planned.
2. Copy the stack (the root module and the files that it reads) to a new directory. Terraform runs
   there, so it doesn't get files of the repository that the approval doesn't cover. If a script
   opens one of those, the apply fails; see `watched_review.py`.
3. Choose the confinement, before any code runs that could plant links. It hides the plan key, with
   which that code could compute a matching hash. See `terraform/isolation.py`.
4. Run `init` and `plan`, let `review.py` check the plan, and only then run `apply`. See
   `operations.py`.

Step 1 is only an early refusal: the approval that step 4 checks covers the files too (ADR 14).
"""

import os
import re
from collections.abc import Callable, Sequence
from contextlib import ExitStack, nullcontext
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Final

from msgspec import structs

from foretell.errors import AgentError, AgentRejected
from foretell.frozen import replace
from foretell.system.agent_settings import AgentSettings
from foretell.system.cache_errors import explain_write_errors
from foretell.system.isolation.confinement import Confinement
from foretell.system.isolation.scratch import make_staging_dir, make_tool_tmp_dir
from foretell.system.net.allowed_servers import Network
from foretell.system.tree import find_work_tree
from foretell.terraform.driver import RootModule, Terraform
from foretell.terraform.execution import state
from foretell.terraform.execution.apply_inputs import (
    ApprovedApply,
    DirectoryHash,
    MergedStack,
    StackHash,
)
from foretell.terraform.execution.masking import Masker
from foretell.terraform.execution.operations import (
    Operation,
    PlanReview,
    RequireReview,
    RunControl,
    RunFailed,
    Runner,
    RunOptions,
    RunRequest,
)
from foretell.terraform.execution.result import ErrorKind, RunError, RunResult, make_result
from foretell.terraform.execution.review import (
    ApprovalMissing,
    HashMismatch,
    ReviewedRun,
    UnapprovedPlan,
    list_changed_files,
    start_review,
)
from foretell.terraform.execution.state import (
    WORKSPACES_DIR,
    keep_errored_state,
)
from foretell.terraform.execution.watched_review import WatchedReview, add_opened_stand_ins
from foretell.terraform.graph.hcp import HCP_BACKENDS
from foretell.terraform.initialization import Initializer
from foretell.terraform.installation import find_workspace, get_data_dir, read_installation
from foretell.terraform.isolation import (
    NOT_ISOLATED,
    allow_writing,
    can_isolate,
    confine_plan,
    list_git_directories,
)
from foretell.terraform.missing_content import require_content
from foretell.terraform.origin_search import read_standalone_origins
from foretell.terraform.plan.approval import StackSetup
from foretell.terraform.plan.plan import ParsedPlan
from foretell.terraform.plan.remainder import ChangePattern, make_patterns
from foretell.terraform.stand_ins.watch import NOT_WATCHED, StandInWatcher
from foretell.terraform.terragrunt.copy import EXCLUDED, UnitCopy
from foretell.terraform.versions.choice import describe_override
from foretell.terraform.working_directory import set_up_directory

_TOOL_VARIABLE: Final = re.compile(r"HOME|T[FG]_\w+|AZURE_CONFIG_DIR|CLOUDSDK_CONFIG")
"""Of all the variables of a job, these name the directories that Terraform may have to write to."""


@dataclass(frozen=True, slots=True, repr=False)
class ApplyOutcome:
    """The result of an apply, with details about a refusal or a failure.

    Attributes:
        differences: If the hash didn't match, how the stack or its plan has changed.
        plan: The plan that didn't match the hash. It isn't masked.
        unapproved: The plan of a merged stack, if it was refused for lack of an approval.
        completed: The completed changes, masked, such as `aws_instance.web (creation)`.
        remaining: After a failed apply of a merged stack, the changes that are known not to have
            completed.
    """

    result: RunResult
    differences: Sequence[str] = ()
    plan: ParsedPlan | None = None
    unapproved: UnapprovedPlan | None = None
    completed: Sequence[str] = ()
    remaining: tuple[ChangePattern, ...] = ()


@dataclass(frozen=True, slots=True, repr=False)
class _Setup:
    """Where and how Terraform runs. `work` is a private directory, for the plan file."""

    work: Path
    root: RootModule
    backend_config: tuple[str, ...]
    unit: UnitCopy | None = None
    stand_ins: StandInWatcher | None = None


async def apply_approved(
    apply: ApprovedApply, settings: AgentSettings, masker: Masker, control: RunControl
) -> ApplyOutcome:
    """Plan, check the plan, and apply it. A refusal doesn't reveal the new plan's hash.

    Raises:
        AgentRejected: The clean copy would lack content that the stack reads.
    """
    approval = apply.approval
    if not isinstance(approval, DirectoryHash):
        require_content(approval.stack)
    if isinstance(approval, StackHash):  # the masker of a merged stack also has its base's origins
        checkout = find_work_tree(apply.directory)
        masker.add_origins(await read_standalone_origins(approval.stack, checkout))
    if changed_files := list_changed_files(apply, settings.cache_dir):
        # Don't even plan: that would run the changed code with the credentials of an apply.
        error = RunError(ErrorKind.PLAN_CHANGED, None, "the stack's files changed")
        return ApplyOutcome(make_result(Operation.APPLY, error), changed_files)

    if pin := apply.pin:
        override = describe_override(apply.cli, pin)
        control.log(f"warning: {override}" if override else pin.describe())

    with ExitStack() as cleanup:
        cleanup.enter_context(explain_write_errors(settings.cache_dir))
        staging = cleanup.enter_context(make_staging_dir(settings.cache_dir / "terraform/applies"))
        tmp = cleanup.enter_context(make_tool_tmp_dir())
        is_confined = await can_isolate()
        if not is_confined:
            control.log(f"warning: {NOT_ISOLATED}")

        confine = partial(_confine, apply, settings, tmp) if is_confined else lambda _: None
        if isinstance(approval, DirectoryHash):
            setup = _set_up_in_place(apply, approval, staging, tmp, confine=confine)
        else:
            setup = await _set_up_copy(apply, approval, staging, tmp, confine=confine)
        # Cleanups run in reverse order, so this one runs before `staging` is deleted.
        cleanup.callback(keep_errored_state, setup.root.directory, apply.directory)
        stand_ins = cleanup.enter_context(setup.stand_ins or nullcontext())

        top = Path("/") if isinstance(approval, DirectoryHash) else setup.work
        initializer = Initializer(top, setup.unit, Network.from_settings(settings))

        async def review(terraform: Terraform) -> PlanReview:
            # Read this first, because `init` selects the workspace that a `cloud` block names.
            workspace = _find_workspace(apply, terraform)
            try:
                async with stand_ins.add_around_init() if stand_ins else nullcontext():
                    terraform = await initializer.init(
                        terraform, setup.backend_config, workspace=workspace
                    )
            except AgentError as error:
                raise RunFailed(ErrorKind.BLOCKED, masker.mask_errors(error.message)) from error
            installation = await _finish_setup(
                apply, initializer, masker, terraform, workspace=workspace
            )
            run = ReviewedRun(apply, installation, terraform, masker)
            started = start_review(run, control.log, settings.cache_dir)
            return WatchedReview(started, stand_ins) if stand_ins else started

        options = _make_options(apply, setup.backend_config)
        request = RunRequest(Operation.APPLY, RequireReview(review), options)
        runner = Runner(
            request, setup.root, masker, control, plan_key=apply.plan_key, plan_directory=setup.work
        )
        result = await runner.execute()
        if setup.unit:
            result = _correct_unit_result(result, setup.unit, masker)
        if stand_ins:
            result = add_opened_stand_ins(result, stand_ins)
            if stand_ins.is_unwatched:
                control.log(f"warning: {NOT_WATCHED}")
        return _make_outcome(apply, runner, result)


async def _set_up_copy(
    apply: ApprovedApply,
    approval: StackHash | MergedStack,
    staging: Path,
    tmp: Path,
    *,
    confine: Callable[[Path], Confinement | None],
) -> _Setup:
    """Set up the same working directory as for a plan."""
    copy = set_up_directory(staging, tmp, approval.stack, apply.unit_tools)
    if copy.own_sources:
        await copy.copy_history(find_work_tree(apply.directory))

    # Local states aren't copied, but `init` checks that the workspace's directory exists.
    workspace_dir = Path(WORKSPACES_DIR, apply.environment.get("TF_WORKSPACE", ""))
    if (apply.directory / workspace_dir).is_dir():
        (copy.module / workspace_dir).mkdir(parents=True, exist_ok=True)

    if isinstance(approval, MergedStack):
        backend_config = copy.write_backend_config(approval.stack.backend_config)
    else:
        backend_config = approval.backend_config
    root = copy.make_root_module(apply.cli.path, apply.environment, confine(copy.root))
    return _Setup(copy.root, root, backend_config, copy.unit, StandInWatcher(approval.stack, copy))


def _set_up_in_place(
    apply: ApprovedApply,
    approval: DirectoryHash,
    staging: Path,
    tmp: Path,
    *,
    confine: Callable[[Path], Confinement | None],
) -> _Setup:
    """Let Terraform run in the work tree, and write there."""
    work = staging.resolve() / "work"
    work.mkdir()
    if confinement := confine(work):
        data_dir = get_data_dir(apply.directory, apply.environment)
        data_dir.mkdir(parents=True, exist_ok=True)
        confinement = allow_writing(confinement, [apply.directory, data_dir.resolve()])

    environment = {"HOME": str(tmp), **apply.environment, "TMPDIR": str(tmp)}
    root = RootModule((str(apply.cli.path),), apply.directory, environment, confinement)
    return _Setup(work, root, approval.backend_config)


def _confine(apply: ApprovedApply, settings: AgentSettings, tmp: Path, work: Path) -> Confinement:
    """Return the confinement for the steps before the approval is checked."""
    private = *settings.private_paths, *apply.private_files, *list_git_directories(apply.directory)
    needed = [apply.cli.path]
    if apply.unit_tools:
        needed.append(apply.unit_tools.terragrunt.path)

    # Each directory that these variables name becomes writable. A merged stack has only the
    # variables that are configured for it. An apply by hash inherits those of the whole CI job,
    # such as GITHUB_WORKSPACE, so only those of known tools may name a directory.
    is_merged = isinstance(apply.approval, MergedStack)
    environment = {
        name: value
        for name, value in apply.environment.items()
        if is_merged or _TOOL_VARIABLE.fullmatch(name) or not os.path.isdir(value)
    }
    return confine_plan(work, tmp, environment, private=private, needed=needed)


def _make_options(apply: ApprovedApply, backend_config: tuple[str, ...]) -> RunOptions:
    variables = apply.variable_options
    return RunOptions(
        apply.lock_timeout,
        backend_config=backend_config,
        plan_options=(*variables, "-destroy") if apply.destroys else variables,
        apply_options=variables if apply.cli.needs_var_files_on_apply else (),
        early_variables=variables if apply.cli.evaluates_variables_early else (),
        has_backend_variables=apply.cli.has_backend_variables,
    )


async def _finish_setup(
    apply: ApprovedApply,
    initializer: Initializer,
    masker: Masker,
    terraform: Terraform,
    *,
    workspace: str | None,
) -> StackSetup:
    """Select the state, add a unit's secrets to `masker`, and return the installation.

    This runs between `init` and `plan`. The *installation* is the backend, providers and modules
    that `init` has set up. It must be read before `plan`, whose code can change those files.
    """
    installation = _read_installation(apply, terraform, workspace)
    located = initializer.locate(installation.backend, terraform)
    installation = replace(installation, backend=located)
    if unit := initializer.unit:
        installation = await _evaluate_unit(unit, installation, terraform)
        _add_unit_secrets(unit, masker)
        if not installation.backend.type:
            message = "the unit has no backend, so its state would be lost: add `remote_state`"
            raise RunFailed(ErrorKind.BLOCKED, message)

    backend = installation.backend
    approval = apply.approval
    if isinstance(approval, MergedStack):
        if backend.relative_state_path:
            message = (
                "the state is a file in the checkout, which this job would lose: add a backend"
            )
            raise RunFailed(ErrorKind.BLOCKED, message)
        if backend.type not in HCP_BACKENDS:  # for those, `init` has selected the workspace
            state_directory = state.find_state_directory(backend, apply.directory)
            await _select_workspace(approval, terraform, state_directory)
    elif isinstance(approval, StackHash) and backend.relative_state_path:
        await state.use_state_of_work_tree(terraform, backend, apply.directory)
    return installation


def _find_workspace(apply: ApprovedApply, terraform: Terraform) -> str | None:
    if isinstance(apply.approval, MergedStack):
        return apply.approval.workspace
    data_dir = get_data_dir(terraform.directory, terraform.environment)
    return find_workspace(data_dir, terraform.environment)


def _read_installation(
    apply: ApprovedApply, terraform: Terraform, workspace: str | None
) -> StackSetup:
    data_dir = get_data_dir(terraform.directory, terraform.environment)

    # In a confined copy, all modules have to be inside. Otherwise they may be anywhere.
    confinement = terraform.limits.confinement
    is_copy = not isinstance(apply.approval, DirectoryHash)
    top = confinement.work if confinement and is_copy else None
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


def _make_outcome(apply: ApprovedApply, runner: Runner, result: RunResult) -> ApplyOutcome:
    outcome = ApplyOutcome(result, completed=runner.completed)
    match runner.failure:
        case HashMismatch(plan=plan, differences=differences):
            return replace(outcome, plan=plan, differences=differences)
        case ApprovalMissing(unapproved=unapproved):
            return replace(outcome, unapproved=unapproved)
        case _ if isinstance(apply.approval, MergedStack):
            return replace(outcome, remaining=_list_remaining(runner, result, apply.plan_key))
        case _:
            return outcome


def _list_remaining(runner: Runner, result: RunResult, key: bytes) -> tuple[ChangePattern, ...]:
    """Return the approved changes that a failed apply didn't complete.

    If that is unknown, return none, so that each remaining change needs a new approval.
    """
    plan = runner.approved_plan
    if plan is None or result.error is None:
        return ()
    completed = runner.progress.list_completed(plan, result.error.tail)
    if completed is None:
        return ()
    return make_patterns(plan, key, completed)
