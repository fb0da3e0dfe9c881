"""Apply a stack only if its plan is the approved one, and no rule denies it.

A saved plan file contains secrets and becomes stale, so Foretell keeps only a keyed hash of the
reviewed plan. The apply plans again, compares, and applies the plan file that it has just checked.
Planning already runs the repository's code, so the order of the steps matters:

1. If the digests of the approved files are in the cache, compare them. Changed code isn't planned.
2. Copy the stack (the root module and the files that it reads) to a new directory. Terraform runs
   there, so it doesn't get files of the repository that the approval doesn't cover.
3. Choose the confinement, before any code runs that could plant links. It hides the plan key, with
   which that code could compute a matching hash. See `terraform/isolation.py`.
4. Run `init` and `plan`, let `review.py` check the plan, and only then run `apply`. See
   `operations.py`.

Step 1 is only an early refusal: the approval that step 4 checks covers the files too (ADR 14).
"""

import os
import posixpath
import re
from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from msgspec import structs

from foretell.errors import AgentRejected
from foretell.frozen import replace
from foretell.system.agent_settings import AgentSettings
from foretell.system.isolation.confinement import Confinement
from foretell.system.isolation.scratch import make_staging_dir, make_tool_tmp_dir
from foretell.terraform.driver import Terraform
from foretell.terraform.execution import state
from foretell.terraform.execution.apply_inputs import ApprovedApply, MergedStack
from foretell.terraform.execution.masking import Masker
from foretell.terraform.execution.operations import (
    Operation,
    RequireReview,
    RootModule,
    RunControl,
    RunFailed,
    Runner,
    RunOptions,
    RunRequest,
)
from foretell.terraform.execution.result import ErrorKind, RunError, RunResult, make_result
from foretell.terraform.execution.review import (
    ApprovalMissing,
    ApprovalReview,
    HashMismatch,
    UnapprovedPlan,
    list_changed_files,
)
from foretell.terraform.execution.state import (
    WORKSPACES_DIR,
    get_data_dir,
    keep_errored_state,
)
from foretell.terraform.hcl import format_backend_config
from foretell.terraform.installation import read_installation
from foretell.terraform.isolation import (
    NOT_ISOLATED,
    allow_writing,
    can_isolate,
    confine_plan,
    list_git_directories,
)
from foretell.terraform.missing_content import require_content
from foretell.terraform.plan.approval import StackSetup
from foretell.terraform.plan.plan import ParsedPlan
from foretell.terraform.plan.remainder import ChangePattern, make_patterns
from foretell.terraform.stack import DATA_DIR
from foretell.terraform.terragrunt.copy import EXCLUDED, UnitCopy, UnitTools, prepare_unit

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


async def apply_approved(
    apply: ApprovedApply, settings: AgentSettings, masker: Masker, control: RunControl
) -> ApplyOutcome:
    """Plan, check the plan, and apply it. A refusal doesn't reveal the new plan's hash.

    Raises:
        AgentRejected: The clean copy would lack content that the stack reads.
    """
    if apply.stack:
        require_content(apply.stack)
    if changed_files := list_changed_files(apply, settings.cache_dir):
        # Don't even plan: that would run the changed code with the credentials of an apply.
        error = RunError(ErrorKind.PLAN_CHANGED, None, "the stack's files changed")
        return ApplyOutcome(make_result(Operation.APPLY, error), changed_files)

    with ExitStack() as cleanup:
        staging = cleanup.enter_context(make_staging_dir(settings.cache_dir / "terraform/applies"))
        work = staging.resolve() / "work"
        work.mkdir()
        tmp = cleanup.enter_context(make_tool_tmp_dir())

        root = _prepare_root_module(apply, work, tmp)
        is_confined = await can_isolate()
        unit = _prepare_unit(apply, work, tmp, is_confined=is_confined)
        if unit:  # Run Terragrunt, which runs Terraform.
            environment = unit.adapt_environment(root.environment)
            root = RootModule((str(unit.executable),), unit.module, environment, confinement=None)
        # Cleanups run in reverse order, so this one runs before `staging` is deleted.
        cleanup.callback(keep_errored_state, root.directory, apply.directory)

        if is_confined:
            confinement = _confine(apply, settings, work, tmp)
            if unit:
                confinement = unit.adapt_confinement(confinement)
            root = replace(root, confinement=confinement)
        else:
            control.log(f"warning: {NOT_ISOLATED}")

        async def start_review(terraform: Terraform) -> ApprovalReview:
            installation = await _finish_setup(apply, unit, masker, terraform)
            return ApprovalReview(
                apply=apply,
                installation=installation,
                terraform=terraform,
                masker=masker,
                log=control.log,
                cache_dir=settings.cache_dir,
            )

        request = RunRequest(
            Operation.APPLY, RequireReview(start_review), _prepare_options(apply, work)
        )
        runner = Runner(
            request, root, masker, control, plan_key=apply.plan_key, plan_directory=work
        )
        result = await runner.execute()
        if unit:
            result = _correct_unit_result(result, unit, masker)
        return _make_outcome(apply, runner, result)


def _prepare_root_module(apply: ApprovedApply, work: Path, tmp: Path) -> RootModule:
    """Copy the stack to `work`, if there is one, and return where and how Terraform runs."""
    command = (str(apply.executable),)
    environment = {"HOME": str(tmp), **apply.environment, "TMPDIR": str(tmp)}
    if apply.stack is None:
        return RootModule(command, apply.directory, environment, confinement=None)

    copy = apply.stack.copy_to(work / "tree")
    environment["TF_DATA_DIR"] = DATA_DIR
    # The plugin cache that the user's CLI config names is read-only in the confinement.
    environment.setdefault("TF_PLUGIN_CACHE_DIR", str(tmp))

    # Local states aren't copied, but `init` checks that the workspace's directory exists.
    workspace_dir = Path(WORKSPACES_DIR, environment.get("TF_WORKSPACE", ""))
    if (apply.directory / workspace_dir).is_dir():
        (copy / workspace_dir).mkdir(parents=True, exist_ok=True)
    return RootModule(command, copy, environment, confinement=None)


def _prepare_unit(
    apply: ApprovedApply, work: Path, tmp: Path, *, is_confined: bool
) -> UnitCopy | None:
    """Set up the copy for Terragrunt. Return None if the stack isn't a Terragrunt unit."""
    if apply.stack is None or apply.stack.unit is None:
        return None
    assert apply.terragrunt is not None, "a unit needs Terragrunt"

    path_to_top = posixpath.relpath("/", f"/{apply.stack.module}")  # "../.." for "live/prod"
    checkout = Path(os.path.normpath(apply.directory / path_to_top))
    unit_tools = UnitTools(apply.terragrunt, apply.executable, checkout, is_confined)
    return prepare_unit(apply.stack, work, tmp, unit_tools)


def _confine(apply: ApprovedApply, settings: AgentSettings, work: Path, tmp: Path) -> Confinement:
    """Return the confinement for the steps before the approval is checked."""
    private = *settings.private_paths, *apply.private_files, *list_git_directories(apply.directory)
    needed = [apply.executable]
    if apply.terragrunt:
        needed.append(apply.terragrunt.path)

    # Each directory that these variables name becomes writable. A merged stack has only the
    # variables that are configured for it. An apply by hash inherits those of the whole CI job,
    # such as GITHUB_WORKSPACE, so only those of known tools may name a directory.
    environment = {
        name: value
        for name, value in apply.environment.items()
        if apply.merged or _TOOL_VARIABLE.fullmatch(name) or not os.path.isdir(value)
    }
    confinement = confine_plan(work, tmp, environment, private=private, needed=needed)
    if apply.stack:
        return confinement

    # Without a copy, Terraform runs in the work tree, and has to write there.
    data_dir = get_data_dir(apply.directory, environment)
    data_dir.mkdir(parents=True, exist_ok=True)
    return allow_writing(confinement, [apply.directory, data_dir.resolve()])


def _prepare_options(apply: ApprovedApply, work: Path) -> RunOptions:
    """Return the options for `Runner`, and write a merged stack's backend file to `work`."""
    if not (apply.merged and apply.merged.backend_config):
        return apply.options

    file = work / "backendConfig"  # In an argument, `ps` would show the values.
    file.write_text(format_backend_config(apply.merged.backend_config), encoding="utf-8")
    return replace(apply.options, backend_config=(str(file),))


async def _finish_setup(
    apply: ApprovedApply, unit: UnitCopy | None, masker: Masker, terraform: Terraform
) -> StackSetup:
    """Select the state, add a unit's secrets to `masker`, and return the installation.

    This runs between `init` and `plan`. The *installation* is the backend, providers and modules
    that `init` has set up. It must be read before `plan`, whose code can change those files.
    """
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


def _correct_unit_result(result: RunResult, unit: UnitCopy, masker: Masker) -> RunResult:
    """Mask a unit's secrets in the error, or add an error that Terragrunt has ignored."""
    masker.add_secrets(unit.read_secrets())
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
        case _ if apply.merged:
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
